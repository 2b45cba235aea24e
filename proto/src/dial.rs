//! Opens a connection to a collector. If the host has several IPv4 or IPv6 addresses, the first to
//! answer wins. Socket options let the kernel detect a dead path too (tcp(7)).

use std::error::Error;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, ClientConfig};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;

use crate::tls::SERVER_NAME;

/// The timeout from the first packet to the end of the TLS handshake.
const DEADLINE: Duration = Duration::from_secs(10);
/// The connection is closed if sent data stays unacknowledged this long. By default, TCP retries
/// for 15 minutes. With a heartbeat every 2 s, an agent switches paths before it is reported as
/// silent.
const UNACKNOWLEDGED: Duration = Duration::from_secs(8);
/// The idle time before TCP keepalive probes. Heartbeats are more frequent, so this costs nothing.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(10);
const KEEPALIVE_EVERY: Duration = Duration::from_secs(5);
/// The delay between connection attempts to a host's addresses (RFC 8305).
const HEAD_START: Duration = Duration::from_millis(250);
/// The maximum number of addresses to try per host.
const MAX_ADDRESSES: usize = 8;

#[derive(Debug, thiserror::Error)]
pub enum DialError {
    #[error("{address} is not HOST:PORT")]
    Address { address: String },
    #[error("the collector at {address} does not accept this certificate")]
    Refused { address: String },
    #[error("no connection to {address}")]
    Connect {
        address: String,
        source: tonic::transport::Error,
    },
}

/// Connects to `HOST:PORT`. Drop the channel when the connection breaks: the caller decides when to
/// retry.
pub async fn dial(address: &str, tls: Arc<ClientConfig>) -> Result<Channel, DialError> {
    let (channel, _) = dial_with_peer(address, tls).await?;
    Ok(channel)
}

/// Like [`dial`], and also returns which of the host's addresses answered.
pub async fn dial_with_peer(
    address: &str,
    tls: Arc<ClientConfig>,
) -> Result<(Channel, Option<IpAddr>), DialError> {
    let Some(endpoint) = parse_endpoint(address) else {
        let address = address.to_owned();
        return Err(DialError::Address { address });
    };

    let to = address.to_owned();
    let peer = Arc::new(OnceLock::new());
    let answered = Arc::clone(&peer);
    let connector = service_fn(move |_: Uri| {
        let (to, tls, answered) = (to.clone(), Arc::clone(&tls), Arc::clone(&answered));
        async move {
            let stream = connect(&to, tls).await?;
            if let Ok(peer) = stream.get_ref().0.peer_addr() {
                answered.get_or_init(|| peer.ip());
            }
            io::Result::Ok(TokioIo::new(stream))
        }
    });

    let channel = endpoint
        .connect_timeout(DEADLINE)
        .connect_with_connector(connector)
        .await
        .map_err(|source| connect_error(address, source))?;
    Ok((channel, peer.get().copied()))
}

pub fn is_host_and_port(address: &str) -> bool {
    address
        .rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

/// Returns `None` unless `address` is `HOST:PORT`.
fn parse_endpoint(address: &str) -> Option<Endpoint> {
    if !is_host_and_port(address) {
        return None;
    }
    Endpoint::from_shared(format!("https://{address}")).ok()
}

/// Distinguishes a rejected certificate from other failures to connect.
fn connect_error(address: &str, source: tonic::transport::Error) -> DialError {
    let address = address.to_owned();
    match tls_error(&source) {
        Some(rustls::Error::AlertReceived(why)) if is_about_certificate(*why) => {
            DialError::Refused { address }
        }
        _ => DialError::Connect { address, source },
    }
}

fn is_about_certificate(why: AlertDescription) -> bool {
    matches!(
        why,
        AlertDescription::AccessDenied
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
    )
}

/// Finds the TLS error behind a failed connection. `io::Error` does not return its inner error from
/// `source`, so it is unwrapped explicitly.
pub fn tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    let mut cause = Some(error);
    while let Some(error) = cause {
        let inner = error
            .downcast_ref::<io::Error>()
            .and_then(io::Error::get_ref);
        let tls = match inner {
            Some(inner) => inner.downcast_ref::<rustls::Error>(),
            None => error.downcast_ref::<rustls::Error>(),
        };
        if tls.is_some() {
            return tls;
        }
        cause = error.source();
    }
    None
}

/// Creates a channel over an existing stream to a collector. `address` is used only in errors.
pub async fn channel_over<S>(address: &str, stream: S) -> Result<Channel, DialError>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let mut stream = Some(TokioIo::new(stream));
    // The stream is handed out once, so a broken connection is not reopened.
    let connector = service_fn(move |_: Uri| {
        let stream = stream.take().ok_or(io::ErrorKind::NotConnected);
        async { stream.map_err(io::Error::from) }
    });

    Endpoint::from_static("http://collector.invalid")
        .connect_with_connector(connector)
        .await
        .map_err(|source| DialError::Connect {
            address: address.to_owned(),
            source,
        })
}

/// Opens a plain TLS stream to `HOST:PORT`, for callers that relay another client's traffic.
pub async fn connect(address: &str, tls: Arc<ClientConfig>) -> io::Result<TlsStream<TcpStream>> {
    match timeout(DEADLINE, open_tls(address, tls)).await {
        Ok(result) => result,
        Err(_) => {
            let why = format!("no answer within {} s", DEADLINE.as_secs());
            Err(io::Error::new(io::ErrorKind::TimedOut, why))
        }
    }
}

/// Connects, and waits until the collector has accepted the client's certificate.
async fn open_tls(address: &str, tls: Arc<ClientConfig>) -> io::Result<TlsStream<TcpStream>> {
    let tcp = connect_to_any(address).await?;
    tcp.set_nodelay(true)?;
    set_timeouts(&tcp)?;

    let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
    let mut stream = TlsConnector::from(tls).connect(name, tcp).await?;

    // In TLS 1.3 the collector checks the client certificate after the client's handshake ends.
    // It then sends either its first bytes or an alert.
    if stream.fill_buf().await?.is_empty() {
        return Err(io::Error::from(io::ErrorKind::UnexpectedEof));
    }
    Ok(stream)
}

/// Makes the kernel close the connection when its path is dead.
fn set_timeouts(tcp: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(tcp);
    socket.set_tcp_user_timeout(Some(UNACKNOWLEDGED))?;
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE_AFTER);
    socket.set_tcp_keepalive(&keepalive.with_interval(KEEPALIVE_EVERY))
}

/// Races connections to the addresses of the host and returns the first that succeeds.
async fn connect_to_any(address: &str) -> io::Result<TcpStream> {
    let mut attempts = JoinSet::new();
    for (to, number) in lookup_host(address).await?.take(MAX_ADDRESSES).zip(0..) {
        attempts.spawn(async move {
            sleep(HEAD_START * number).await;
            TcpStream::connect(to).await
        });
    }

    let mut last_error = io::Error::new(io::ErrorKind::NotFound, "the host name does not resolve");
    while let Some(attempt) = attempts.join_next().await {
        match attempt.map_err(io::Error::other)? {
            Ok(tcp) => return Ok(tcp),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

#[cfg(test)]
mod tests;

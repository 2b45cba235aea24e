//! A TLS listener: accepts connections, performs their handshakes and admits permitted clients.
//!
//! Anybody who reaches the port can start a handshake, and after a restart all agents do at once.
//! Handshakes are expensive, so they wait in a bounded queue and start in small batches, and the
//! connected agents still get their turn. A certificate can be revoked while its connection lasts,
//! so the collector can close each connection later.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use facts::text::error_chain;
use jiff::Timestamp;
use nix::libc::EAFNOSUPPORT;
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tonic::codegen::tokio_stream::Stream;
use tonic::transport::server::Connected;

use super::accept::next_connection;
use super::connections::{ConnectionEntry, Connections, source};
use crate::access::identity::Identities;
use crate::access::permission::peer::{Peer, UnauthenticatedClient};
use crate::access::permission::rate_limit::RateLimit;
use crate::access::permission::refusal::{RefusalReason, Refusals};

/// The maximum number of concurrent handshakes. An honest client finishes in milliseconds. A handshake
/// that is held open on purpose soon becomes the oldest, so even thousands of them lock nobody out.
const MAX_HANDSHAKES: usize = 4_096;
/// The maximum number of concurrent handshakes from one address. It is high because a test machine
/// can run 2,000 agents that all reconnect at once.
const MAX_PER_ADDRESS: usize = 3_072;
/// The timeout for a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of handshakes started before yielding to other tasks. Thousands at once would
/// all time out, and would starve the connected agents.
const HANDSHAKES_PER_ROUND: usize = 8;
/// The most connections that can wait for their handshake to start.
const MAX_WAITING: usize = 16_384;
/// How long a connection can wait for its handshake to start before it is dropped.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// The length of the kernel's accept queue.
const BACKLOG: u32 = 4_096;
/// The most established connections that can wait for the server.
const MAX_ESTABLISHED: usize = 256;
/// The maximum number of handshakes per address and minute. One agent that is refused retries ten
/// times per minute.
const MAX_PER_MINUTE: u32 = 12_000;

/// A connection that waits for its handshake, with its arrival time.
type WaitingClient = (TcpStream, SocketAddr, Instant);

/// A client that is allowed to connect.
#[derive(Debug)]
pub struct AdmittedClient<G> {
    pub client: G,
    /// The key of the connection in the connection table.
    pub owner: String,
    /// The time at which the connection must end.
    pub not_after: Option<Timestamp>,
}

/// The rejection of a client.
#[derive(Debug)]
pub struct Refusal {
    pub reason: RefusalReason,
    /// Details for the log. Can be empty.
    pub detail: String,
}

/// Decides which clients can connect, and for how long.
pub trait Admission: Send + Sync + 'static {
    type Client: Clone + Send + Sync + 'static;

    /// Identifies the client, or refuses it.
    fn admit(
        &self,
        certificates: Option<&[CertificateDer<'_>]>,
        address: SocketAddr,
    ) -> Result<AdmittedClient<Self::Client>, Refusal>;

    /// The maximum lifetime of any connection.
    fn max_lifetime(&self) -> Option<Duration> {
        None
    }

    /// Sees a connection before its handshake, and within the handshake's limits. Returns `None`
    /// if it has answered the client itself.
    fn intercept(&self, tcp: TcpStream) -> impl Future<Output = Option<TcpStream>> + Send {
        std::future::ready(Some(tcp))
    }
}

/// Admits agents and people by their certificates.
#[derive(Debug)]
pub struct PeerAdmission {
    pub identities: Arc<Identities>,
}

impl Admission for PeerAdmission {
    type Client = Peer;

    fn admit(
        &self,
        certificates: Option<&[CertificateDer<'_>]>,
        address: SocketAddr,
    ) -> Result<AdmittedClient<Peer>, Refusal> {
        let refused = |reason, detail| Refusal { reason, detail };
        let Some(shown) = certificates.and_then(<[_]>::first) else {
            return Err(refused(RefusalReason::NoCertificate, String::new()));
        };
        let known = match self.identities.certificate(shown) {
            Ok(Some(known)) => known,
            Ok(None) => return Err(refused(RefusalReason::NotGivenOut, String::new())),
            Err(error) => return Err(refused(RefusalReason::NotGivenOut, error_chain(&error))),
        };
        if known.revoked.is_some() {
            return Err(refused(RefusalReason::Revoked, known.identity.to_string()));
        }

        let peer = Peer {
            identity: known.identity,
            serial: known.serial.clone(),
            address,
        };
        Ok(AdmittedClient {
            client: peer,
            owner: known.serial,
            not_after: Some(known.not_after),
        })
    }
}

/// Admits unauthenticated clients, for enrolment.
#[derive(Debug)]
pub struct EnrolmentAdmission {
    pub longest: Option<Duration>,
}

impl Admission for EnrolmentAdmission {
    type Client = UnauthenticatedClient;

    fn admit(
        &self,
        _: Option<&[CertificateDer<'_>]>,
        address: SocketAddr,
    ) -> Result<AdmittedClient<UnauthenticatedClient>, Refusal> {
        Ok(AdmittedClient {
            client: UnauthenticatedClient { address },
            owner: source(address).to_string(),
            not_after: None,
        })
    }

    fn max_lifetime(&self) -> Option<Duration> {
        self.longest
    }
}

/// Binds with `SO_REUSEADDR`, so that leftover connections of a previous collector do not block the
/// port.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv6() {
        match TcpSocket::new_v6() {
            // The kernel was started with `ipv6.disable=1`.
            Err(error)
                if address.ip().is_unspecified() && error.raw_os_error() == Some(EAFNOSUPPORT) =>
            {
                let any = SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()));
                return bind(any);
            }
            socket => socket?,
        }
    } else {
        TcpSocket::new_v4()?
    };

    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// The stream of established connections, for `serve_with_incoming`. Dropping it closes the
/// listener.
#[derive(Debug)]
pub struct Incoming<G> {
    established: mpsc::Receiver<Connection<G>>,
    accepting: JoinHandle<()>,
}

impl<G> Drop for Incoming<G> {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

impl<G> Stream for Incoming<G> {
    type Item = io::Result<Connection<G>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.established.poll_recv(cx).map(|next| next.map(Ok))
    }
}

/// The state that all handshakes of a listener share.
struct TlsListener<H: Admission> {
    admission: H,
    tls: TlsAcceptor,
    connections: Arc<Connections>,
    refusals: Arc<Refusals>,
    handshakes: Arc<Connections>,
    established: mpsc::Sender<Connection<H::Client>>,
}

/// Starts accepting connections on `listener`.
pub fn open<H: Admission>(
    listener: TcpListener,
    tls: Arc<ServerConfig>,
    admission: H,
    connections: Arc<Connections>,
    refusals: Arc<Refusals>,
) -> Incoming<H::Client> {
    let (sender, established) = mpsc::channel(MAX_ESTABLISHED);
    let this = Arc::new(TlsListener {
        admission,
        tls: TlsAcceptor::from(tls),
        connections,
        refusals,
        handshakes: Connections::new(MAX_HANDSHAKES, MAX_PER_ADDRESS),
        established: sender,
    });
    Incoming {
        established,
        accepting: tokio::spawn(async move {
            let (queue, waiting) = mpsc::channel(MAX_WAITING);
            tokio::join!(this.accept(listener, queue), this.start_handshakes(waiting));
        }),
    }
}

impl<H: Admission> TlsListener<H> {
    /// Accepts TCP connections forever, and queues them for their handshakes.
    async fn accept(&self, listener: TcpListener, queue: mpsc::Sender<WaitingClient>) {
        let drop_oldest_handshake = || self.log_eviction(self.handshakes.close_oldest());
        loop {
            let (tcp, address) = next_connection(&listener, drop_oldest_handshake).await;
            if queue.try_send((tcp, address, Instant::now())).is_err() {
                self.refusals.refuse(RefusalReason::GaveWay, address, "");
            }
        }
    }

    /// Starts the queued handshakes, yielding to other tasks after each small batch. Connections
    /// that are dropped first count neither towards the batch nor towards their address's rate
    /// limit.
    async fn start_handshakes(self: &Arc<Self>, mut waiting: mpsc::Receiver<WaitingClient>) {
        let (mut started, mut recent) = (0, RateLimit::new(MAX_PER_MINUTE));
        // Bypass tokio's cooperative budget, which a connection flood uses up in `accept`.
        while let Some((tcp, address, arrived)) = tokio::task::unconstrained(waiting.recv()).await {
            if arrived.elapsed() > MAX_WAIT {
                self.refusals.refuse(RefusalReason::GaveWay, address, "");
            } else if !recent.admit(source(address), Instant::now()) {
                self.refusals
                    .refuse(RefusalReason::TooManyHandshakes, address, "");
            } else {
                self.spawn_handshake(tcp, address);
                started = (started + 1) % HANDSHAKES_PER_ROUND;
                if started == 0 {
                    tokio::task::yield_now().await;
                }
            }
        }
    }

    fn spawn_handshake(self: &Arc<Self>, tcp: TcpStream, address: SocketAddr) {
        let owner = source(address).to_string();
        let (entry, closed, evicted) = self.handshakes.enter(owner, address, None);
        self.log_eviction(evicted);

        let this = Arc::clone(self);
        tokio::spawn(async move {
            let _entry = entry;
            tokio::select! {
                () = this.handshake(tcp, address) => {}
                _ = closed => {}
            }
        });
    }

    /// Logs a handshake that had to make room for a newer one.
    fn log_eviction(&self, evicted: Option<SocketAddr>) {
        if let Some(address) = evicted {
            self.refusals.refuse(RefusalReason::GaveWay, address, "");
        }
    }

    /// Performs one TLS handshake, admits the client, and passes the connection to the server.
    async fn handshake(&self, tcp: TcpStream, address: SocketAddr) {
        // If this fails, the connection only has more latency.
        let _ = tcp.set_nodelay(true);
        let handshake = Box::pin(async {
            let tcp = self.admission.intercept(tcp).await?;
            Some(self.tls.accept(tcp).await)
        });
        let tls = match timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(None) => return,
            Ok(Some(Ok(tls))) => tls,
            Ok(Some(Err(error))) => {
                let (reason, detail) = refusal_for(&error);
                return self.refusals.refuse(reason, address, detail);
            }
            Err(_) => return self.refusals.refuse(RefusalReason::TooSlow, address, ""),
        };

        let Some(admitted) = self.admit(&tls, address) else {
            return;
        };
        let (entry, closed, evicted) =
            self.connections
                .enter(admitted.owner, address, admitted.not_after);
        if let Some(evicted) = evicted {
            self.refusals
                .refuse(RefusalReason::TooManyConnections, evicted, "");
        }
        if let Some(longest) = self.admission.max_lifetime() {
            self.close_after(longest, entry.number());
        }

        let connection = Connection {
            tls,
            client: admitted.client,
            closed,
            _entry: entry,
        };
        // Check the certificate again: if it was revoked before this connection was registered,
        // nothing else would close the connection.
        if self.admit(&connection.tls, address).is_none() {
            return;
        }

        // An error means that the listener was closed meanwhile.
        let _ = self.established.send(connection).await;
    }

    /// Checks the client's certificate. Logs the refusal and returns `None` if it is not admitted.
    fn admit(
        &self,
        tls: &TlsStream<TcpStream>,
        address: SocketAddr,
    ) -> Option<AdmittedClient<H::Client>> {
        let certificates = tls.get_ref().1.peer_certificates();
        match self.admission.admit(certificates, address) {
            Ok(admitted) => Some(admitted),
            Err(Refusal { reason, detail }) => {
                self.refusals.refuse(reason, address, detail);
                None
            }
        }
    }

    /// Closes the connection with this number once `longest` has passed.
    fn close_after(&self, longest: Duration, number: u64) {
        let connections = Arc::clone(&self.connections);
        let refusals = Arc::clone(&self.refusals);
        tokio::spawn(async move {
            sleep(longest).await;
            for address in connections.close_one(number) {
                refusals.refuse(RefusalReason::TooLong, address, "");
            }
        });
    }
}

/// Maps a handshake error to a refusal reason and details for the log.
fn refusal_for(error: &io::Error) -> (RefusalReason, String) {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    let Some(tls) = inner else {
        return (RefusalReason::HungUp, String::new());
    };

    let reason = match tls {
        rustls::Error::NoCertificatesPresented => RefusalReason::NoCertificate,
        rustls::Error::InvalidCertificate(bad) => match bad {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                RefusalReason::Expired
            }
            CertificateError::Revoked => RefusalReason::Revoked,
            CertificateError::ApplicationVerificationFailure => RefusalReason::NotGivenOut,
            _ => RefusalReason::OtherCa,
        },
        rustls::Error::PeerIncompatible(_) => RefusalReason::TlsVersion,
        rustls::Error::AlertReceived(_) => RefusalReason::NotTrusted,
        _ => RefusalReason::NotTls,
    };

    let detail = match reason {
        RefusalReason::OtherCa
        | RefusalReason::TlsVersion
        | RefusalReason::NotTrusted
        | RefusalReason::NotTls => tls.to_string(),
        _ => String::new(),
    };
    (reason, detail)
}

/// An established TLS connection. Its reads and writes fail once the collector closes it, for
/// example after a revocation.
#[derive(Debug)]
pub struct Connection<G> {
    tls: TlsStream<TcpStream>,
    client: G,
    closed: oneshot::Receiver<()>,
    _entry: ConnectionEntry,
}

impl<G> Connection<G> {
    pub(super) fn with_client<H>(self, client: H) -> Connection<H> {
        Connection {
            tls: self.tls,
            client,
            closed: self.closed,
            _entry: self._entry,
        }
    }

    /// Fails if the collector has closed this connection. Otherwise arranges a wake-up for when it
    /// does.
    fn check_open(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if self.closed.is_terminated() || Pin::new(&mut self.closed).poll(cx).is_ready() {
            return Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the collector ended this connection",
            ));
        }
        Ok(())
    }
}

impl<G: Unpin> AsyncRead for Connection<G> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_open(cx)?;
        Pin::new(&mut self.tls).poll_read(cx, buffer)
    }
}

impl<G: Unpin> AsyncWrite for Connection<G> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_open(cx)?;
        Pin::new(&mut self.tls).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_open(cx)?;
        Pin::new(&mut self.tls).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_shutdown(cx)
    }
}

impl<G: Clone + Send + Sync + 'static> Connected for Connection<G> {
    type ConnectInfo = G;

    fn connect_info(&self) -> G {
        self.client.clone()
    }
}

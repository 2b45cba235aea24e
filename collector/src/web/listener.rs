//! The listener for browsers: HTTP/2 and HTTP/1.1 over TLS 1.3. On a local address it can run
//! without TLS, behind a reverse proxy.

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tonic::codegen::tokio_stream::StreamExt as _;
use tonic::transport::server::Connected as _;

use super::plain_http::BrowserAdmission;
use crate::access::permission::peer::UnauthenticatedClient;
use crate::access::permission::refusal::Refusals;
use crate::api::serve::ServeError;
use crate::listen::accept::serve_plain;
use crate::listen::backlog::Backlog;
use crate::listen::connections::Connections;
use crate::listen::listener::{self, Connection};

/// The connection limits, in total and per address. All clients of a proxy share one address.
const MAX_CONNECTIONS: usize = 2_048;
const MAX_PER_ADDRESS: usize = 512;
/// How long a connection can go without sending a request before it is closed.
const HEAD_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_HEAD_BYTES: usize = 32 << 10;
const KEEPALIVE: Duration = Duration::from_secs(20);
/// The most concurrent requests per connection. Every browser tab holds one stream open.
const STREAMS: u32 = 64;
/// HTTP/2 flow-control windows for request bodies, which are small forms.
const WINDOW_BYTES: u32 = 64 << 10;
/// The socket send buffer. By default the kernel grows it to megabytes per connection, which count
/// towards the service's memory limit.
const SEND_BUFFER_BYTES: u32 = 64 << 10;

/// A listener that is bound but does not serve requests yet.
#[derive(Debug)]
pub(crate) struct WebListener {
    listener: TcpListener,
    address: SocketAddr,
}

impl WebListener {
    /// Binds the port, so that errors appear before any client is served.
    pub(crate) fn bind(address: SocketAddr) -> Result<Self, ServeError> {
        let bound = listener::bind_with_send_buffer(address, Some(SEND_BUFFER_BYTES))
            .and_then(|listener| Ok((listener.local_addr()?, listener)));
        let (bound, listener) = bound.map_err(|source| ServeError::Bind {
            key: "web.listen",
            address,
            source,
        })?;
        Ok(Self {
            listener,
            address: bound,
        })
    }

    /// Returns the bound address, with port 0 resolved.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves requests until the future is dropped.
    pub(crate) async fn serve(
        self,
        tls: Option<Arc<ServerConfig>>,
        admission: BrowserAdmission,
        router: Router,
        refusals: Arc<Refusals>,
    ) {
        let connections = Connections::new(MAX_CONNECTIONS, MAX_PER_ADDRESS);
        let handler = ConnectionHandler {
            router,
            backlog: Arc::default(),
            refusals: Arc::clone(&refusals),
            is_http2_only: false,
        };
        let Some(tls) = tls else {
            let serve = |tcp, address| handler.clone().serve(tcp, address);
            return serve_plain(&self.listener, &connections, &refusals, serve).await;
        };
        let mut incoming = listener::open(self.listener, tls, admission, connections, refusals);
        while let Some(Ok(connection)) = incoming.next().await {
            let address = connection.connect_info().address;
            tokio::spawn(handler.clone().serve(connection, address));
        }
    }
}

/// Serves the requests that other members forward, until the collector stops listening.
pub(super) async fn serve_members(
    mut connections: mpsc::Receiver<Connection<UnauthenticatedClient>>,
    router: Router,
    refusals: Arc<Refusals>,
) {
    let handler = ConnectionHandler {
        router,
        backlog: Arc::default(),
        refusals,
        is_http2_only: true,
    };
    while let Some(connection) = connections.recv().await {
        let address = connection.connect_info().address;
        tokio::spawn(handler.clone().serve(connection, address));
    }
}

/// The state that all connections share.
#[derive(Clone)]
struct ConnectionHandler {
    router: Router,
    backlog: Arc<Backlog>,
    refusals: Arc<Refusals>,
    /// A member waits for the server's first frame, so its version cannot be detected.
    is_http2_only: bool,
}

impl ConnectionHandler {
    async fn serve(
        self,
        io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        address: SocketAddr,
    ) {
        let backlog = self.backlog.register(address);
        let metered = backlog.service(self.router);
        let has_asked = Arc::new(AtomicBool::new(false));
        let service = service_fn({
            let has_asked = Arc::clone(&has_asked);
            move |request| {
                has_asked.store(true, Ordering::Relaxed);
                metered.call(request)
            }
        });

        let mut http = auto::Builder::new(TokioExecutor::new());
        if self.is_http2_only {
            http = http.http2_only();
        }
        http.http1()
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD_TIMEOUT)
            .max_buf_size(MAX_HEAD_BYTES);
        http.http2()
            .timer(TokioTimer::new())
            .keep_alive_interval(KEEPALIVE)
            .max_concurrent_streams(STREAMS)
            .initial_connection_window_size(WINDOW_BYTES)
            .initial_stream_window_size(WINDOW_BYTES);

        // hyper has no timeout before the first byte.
        let silent = async {
            sleep(HEAD_TIMEOUT).await;
            if has_asked.load(Ordering::Relaxed) {
                pending::<()>().await;
            }
        };
        tokio::select! {
            // Ignore errors: a client that was disconnected will retry.
            _ = http.serve_connection(TokioIo::new(backlog.io(io)), service) => {}
            () = silent => {}
            reason = backlog.over_limit() => self.refusals.refuse(reason, address, ""),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use axum::response::sse::{Event, Sse};
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
    use tokio::task::JoinHandle;
    use tokio::time::{Instant, timeout};
    use tonic::codegen::tokio_stream;

    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    /// Opens a connection and sends these bytes. Returns the client's end and the server task.
    async fn connect(sent: &[u8]) -> (DuplexStream, JoinHandle<()>) {
        let events = async || {
            Sse::new(tokio_stream::iter(0..).then(async |number: u32| {
                sleep(Duration::from_secs(100)).await;
                Ok::<_, Infallible>(Event::default().data(number.to_string()))
            }))
        };
        let handler = ConnectionHandler {
            is_http2_only: false,
            router: Router::new()
                .route("/", get(async || "x".repeat(10_000)))
                .route("/live", get(events)),
            backlog: Arc::default(),
            refusals: Arc::default(),
        };
        let (mut client, io) = duplex(1_024);
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let served = tokio::spawn(handler.serve(io, address));
        client.write_all(sent).await.unwrap();
        (client, served)
    }

    #[tokio::test(start_paused = true)]
    async fn idle_connection_is_closed() {
        let begun = Instant::now();
        let (_client, served) = connect(b"").await;
        served.await.unwrap();
        assert!(begun.elapsed() >= HEAD_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn client_that_does_not_read_is_disconnected() {
        let (_client, served) = connect(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await;
        timeout(HOUR, served).await.unwrap().unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn client_with_exhausted_http2_window_is_disconnected() {
        const PING: u8 = 6;
        let sent: [&[u8]; 3] = [
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
            // SETTINGS with an initial window of 1 byte, so that hyper passes on the whole body.
            &[0, 0, 6, 4, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 1],
            // HEADERS of `GET http://a/`.
            &[0, 0, 6, 1, 5, 0, 0, 0, 1, 0x82, 0x86, 0x84, 1, 1, b'a'],
        ];
        let (mut client, _served) = connect(&sent.concat()).await;
        let mut pings = 0;
        let read_to_the_end = async {
            let mut head = [0; 9];
            while client.read_exact(&mut head).await.is_ok() {
                let mut payload = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
                client.read_exact(&mut payload).await.unwrap();
                if head[3] == PING {
                    pings += 1;
                    head[4] = 1;
                    let _ = client.write_all(&[&head[..], &payload].concat()).await;
                }
            }
        };
        timeout(HOUR, read_to_the_end).await.unwrap();
        assert!(pings > 1, "{pings}");
    }

    #[tokio::test(start_paused = true)]
    async fn an_event_stream_stays_open() {
        let (mut client, _served) = connect(b"GET /live HTTP/1.1\r\nhost: a\r\n\r\n").await;
        let mut events = Vec::new();
        assert!(
            timeout(HOUR, client.read_to_end(&mut events))
                .await
                .is_err()
        );
        assert!(events.starts_with(b"HTTP/1.1 200"));
    }
}

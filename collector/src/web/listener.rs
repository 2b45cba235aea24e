//! The listener for browsers: HTTP/1.1 over TLS 1.3. On a local address it can run without TLS,
//! behind a reverse proxy.
//!
//! Even without a login, a client can send requests and never read the responses. Over HTTP/2, 85
//! such connections once held 2.2 GB (test `slow_readers`). HTTP/1.1 has one response at a time, so
//! the limit on connections also limits the memory. The price: a browser opens six connections to a
//! host, so only four of its windows get a stream of updates, and the others poll.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use axum::Router;
use axum::http::Request;
use axum::response::Response;
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use nix::sys::socket::{setsockopt, sockopt};
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::error::Elapsed;
use tokio::time::timeout;
use tonic::codegen::tokio_stream::StreamExt as _;
use tonic::transport::server::Connected as _;
use tower::ServiceExt as _;

use super::plain_http::BrowserAdmission;
use crate::access::permission::peer::UnauthenticatedClient;
use crate::access::permission::refusal::{RefusalReason, Refusals};
use crate::api::serve::{bind_port, cannot_listen};
use crate::listen::accept::serve_plain;
use crate::listen::connections::Connections;
use crate::listen::listener::{self, Connection};

/// The connection limits, in total and per address. All clients of a proxy share one address. Each
/// connection can hold a response and its compressor, which takes about 300 kB.
const MAX_CONNECTIONS: usize = 256;
const MAX_PER_ADDRESS: usize = 64;
/// How long a connection can be idle, and how long a request can take until its response begins.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long a client can leave a response unread. hyper has no write timeout, but the kernel has.
const UNREAD_TIMEOUT_MS: u32 = 60_000;
const MAX_HEAD_BYTES: usize = 32 << 10;
/// The interval of pings to a member that forwards a request.
const KEEPALIVE: Duration = Duration::from_secs(20);
/// The socket send buffer. By default the kernel grows it to megabytes per connection, which count
/// towards the service's memory limit.
const SEND_BUFFER_BYTES: usize = 64 << 10;

/// A listener that is bound but does not serve requests yet.
#[derive(Debug)]
pub(crate) struct WebListener {
    listener: TcpListener,
    address: SocketAddr,
}

impl WebListener {
    /// Binds the port, so that errors appear before any client is served.
    pub(crate) fn bind(address: SocketAddr) -> anyhow::Result<Self> {
        let key = "web.listen";
        let (address, listener) = bind_port(key, address)?;

        // Accepted connections inherit these options.
        setsockopt(&listener, sockopt::SndBuf, &SEND_BUFFER_BYTES)
            .and_then(|()| setsockopt(&listener, sockopt::TcpUserTimeout, &UNREAD_TIMEOUT_MS))
            .with_context(|| cannot_listen(key, address))?;
        Ok(Self { listener, address })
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
            refusals: Arc::clone(&refusals),
        };
        let Some(tls) = tls else {
            let serve = |tcp, address| handler.clone().serve_browser(tcp, address);
            return serve_plain(&self.listener, &connections, &refusals, serve).await;
        };
        let mut incoming = listener::open(self.listener, tls, admission, connections, refusals);
        while let Some(Ok(connection)) = incoming.next().await {
            let address = connection.connect_info().address;
            tokio::spawn(handler.clone().serve_browser(connection, address));
        }
    }
}

/// Serves the requests that other members forward, until the collector stops listening.
pub(super) async fn serve_members(
    mut connections: mpsc::Receiver<Connection<UnauthenticatedClient>>,
    router: Router,
    refusals: Arc<Refusals>,
) {
    let handler = ConnectionHandler { router, refusals };
    while let Some(connection) = connections.recv().await {
        tokio::spawn(handler.clone().serve_member(connection));
    }
}

/// The state that all connections share.
#[derive(Clone)]
struct ConnectionHandler {
    router: Router,
    refusals: Arc<Refusals>,
}

impl ConnectionHandler {
    async fn serve_browser(
        self,
        io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        address: SocketAddr,
    ) {
        let service = service_fn(move |request| self.clone().respond(request, address));
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new())
            .header_read_timeout(TIMEOUT)
            .max_buf_size(MAX_HEAD_BYTES);
        // Ignore errors: a client that was disconnected will retry.
        let _ = http.serve_connection(TokioIo::new(io), service).await;
    }

    /// A member opens one connection for each request of a browser, so its own limits apply here too.
    async fn serve_member(self, connection: Connection<UnauthenticatedClient>) {
        let address = connection.connect_info().address;
        let service = service_fn(move |request| self.clone().respond(request, address));
        let mut http = http2::Builder::new(TokioExecutor::new());
        http.timer(TokioTimer::new()).keep_alive_interval(KEEPALIVE);
        // Ignore errors: the member tries again, or tells its browser.
        let _ = http
            .serve_connection(TokioIo::new(connection), service)
            .await;
    }

    /// Fails if the request takes too long, as when the body of a form never ends.
    async fn respond(
        self,
        mut request: Request<Incoming>,
        address: SocketAddr,
    ) -> Result<Response, Elapsed> {
        let client = UnauthenticatedClient { address };
        request.extensions_mut().insert(client);

        let Ok(response) = timeout(TIMEOUT, self.router.oneshot(request))
            .await
            .inspect_err(|_| self.refusals.refuse(RefusalReason::Unfinished, address, ""))?;
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use axum::response::sse::{Event, Sse};
    use axum::routing::{get, post};
    use nix::sys::socket::getsockopt;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
    use tokio::net::TcpStream;
    use tokio::task::JoinHandle;
    use tokio::time::{Instant, sleep};
    use tonic::codegen::tokio_stream;

    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn handler() -> ConnectionHandler {
        let events = async || {
            Sse::new(tokio_stream::iter(0..).then(async |number: u32| {
                sleep(Duration::from_secs(100)).await;
                Ok::<_, Infallible>(Event::default().data(number.to_string()))
            }))
        };
        ConnectionHandler {
            router: Router::new()
                .route("/", get(async || "x".repeat(10_000_000)))
                .route("/form", post(async |form: String| form))
                .route("/live", get(events)),
            refusals: Arc::default(),
        }
    }

    /// Opens a connection and sends these bytes. Returns the client's end and the server task.
    async fn connect(sent: &[u8]) -> (DuplexStream, JoinHandle<()>) {
        let (mut client, io) = duplex(1_024);
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let served = tokio::spawn(handler().serve_browser(io, address));
        client.write_all(sent).await.unwrap();
        (client, served)
    }

    #[tokio::test(start_paused = true)]
    async fn idle_connection_is_closed() {
        let begun = Instant::now();
        let (_client, served) = connect(b"").await;
        timeout(HOUR, served).await.unwrap().unwrap();
        assert!(begun.elapsed() >= TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn unfinished_form_is_disconnected() {
        let head = b"POST /form HTTP/1.1\r\nhost: a\r\ncontent-length: 9\r\n\r\n";
        let (_client, served) = connect(head).await;
        timeout(HOUR, served).await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn client_that_does_not_read_is_disconnected() {
        let web = WebListener::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let mut client = TcpStream::connect(web.address()).await.unwrap();
        let (tcp, address) = web.listener.accept().await.unwrap();

        // The kernel's clock cannot be paused, so shorten the timeout.
        let inherited_ms = getsockopt(&tcp, sockopt::TcpUserTimeout).unwrap();
        assert_eq!(inherited_ms, UNREAD_TIMEOUT_MS);
        setsockopt(&tcp, sockopt::TcpUserTimeout, &500).unwrap();

        let request = b"GET / HTTP/1.1\r\nhost: a\r\n\r\n";
        client.write_all(request).await.unwrap();
        let served = handler().serve_browser(tcp, address);
        timeout(TIMEOUT / 2, served).await.unwrap();
    }

    /// It would let one connection hold many responses, and stall them where the kernel cannot see it.
    #[tokio::test(start_paused = true)]
    async fn http2_is_refused() {
        let (_client, served) = connect(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
        timeout(TIMEOUT / 2, served).await.unwrap().unwrap();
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

//! The listener for browsers: HTTP/2 and HTTP/1.1 over TLS 1.3. On an address of this machine it may be without TLS, for a proxy that
//! stands before it.

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::Request;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::time::sleep;
use tonic::codegen::tokio_stream::StreamExt as _;
use tonic::transport::server::Connected as _;
use tower::ServiceExt as _;

use crate::access::peer::Stranger;
use crate::access::refusal::{RefusalReason, Refusals};
use crate::serve::ServeError;
use crate::tls::connections::Connections;
use crate::tls::handshakes::source;
use crate::tls::listener::{self, EnrolmentAdmission, PAUSE, is_of_one_connection};

/// Together, and of one address: all who come through a proxy have the same.
const MOST_CONNECTIONS: usize = 2_048;
const MOST_OF_ONE: usize = 512;
/// A connection on which nothing is asked for so long is closed.
const LONGEST_HEAD: Duration = Duration::from_secs(60);
const MOST_HEAD_BYTES: usize = 32 << 10;
const KEEPALIVE: Duration = Duration::from_secs(20);
/// Requests at the same time on one connection: every tab of a browser has a stream open.
const STREAMS: u32 = 128;

/// Listens, and does not answer yet.
#[derive(Debug)]
pub(crate) struct WebListener {
    listener: TcpListener,
    address: SocketAddr,
}

impl WebListener {
    /// Binds, and fails before anybody was answered.
    pub(crate) fn bind(address: SocketAddr) -> Result<Self, ServeError> {
        let bound =
            listener::bind(address).and_then(|listener| Ok((listener.local_addr()?, listener)));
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

    /// Which port 0 is.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Answers as long as it is polled.
    pub(crate) async fn serve(
        self,
        tls: Option<Arc<ServerConfig>>,
        router: Router,
        refusals: Arc<Refusals>,
    ) {
        let connections = Connections::new(MOST_CONNECTIONS, MOST_OF_ONE);
        let Some(tls) = tls else {
            return accept_plain(&self.listener, &router, &connections, &refusals).await;
        };
        let host = EnrolmentAdmission { longest: None };
        let mut incoming = listener::open(self.listener, tls, host, connections, refusals);
        while let Some(Ok(connection)) = incoming.next().await {
            let stranger = connection.connect_info();
            tokio::spawn(answer(connection, stranger, router.clone()));
        }
    }
}

async fn accept_plain(
    listener: &TcpListener,
    router: &Router,
    connections: &Arc<Connections>,
    refusals: &Refusals,
) {
    loop {
        let (tcp, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) if is_of_one_connection(&error) => continue,
            Err(error) => {
                tracing::error!("cannot accept a connection at `web.listen`: {error}");
                sleep(PAUSE).await;
                continue;
            }
        };
        let (place, closed, victim) = connections.enter(source(address).to_string(), address, None);
        if let Some(victim) = victim {
            refusals.refuse(RefusalReason::TooManyConnections, victim, "");
        }
        // Without it an answer only comes later.
        let _ = tcp.set_nodelay(true);
        let answered = answer(tcp, Stranger { address }, router.clone());
        tokio::spawn(async move {
            let _place = place;
            tokio::select! {
                () = answered => {}
                _ = closed => {}
            }
        });
    }
}

async fn answer(
    io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    stranger: Stranger,
    router: Router,
) {
    let has_asked = Arc::new(AtomicBool::new(false));
    let asks = Arc::clone(&has_asked);
    let named = router.map_request(move |mut request: Request<Incoming>| {
        asks.store(true, Ordering::Relaxed);
        request.extensions_mut().insert(stranger);
        request
    });
    let mut http = auto::Builder::new(TokioExecutor::new());
    http.http1()
        .timer(TokioTimer::new())
        .header_read_timeout(LONGEST_HEAD)
        .max_buf_size(MOST_HEAD_BYTES);
    http.http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEPALIVE)
        .max_concurrent_streams(STREAMS);
    let service = TowerToHyperService::new(named);
    // Before the first byte hyper has no timer.
    let silent = async {
        sleep(LONGEST_HEAD).await;
        if has_asked.load(Ordering::Relaxed) {
            pending::<()>().await;
        }
    };
    tokio::select! {
        // Whoever hung up will ask again.
        _ = http.serve_connection(TokioIo::new(io), service) => {}
        () = silent => {}
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_never_asks_is_closed() {
        let (_browser, io) = duplex(1_024);
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let begun = Instant::now();
        answer(io, Stranger { address }, Router::new()).await;
        assert!(begun.elapsed() >= LONGEST_HEAD);
    }
}

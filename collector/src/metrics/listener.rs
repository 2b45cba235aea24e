//! The HTTP listener with its limits and routes: HTTP/1.1 without TLS, one request per connection.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use super::health;
use super::render::{self, MetricSources, MetricsHandler};
use crate::access::permission::refusal::{RefusalReason, Refusals};
use crate::api::serve::bind_port;
use crate::listen::accept::serve_plain;
use crate::listen::connections::Connections;

/// The connection limits. They are low because a client that does not read holds a whole rendering,
/// which has megabytes at a large site.
const MAX_CONNECTIONS: usize = 16;
const MAX_PER_ADDRESS: usize = 4;
const MAX_HEAD_BYTES: usize = 8 << 10;
const MAX_HEADERS: usize = 32;
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(20);

/// A bound listener that does not serve yet.
#[derive(Debug)]
pub(crate) struct HttpListener {
    listener: TcpListener,
    address: SocketAddr,
}

impl HttpListener {
    /// Binds the address, so that errors show before serving starts.
    pub(crate) fn bind(address: SocketAddr) -> anyhow::Result<Self> {
        let (address, listener) = bind_port("http.listen", address)?;
        Ok(Self { listener, address })
    }

    /// Serves requests for as long as the future is polled.
    pub(crate) async fn serve(self, sources: MetricSources) {
        tracing::info!("health and metrics are on http://{}", self.address);
        let refusals = Arc::clone(&sources.refusals);
        let (handler, measuring) = MetricsHandler::new(sources);
        let router = routes(handler);
        let connections = Connections::new(MAX_CONNECTIONS, MAX_PER_ADDRESS);
        let serve =
            |tcp, address| serve_one_request(router.clone(), Arc::clone(&refusals), tcp, address);
        tokio::select! {
            () = serve_plain(&self.listener, &connections, &refusals, serve) => {}
            () = measuring => {}
        }
    }
}

async fn serve_one_request(
    router: Router,
    refusals: Arc<Refusals>,
    tcp: TcpStream,
    address: SocketAddr,
) {
    let refuse = |reason, more: &str| refusals.refuse(reason, address, more);
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(MAX_HEAD_BYTES)
        .max_headers(MAX_HEADERS)
        .keep_alive(false);

    let service = TowerToHyperService::new(router);
    tokio::select! {
        ended = http.serve_connection(TokioIo::new(tcp), service) => match ended {
            Err(error) if error.is_timeout() => refuse(RefusalReason::Unfinished, ""),
            Err(error) if error.is_parse_too_large() => refuse(RefusalReason::TooLarge, "its head"),
            Err(error) if error.is_parse() => refuse(RefusalReason::BadRequest, "the request is not HTTP/1.1"),
            // A client that hung up will retry.
            Ok(()) | Err(_) => {}
        },
        () = sleep(CONNECTION_TIMEOUT) => refuse(RefusalReason::Unfinished, ""),
    }
}

pub(super) fn routes(handler: Arc<MetricsHandler>) -> Router {
    Router::new()
        .route("/healthz", get(health::healthz))
        .route("/readyz", get(health::readyz))
        .route("/metrics", get(render::serve_metrics))
        .method_not_allowed_fallback(method_not_allowed)
        .fallback(not_found)
        .with_state(handler)
}

/// Builds an uncacheable response with one line of text.
pub(super) fn plain_text_response(status: StatusCode, text: &str) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "text/plain; charset=utf-8"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (status, headers, format!("{text}\n")).into_response()
}

async fn not_found() -> Response {
    plain_text_response(
        StatusCode::NOT_FOUND,
        "not found; try /healthz, /readyz or /metrics",
    )
}

async fn method_not_allowed() -> Response {
    let text = "use GET or HEAD";
    let mut response = plain_text_response(StatusCode::METHOD_NOT_ALLOWED, text);
    let allow = header::HeaderValue::from_static("GET, HEAD");
    response.headers_mut().insert(header::ALLOW, allow);
    response
}

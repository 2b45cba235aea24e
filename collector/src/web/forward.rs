//! Forwards requests about a cluster to the member that watches it.
//!
//! The request keeps the visitor's session or key, and the other member authenticates it again. So
//! a member can assert nothing but the client's address. A request is forwarded at most once.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Request, State};
use axum::http::header::{HOST, ORIGIN};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode, Uri, Version};
use axum::middleware::{Next, map_request};
use axum::response::{IntoResponse as _, Response};
use facts::name::identity::ClusterId;
use facts::text::error_chain;
use rustls::ClientConfig;
use tokio::time::{Instant, sleep, timeout};
use tower::ServiceExt as _;

use super::forms::MAX_BODY_BYTES;
use super::server::WebServer;
use super::settings::BASE;
use super::target::{Target, last_query_value, query_values};
use crate::access::permission::peer::{Peer, UnauthenticatedClient};

/// The address that the forwarding member got the request from. Only members can set it.
const CLIENT: HeaderName = HeaderName::from_static("x-quorate-client");
/// How long a request waits for a member to take over from a dead one.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_millis(250);
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const OUTCOME_UNKNOWN: &str = "the member that decides for this cluster did not answer: go back, and check if the change was made\n";

/// Marks a request that came from another member.
#[derive(Debug, Clone, Copy)]
struct Forwarded;

/// Adapts the page's routes to the requests that other members forward.
pub(super) fn accept_forwarded(router: Router) -> Router {
    router.layer(map_request(|mut request: Request| async move {
        let client = request.headers().get(CLIENT);
        if let Some(address) = client.and_then(|client| client.to_str().ok()?.parse().ok()) {
            request
                .extensions_mut()
                .insert(UnauthenticatedClient { address });
        }
        request.extensions_mut().insert(Forwarded);
        // The other member has checked the host name and the origin.
        request.headers_mut().remove(ORIGIN);
        *request.uri_mut() = without_host(request.uri());
        request
            .headers_mut()
            .insert(HOST, HeaderValue::from_static("localhost"));
        request
    }))
}

/// Middleware that forwards a request if another member watches its cluster. If none answers, the
/// local handler shows why.
pub(super) async fn forward_to_decider(
    State(server): State<Arc<WebServer>>,
    request: Request,
    next: Next,
) -> Response {
    if server.identities.membership().is_none() {
        return next.run(request).await;
    }

    let (parts, body) = request.into_parts();
    let mut caller = server.caller_and_cluster(&parts);
    if caller.is_none() {
        // The session or key may have been created on another member just now.
        server.forecasts.keepers().caught_up().await;
        caller = server.caller_and_cluster(&parts);
    }
    let Some((peer, wanted)) = caller else {
        return next.run(Request::from_parts(parts, body)).await;
    };
    let cluster = server.cluster_id(&peer.identity, &wanted);
    let Some(cluster) = cluster.filter(|cluster| !server.watches_cluster(cluster)) else {
        return next.run(Request::from_parts(parts, body)).await;
    };

    if parts.extensions.get::<Forwarded>().is_some() {
        return StatusCode::MISDIRECTED_REQUEST.into_response();
    }
    let _permit = match server.forward_quota.acquire(&peer.identity) {
        Ok(permit) => permit,
        Err(status) => {
            let why = format!("{}\n", status.message());
            return (StatusCode::TOO_MANY_REQUESTS, why).into_response();
        }
    };

    let Ok(body) = to_bytes(body, MAX_BODY_BYTES).await else {
        return StatusCode::PAYLOAD_TOO_LARGE.into_response();
    };
    match server.forward(&cluster, &parts, &body).await {
        Some(response) => response,
        None => next.run(Request::from_parts(parts, body.into())).await,
    }
}

impl WebServer {
    /// Authenticates a request as its handler will, and returns the cluster that it names.
    fn caller_and_cluster(&self, parts: &Parts) -> Option<(Peer, String)> {
        let path = parts.uri.path().strip_prefix(BASE)?;
        let query = parts.uri.query().unwrap_or_default();
        let of_page =
            |target: Target| Some((self.authenticate_visitor(parts)?.peer, target.cluster));
        let peer = match path.split('/').collect::<Vec<_>>().as_slice() {
            ["", "live"] => {
                return of_page(Target::from_path_and_query(
                    &query_values(query, "page").pop()?,
                )?);
            }
            ["", "settings"] => self.authenticate_visitor(parts)?.peer,
            ["", "api", "v1", _] => self.api_caller(parts)?,
            _ if parts.method.is_safe() => return of_page(Target::parse(path, query)?),
            _ => self.authenticate_visitor(parts)?.peer,
        };
        Some((peer, last_query_value(query, "cluster")))
    }

    /// Returns the other member's response, or `None` if no other member has handled the request.
    async fn forward(&self, cluster: &ClusterId, parts: &Parts, body: &Bytes) -> Option<Response> {
        let tls = match self.identities.member_tls() {
            Ok(tls) => Arc::new(tls?),
            Err(error) => {
                tracing::error!("cannot forward a request: {}", error_chain(&error));
                return None;
            }
        };

        let deadline = Instant::now() + TAKEOVER_TIMEOUT;
        while !self.watches_cluster(cluster) && Instant::now() < deadline {
            for address in self.forecasts.keepers().placement()?.addresses_for(cluster) {
                if let Some(response) = send_to_member(&address, &tls, parts, body).await {
                    return Some(response);
                }
            }
            sleep(RETRY_AFTER).await;
        }
        None
    }
}

/// Sends a request to one member. Returns `None` if it is safe to try again.
///
/// Each request has its own connection, so a browser that does not read stalls no other.
async fn send_to_member(
    address: &str,
    tls: &Arc<ClientConfig>,
    parts: &Parts,
    body: &Bytes,
) -> Option<Response> {
    let mut request = Request::new(tonic::body::Body::new(Body::from(body.clone())));
    *request.method_mut() = parts.method.clone();
    *request.uri_mut() = without_host(&parts.uri);

    let client = parts.extensions.get::<UnauthenticatedClient>()?;
    let headers = request.headers_mut();
    headers.clone_from(&parts.headers);
    headers.remove(HOST);
    headers.insert(CLIENT, client.address.to_string().parse().ok()?);

    let channel = timeout(DIAL_TIMEOUT, proto::dial::dial(address, Arc::clone(tls))).await;
    let channel = channel.ok()?.ok()?;
    match timeout(RESPONSE_TIMEOUT, channel.oneshot(request)).await {
        Ok(Ok(response)) if response.status() == StatusCode::MISDIRECTED_REQUEST => None,
        Ok(Ok(mut response)) => {
            *response.version_mut() = Version::default();
            Some(response.map(Body::new))
        }
        _ if parts.method.is_safe() => None,
        _ => Some((StatusCode::BAD_GATEWAY, OUTCOME_UNKNOWN).into_response()),
    }
}

fn without_host(uri: &Uri) -> Uri {
    uri.path_and_query()
        .cloned()
        .map(Uri::from)
        .unwrap_or_default()
}

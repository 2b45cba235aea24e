//! Middleware that checks every request and adds security headers to every response.
//!
//! Only our own scripts, styles and forms are allowed, and other sites cannot send requests in a
//! user's name.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{self, HeaderName, HeaderValue};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

use super::server::WebServer;
use crate::access::permission::peer::UnauthenticatedClient;
use crate::access::permission::refusal::RefusalReason;

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Middleware that rejects unknown host names and cross-site writes, and adds the security headers.
pub(super) async fn protect_browser(
    State(server): State<Arc<WebServer>>,
    request: Request,
    next: Next,
) -> Response {
    let refused = reason_to_refuse(&server, &request);
    let mut response = match refused {
        None => next.run(request).await,
        Some(why) => {
            if let Some(client) = request.extensions().get::<UnauthenticatedClient>() {
                server
                    .refusals
                    .refuse(RefusalReason::BadRequest, client.address, why);
            }
            (StatusCode::FORBIDDEN, format!("{why}\n")).into_response()
        }
    };

    add_headers(response.headers_mut());
    response
}

/// Returns the reason to reject the request, if there is one.
fn reason_to_refuse(server: &WebServer, request: &Request) -> Option<&'static str> {
    let Some(host) = host_of(request).filter(|host| server.settings.is_own_host(host)) else {
        return Some(
            "unknown host name for this page: use its IP address, or put the URL into `alerts.page` of collector.toml",
        );
    };

    // Reject cross-site writes.
    let is_read = [Method::GET, Method::HEAD].contains(request.method());
    if !is_read && !is_same_origin(server, request.headers(), host) {
        return Some("this form came from another site: reload the page and try again");
    }
    None
}

/// Returns the host that the client asks for. HTTP/2 has it in the URI, and HTTP/1.1 in a header.
fn host_of(request: &Request) -> Option<&str> {
    match request.uri().authority() {
        Some(authority) => Some(authority.as_str()),
        None => request.headers().get(header::HOST)?.to_str().ok(),
    }
}

/// Whether the request comes from one of our own pages, or from no browser.
///
/// Browsers send `Sec-Fetch-Site` over HTTPS and to localhost, and pages cannot forge it. Otherwise
/// `Origin` decides. A client that sends neither is no browser. This also protects the login forms,
/// which have no session for a CSRF token.
fn is_same_origin(server: &WebServer, headers: &HeaderMap, host: &str) -> bool {
    if let Some(site) = headers.get(SEC_FETCH_SITE) {
        return site == "same-origin";
    }
    let Some(origin) = headers.get(header::ORIGIN) else {
        return true;
    };
    let origin = origin.to_str().unwrap_or_default();
    server.settings.is_own_origin(origin, host)
}

fn add_headers(headers: &mut HeaderMap) {
    let fixed = [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // With `no-referrer`, our own forms would have the `Origin` null.
        (header::REFERRER_POLICY, "same-origin"),
    ];
    for (name, value) in fixed {
        headers.insert(name, HeaderValue::from_static(value));
    }
    // By default a response is personal and short-lived, so it must not be cached.
    headers
        .entry(header::CACHE_CONTROL)
        .or_insert(HeaderValue::from_static("no-store"));
}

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
use crate::authorization::peer::Stranger;
use crate::authorization::refusal::RefusalReason;

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

pub(super) async fn protect_browser(
    State(server): State<Arc<WebServer>>,
    request: Request,
    next: Next,
) -> Response {
    let wall = format!("{}/wall/", server.settings.base);
    let is_wall = request.uri().path().starts_with(&wall);
    let refused = refusal(&server, &request);
    let mut response = match refused {
        None => next.run(request).await,
        Some(why) => {
            if let Some(stranger) = request.extensions().get::<Stranger>() {
                server
                    .refusals
                    .refuse(RefusalReason::BadRequest, stranger.address, why);
            }
            (StatusCode::FORBIDDEN, format!("{why}\n")).into_response()
        }
    };
    // Only the read-only wall screen can be embedded in a frame. A framed page with buttons would
    // allow clickjacking.
    let frames: &[String] = match is_wall {
        true => &server.settings.frames,
        false => &[],
    };
    add_headers(frames, response.headers_mut());
    response
}

/// Returns the reason to reject the request, if there is one.
fn refusal(server: &WebServer, request: &Request) -> Option<&'static str> {
    let of_uri = request
        .uri()
        .authority()
        .map(|authority| authority.as_str());
    let of_header = request.headers().get(header::HOST);
    let host = of_uri.or_else(|| of_header?.to_str().ok());
    if !host.is_some_and(|host| server.settings.is_own_host(host)) {
        return Some(
            "unknown host name for this page: use its IP address, or put the URL into `alerts.page` of collector.toml",
        );
    }
    let is_read = [Method::GET, Method::HEAD].contains(request.method());
    // Reject cross-site writes. Browsers send `Sec-Fetch-Site` over HTTPS and to localhost, and
    // pages cannot forge it. Otherwise `Origin` decides. A client that sends neither is no browser.
    // This also protects the login forms, which have no session for a CSRF token.
    let headers = request.headers();
    let is_own = match (headers.get(SEC_FETCH_SITE), headers.get(header::ORIGIN)) {
        (Some(site), _) => site == "same-origin",
        (None, Some(origin)) => {
            let origin = origin.to_str().unwrap_or_default();
            server
                .settings
                .is_own_origin(origin, host.unwrap_or_default())
        }
        (None, None) => true,
    };
    if !is_read && !is_own {
        return Some("this form came from another site: reload the page and try again");
    }
    None
}

/// Adds the security headers. `frames` lists the origins that can embed the page in a frame.
fn add_headers(frames: &[String], headers: &mut HeaderMap) {
    let frames = match frames {
        [] => "'none'".to_owned(),
        frames => frames.join(" "),
    };
    let policy = format!(
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; \
         base-uri 'none'; frame-ancestors {frames}"
    );
    if let Ok(policy) = HeaderValue::from_str(&policy) {
        headers
            .entry(header::CONTENT_SECURITY_POLICY)
            .or_insert(policy);
    }
    let fixed = [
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

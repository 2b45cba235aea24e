//! What every request passes, and what every answer says to the browser: scripts, styles and forms are ours alone, and no other site
//! has a request sent in a person's name.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{self, HeaderName, HeaderValue};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

use super::server::WebServer;
use crate::access::peer::Stranger;
use crate::access::refusal::RefusalReason;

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
    // A page with buttons in the frame of another one would have people press them unseen.
    let frames: &[String] = match is_wall {
        true => &server.settings.frames,
        false => &[],
    };
    add_headers(frames, response.headers_mut());
    response
}

/// Why it is not answered.
fn refusal(server: &WebServer, request: &Request) -> Option<&'static str> {
    let of_uri = request
        .uri()
        .authority()
        .map(|authority| authority.as_str());
    let of_header = request.headers().get(header::HOST);
    let host = of_uri.or_else(|| of_header?.to_str().ok());
    if !host.is_some_and(|host| server.settings.is_own_host(host)) {
        return Some(
            "unknown host name for this page: put it into `alerts.page` of collector.toml",
        );
    }
    let is_read = [Method::GET, Method::HEAD].contains(request.method());
    // Every browser says it to https:// and to this machine, and no page can make it say another thing. Without TLS nobody says it, and
    // the cookie (SameSite) and the token of each form are what protects.
    let site = request.headers().get(SEC_FETCH_SITE);
    if !is_read && site.is_some_and(|site| site != "same-origin") {
        return Some("this form came from another site: reload the page and try again");
    }
    None
}

/// `frames`: who may show it in a frame.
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
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    for (name, value) in fixed {
        headers.insert(name, HeaderValue::from_static(value));
    }
    // Whatever says nothing else is of one person and of this moment.
    headers
        .entry(header::CACHE_CONTROL)
        .or_insert(HeaderValue::from_static("no-store"));
}

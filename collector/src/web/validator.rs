//! `ETag` support: a client that already has the current response gets 304 Not Modified.
//!
//! The `ETag`s are weak: they ignore the time at which a page was rendered.

use axum::extract::Request;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use proto::token::fingerprint;

/// Computes the `ETag` of a response that consists of these texts.
pub(super) fn etag<'a>(texts: impl IntoIterator<Item = &'a str>) -> Option<HeaderValue> {
    let hashes = texts.into_iter().map(|text| fingerprint(text.as_bytes()));
    let hash = fingerprint(&hashes.collect::<Vec<_>>().concat());
    HeaderValue::from_str(&format!("W/\"{}\"", URL_SAFE_NO_PAD.encode(hash))).ok()
}

/// Middleware that replaces a response with 304 if the client already has it.
pub(super) async fn reply_not_modified(request: Request, next: Next) -> Response {
    let known = request.headers().get(IF_NONE_MATCH).cloned();
    let mut response = next.run(request).await;
    let is_known = known.is_some_and(|known| matches_etag(&known, response.headers()));
    if response.status() == StatusCode::OK && is_known {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        *response.body_mut() = axum::body::Body::empty();
        response.headers_mut().remove(CONTENT_TYPE);
        response.headers_mut().remove(CONTENT_LENGTH);
    }
    response
}

/// Whether a header such as `If-None-Match: W/"abc", W/"def"` matches the response's `ETag`.
fn matches_etag(known: &HeaderValue, answer: &HeaderMap) -> bool {
    let (Ok(known), Some(own)) = (known.to_str(), answer.get(ETAG)) else {
        return false;
    };
    // Exact comparison is enough. A compressing proxy can weaken a strong tag, but ours are all
    // weak.
    known
        .split(',')
        .any(|tag| tag.trim() == own || tag.trim() == "*")
}

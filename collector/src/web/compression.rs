//! Response compression that frees the compressor before the client reads. A compressor uses about
//! 300 kB, a hundred times the size of a typical response.

use std::io::Write as _;

use axum::body::{Body, Bytes, HttpBody as _, to_bytes};
use axum::http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE, VARY};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use flate2::Compression;
use flate2::write::GzEncoder;

/// A response that never changes. It is compressed once, and all clients share its bytes.
#[derive(Debug)]
pub(super) struct Precompressed {
    content_type: &'static str,
    plain: Bytes,
    gzip: Option<Bytes>,
}

impl Precompressed {
    pub(super) fn new(content_type: &'static str, plain: impl Into<Bytes>) -> Self {
        let plain = plain.into();
        let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
        let gzip = encoder.write_all(&plain).and_then(|()| encoder.finish());
        Self {
            content_type,
            plain,
            gzip: gzip.ok().map(Bytes::from),
        }
    }

    pub(super) fn response(&self, request: &HeaderMap) -> Response {
        let headers = [(CONTENT_TYPE, self.content_type), (VARY, "accept-encoding")];
        match self.gzip.clone().filter(|_| accepts_gzip(request)) {
            Some(gzip) => (headers, [(CONTENT_ENCODING, "gzip")], gzip).into_response(),
            None => (headers, self.plain.clone()).into_response(),
        }
    }
}

/// Compresses the whole response body now, which frees the compressor's memory before the client
/// reads. Event streams are never compressed.
pub(super) async fn finish_compression(response: Response) -> Response {
    let is_compressing = response.headers().contains_key(CONTENT_ENCODING)
        && response.body().size_hint().exact().is_none();
    if !is_compressing {
        return response;
    }

    let (parts, body) = response.into_parts();
    match to_bytes(body, usize::MAX).await {
        Ok(bytes) => Response::from_parts(parts, Body::from(bytes)),
        Err(error) => {
            tracing::error!("cannot compress a response: {error}");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}

/// Whether the request accepts gzip, as in `Accept-Encoding: br, gzip;q=0.8`.
fn accepts_gzip(request: &HeaderMap) -> bool {
    request
        .get_all(ACCEPT_ENCODING)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|list| list.split(','))
        .any(allows_gzip)
}

/// Whether one entry of `Accept-Encoding` names gzip, with a weight above 0.
fn allows_gzip(entry: &str) -> bool {
    let (coding, parameter) = entry.split_once(';').unwrap_or((entry, "q=1"));
    let Some((_, weight)) = parameter.split_once('=') else {
        return false;
    };
    coding.trim().eq_ignore_ascii_case("gzip")
        && weight
            .trim()
            .parse::<f32>()
            .is_ok_and(|weight| weight > 0.0)
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use flate2::read::GzDecoder;

    use super::*;

    #[tokio::test]
    async fn response_is_gzipped_only_if_client_accepts_gzip() {
        let file = Precompressed::new("text/css", "body {}");
        for (accepted, is_gzip) in [
            ("gzip", true),
            ("br, GZIP; q=0.8", true),
            ("gzip;q=0", false),
            ("br", false),
            ("", false),
        ] {
            let request = HeaderMap::from_iter([(ACCEPT_ENCODING, accepted.parse().unwrap())]);
            let (parts, body) = file.response(&request).into_parts();
            let has_header = parts.headers.contains_key(CONTENT_ENCODING);
            assert_eq!(has_header, is_gzip, "{accepted}");
            let body = to_bytes(body, usize::MAX).await.unwrap();
            let mut text = String::new();
            match is_gzip {
                true => GzDecoder::new(&*body).read_to_string(&mut text).unwrap(),
                false => (&*body).read_to_string(&mut text).unwrap(),
            };
            assert_eq!(text, "body {}");
        }
    }
}

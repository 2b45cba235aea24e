//! Redirects plain HTTP on the page's TLS port to HTTPS. Nothing else is served without TLS.

use std::convert::Infallible;
use std::future::ready;
use std::net::SocketAddr;

use axum::http::Request;
use axum::http::header::HOST;
use axum::response::{IntoResponse as _, Redirect};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustls::pki_types::CertificateDer;
use tokio::net::TcpStream;

use super::settings::PageSettings;
use crate::access::permission::peer::UnauthenticatedClient;
use crate::listen::listener::{Admission, AdmittedClient, EnrolmentAdmission, Refusal};

const MAX_HEAD_BYTES: usize = 16 << 10;

/// Admits everybody, because browsers log in later.
#[derive(Debug)]
pub(crate) struct BrowserAdmission(pub(super) PageSettings);

impl Admission for BrowserAdmission {
    type Client = UnauthenticatedClient;

    fn admit(
        &self,
        certificates: Option<&[CertificateDer<'_>]>,
        address: SocketAddr,
    ) -> Result<AdmittedClient<UnauthenticatedClient>, Refusal> {
        EnrolmentAdmission { longest: None }.admit(certificates, address)
    }

    /// Answers a plain HTTP request with a redirect to HTTPS, and passes any other connection on.
    async fn intercept(&self, tcp: TcpStream) -> Option<TcpStream> {
        // An HTTP method begins with a capital, and TLS with the byte 22.
        let mut first = [0];
        if tcp.peek(&mut first).await.is_err() || !matches!(first, [b'A'..=b'Z']) {
            return Some(tcp);
        }

        let redirect = service_fn(|request| {
            let response = Redirect::to(&https_redirect_url(&self.0, &request)).into_response();
            ready(Ok::<_, Infallible>(response))
        });
        let mut http = http1::Builder::new();
        http.keep_alive(false).max_buf_size(MAX_HEAD_BYTES);
        // A client that has gone needs no redirect.
        let _ = http.serve_connection(TokioIo::new(tcp), redirect).await;
        None
    }
}

/// Returns the HTTPS URL for a plain HTTP request. It keeps the requested host, unless the page
/// would refuse that.
fn https_redirect_url<B>(settings: &PageSettings, request: &Request<B>) -> String {
    let host = request
        .headers()
        .get(HOST)
        .and_then(|host| host.to_str().ok());
    let path = request
        .uri()
        .path_and_query()
        .map_or("", |path| path.as_str());

    match host {
        Some(host) if settings.is_own_host(host) && path.starts_with('/') => {
            format!("https://{host}{path}")
        }
        _ => format!("{}/", settings.address()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::web::settings::tests::settings;

    #[test]
    fn redirect_stays_on_the_collector() {
        const HOME: &str = "https://pve-mon.lan:7462/quorate/";
        for (host, path, expected) in [
            ("[::1]:7462", "/a?b", "https://[::1]:7462/a?b"),
            ("pve-mon", "//evil.example", "https://pve-mon//evil.example"),
            ("pve-mon", "http://evil.example/", "https://pve-mon/"),
            ("pve-mon", "*", HOME),
            ("evil.example", "/", HOME),
            ("pve-mon:1@evil.example", "/", HOME),
        ] {
            let request = Request::get(path).header(HOST, host).body(()).unwrap();
            assert_eq!(
                https_redirect_url(&settings("[::]:7462", ""), &request),
                expected
            );
        }
    }
}

//! Sends requests and returns the responses. All network access of the receivers happens here.
//!
//! HTTP uses the proxies from the environment and the system's root certificates (`SSL_CERT_FILE`
//! selects others). Redirects are not followed, so a server cannot divert a message and its key to
//! another address. Unlike on the collector's own listeners, TLS 1.2 is allowed. For mail,
//! programs and nodes, see [`mail`], [`program`] and [`node`].

mod mail;
mod node;
mod program;

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;

use super::{ChatAnswer, ChatRequest, HttpRequest};
use crate::cluster::registry::keepers::Keepers;

const HTTP_TIMEOUT: Duration = Duration::from_secs(10);
/// The most bytes of a response body that are read.
const MAX_ANSWER_BYTES: usize = 256 * 1_024;

/// Returns how long a request takes, and its result.
#[cfg(test)]
type Server = Box<dyn Fn(&HttpRequest) -> (Duration, Result<ChatAnswer, String>)>;

#[cfg(test)]
thread_local! {
    /// Answers all HTTP requests of this thread instead of the network.
    pub(crate) static SIMULATED_SERVER: std::cell::RefCell<Option<Server>> = const { std::cell::RefCell::new(None) };
}

#[derive(Debug, Clone)]
pub(crate) struct Transport {
    http: reqwest::Client,
    /// True if no CA certificates are installed. Monitoring continues, and servers without TLS
    /// still get alerts.
    has_no_ca_certificates: bool,
    /// The way to the agents. Only the running collector has one.
    keepers: Option<Arc<Keepers>>,
}

impl Transport {
    pub(crate) fn new() -> anyhow::Result<Self> {
        // reqwest and lettre use the process-wide provider. If one is already installed, it is the
        // same: the program has only one.
        let _ = std::sync::Arc::unwrap_or_clone(proto::tls::provider()).install_default();

        let trusting = http_client_builder().build();
        let has_no_ca_certificates = trusting.is_err();
        if let Err(error) = &trusting {
            let why = "HTTPS alerts disabled: no CA certificates installed";
            tracing::warn!("{}", with_causes(why, error));
        }
        let http = trusting
            .or_else(|_| http_client_builder().tls_certs_only([]).build())
            .context("cannot set up the HTTP client")?;
        Ok(Self {
            http,
            has_no_ca_certificates,
            keepers: None,
        })
    }

    pub(crate) fn with_nodes(self, keepers: Arc<Keepers>) -> Self {
        Self {
            keepers: Some(keepers),
            ..self
        }
    }

    /// Sends a request. The error is a message for people and contains no secret and no URL.
    pub(crate) async fn send(&self, request: &ChatRequest) -> Result<ChatAnswer, String> {
        match request {
            ChatRequest::Http(request) => self.send_http(request).await,
            ChatRequest::Mail(mail) => mail::deliver(mail).await,
            ChatRequest::Command(command) => program::deliver(command, program::TIMEOUT).await,
            ChatRequest::Node(call) => match &self.keepers {
                Some(keepers) => node::deliver(keepers, call).await,
                None => Err(
                    "only the running collector reaches the nodes; use `quorate alerts test`"
                        .to_owned(),
                ),
            },
        }
    }

    async fn send_http(&self, request: &HttpRequest) -> Result<ChatAnswer, String> {
        #[cfg(test)]
        if let Some((delay, answer)) =
            SIMULATED_SERVER.with_borrow(|server| Some(server.as_ref()?(request)))
        {
            tokio::time::sleep(delay).await;
            return answer;
        }

        let mut lacks_ca = self.has_no_ca_certificates && request.url.starts_with("https:");
        let mut trusting = None;
        // The certificates may have been installed since the start.
        if lacks_ca && let Ok(client) = http_client_builder().build() {
            trusting = Some(client);
            lacks_ca = false;
        }

        let method = reqwest::Method::from_bytes(request.method.as_bytes());
        let method = method.map_err(|_| format!("{} is not an HTTP method", request.method))?;
        let http = trusting.as_ref().unwrap_or(&self.http);
        let mut builder = http.request(method, &request.url);
        for (name, value) in &request.headers {
            builder = builder.header(*name, value);
        }

        let response = builder
            .body(request.body.clone())
            .send()
            .await
            .map_err(|error| describe_http_error(error, lacks_ca))?;
        Ok(read_answer(response).await)
    }
}

/// Reads the status, the headers and the start of the body.
async fn read_answer(mut response: reqwest::Response) -> ChatAnswer {
    let status = response.status().as_u16();
    let mut headers = BTreeMap::new();
    for (name, value) in response.headers() {
        if let Ok(value) = value.to_str() {
            headers.insert(name.as_str().to_owned(), value.to_owned());
        }
    }

    let mut body = Vec::new();
    while body.len() < MAX_ANSWER_BYTES {
        match response.chunk().await {
            Ok(Some(chunk)) => body.extend_from_slice(&chunk),
            Ok(None) => break,
            // Ignore an incomplete body, because the status is enough. At worst the message's id is
            // missing.
            Err(error) => {
                let why = with_causes("the answer is incomplete", &error.without_url());
                tracing::debug!("{why}");
                break;
            }
        }
    }
    body.truncate(MAX_ANSWER_BYTES);

    ChatAnswer {
        status,
        headers,
        body: String::from_utf8_lossy(&body).into_owned(),
    }
}

/// Explains why a request failed. Omits the URL, which can contain a secret.
fn describe_http_error(error: reqwest::Error, lacks_ca: bool) -> String {
    let why = if error.is_timeout() {
        "timed out after 10 s"
    } else if lacks_ca {
        "this system has no CA certificates, install ca-certificates"
    } else if error.is_connect() {
        "no connection"
    } else {
        "no answer"
    };
    with_causes(why, &error.without_url())
}

fn http_client_builder() -> reqwest::ClientBuilder {
    reqwest::Client::builder()
        .timeout(HTTP_TIMEOUT)
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("quorate-collector/", env!("CARGO_PKG_VERSION")))
}

/// Appends the error's chain of sources to `why`, without repeating any text.
fn with_causes(why: &str, error: &dyn Error) -> String {
    let mut message = why.to_owned();
    let mut source = error.source();
    while let Some(cause) = source {
        let text = cause.to_string();
        if !message.contains(&text) {
            message.push_str(": ");
            message.push_str(&text);
        }
        source = cause.source();
    }
    message
}

#[cfg(test)]
mod tests;

//! TLS for the gRPC listeners, version 1.3 only. The listener for agents and people requires a
//! client certificate; the enrolment listener does not.
//!
//! tonic's own TLS accepts version 1.2, resumes sessions (which would let revoked clients back in),
//! and does not limit handshakes in flight. So this module performs the handshakes and passes
//! established connections to tonic.

pub(crate) mod accept;
pub mod connections;
pub mod listener;
pub(crate) mod members;
pub(crate) mod revocations;
mod verify;

use std::sync::Arc;
use std::time::Duration;

use proto::tls::{ALPN, TlsError, provider};
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{ConfigBuilder, ServerConfig, WantsVerifier, version};
use tonic::transport::Server;

use crate::access::identity::Identities;
use verify::ClientVerifier;

/// The HTTP/2 ping interval. A client that does not answer a ping in time is disconnected.
const KEEPALIVE: Duration = Duration::from_secs(20);
const KEEPALIVE_ANSWER: Duration = Duration::from_secs(10);
/// The most concurrent calls on one connection.
const STREAMS: u32 = 32;
const FRAME_BYTES: u32 = 16 << 10;
const HEADER_BYTES: u32 = 16 << 10;
/// The HTTP/2 flow-control windows, per stream and per connection.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 512 << 10;
/// The maximum number of HTTP/2 streams that a client can reset before the server has accepted
/// them.
const RESET_STREAMS: usize = 20;

/// Builds the TLS configuration for agents and people. Clients need a valid certificate from this
/// collector.
pub fn with_certificates(
    identities: &Arc<Identities>,
    own: Arc<SingleCertAndKey>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let verifier = ClientVerifier::new(Arc::clone(identities))?;
    let builder = tls13_builder().map_err(TlsError::Credentials)?;
    let config = builder.with_client_cert_verifier(Arc::new(verifier));
    Ok(without_resumption(config.with_cert_resolver(own)))
}

/// Builds the TLS configuration for enrolment, where clients have no certificate yet.
pub fn for_unauthenticated(own: Arc<SingleCertAndKey>) -> Result<Arc<ServerConfig>, TlsError> {
    let builder = tls13_builder().map_err(TlsError::Credentials)?;
    Ok(without_resumption(
        builder.with_no_client_auth().with_cert_resolver(own),
    ))
}

pub(crate) fn tls13_builder() -> Result<ConfigBuilder<ServerConfig, WantsVerifier>, rustls::Error> {
    ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&version::TLS13])
}

/// Sets the protocol, and turns off session resumption.
fn without_resumption(mut config: ServerConfig) -> Arc<ServerConfig> {
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Arc::new(config)
}

/// Builds a gRPC server with per-connection limits.
pub fn server() -> Server {
    Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE_ANSWER))
        .max_concurrent_streams(STREAMS)
        .max_frame_size(FRAME_BYTES)
        .http2_max_header_list_size(HEADER_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_max_pending_accept_reset_streams(Some(RESET_STREAMS))
}

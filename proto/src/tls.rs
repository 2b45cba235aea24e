//! TLS settings for both ends. Only TLS 1.3 is allowed. Session resumption is off, because a
//! revoked client could use it to reconnect. A collector is identified by its CA and a fixed name,
//! not by its address.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme, version};

use crate::token::{Fingerprint, fingerprint};

/// The DNS name in every collector's certificate, wherever it runs.
pub const SERVER_NAME: &str = "collector.quorate.internal";
/// The ALPN protocol id for HTTP/2, which gRPC requires.
pub const ALPN: &[u8] = b"h2";

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot use the certificate or its key")]
    Credentials(#[source] rustls::Error),
    #[error("cannot use the trusted CA")]
    Trust(#[source] rustls::Error),
    #[error("no trusted CA is known")]
    NoTrust,
}

/// Returns the crypto provider used everywhere.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but the certificates and tokens use it anyway"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Builds the store of CAs that may sign the peer's certificate.
pub fn roots(trust: &[CertificateDer<'static>]) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in trust {
        roots.add(certificate.clone()).map_err(TlsError::Trust)?;
    }
    if roots.is_empty() {
        return Err(TlsError::NoTrust);
    }
    Ok(Arc::new(roots))
}

/// Returns the configuration for a client that has a certificate.
pub fn client(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    trust: &[CertificateDer<'static>],
) -> Result<ClientConfig, TlsError> {
    let config = tls13_client_builder()?
        .with_root_certificates(roots(trust)?)
        .with_client_auth_cert(chain, key)
        .map_err(TlsError::Credentials)?;
    Ok(with_common_settings(config))
}

/// Returns the configuration for a node without a certificate. It trusts only the CA with this
/// fingerprint.
pub fn unauthenticated_client(ca: Fingerprint) -> Result<ClientConfig, TlsError> {
    let config = tls13_client_builder()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(FingerprintVerifier { ca }))
        .with_no_client_auth();
    Ok(with_common_settings(config))
}

fn tls13_client_builder()
-> Result<rustls::ConfigBuilder<ClientConfig, rustls::WantsVerifier>, TlsError> {
    ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&version::TLS13])
        .map_err(TlsError::Credentials)
}

fn with_common_settings(mut config: ClientConfig) -> ClientConfig {
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    config
}

/// Trusts the CA with this fingerprint, which the collector sends after its own certificate.
#[derive(Debug)]
struct FingerprintVerifier {
    ca: Fingerprint,
}

impl ServerCertVerifier for FingerprintVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let ca = intermediates
            .iter()
            .find(|certificate| fingerprint(certificate) == self.ca)
            .ok_or(rustls::Error::InvalidCertificate(
                rustls::CertificateError::UnknownIssuer,
            ))?;

        let mut roots = RootCertStore::empty();
        roots.add(ca.clone().into_owned())?;
        webpki_verifier(Arc::new(roots))?.verify_server_cert(
            end_entity,
            intermediates,
            server_name,
            ocsp_response,
            now,
        )
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::PeerIncompatible(
            rustls::PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig,
        ))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = provider().signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, certificate, signature, &algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}

fn webpki_verifier(roots: Arc<RootCertStore>) -> Result<Arc<WebPkiServerVerifier>, rustls::Error> {
    WebPkiServerVerifier::builder_with_provider(roots, provider())
        .build()
        .map_err(|error| rustls::Error::General(error.to_string()))
}

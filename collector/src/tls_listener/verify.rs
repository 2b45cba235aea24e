//! Verifies client certificates. A certificate must come from a CA of this collector that is not
//! retired, be within its validity period, be recorded as issued, and not be revoked.

use std::sync::Arc;

use facts::text::error_chain;
use proto::tls::{provider, roots};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::verify_tls13_signature;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::identity::Identities;

/// Extends the checks of rustls: the certificate must be in `identity.db` and not revoked. The two
/// failures send different TLS alerts, so that an agent can report the cause.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    identities: Arc<Identities>,
}

impl ClientVerifier {
    pub(super) fn new(identities: Arc<Identities>) -> Self {
        Self { identities }
    }

    /// Builds the rustls verifier from the current CAs, so that retiring a CA takes effect at once.
    fn chains(&self) -> Result<Arc<dyn ClientCertVerifier>, Error> {
        let trust = self.identities.trust();
        // Reject the client if the database cannot be read.
        let trust = trust.map_err(|error| Error::General(error_chain(&error)))?;
        let trust = roots(&trust.cas);
        let trust = trust.map_err(|error| Error::General(error_chain(&error)))?;
        WebPkiClientVerifier::builder_with_provider(trust, provider())
            .build()
            .map_err(|error| Error::General(error.to_string()))
    }
}

impl ClientCertVerifier for ClientVerifier {
    /// Returns no hints: the CAs change at run time, and a client has only one certificate to
    /// offer.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self
            .chains()?
            .verify_client_cert(end_entity, intermediates, now)?;
        let known = self.identities.certificate(end_entity);
        // Reject the client if the database cannot be read.
        let known = known.map_err(|error| Error::General(error_chain(&error)))?;
        match known {
            Some(certificate) if certificate.revoked.is_none() => Ok(verified),
            Some(_) => Err(Error::InvalidCertificate(CertificateError::Revoked)),
            None => Err(Error::InvalidCertificate(
                CertificateError::ApplicationVerificationFailure,
            )),
        }
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::PeerIncompatible(
            rustls::PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig,
        ))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = provider().signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, &algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}

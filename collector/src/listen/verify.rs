//! Verifies client certificates. A certificate must come from this collector's CA, not have expired,
//! be recorded as issued, and not be revoked. The only exception is the key of the members, whose
//! connections never reach a gRPC service.

use std::sync::Arc;

use facts::text::error_chain;
use proto::tls::{TlsError, provider, roots};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::verify_tls13_signature;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::access::identity::Identities;

/// Extends the checks of rustls: the certificate must be in the database and not revoked. The two
/// failures send different TLS alerts, so that an agent can report the cause.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    identities: Arc<Identities>,
    chains: Arc<dyn ClientCertVerifier>,
}

impl ClientVerifier {
    pub(super) fn new(identities: Arc<Identities>) -> Result<Self, TlsError> {
        let trust = roots(std::slice::from_ref(identities.ca()))?;
        let chains = WebPkiClientVerifier::builder_with_provider(trust, provider()).build();
        let chains = chains.map_err(|_| TlsError::NoTrust)?;
        Ok(Self { identities, chains })
    }

    /// Checks the record of a certificate whose key the client has proved.
    fn check_record(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        // The members' certificate is self-signed, so it has no record.
        if self.identities.is_member_certificate(certificate) {
            return Ok(());
        }

        let known = self.identities.certificate(certificate);
        // Reject the client if the database cannot be read.
        let known = known.map_err(|error| Error::General(error_chain(&error)))?;
        match known {
            Some(known) if known.revoked.is_none() => Ok(()),
            Some(_) => Err(Error::InvalidCertificate(CertificateError::Revoked)),
            None => Err(Error::InvalidCertificate(
                CertificateError::ApplicationVerificationFailure,
            )),
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    /// Returns no hints: a client has only one certificate to offer.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.identities.is_member_certificate(end_entity) {
            return Ok(ClientCertVerified::assertion());
        }
        self.chains
            .verify_client_cert(end_entity, intermediates, now)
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
        let valid = verify_tls13_signature(message, certificate, signature, &algorithms)?;
        self.check_record(certificate).map(|()| valid)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}

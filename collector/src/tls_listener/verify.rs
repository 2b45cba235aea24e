//! Verifies client certificates. A certificate must come from a CA of this collector that is not
//! retired, not have expired, be recorded as issued, and not be revoked. The only
//! exception is the key of the members, whose connections never reach a gRPC service.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use facts::text::error_chain;
use jiff::Timestamp;
use proto::tls::{provider, roots};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::verify_tls13_signature;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::authorization::rate_limit::RateLimit;
use crate::identity::Identities;

/// The attempts per node and minute to record the use of a replaced certificate.
const MAX_RECORDS_PER_MINUTE: u32 = 1;

tokio::task_local! {
    /// The client of the running handshake. rustls does not pass its address to the verifier.
    pub(super) static CLIENT_ADDRESS: SocketAddr;
}

/// Extends the checks of rustls: the certificate must be in `identity.db` and not revoked. The two
/// failures send different TLS alerts, so that an agent can report the cause.
///
/// These checks follow the client's signature. A certificate is not secret, so one that comes
/// without its key must have no effect.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    identities: Arc<Identities>,
    records: Mutex<RateLimit<String>>,
}

impl ClientVerifier {
    pub(super) fn new(identities: Arc<Identities>) -> Self {
        Self {
            identities,
            records: Mutex::new(RateLimit::new(MAX_RECORDS_PER_MINUTE)),
        }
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
            Some(_) => {
                self.record_if_replaced(certificate);
                Err(Error::InvalidCertificate(CertificateError::Revoked))
            }
            None => Err(Error::InvalidCertificate(
                CertificateError::ApplicationVerificationFailure,
            )),
        }
    }

    fn record_if_replaced(&self, certificate: &CertificateDer<'_>) {
        let now = Timestamp::now();
        let find = |from: &SocketAddr| self.identities.replaced_use(certificate, *from, now);
        let Ok(Ok(Some(found))) = CLIENT_ADDRESS.try_with(find) else {
            return;
        };
        let mut records = self.records.lock().unwrap_or_else(PoisonError::into_inner);
        if !records.is_too_many(found.identity.clone(), Instant::now()) {
            records.add(found.identity.clone(), Instant::now());
            let identities = Arc::clone(&self.identities);
            tokio::task::spawn_blocking(move || identities.record_replaced_use(&found, now));
        }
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
        if self.identities.is_member_certificate(end_entity) {
            return Ok(ClientCertVerified::assertion());
        }
        let chains = self.chains()?;
        let verify = |at| chains.verify_client_cert(end_entity, intermediates, at);
        match verify(now) {
            // `check_record` ensures that this collector issued it. So its clock is or was wrong.
            Err(Error::InvalidCertificate(CertificateError::NotValidYetContext {
                not_before,
                ..
            })) => verify(not_before),
            verified => verified,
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
        let valid = verify_tls13_signature(message, certificate, signature, &algorithms)?;
        self.check_record(certificate).map(|()| valid)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}

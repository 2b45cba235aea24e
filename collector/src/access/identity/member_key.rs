//! The TLS client key with which members connect to each other.
//!
//! All members derive the same key from a secret next to the CA's key, so it needs
//! no renewal and never passes through PostgreSQL. It gives no rights: a forwarded request carries
//! the visitor's own session or key.

use proto::token::fingerprint;
use rcgen::{CertificateParams, KeyPair, PKCS_ED25519};
use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::server::ParsedCertificate;

use super::ca::{CaError, cannot_sign};
use super::{Identities, IdentityError};

/// The PKCS #8 encoding of an Ed25519 key, up to its 32 bytes (RFC 8410).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
const NAME: &str = "member.quorate.internal";

#[derive(Debug)]
pub(super) struct MemberKey {
    /// Self-signed. Only its public key matters.
    certificate: CertificateDer<'static>,
    key: PrivatePkcs8KeyDer<'static>,
}

impl MemberKey {
    /// Derives the members' Ed25519 key and its self-signed certificate from their shared secret.
    pub(super) fn derive(secret: &str) -> Result<Self, CaError> {
        let seed = fingerprint(secret.as_bytes());
        let key = PrivatePkcs8KeyDer::from([PKCS8_PREFIX, &seed].concat());
        let signed = KeyPair::from_pkcs8_der_and_sign_algo(&key, &PKCS_ED25519)
            .and_then(|pair| CertificateParams::new([NAME.to_owned()])?.self_signed(&pair));
        let signed = signed.map_err(cannot_sign("the members' certificate"))?;
        let certificate = signed.der().clone();
        Ok(Self { certificate, key })
    }

    fn matches_certificate(&self, certificate: &CertificateDer<'_>) -> bool {
        let Ok(shown) = ParsedCertificate::try_from(certificate) else {
            return false;
        };
        let Ok(own) = ParsedCertificate::try_from(&self.certificate) else {
            return false;
        };
        shown.subject_public_key_info() == own.subject_public_key_info()
    }
}

impl Identities {
    /// Whether the certificate has the members' public key. The handshake proves its possession.
    pub(crate) fn is_member_certificate(&self, certificate: &CertificateDer<'_>) -> bool {
        let membership = self.store.membership.as_ref();
        membership.is_some_and(|membership| membership.key.matches_certificate(certificate))
    }

    /// Returns the configuration for connecting to another member, or `None` for a standalone
    /// collector.
    pub(crate) fn member_tls(&self) -> Result<Option<ClientConfig>, IdentityError> {
        let Some(membership) = &self.store.membership else {
            return Ok(None);
        };
        let MemberKey { certificate, key } = &membership.key;
        let chain = vec![certificate.clone()];
        let trusted = std::slice::from_ref(self.ca());
        Ok(Some(proto::tls::client(
            chain,
            key.clone_key().into(),
            trusted,
        )?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_shared_key_is_a_member() {
        let of = |key: &str| MemberKey::derive(key).unwrap();
        assert!(of("ours").matches_certificate(&of("ours").certificate));
        assert!(!of("ours").matches_certificate(&of("theirs").certificate));
        assert!(!of("ours").matches_certificate(&CertificateDer::from(vec![1, 2, 3])));
    }
}

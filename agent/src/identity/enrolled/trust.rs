//! The CAs trusted to sign the collector's certificate, and the checks on replacing them.

use proto::tls::PeerCertificates;
use proto::token::{Fingerprint, fingerprint};
use rustls::pki_types::CertificateDer;

use super::super::certificate::subject;
use super::{EnrolledError, NodeEnrolment, TRUST, certificates, damaged};

/// Maximum number of trusted CAs. A collector has two during a rotation.
pub(in crate::identity) const MAX_CAS: usize = 8;

impl NodeEnrolment {
    /// Returns the fingerprints of the trusted CAs in wire format.
    pub(crate) fn trust(&self) -> Vec<Vec<u8>> {
        self.trust.iter().map(|ca| ca.to_vec()).collect()
    }

    /// Returns whether the node's certificate was issued by a CA other than the one with the
    /// fingerprint `signs`. Returns `false` if that CA is not trusted, since its name is unknown.
    pub(crate) fn is_of_another_ca(&self, signs: &[u8]) -> Result<bool, EnrolledError> {
        let kept = self.load_files()?;
        let ca = kept.trust.iter().find(|ca| fingerprint(ca) == *signs);
        let subject = ca.map(|ca| subject(ca)).transpose();
        let subject = subject.map_err(|source| damaged(&self.dir.join(TRUST), source))?;
        Ok(subject.is_some_and(|subject| subject != self.leaf.issuer))
    }

    /// Returns the CA that signed the certificate that the collector presented.
    pub(crate) fn ca_of(
        &self,
        shown: &PeerCertificates,
    ) -> Result<Option<Fingerprint>, EnrolledError> {
        Ok(shown.ca(&self.load_files()?.trust))
    }

    /// Replaces the trusted CAs with those from a `NewTrust` message. Keeps the old ones and fails
    /// if the new ones are unusable or would not verify the current connection.
    pub(crate) fn store_trust(
        &self,
        trust: &[Vec<u8>],
        shown: &PeerCertificates,
    ) -> Result<Self, EnrolledError> {
        let trust = certificates(trust);
        check_trust(&trust, shown)?;
        if self.load_files()?.trust == trust {
            return self.reload();
        }
        self.change(|kept| kept.trust = trust)
    }
}

/// Checks a new set of CAs. It must verify the collector's current certificate, or the node would
/// lock itself out.
pub(in crate::identity) fn check_trust(
    trust: &[CertificateDer<'static>],
    shown: &PeerCertificates,
) -> Result<(), EnrolledError> {
    match trust.len() {
        0 => Err(EnrolledError::NoTrust),
        count if count > MAX_CAS => Err(EnrolledError::TooManyCas { count }),
        _ if shown.is_of(trust)? => Ok(()),
        _ => Err(EnrolledError::OtherTrust),
    }
}

//! Reads the validity and names of a certificate, and the identity of a CA.

use jiff::Timestamp;
use proto::token::fingerprint;
use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate};

#[derive(Debug, thiserror::Error)]
#[error("it is not a certificate")]
pub(crate) struct NoCertificate;

/// The fields of a node's certificate that the node uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LeafCertificate {
    pub(super) not_before: Timestamp,
    pub(super) not_after: Timestamp,
    /// The subject's URIs: `quorate://CLUSTER/node/NAME`.
    pub(super) uris: Vec<String>,
    /// A jitter value that differs per certificate, so that nodes enrolled together do not renew
    /// together.
    pub(super) spread: u8,
    /// The name of the signing CA, in DER. Each CA of a collector has a different name.
    pub(super) issuer: Vec<u8>,
}

impl LeafCertificate {
    pub(super) fn read(der: &[u8]) -> Result<Self, NoCertificate> {
        let (_, certificate) = X509Certificate::from_der(der).map_err(|_| NoCertificate)?;
        let at = |seconds| Timestamp::from_second(seconds).map_err(|_| NoCertificate);
        let validity = certificate.validity();
        let names = certificate
            .subject_alternative_name()
            .map_err(|_| NoCertificate)?;
        let names = names.map(|names| names.value.general_names.as_slice());
        let uris = names
            .unwrap_or_default()
            .iter()
            .filter_map(|name| match name {
                GeneralName::URI(uri) => Some((*uri).to_owned()),
                _ => None,
            });
        Ok(Self {
            not_before: at(validity.not_before.timestamp())?,
            not_after: at(validity.not_after.timestamp())?,
            uris: uris.collect(),
            issuer: certificate.issuer().as_raw().to_vec(),
            spread: fingerprint(der).first().copied().unwrap_or_default(),
        })
    }
}

/// Returns the subject name of a CA, in DER.
pub(super) fn subject(der: &[u8]) -> Result<Vec<u8>, NoCertificate> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|_| NoCertificate)?;
    Ok(certificate.subject().as_raw().to_vec())
}

/// The fields that identify a CA.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CaIdentity {
    /// The organisational unit (OU) in the CA's subject.
    pub(super) unit: Option<String>,
    /// The CA's public key, as DER-encoded `SubjectPublicKeyInfo`.
    pub(super) public_key: Vec<u8>,
}

impl CaIdentity {
    pub(super) fn read(der: &[u8]) -> Result<Self, NoCertificate> {
        let (_, certificate) = X509Certificate::from_der(der).map_err(|_| NoCertificate)?;
        let unit = certificate.subject().iter_organizational_unit().next();
        let unit = unit.and_then(|unit| unit.as_str().ok());
        Ok(Self {
            unit: unit.map(str::to_owned),
            public_key: certificate.public_key().raw.to_vec(),
        })
    }
}

//! Reads the names of a certificate, and the identity of a CA.

use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate};

#[derive(Debug, thiserror::Error)]
#[error("it is not a certificate")]
pub(crate) struct NoCertificate;

/// Returns the URIs of a certificate's subject. A node has one: `quorate://CLUSTER/node/NAME`.
pub(super) fn uris(der: &[u8]) -> Result<Vec<String>, NoCertificate> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|_| NoCertificate)?;
    let Some(names) = certificate
        .subject_alternative_name()
        .map_err(|_| NoCertificate)?
    else {
        return Ok(Vec::new());
    };

    let mut uris = Vec::new();
    for name in &names.value.general_names {
        if let GeneralName::URI(uri) = name {
            uris.push((*uri).to_owned());
        }
    }
    Ok(uris)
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

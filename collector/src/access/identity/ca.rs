//! The collector's certificate authority.
//!
//! The key never leaves `ca/key.pem` (mode 0600). Anyone who reads that file can impersonate the
//! collector. The certificate file next to it is only informational: the database is authoritative.
//!
//! Only the certificates of people expire. All others are valid at any time, so that neither a wrong
//! clock nor years without power lock a node out. They end when they are revoked.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use facts::name::identity::Identity;
use jiff::Timestamp;
use proto::hex::to_hex;
use proto::tls::SERVER_NAME;
use proto::token::{Fingerprint, fingerprint};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData,
    SanType, SerialNumber,
};
use rustls::pki_types::{
    CertificateDer, CertificateSigningRequestDer, PrivateKeyDer, PrivatePkcs8KeyDer,
};
use rustls::sign::CertifiedKey;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::certificate::IssuedCertificate;
use super::{IdentityError, random};
use crate::store::files;

pub(crate) const DIR: &str = "ca";
pub(super) const KEY: &str = "key.pem";
const CERTIFICATE: &str = "certificate.pem";
/// The bytes that make a PEM line of 64 characters (RFC 7468).
const PEM_LINE_BYTES: usize = 48;
/// The end of a certificate that does not expire: the year 9999.
pub(super) const NEVER: Timestamp = Timestamp::constant(253_370_764_800, 0);
/// The key types allowed for nodes.
const ALLOWED_KEYS: [&rcgen::SignatureAlgorithm; 3] = [
    &rcgen::PKCS_ECDSA_P256_SHA256,
    &rcgen::PKCS_ECDSA_P384_SHA384,
    &rcgen::PKCS_ED25519,
];

#[derive(Debug, thiserror::Error)]
pub enum CaError {
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("{} is damaged, or was not written by `quorate-collector init`", path.display())]
    Parse { path: PathBuf, source: rcgen::Error },
    #[error(
        "{} is not the key of this CA: restore it from a backup, or repeat an interrupted `quorate-collector \
         replace-ca`. If another member replaced the CA, set this one up again with `quorate-collector add member`",
        path.display()
    )]
    OtherKey { path: PathBuf },
    #[error("cannot sign {what}")]
    Sign {
        what: &'static str,
        source: rcgen::Error,
    },
    #[error("cannot use the collector's own key")]
    ServerKey(#[source] rustls::Error),
}

/// Returns the conversion of an error in signing `what`.
pub(super) fn cannot_sign(what: &'static str) -> impl Fn(rcgen::Error) -> CaError + Copy {
    move |source| CaError::Sign { what, source }
}

/// An invalid certificate signing request.
#[derive(Debug, thiserror::Error)]
pub enum BadRequest {
    #[error("it is not a PKCS#10 request signed with its own key")]
    Request(#[source] rcgen::Error),
    #[error("its key is none of ECDSA P-256, ECDSA P-384, Ed25519")]
    Key,
}

/// A public key whose sender has proved possession of the private key.
#[derive(Debug, Clone)]
pub struct ProvenKey {
    key: rcgen::PublicKey,
    algorithm: &'static rcgen::SignatureAlgorithm,
}

impl ProvenKey {
    /// Verifies the request's signature and extracts its key. Ignores everything else in the
    /// request.
    pub fn of_request(der: &[u8]) -> Result<Self, BadRequest> {
        let request = CertificateSigningRequestDer::from(der.to_vec());
        let request =
            CertificateSigningRequestParams::from_der(&request).map_err(BadRequest::Request)?;
        let key = request.public_key;
        let algorithm = ALLOWED_KEYS
            .into_iter()
            .find(|allowed| *allowed == key.algorithm())
            .ok_or(BadRequest::Key)?;
        Ok(Self { key, algorithm })
    }

    pub(super) fn hash(&self) -> Fingerprint {
        fingerprint(self.key.der_bytes())
    }
}

/// A CA with its private key.
#[derive(Debug)]
pub struct Ca {
    issuer: Issuer<'static, KeyPair>,
    der: CertificateDer<'static>,
}

impl Ca {
    /// Creates a CA, and overwrites the files of an earlier one.
    pub(super) fn make(
        state_dir: &Path,
        collector: &str,
    ) -> Result<CertificateDer<'static>, IdentityError> {
        let dir = state_dir.join(DIR);
        super::create_private_dir(&dir)?;

        let signing_failed = cannot_sign("the CA's certificate");
        let key = KeyPair::generate().map_err(signing_failed)?;
        let mut params = params_valid_until(NEVER);
        // Each CA has its own name, so that a certificate of an earlier one fails as an unknown issuer.
        let name = format!("Quorate collector {collector} {}", to_hex(&random::<4>()?));
        params.distinguished_name = common_name(&name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key).map_err(signing_failed)?;

        write_synced(&dir.join(KEY), &key.serialize_pem(), 0o600)?;
        write_synced(&dir.join(CERTIFICATE), &certificate.pem(), 0o644)?;
        // Sync, so that a power cut cannot leave a database without its CA.
        files::sync(&dir).map_err(|source| CaError::Write { path: dir, source })?;
        Ok(certificate.der().clone())
    }

    /// Loads the CA's private key, and checks that it belongs to the certificate `der`.
    pub(super) fn read(state_dir: &Path, der: CertificateDer<'static>) -> Result<Self, CaError> {
        let path = state_dir.join(DIR).join(KEY);
        let text = fs::read_to_string(&path).map_err(|source| CaError::Read {
            path: path.clone(),
            source,
        })?;

        let parsing_failed = |source| CaError::Parse {
            path: path.clone(),
            source,
        };
        let key = KeyPair::from_pem(&text).map_err(parsing_failed)?;
        if !is_key_of(&key, &der) {
            return Err(CaError::OtherKey { path });
        }
        let issuer = Issuer::from_ca_cert_der(&der, key).map_err(parsing_failed)?;
        Ok(Self { issuer, der })
    }

    /// Signs a client certificate. Clients present it alone, without the CA's certificate.
    pub(super) fn sign(
        &self,
        identity: &Identity,
        key: &impl PublicKeyData,
        not_after: Timestamp,
    ) -> Result<IssuedCertificate, IdentityError> {
        let signing_failed = cannot_sign("a certificate");
        let uri = identity.to_string().try_into().map_err(signing_failed)?;

        let mut params = params_valid_until(not_after);
        params.subject_alt_names = vec![SanType::URI(uri)];
        params.distinguished_name = common_name(identity.name().as_str());
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        self.issue(params, key, not_after)
    }

    /// Creates the collector's server certificate, with a new key that exists only in memory.
    ///
    /// The chain includes the CA, because nodes that are not enrolled know only its fingerprint.
    pub fn server(&self) -> Result<CertifiedKey, IdentityError> {
        let signing_failed = cannot_sign("the collector's own certificate");
        let key = KeyPair::generate().map_err(signing_failed)?;
        let mut params = params_valid_until(NEVER);
        let name = SERVER_NAME.try_into().map_err(signing_failed)?;
        params.subject_alt_names = vec![SanType::DnsName(name)];
        params.distinguished_name = common_name(SERVER_NAME);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let signed = self.issue(params, &key, NEVER)?;

        let private = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialize_der()));
        let private = rustls::crypto::ring::sign::any_supported_type(&private);
        let private = private.map_err(CaError::ServerKey)?;
        Ok(CertifiedKey::new(
            vec![signed.der.into(), self.der.clone()],
            private,
        ))
    }

    /// Signs a certificate for `key`, with a random serial number.
    fn issue(
        &self,
        mut params: CertificateParams,
        key: &impl PublicKeyData,
        not_after: Timestamp,
    ) -> Result<IssuedCertificate, IdentityError> {
        let mut serial = random::<16>()?;
        // Make the serial number positive with a non-zero first byte, so that it is encoded the
        // same everywhere.
        serial[0] = serial[0] & 0x3f | 0x40;
        params.serial_number = Some(SerialNumber::from_slice(&serial));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;

        let certificate = params.signed_by(key, &self.issuer);
        let certificate = certificate.map_err(cannot_sign("a certificate"))?;
        Ok(IssuedCertificate {
            der: certificate.der().to_vec(),
            serial: to_hex(&serial),
            not_after,
        })
    }
}

impl PublicKeyData for ProvenKey {
    fn der_bytes(&self) -> &[u8] {
        self.key.der_bytes()
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        self.algorithm
    }
}

/// Returns the parameters of a certificate that is valid from 1970 until `not_after`.
fn params_valid_until(not_after: Timestamp) -> CertificateParams {
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let mut params = CertificateParams::default();
    params.not_before = epoch;
    params.not_after = epoch + Duration::try_from(not_after.as_duration()).unwrap_or_default();
    params
}

fn is_key_of(key: &KeyPair, der: &CertificateDer<'_>) -> bool {
    let parsed = X509Certificate::from_der(der);
    parsed.is_ok_and(|(_, certificate)| {
        certificate.public_key().subject_public_key.data == key.public_key_raw()
    })
}

fn common_name(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

pub(super) fn write_synced(path: &Path, text: &str, mode: u32) -> Result<(), CaError> {
    let written = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(mode)
        .open(path)
        .and_then(|mut file| {
            file.write_all(text.as_bytes())?;
            file.sync_all()
        });
    written.map_err(|source| CaError::Write {
        path: path.to_owned(),
        source,
    })
}

/// Encodes a certificate as PEM.
pub fn pem(der: &[u8]) -> String {
    use base64::Engine as _;
    let mut text = "-----BEGIN CERTIFICATE-----\n".to_owned();
    for line in der.chunks(PEM_LINE_BYTES) {
        base64::engine::general_purpose::STANDARD.encode_string(line, &mut text);
        text.push('\n');
    }
    text.push_str("-----END CERTIFICATE-----\n");
    text
}

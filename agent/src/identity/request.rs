//! A key and its certificate request.
//!
//! A joining node stores its key before it sends the request, and reuses the key for the same token
//! until it gets an answer. So a lost answer can be requested again without a second use of the
//! token.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use proto::hex::to_hex;
use proto::token::JoinToken;
use rcgen::{CertificateParams, KeyPair};

use super::atomic_dir::{LockedDir, StoreError};
use super::enrolled::EnrolledError;
use super::enrolment_client::ExchangeError;
use crate::host::write_and_sync;

/// File name prefix of a key whose certificate request is not answered yet. The rest of the name is
/// derived from the token's secret.
const PENDING: &str = ".request-";

/// A key and its certificate request. The key is only written to this node's disk, never printed.
pub(super) struct CertificateRequest {
    pub(super) key_pem: String,
    /// The certificate request in PKCS#10 format, DER-encoded.
    pub(super) der: Vec<u8>,
}

impl CertificateRequest {
    /// Creates a request for `key`. It contains no names, because the collector takes them from the
    /// other fields of the enrolment request.
    fn new(key: &KeyPair) -> Result<Self, rcgen::Error> {
        let request = CertificateParams::default().serialize_request(key)?;
        Ok(Self {
            key_pem: key.serialize_pem(),
            der: request.der().to_vec(),
        })
    }
}

/// Returns the key stored for this token, or creates and stores one. `dir` is the enrolment
/// directory.
pub(super) fn pending_key(
    dir: &Path,
    token: &JoinToken,
) -> Result<CertificateRequest, ExchangeError> {
    let key_error = |source| ExchangeError::Key { source };
    let _locked = LockedDir::open(dir).map_err(EnrolledError::from)?;
    let path = dir.join(pending_key_file_name(token));

    // A missing or truncated key is regenerated.
    if let Ok(text) = fs::read_to_string(&path)
        && let Ok(key) = KeyPair::from_pem(&text)
    {
        return CertificateRequest::new(&key).map_err(key_error);
    }

    let key = KeyPair::generate().map_err(key_error)?;
    let request = CertificateRequest::new(&key).map_err(key_error)?;
    if let Err(source) = write_key(dir, &path, &request.key_pem) {
        return Err(EnrolledError::from(StoreError::Write { path, source }).into());
    }
    Ok(request)
}

fn write_key(dir: &Path, path: &Path, key_pem: &str) -> io::Result<()> {
    write_and_sync(path, 0o600, key_pem.as_bytes())?;
    File::open(dir)?.sync_all()
}

/// Removes the keys that were stored for unanswered certificate requests.
pub(super) fn remove_pending_keys(dir: &Path) -> Result<(), StoreError> {
    let _locked = LockedDir::open(dir)?;
    remove_pending_files(dir).map_err(|source| StoreError::Remove {
        path: dir.to_owned(),
        source,
    })
}

fn remove_pending_files(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(PENDING) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

fn pending_key_file_name(token: &JoinToken) -> String {
    let digest = to_hex(&token.secret_hash());
    let start: String = digest.chars().take(16).collect();
    format!("{PENDING}{start}")
}

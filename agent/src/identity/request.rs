//! A key and its certificate request.
//!
//! A joining node stores its key before it sends the request, and reuses the key for the same token
//! until it gets an answer. So a lost answer can be requested again without a second use of the
//! token.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use proto::hex::to_hex;
use proto::token::JoinToken;
use rcgen::{CertificateParams, KeyPair};

use super::atomic_dir::{LockedDir, StoreError};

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
    fn make() -> Result<Self, rcgen::Error> {
        Self::new(&KeyPair::generate()?)
    }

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
) -> Result<Result<CertificateRequest, rcgen::Error>, StoreError> {
    let _locked = LockedDir::open(dir)?;
    let path = dir.join(name(token));
    // A missing or truncated key is regenerated.
    let kept = fs::read_to_string(&path).ok();
    if let Some(key) = kept.and_then(|text| KeyPair::from_pem(&text).ok()) {
        return Ok(CertificateRequest::new(&key));
    }
    let request = match CertificateRequest::make() {
        Ok(request) => request,
        Err(error) => return Ok(Err(error)),
    };
    let mut open = File::options();
    open.write(true).create(true).truncate(true).mode(0o600);
    open.open(&path)
        .and_then(|mut file| {
            file.write_all(request.key_pem.as_bytes())?;
            file.sync_all()?;
            File::open(dir)?.sync_all()
        })
        .map_err(|source| StoreError::Write { path, source })?;
    Ok(Ok(request))
}

/// Removes the keys that were stored for unanswered certificate requests.
pub(super) fn answered(dir: &Path) -> Result<(), StoreError> {
    let _locked = LockedDir::open(dir)?;
    let removed = || -> io::Result<()> {
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(PENDING) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    };
    removed().map_err(|source| StoreError::Remove {
        path: dir.to_owned(),
        source,
    })
}

fn name(token: &JoinToken) -> String {
    let digest = to_hex(&token.secret_hash());
    let begin: String = digest.chars().take(16).collect();
    format!("{PENDING}{begin}")
}

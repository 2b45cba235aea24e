//! This node's enrolment with its collector, in `enrolment/current` below the state directory:
//!
//! ```text
//! key.pem           the key of the node's certificate, 0600; generated here, never sent
//! chain.pem         the certificate, and any intermediate certificates
//! trust.pem         the CA that signs the collector's certificate
//! collector.json    the collector's addresses and this node's identity
//! ```
//!
//! All four files are replaced atomically (`atomic_dir.rs`).

mod addresses;

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use facts::name::NodeName;
use facts::name::identity::ClusterId;
use proto::tls::{self, TlsError};
use proto::token::{Fingerprint, fingerprint};
use proto::v1;
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde::{Deserialize, Serialize};

use super::atomic_dir::{self, Content, LockedDir, StoreError};

pub(super) const ENROLMENT: &str = "enrolment";
const CURRENT: &str = "current";
const KEY: &str = "key.pem";
const CHAIN: &str = "chain.pem";
const TRUST: &str = "trust.pem";
const ABOUT: &str = "collector.json";
const MAX_FILE_BYTES: u64 = 1 << 20;
/// Maximum number of read attempts. A read is retried if the state was replaced meanwhile.
const MAX_READS: u32 = 8;

/// An error from reading or changing the stored enrolment.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EnrolledError {
    #[error("{path} cannot be read")]
    Read { path: PathBuf, source: io::Error },
    #[error("{path} is larger than {} MiB", MAX_FILE_BYTES >> 20)]
    TooLarge { path: PathBuf },
    #[error(
        "{path} is damaged: join again with `quorate-agent join ... --replace`, or remove the enrolment with \
         `quorate-agent leave`"
    )]
    Damaged {
        path: PathBuf,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error("this node has left the collector {collector}, or has joined again")]
    Gone { collector: String },
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Identifies the collector that this node is enrolled with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Authority {
    /// The collector's id, a UUID.
    pub(crate) collector: String,
    /// The highest epoch that the collector has reported. Its epoch increases each time it is
    /// restored from a backup.
    pub(crate) epoch: u64,
}

impl From<v1::Authority> for Authority {
    fn from(wire: v1::Authority) -> Self {
        let v1::Authority { collector, epoch } = wire;
        Self { collector, epoch }
    }
}

impl From<Authority> for v1::Authority {
    fn from(authority: Authority) -> Self {
        let Authority { collector, epoch } = authority;
        Self { collector, epoch }
    }
}

/// A snapshot of this node's enrolment. Changes return a new snapshot or need a reload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeEnrolment {
    pub(crate) about: EnrolmentJson,
    pub(crate) dir: PathBuf,
    trust: Vec<Fingerprint>,
}

/// The file `collector.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EnrolmentJson {
    /// The collector's HOST:PORT addresses for enrolled nodes, in the order to try. Never empty.
    pub(crate) addresses: Vec<String>,
    pub(crate) cluster: ClusterId,
    pub(crate) cluster_name: String,
    pub(crate) node: NodeName,
    /// The collector's id and epoch. They are sent in the `Hello` message, so that a collector
    /// notices if a restored copy of it exists.
    pub(crate) authority: Authority,
    /// The certificate's SHA-256 in hex. `quorate install` compares it with the collector's.
    pub(super) certificate: String,
}

/// The files of one enrolment. They include the key, so they must not be printed.
pub(super) struct EnrolmentFiles {
    pub(super) key_pem: String,
    /// The certificate chain, starting with the node's own certificate.
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) trust: Vec<CertificateDer<'static>>,
    pub(super) about: EnrolmentJson,
}

impl NodeEnrolment {
    /// Reads the enrolment from the agent's state directory; `None` if this node is not enrolled.
    pub(crate) fn load(state_dir: &Path) -> Result<Option<Self>, EnrolledError> {
        Self::read(&state_dir.join(ENROLMENT))
    }

    /// Returns whether the enrolment differs so much from `before` that the stream to the collector
    /// must be reopened.
    pub(crate) fn needs_new_stream(&self, before: &Self) -> bool {
        let mut before = before.clone();
        // Ignore changed addresses: they matter only for the next connection.
        before.about.addresses.clone_from(&self.about.addresses);
        *self != before
    }

    /// Reads the enrolment stored below `parent`. Returns `None` if this node is not enrolled.
    fn read(parent: &Path) -> Result<Option<Self>, EnrolledError> {
        let Some(files) = EnrolmentFiles::read(parent)? else {
            return Ok(None);
        };

        Ok(Some(Self {
            about: files.about,
            dir: parent.join(CURRENT),
            trust: files.trust.iter().map(|der| fingerprint(der)).collect(),
        }))
    }

    /// Stores a new enrolment in place of the previous one.
    pub(super) fn store(state_dir: &Path, files: &EnrolmentFiles) -> Result<Self, EnrolledError> {
        let dir = state_dir.join(ENROLMENT);
        let locked = LockedDir::open(&dir)?;
        locked.store(CURRENT, &files.contents()?)?;
        Self::read(&dir)?.ok_or_else(|| gone_error(&files.about.authority))
    }

    /// Removes the enrolment, even a damaged one. Returns `false` if there was none.
    pub(crate) fn remove(state_dir: &Path) -> Result<bool, EnrolledError> {
        Ok(LockedDir::open(&state_dir.join(ENROLMENT))?.remove(CURRENT)?)
    }

    /// Returns the TLS client configuration.
    pub(crate) fn tls(&self) -> Result<Arc<ClientConfig>, EnrolledError> {
        let files = self.load_files()?;
        Ok(Arc::new(files.tls()?))
    }

    /// Returns whether the CA with this fingerprint is trusted.
    pub(crate) fn trusts(&self, ca: Fingerprint) -> bool {
        self.trust.contains(&ca)
    }

    /// Stores the epoch (the restore counter) that the collector sent, if it is higher than the
    /// stored one. A lower epoch comes from an outdated copy of the collector, and later `Hello`
    /// messages must keep showing it the higher one.
    pub(crate) fn store_epoch(&self, epoch: u64) -> Result<Self, EnrolledError> {
        if epoch <= self.about.authority.epoch {
            return Ok(self.clone());
        }
        self.update(|files| files.about.authority.epoch = epoch.max(files.about.authority.epoch))
    }

    /// Applies `change` to the stored files under the directory's lock, and returns the new
    /// enrolment.
    fn update(&self, change: impl FnOnce(&mut EnrolmentFiles)) -> Result<Self, EnrolledError> {
        let locked = LockedDir::open(self.parent())?;
        let mut files = self.load_files()?;
        change(&mut files);
        locked.store(CURRENT, &files.contents()?)?;
        Self::read(self.parent())?.ok_or_else(|| gone_error(&self.about.authority))
    }

    /// Loads the files. Fails if the node has since left or joined again, so that a stream from
    /// before a change of the CA cannot alter the new enrolment.
    fn load_files(&self) -> Result<EnrolmentFiles, EnrolledError> {
        match EnrolmentFiles::read(self.parent())? {
            Some(files) if files.about.certificate == self.about.certificate => Ok(files),
            _ => Err(gone_error(&self.about.authority)),
        }
    }

    fn parent(&self) -> &Path {
        self.dir.parent().unwrap_or(&self.dir)
    }
}

impl EnrolmentFiles {
    /// Builds the TLS client configuration. Fails if the key does not match the certificate, or if
    /// there is no trusted CA.
    pub(super) fn tls(&self) -> Result<ClientConfig, TlsError> {
        tls::client(self.chain.clone(), self.key()?, &self.trust)
    }

    fn key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        let unusable =
            |_| TlsError::Credentials(rustls::Error::General("cannot read the key".to_owned()));
        PrivateKeyDer::from_pem_slice(self.key_pem.as_bytes()).map_err(unusable)
    }

    /// Serialises the enrolment into the four files to store.
    fn contents(&self) -> Result<[Content; 4], EnrolledError> {
        let about = serde_json::to_vec_pretty(&self.about);
        let about = about.map_err(|source| damaged_error(Path::new(ABOUT), source))?;

        let file = |name, mode, bytes| Content { name, mode, bytes };
        Ok([
            file(KEY, 0o600, self.key_pem.clone().into_bytes()),
            file(CHAIN, 0o644, to_pem(&self.chain).into_bytes()),
            file(TRUST, 0o644, to_pem(&self.trust).into_bytes()),
            file(ABOUT, 0o644, about),
        ])
    }

    fn read(parent: &Path) -> Result<Option<Self>, EnrolledError> {
        let mut reads = 0;
        loop {
            let Some(state) = atomic_dir::current_version(parent, CURRENT)? else {
                return Ok(None);
            };
            let result = Self::read_state(&state);
            reads += 1;

            // Retry only if another writer replaced the enrolment files during the read.
            let retries = matches!(result, Err(EnrolledError::Read { .. }))
                && reads < MAX_READS
                && atomic_dir::current_version(parent, CURRENT)? != Some(state);
            if !retries {
                return result.map(Some);
            }
        }
    }

    /// Reads the files from one version of the enrolment's directory.
    fn read_state(state: &Path) -> Result<Self, EnrolledError> {
        let path = state.join(ABOUT);
        let about: EnrolmentJson = serde_json::from_str(&read_text(&path)?)
            .map_err(|source| damaged_error(&path, source))?;
        if about.addresses.is_empty() {
            return Err(damaged_error(&path, "there is no address in it"));
        }

        Ok(Self {
            key_pem: read_text(&state.join(KEY))?,
            chain: read_certificates(&state.join(CHAIN))?,
            trust: read_certificates(&state.join(TRUST))?,
            about,
        })
    }
}

/// Converts raw DER bytes from a protocol message to rustls certificates.
pub(super) fn certificates(der: &[Vec<u8>]) -> Vec<CertificateDer<'static>> {
    der.iter().cloned().map(CertificateDer::from).collect()
}

fn to_pem(certificates: &[CertificateDer<'static>]) -> String {
    let blocks: Vec<_> = certificates
        .iter()
        .map(|der| pem::Pem::new("CERTIFICATE", der.to_vec()))
        .collect();
    let lines = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_many_config(&blocks, lines)
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, EnrolledError> {
    let text = read_text(path)?;
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let certificates = read.map_err(|source| damaged_error(path, source.to_string()))?;
    if certificates.is_empty() {
        return Err(damaged_error(path, "there is no certificate in it"));
    }
    Ok(certificates)
}

fn read_text(path: &Path) -> Result<String, EnrolledError> {
    let failed = |source| EnrolledError::Read {
        path: path.to_owned(),
        source,
    };
    let mut text = String::new();
    File::open(path)
        .map(std::io::BufReader::new)
        .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_string(&mut text))
        .map_err(failed)?;

    if text.len() as u64 > MAX_FILE_BYTES {
        let path = path.to_owned();
        return Err(EnrolledError::TooLarge { path });
    }
    Ok(text)
}

fn damaged_error(
    path: &Path,
    source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
) -> EnrolledError {
    EnrolledError::Damaged {
        path: path.to_owned(),
        source: source.into(),
    }
}

fn gone_error(authority: &Authority) -> EnrolledError {
    EnrolledError::Gone {
        collector: authority.collector.clone(),
    }
}

//! The page's TLS certificate: either the operator's, reloaded when it changes, or a self-signed
//! one.
//!
//! It never comes from the nodes' CA, because a browser that trusted this CA would trust everything
//! that it signs.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use anyhow::{Context as _, Result};
use facts::text::error_chain;
use proto::tls::provider;
use proto::token::fingerprint;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::time::sleep;

use crate::listen::tls13_builder;
use crate::store::files::create_private_file;

/// The file in the state directory with the self-signed certificate and its key.
const SELF_SIGNED_FILE: &str = "page.pem";
const RELOAD_EVERY: Duration = Duration::from_secs(10);

/// The paths of the certificate and its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CertificateFiles {
    certificate: PathBuf,
    key: PathBuf,
    is_self_signed: bool,
}

/// The contents of the certificate file and the key file.
type FileTexts = [Vec<u8>; 2];

impl CertificateFiles {
    /// Uses the certificate and key files named in the configuration.
    pub(crate) fn configured(certificate: PathBuf, key: PathBuf) -> Self {
        Self {
            certificate,
            key,
            is_self_signed: false,
        }
    }

    /// Uses the self-signed certificate. If it does not exist yet, creates it for `names`.
    pub(crate) fn self_signed(state_dir: &Path, names: Vec<String>) -> Result<Self> {
        let path = state_dir.join(SELF_SIGNED_FILE);
        if !path.exists() {
            let text = generate_self_signed_pem(names)
                .context("cannot create the page's own certificate")?;
            write_unless_present(&path, &text)
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(Self {
            certificate: path.clone(),
            key: path,
            is_self_signed: true,
        })
    }

    /// Returns the fingerprint of the self-signed certificate, formatted as browsers show it.
    /// Returns `None` for the operator's certificate.
    pub(crate) fn fingerprint(&self) -> Result<Option<String>> {
        if !self.is_self_signed {
            return Ok(None);
        }
        let key = self.parse(&self.read()?)?;
        let Some(der) = key.cert.first() else {
            return Ok(None);
        };
        let digits = fingerprint(der).map(|byte| format!("{byte:02X}"));
        Ok(Some(digits.join(":")))
    }

    fn read(&self) -> Result<FileTexts> {
        let read = |path: &PathBuf| {
            fs::read(path).with_context(|| format!("cannot read {}", path.display()))
        };
        Ok([read(&self.certificate)?, read(&self.key)?])
    }

    fn parse(&self, [certificate, key]: &FileTexts) -> Result<CertifiedKey> {
        let (certificate_path, key_path) = (self.certificate.display(), self.key.display());
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificate).collect();
        let chain =
            chain.with_context(|| format!("{certificate_path} holds no certificate in PEM"))?;
        let key = PrivateKeyDer::from_pem_slice(key)
            .with_context(|| format!("{key_path} holds no key in PEM"))?;
        CertifiedKey::from_der(chain, key, &provider())
            .with_context(|| format!("{certificate_path} and {key_path} do not match"))
    }
}

/// Creates a self-signed certificate that never expires. People trust it only by its fingerprint.
fn generate_self_signed_pem(names: Vec<String>) -> Result<String, rcgen::Error> {
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::CommonName, "Quorate");
    let key = KeyPair::generate()?;
    Ok(params.self_signed(&key)?.pem() + &key.serialize_pem())
}

/// Never overwrites an existing file: its fingerprint may have been shown already.
fn write_unless_present(path: &Path, text: &str) -> io::Result<()> {
    let mut file = match create_private_file(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
        Err(error) => return Err(error),
    };

    file.write_all(text.as_bytes())?;
    file.sync_all()
}

/// The certificate that is currently served.
#[derive(Debug)]
pub(crate) struct PageCertificate {
    files: CertificateFiles,
    current: RwLock<Arc<CertifiedKey>>,
}

impl PageCertificate {
    /// Returns the TLS configuration, and a future that must be polled to reload changed files.
    pub(crate) fn open(
        files: CertificateFiles,
    ) -> Result<(Arc<ServerConfig>, impl Future<Output = ()>)> {
        let texts = files.read()?;
        let current = files.parse(&texts)?;
        let shown = Arc::new(Self {
            files,
            current: RwLock::new(Arc::new(current)),
        });

        let builder = tls13_builder().context("cannot set up the page's TLS")?;
        let resolver = Arc::clone(&shown);
        let mut config = builder.with_no_client_auth().with_cert_resolver(resolver);
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok((Arc::new(config), shown.reload_on_change(texts)))
    }

    /// Reloads the files when they change. While they are missing or invalid, the old certificate
    /// stays in use.
    async fn reload_on_change(self: Arc<Self>, mut seen: FileTexts) {
        loop {
            sleep(RELOAD_EVERY).await;
            let Ok(texts) = self.files.read() else {
                continue;
            };
            if texts == seen {
                continue;
            }

            match self.files.parse(&texts) {
                Ok(key) => {
                    let current = self.current.write();
                    *current.unwrap_or_else(PoisonError::into_inner) = Arc::new(key);
                    tracing::info!("the page has a new certificate");
                }
                Err(error) => {
                    tracing::error!(
                        "the page keeps its old certificate: {}",
                        error_chain(error.as_ref())
                    );
                }
            }
            seen = texts;
        }
    }
}

impl ResolvesServerCert for PageCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let current = self.current.read();
        let current = current.unwrap_or_else(PoisonError::into_inner);
        Some(Arc::clone(&current))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn self_signed_certificate_is_created_once() {
        let dir = tempfile::tempdir().unwrap();
        let own =
            |name: &str| CertificateFiles::self_signed(dir.path(), vec![name.to_owned()]).unwrap();
        let first = own("quorate.example").fingerprint().unwrap().unwrap();
        assert_eq!(first.split(':').count(), 32);
        assert_eq!(own("other.example").fingerprint().unwrap(), Some(first));
    }
}

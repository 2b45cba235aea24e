//! libpq's `sslmode` and `sslrootcert`, which tokio-postgres knows only in part.
//!
//! No mode is weaker than in libpq. Unlike there, the default is `verify-full`, and `allow` and
//! `prefer` never fall back to plain text.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use percent_encoding::percent_decode_str;
use proto::tls::provider;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_platform_verifier::BuilderVerifierExt as _;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode};

use super::transaction::{DatabaseError, SqlResult};

/// How the server is checked.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Check {
    /// There is no TLS.
    Plain,
    /// Any certificate is accepted.
    Unverified,
    /// The certificate must come from a CA in this file.
    File { path: PathBuf, checks_name: bool },
    /// The certificate must come from a CA that this machine trusts, and have the host's name.
    System,
}

impl Check {
    /// Chooses how to verify the server from the URL's `sslmode` and `sslrootcert`.
    fn from_ssl_options(mode: Option<&str>, roots: Option<&str>) -> Result<Self, &'static str> {
        let checks_name = match mode {
            Some("disable") => return Ok(Self::Plain),
            None | Some("verify-full") => true,
            Some("allow" | "prefer" | "require" | "verify-ca") => false,
            Some(_) => {
                return Err(
                    "sslmode must be verify-full, verify-ca, require, prefer, allow or disable",
                );
            }
        };

        match roots {
            None | Some("system") if checks_name => Ok(Self::System),
            // Anybody can get a certificate from a public CA.
            Some("system") => Err("sslrootcert=system needs sslmode=verify-full"),
            None if mode == Some("verify-ca") => Err("sslmode=verify-ca needs sslrootcert=FILE"),
            None => Ok(Self::Unverified),
            Some(path) if Path::new(path).is_absolute() => Ok(Self::File {
                path: path.into(),
                checks_name,
            }),
            Some(_) => Err("sslrootcert must be an absolute path, or `system`"),
        }
    }
}

#[derive(Debug)]
pub(super) struct PostgresTls {
    check: Check,
    /// Built on first use, so that a missing file does not stop the collector from starting.
    client: OnceLock<ClientConfig>,
}

impl PostgresTls {
    /// Splits a URL into the settings for TLS and the rest.
    pub(super) fn parse(url: &str) -> SqlResult<(Config, Self)> {
        // A password can contain a question mark.
        let (login, location) = url.split_at(url.find('@').unwrap_or_default());
        let (location, query) = location.split_once('?').unwrap_or((location, ""));

        let (mut mode, mut roots, mut rest) = (None, None, Vec::new());
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let decoded = |value| Some(percent_decode_str(value).decode_utf8_lossy());
            match pair.split_once('=') {
                Some(("sslmode", value)) => mode = decoded(value),
                Some(("sslrootcert", value)) => roots = decoded(value),
                _ => rest.push(pair),
            }
        }

        let separator = if rest.is_empty() { "" } else { "?" };
        let mut config: Config =
            format!("{login}{location}{separator}{}", rest.join("&")).parse()?;

        let mut check = Check::from_ssl_options(mode.as_deref(), roots.as_deref())
            .map_err(DatabaseError::Url)?;
        let is_socket = |host: &Host| matches!(host, Host::Unix(_));
        let is_local =
            config.get_hostaddrs().is_empty() && config.get_hosts().iter().all(is_socket);
        if is_local || config.get_ssl_mode() == SslMode::Disable {
            check = Check::Plain;
        }
        config.ssl_mode(match check {
            Check::Plain => SslMode::Disable,
            _ => SslMode::Require,
        });

        let client = OnceLock::new();
        Ok((config, Self { check, client }))
    }

    pub(super) fn is_unverified(&self) -> bool {
        self.check == Check::Unverified
    }

    pub(super) fn client_config(&self) -> SqlResult<ClientConfig> {
        if let Some(client) = self.client.get() {
            return Ok(client.clone());
        }

        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?;
        let verifier = |roots, checks_name| {
            Arc::new(Verifier {
                roots,
                checks_name,
                algorithms: provider().signature_verification_algorithms,
            })
        };

        let builder = match &self.check {
            Check::Plain => builder.with_root_certificates(RootCertStore::empty()),
            Check::System => builder.with_platform_verifier()?,
            Check::Unverified => builder
                .dangerous()
                .with_custom_certificate_verifier(verifier(None, false)),
            Check::File { path, checks_name } => {
                let verifier = verifier(Some(read_roots(path)?), *checks_name);
                builder
                    .dangerous()
                    .with_custom_certificate_verifier(verifier)
            }
        };
        Ok(self
            .client
            .get_or_init(|| builder.with_no_client_auth())
            .clone())
    }
}

fn read_roots(path: &Path) -> SqlResult<RootCertStore> {
    let failed = |source| DatabaseError::RootCertificates {
        path: path.to_owned(),
        source,
    };
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(path).map_err(failed)? {
        roots.add(certificate.map_err(failed)?)?;
    }
    if roots.is_empty() {
        return Err(failed(pem::Error::NoItemsFound));
    }
    Ok(roots)
}

/// The checks of rustls, of which the mode can turn off the first two.
#[derive(Debug)]
struct Verifier {
    roots: Option<RootCertStore>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let shown = ParsedCertificate::try_from(end_entity)?;
        if let Some(roots) = &self.roots {
            verify_server_cert_signed_by_trust_anchor(
                &shown,
                roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
        }
        if self.checks_name {
            verify_server_name(&shown, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(query: &str) -> Option<Check> {
        let (config, tls) =
            PostgresTls::parse(&format!("postgres://me:a?b@db/quorate{query}")).ok()?;
        assert_eq!(config.get_password(), Some(&b"a?b"[..]));
        let is_encrypted = config.get_ssl_mode() == SslMode::Require;
        assert_eq!(is_encrypted, tls.check != Check::Plain);
        Some(tls.check)
    }

    #[test]
    fn no_mode_is_weaker_than_in_libpq() {
        let file = |checks_name| {
            let path = "/my ca.pem".into();
            Some(Check::File { path, checks_name })
        };
        for (query, expected) in [
            ("", Some(Check::System)),
            (
                "?sslmode=verify-full&sslrootcert=system",
                Some(Check::System),
            ),
            ("?sslrootcert=/my%20ca.pem", file(true)),
            (
                "?sslrootcert=/my%20ca.pem&connect_timeout=3&sslmode=verify-full",
                file(true),
            ),
            ("?sslmode=verify-ca&sslrootcert=/my%20ca.pem", file(false)),
            ("?sslmode=require&sslrootcert=/my%20ca.pem", file(false)),
            ("?sslmode=require", Some(Check::Unverified)),
            ("?sslmode=prefer", Some(Check::Unverified)),
            ("?sslmode=disable", Some(Check::Plain)),
            ("?sslmode=verify-ca", None),
            ("?sslmode=require&sslrootcert=system", None),
            ("?sslmode=verify_full", None),
            ("?sslrootcert=ca.pem", None),
            ("?sslcrl=/revoked.pem", None),
        ] {
            assert_eq!(check(query), expected, "{query}");
        }
    }
}

//! Loads the secrets of receivers. A secret never appears in logs, errors or `--json` output.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Deserializer};

use crate::notify::setting::parse_text;

/// The size limit of a secret. Real keys and URLs are shorter.
const MAX_BYTES: usize = 4_096;

/// A loaded secret. Its `Debug` output is `***`, so it is not printed by mistake.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct SecretText(String);

impl SecretText {
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    pub(crate) fn get(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// The source of a secret.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) enum Secret {
    /// The key is not set.
    #[default]
    Unset,
    /// The secret is written directly in the configuration file.
    Written(String),
    File(PathBuf),
    Environment(String),
    /// A systemd credential, from `LoadCredential=` or `SetCredential=`.
    Credential(String),
}

/// Never prints the secret itself.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unset => f.write_str("Unset"),
            Self::Written(_) => f.write_str("Written(***)"),
            Self::File(path) => write!(f, "File({})", path.display()),
            Self::Environment(name) => write!(f, "Environment({name})"),
            Self::Credential(name) => write!(f, "Credential({name})"),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SecretError {
    #[error("`{key}` of receiver {receiver:?} cannot be read from {}", path.display())]
    Read {
        receiver: String,
        key: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("`{key}` of receiver {receiver:?} {why}")]
    Wrong {
        receiver: String,
        key: &'static str,
        why: String,
    },
    #[error("`template` of receiver {receiver:?}: {why}")]
    Template { receiver: String, why: String },
}

impl SecretError {
    /// `why` is the rest of a sentence that begins with the key.
    pub(super) fn wrong(receiver: &str, key: &'static str, why: impl Into<String>) -> Self {
        let (receiver, why) = (receiver.to_owned(), why.into());
        Self::Wrong { receiver, key, why }
    }
}

impl Secret {
    pub(crate) fn is_set(&self) -> bool {
        *self != Self::Unset
    }

    /// Loads the secret, which must be a single line. Surrounding whitespace is removed.
    pub(crate) fn reveal(
        &self,
        receiver: &str,
        key: &'static str,
    ) -> Result<SecretText, SecretError> {
        let wrong = |why: &str| SecretError::wrong(receiver, key, why);
        let read = |path: PathBuf| {
            std::fs::read_to_string(&path).map_err(|source| SecretError::Read {
                receiver: receiver.to_owned(),
                key,
                path,
                source,
            })
        };

        let text = match self {
            Self::Unset => String::new(),
            Self::Written(text) => text.clone(),
            Self::File(path) => read(path.clone())?,
            Self::Environment(name) => std::env::var(name).map_err(|_| {
                wrong(&format!(
                    "refers to the variable {name}, which is not set in the collector's environment"
                ))
            })?,
            Self::Credential(name) => {
                let folder = std::env::var_os("CREDENTIALS_DIRECTORY");
                let folder = folder.ok_or_else(|| {
                    wrong(&format!(
                        "is the systemd credential {name}, and the collector was given none: add \
                         LoadCredential={name}:/path to its unit"
                    ))
                })?;
                read(PathBuf::from(folder).join(name))?
            }
        };

        let text = text.trim();
        if text.is_empty() || text.len() > MAX_BYTES || text.chars().any(char::is_control) {
            let why = "is empty, or longer than 4096 bytes, or more than one line";
            return Err(wrong(why));
        }
        Ok(SecretText::new(text))
    }

    /// Like [`Self::reveal`], for a key that is optional.
    pub(super) fn reveal_if_set(
        &self,
        receiver: &str,
        key: &'static str,
    ) -> Result<Option<SecretText>, SecretError> {
        if !self.is_set() {
            return Ok(None);
        }
        self.reveal(receiver, key).map(Some)
    }
}

impl<'de> Deserialize<'de> for Secret {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        const ALLOWED: &str = "a secret in quotes, or better \"file:/absolute/path\", \"env:NAME\" or \"credential:NAME\"";
        parse_text(input, ALLOWED, parse_secret)
    }
}

/// An empty text means unset, so that the example configuration can list the key.
fn parse_secret(text: &str) -> Option<Secret> {
    if text.is_empty() {
        return Some(Secret::Unset);
    }

    match text.split_once(':') {
        Some(("file", path)) if path.starts_with('/') => Some(Secret::File(PathBuf::from(path))),
        Some(("env", name)) if is_variable_or_credential_name(name) => {
            Some(Secret::Environment(name.to_owned()))
        }
        Some(("credential", name)) if is_variable_or_credential_name(name) => {
            Some(Secret::Credential(name.to_owned()))
        }
        Some(("file" | "env" | "credential", _)) => None,
        _ => Some(Secret::Written(text.to_owned())),
    }
}

/// Whether the text can name an environment variable or a systemd credential.
fn is_variable_or_credential_name(text: &str) -> bool {
    !text.is_empty()
        && !text.starts_with('.')
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
}

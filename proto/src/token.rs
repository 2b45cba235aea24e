//! The token that a node joins with: which CA to trust, and a secret.
//!
//! The CA's fingerprint lets a node without a certificate authenticate the collector. The secret
//! proves to the collector that the node was invited. Collectors store only
//! [`JoinToken::secret_hash`].

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::digest::{SHA256, digest};

/// The start of a token's text. It contains the format version, to distinguish other versions from
/// corrupt tokens.
const PREFIX: &str = "quorate1_";
pub const FINGERPRINT_BYTES: usize = 32;
const SECRET_BYTES: usize = 20;

/// The SHA-256 of a DER-encoded certificate.
pub type Fingerprint = [u8; FINGERPRINT_BYTES];

pub fn fingerprint(certificate_der: &[u8]) -> Fingerprint {
    sha256(certificate_der)
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadToken {
    #[error("this is not a join token: a token begins with {PREFIX}")]
    Prefix,
    #[error("this join token is incomplete or mistyped: copy all of it")]
    Broken,
    #[error("cannot get random numbers from the system")]
    NoRandom,
}

/// The token with which a node enrols at a collector: the CA's fingerprint and a secret.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    ca: Fingerprint,
    secret: [u8; SECRET_BYTES],
}

impl JoinToken {
    /// Creates a token with a random secret.
    pub fn mint(ca: Fingerprint) -> Result<Self, BadToken> {
        let secret = crate::random::bytes().ok_or(BadToken::NoRandom)?;
        Ok(Self { ca, secret })
    }

    /// The fingerprint of the CA that must have signed the collector's certificate.
    pub fn ca(&self) -> Fingerprint {
        self.ca
    }

    /// Returns the hash that a collector stores. The secret has 160 random bits, so a fast hash is
    /// enough.
    pub fn secret_hash(&self) -> [u8; 32] {
        sha256(&self.secret)
    }

    /// Returns the token as text for the user to copy.
    pub fn to_text(&self) -> String {
        let mut bytes = Vec::with_capacity(FINGERPRINT_BYTES + SECRET_BYTES);
        bytes.extend_from_slice(&self.ca);
        bytes.extend_from_slice(&self.secret);
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl FromStr for JoinToken {
    type Err = BadToken;

    fn from_str(text: &str) -> Result<Self, BadToken> {
        let rest = text.trim().strip_prefix(PREFIX).ok_or(BadToken::Prefix)?;
        let bytes = URL_SAFE_NO_PAD.decode(rest).map_err(|_| BadToken::Broken)?;

        let (ca, secret) = bytes
            .split_first_chunk::<FINGERPRINT_BYTES>()
            .ok_or(BadToken::Broken)?;
        let secret = secret.try_into().map_err(|_| BadToken::Broken)?;
        Ok(Self { ca: *ca, secret })
    }
}

/// Hides the secret so that it is not printed by accident.
impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinToken(..)")
    }
}

fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, bytes).as_ref());
    hash
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_round_trips() {
        let token = JoinToken::mint([7; FINGERPRINT_BYTES]).unwrap();
        let text = token.to_text();
        assert_eq!(format!(" {text}\n").parse(), Ok(token.clone()));
        assert_eq!(token.ca(), [7; FINGERPRINT_BYTES]);
        assert!(!format!("{token:?}").contains(&text[20..]));
    }

    #[test]
    fn truncated_token_and_wrong_prefix_give_different_errors() {
        let text = JoinToken::mint([7; FINGERPRINT_BYTES]).unwrap().to_text();
        let cut = &text[..text.len() - 1];
        assert_eq!(cut.parse::<JoinToken>(), Err(BadToken::Broken));
        assert_eq!("hello".parse::<JoinToken>(), Err(BadToken::Prefix));
    }
}

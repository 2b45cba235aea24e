//! Verifies the ID token of a login (OpenID Connect Core 1.0, section 3.1.3.7).
//!
//! `jsonwebtoken` checks the signature and the registered claims. This module selects the key and
//! checks the claims that OpenID Connect adds.

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{DecodingKey, Validation};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::ring_provider;

/// The allowed clock skew.
const LEEWAY_S: u64 = 60;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum IdTokenError {
    #[error("cannot read the ID token")]
    Unreadable,
    #[error("none of the provider's keys signed the ID token")]
    Signature,
    #[error("the ID token is from another issuer")]
    Issuer,
    #[error("the ID token is for another client")]
    Audience,
    #[error("the ID token has expired: compare the clocks")]
    Expired,
    #[error("the ID token belongs to another login")]
    Nonce,
}

/// The values that a token is checked against.
#[derive(Debug, Clone, Copy)]
pub(super) struct ExpectedToken<'a> {
    pub(super) issuer: &'a str,
    pub(super) client: &'a str,
    pub(super) nonce: &'a str,
}

/// Public keys of a provider (RFC 7517).
#[derive(Debug, Deserialize)]
pub(super) struct ProviderKeys {
    /// The keys as raw JSON. They are parsed one by one, so that an unsupported key does not
    /// invalidate the others.
    keys: Vec<Value>,
}

#[derive(Debug, Deserialize)]
pub(super) struct TokenClaims {
    pub(super) sub: String,
    aud: Value,
    azp: Option<String>,
    nonce: Option<String>,
    #[serde(flatten)]
    pub(super) others: Map<String, Value>,
}

/// Verifies the token and returns its claims.
pub(super) fn verify(
    token: &str,
    keys: &ProviderKeys,
    expected: ExpectedToken<'_>,
) -> Result<TokenClaims, IdTokenError> {
    ring_provider::install();
    let header = jsonwebtoken::decode_header(token).map_err(|_| IdTokenError::Signature)?;
    // Reject a token with a `crit` header, because no JWT extension is supported.
    if header.crit.is_some() {
        return Err(IdTokenError::Signature);
    }

    let mut validation = Validation::new(header.alg);
    validation.leeway = LEEWAY_S;
    validation.set_issuer(&[expected.issuer]);
    validation.set_audience(&[expected.client]);
    validation.set_required_spec_claims(&["iss", "sub", "aud", "exp"]);

    for key in keys.signing_keys(header.kid.as_ref()) {
        let error = match jsonwebtoken::decode::<TokenClaims>(token, &key, &validation) {
            Ok(token) => return token.claims.check_party_and_nonce(expected),
            Err(error) => error,
        };
        return Err(match error.kind() {
            ErrorKind::InvalidSignature | ErrorKind::InvalidKeyFormat => continue,
            ErrorKind::InvalidIssuer => IdTokenError::Issuer,
            ErrorKind::InvalidAudience => IdTokenError::Audience,
            ErrorKind::ExpiredSignature => IdTokenError::Expired,
            _ => IdTokenError::Unreadable,
        });
    }
    Err(IdTokenError::Signature)
}

impl ProviderKeys {
    /// Returns the signing keys with this id, or all of them if the token names none.
    fn signing_keys(&self, id: Option<&String>) -> impl Iterator<Item = DecodingKey> {
        self.keys
            .iter()
            .filter_map(|key| Jwk::deserialize(key).ok())
            .filter(move |key| id.is_none() || id == key.common.key_id.as_ref())
            .filter(|key| {
                matches!(
                    key.common.public_key_use,
                    None | Some(PublicKeyUse::Signature)
                )
            })
            .filter_map(|key| DecodingKey::from_jwk(&key).ok())
    }
}

impl TokenClaims {
    fn check_party_and_nonce(self, expected: ExpectedToken<'_>) -> Result<Self, IdTokenError> {
        // The `azp` (authorized party) claim must name our client. It is required if there are
        // several audiences.
        let is_for_client = match &self.azp {
            Some(party) => party == expected.client,
            None => self.aud.as_array().is_none_or(|all| all.len() == 1),
        };
        if !is_for_client {
            Err(IdTokenError::Audience)
        } else if self.nonce.as_deref() != Some(expected.nonce) {
            Err(IdTokenError::Nonce)
        } else {
            Ok(self)
        }
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use jsonwebtoken::get_current_timestamp as now;
    use ring::rand::SystemRandom;
    use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
    use serde_json::json;

    use super::*;

    fn encode(bytes: &[u8]) -> String {
        URL_SAFE_NO_PAD.encode(bytes)
    }

    struct Signer(EcdsaKeyPair);

    impl Signer {
        fn new() -> Self {
            let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
            let made = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
            Self(EcdsaKeyPair::from_pkcs8(algorithm, made.as_ref(), &random).unwrap())
        }

        fn keys(&self) -> ProviderKeys {
            let point = self.0.public_key().as_ref();
            let (x, y) = (encode(&point[1..33]), encode(&point[33..]));
            let keys = json!({ "keys": [
                { "kty": "oct", "kid": "a", "k": "c2VjcmV0" },
                { "kty": "EC", "crv": "P-256", "use": "sig", "kid": "a", "x": x, "y": y },
            ] });
            serde_json::from_value(keys).unwrap()
        }

        fn token(&self, header: &Value, claims: &Value) -> String {
            let [header, claims] = [header, claims].map(|part| encode(part.to_string().as_bytes()));
            let message = format!("{header}.{claims}");
            let signature = self.0.sign(&SystemRandom::new(), message.as_bytes());
            format!("{message}.{}", encode(signature.unwrap().as_ref()))
        }
    }

    fn good() -> Value {
        json!({
            "iss": "https://login.example", "sub": "42", "aud": "quorate", "exp": now() + 300,
            "nonce": "n", "preferred_username": "anna"
        })
    }

    fn check(header: &Value, claims: &Value) -> Result<String, IdTokenError> {
        let signer = Signer::new();
        let expected = ExpectedToken {
            issuer: "https://login.example",
            client: "quorate",
            nonce: "n",
        };
        let claims = verify(&signer.token(header, claims), &signer.keys(), expected)?;
        Ok(claims.others["preferred_username"]
            .as_str()
            .unwrap()
            .to_owned())
    }

    #[test]
    fn token_with_any_wrong_claim_is_rejected() {
        let header = || json!({ "alg": "ES256", "kid": "a" });
        assert_eq!(check(&header(), &good()).unwrap(), "anna");
        for (claim, value, expected) in [
            ("iss", json!("https://evil.example"), IdTokenError::Issuer),
            ("aud", json!("other"), IdTokenError::Audience),
            ("aud", json!(["quorate", "other"]), IdTokenError::Audience),
            ("azp", json!("other"), IdTokenError::Audience),
            ("exp", json!(now() - 61), IdTokenError::Expired),
            ("nonce", json!("m"), IdTokenError::Nonce),
            ("nonce", Value::Null, IdTokenError::Nonce),
            ("sub", Value::Null, IdTokenError::Unreadable),
        ] {
            let mut claims = good();
            claims[claim] = value;
            let refused = check(&header(), &claims).unwrap_err().to_string();
            assert_eq!(refused, expected.to_string(), "{claim}");
        }
    }

    #[test]
    fn token_without_valid_signature_is_rejected() {
        for header in [
            json!({ "alg": "none", "kid": "a" }),
            json!({ "alg": "HS256", "kid": "a" }),
            json!({ "alg": "RS256", "kid": "a" }),
            json!({ "alg": "ES256", "kid": "b" }),
            json!({ "alg": "ES256", "kid": "a", "crit": ["exp"] }),
        ] {
            let refused = check(&header, &good()).unwrap_err();
            assert_eq!(refused, IdTokenError::Signature, "{header}");
        }
        let (signer, other) = (Signer::new(), Signer::new());
        let token = signer.token(&json!({ "alg": "ES256" }), &good());
        let expected = ExpectedToken {
            issuer: "https://login.example",
            client: "quorate",
            nonce: "n",
        };
        assert!(verify(&token, &signer.keys(), expected).is_ok());
        assert!(verify(&token, &other.keys(), expected).is_err());
        let (message, signature) = token.rsplit_once('.').unwrap();
        for bad in [
            message,
            "",
            "..",
            &format!("{message}."),
            &format!("x{message}.{signature}"),
        ] {
            assert!(verify(bad, &signer.keys(), expected).is_err(), "{bad}");
        }
    }
}

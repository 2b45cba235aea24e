//! Verifies the ID token that tells who logged in. See OpenID Connect Core 1.0, section 3.1.3.7,
//! and RFC 7515 and 7518 for the signature.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jiff::Timestamp;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ED25519, RSA_PKCS1_2048_8192_SHA256,
    RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512, RSA_PSS_2048_8192_SHA256,
    RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512, RsaParameters, RsaPublicKeyComponents,
    UnparsedPublicKey, VerificationAlgorithm,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// The allowed clock skew.
const LEEWAY_S: i64 = 60;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum IdTokenError {
    #[error("cannot read the ID token")]
    Unreadable,
    #[error("none of the provider's keys signed the ID token ({0})")]
    Signature(String),
    #[error("the ID token is from another issuer, {0:?}")]
    Issuer(String),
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
    pub(super) now: Timestamp,
}

/// Public keys of a provider (RFC 7517).
#[derive(Debug, Deserialize)]
pub(super) struct ProviderKeys {
    keys: Vec<ProviderKey>,
}

/// The supported fields of a key. Keys of other types have other fields and verify nothing here.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ProviderKey {
    kid: Option<String>,
    r#use: Option<String>,
    n: String,
    e: String,
    x: String,
    y: String,
}

#[derive(Debug, Deserialize)]
struct TokenHeader {
    alg: String,
    kid: Option<String>,
    /// Critical extensions. None are supported, so a token that has any is rejected.
    crit: Option<Value>,
}

#[derive(Debug, Deserialize)]
pub(super) struct TokenClaims {
    iss: String,
    pub(super) sub: String,
    aud: Audience,
    azp: Option<String>,
    exp: i64,
    nonce: Option<String>,
    #[serde(flatten)]
    pub(super) others: Map<String, Value>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Audience {
    One(String),
    Several(Vec<String>),
}

/// Verifies the token and returns its claims.
pub(super) fn verify(
    token: &str,
    keys: &ProviderKeys,
    expected: ExpectedToken<'_>,
) -> Result<TokenClaims, IdTokenError> {
    let unreadable = || IdTokenError::Unreadable;
    let (message, signature) = token.rsplit_once('.').ok_or_else(unreadable)?;
    let (header, claims) = message.split_once('.').ok_or_else(unreadable)?;
    let header: TokenHeader = parse(header).ok_or_else(unreadable)?;
    let signature = decode(signature).ok_or_else(unreadable)?;
    let may_sign = |key: &&ProviderKey| {
        let is_meant = header.kid.is_none() || header.kid == key.kid;
        is_meant && key.r#use.as_deref().is_none_or(|it| it == "sig")
    };
    let mut keys = keys.keys.iter().filter(may_sign);
    let is_signed = keys.any(|key| key.has_signed(&header.alg, message.as_bytes(), &signature));
    if !is_signed || header.crit.is_some() {
        return Err(IdTokenError::Signature(header.alg));
    }
    let claims: TokenClaims = parse(claims).ok_or_else(unreadable)?;
    claims.check(expected)?;
    Ok(claims)
}

impl TokenClaims {
    fn check(&self, expected: ExpectedToken<'_>) -> Result<(), IdTokenError> {
        let client = expected.client;
        let is_for_client = match &self.aud {
            Audience::One(one) => one == client,
            // With several audiences, `azp` must name the requesting client.
            Audience::Several(all) => {
                let is_one = all.iter().any(|one| one == client);
                is_one && (all.len() == 1 || self.azp.is_some())
            }
        };
        if self.iss != expected.issuer {
            Err(IdTokenError::Issuer(self.iss.clone()))
        } else if !is_for_client || self.azp.as_deref().is_some_and(|azp| azp != client) {
            Err(IdTokenError::Audience)
        } else if self.exp.saturating_add(LEEWAY_S) <= expected.now.as_second() {
            Err(IdTokenError::Expired)
        } else if self.nonce.as_deref() != Some(expected.nonce) {
            Err(IdTokenError::Nonce)
        } else {
            Ok(())
        }
    }
}

impl ProviderKey {
    /// Verifies a signature. `algorithm` is a name from RFC 7518. Unsigned tokens and shared-secret
    /// algorithms always fail.
    fn has_signed(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        let part = |text: &str| decode(text).unwrap_or_default();
        let rsa = |parameters: &RsaParameters| {
            let (n, e) = (part(&self.n), part(&self.e));
            let key = RsaPublicKeyComponents { n, e };
            key.verify(parameters, message, signature).is_ok()
        };
        let curve = |algorithm: &'static dyn VerificationAlgorithm, key: Vec<u8>| {
            let key = UnparsedPublicKey::new(algorithm, key);
            key.verify(message, signature).is_ok()
        };
        let point = || [vec![4], part(&self.x), part(&self.y)].concat();
        match algorithm {
            "RS256" => rsa(&RSA_PKCS1_2048_8192_SHA256),
            "RS384" => rsa(&RSA_PKCS1_2048_8192_SHA384),
            "RS512" => rsa(&RSA_PKCS1_2048_8192_SHA512),
            "PS256" => rsa(&RSA_PSS_2048_8192_SHA256),
            "PS384" => rsa(&RSA_PSS_2048_8192_SHA384),
            "PS512" => rsa(&RSA_PSS_2048_8192_SHA512),
            "ES256" => curve(&ECDSA_P256_SHA256_FIXED, point()),
            "ES384" => curve(&ECDSA_P384_SHA384_FIXED, point()),
            "EdDSA" => curve(&ED25519, part(&self.x)),
            _ => false,
        }
    }
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text).ok()
}

fn parse<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_slice(&decode(text)?).ok()
}

#[cfg(test)]
mod tests {
    use ring::rand::SystemRandom;
    use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
    use serde_json::json;

    use super::*;

    const NOW: i64 = 1_800_000_000;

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
            "iss": "https://login.example", "sub": "42", "aud": "quorate", "exp": NOW + 300,
            "nonce": "n", "preferred_username": "anna"
        })
    }

    fn check(header: &Value, claims: &Value) -> Result<String, IdTokenError> {
        let signer = Signer::new();
        let expected = ExpectedToken {
            issuer: "https://login.example",
            client: "quorate",
            nonce: "n",
            now: Timestamp::from_second(NOW).unwrap(),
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
            (
                "iss",
                json!("https://evil.example"),
                IdTokenError::Issuer("https://evil.example".to_owned()),
            ),
            ("aud", json!("other"), IdTokenError::Audience),
            ("aud", json!(["quorate", "other"]), IdTokenError::Audience),
            ("azp", json!("other"), IdTokenError::Audience),
            ("exp", json!(NOW - 61), IdTokenError::Expired),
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
            assert!(matches!(refused, IdTokenError::Signature(_)), "{header}");
        }
        let (signer, other) = (Signer::new(), Signer::new());
        let token = signer.token(&json!({ "alg": "ES256" }), &good());
        let expected = ExpectedToken {
            issuer: "https://login.example",
            client: "quorate",
            nonce: "n",
            now: Timestamp::from_second(NOW).unwrap(),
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

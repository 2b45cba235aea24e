//! The client for an OpenID provider. Fetches its metadata, its keys and the name of the user.

use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use form_urlencoded::Serializer;
use proto::token::fingerprint;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use tokio::sync::Mutex;

use super::OidcSettings;
use super::id_token::{ExpectedToken, IdTokenError, ProviderKeys, verify};
use crate::access::identity::login_binding::ProviderUser;
use crate::notify::{ChatRequest, HttpRequest, Transport};

/// How long the OpenID provider's metadata is cached. Its endpoints rarely change.
const METADATA_LIFETIME: Duration = Duration::from_secs(600);
/// The claim with the mail address.
const MAIL: &str = "email";

#[derive(Debug, thiserror::Error)]
pub(super) enum OidcError {
    #[error("{address} does not answer: {why}")]
    Unreachable { address: String, why: String },
    #[error("{address} answered {status}{detail}")]
    Refused {
        address: String,
        status: u16,
        detail: String,
    },
    #[error("cannot read the answer of {address}")]
    Unreadable {
        address: String,
        source: serde_json::Error,
    },
    #[error("{asked:?} calls itself {claimed:?}: write that into `oidc.issuer`")]
    OtherIssuer { asked: String, claimed: String },
    #[error(transparent)]
    Token(#[from] IdTokenError),
    #[error("neither the ID token nor userinfo has the claim {0:?}, which `oidc.user` names")]
    Nameless(String),
    #[error("the provider has not verified the mail address {0:?}")]
    UnverifiedMail(String),
}

/// The provider's metadata (OpenID Connect Discovery 1.0).
#[derive(Debug, Deserialize)]
struct ProviderMetadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Debug, Deserialize)]
struct TokenAnswer {
    id_token: String,
    access_token: Option<String>,
}

/// The parameters of one login, derived from a secret that only the browser stores.
#[derive(Debug)]
pub(super) struct LoginAttempt {
    pub(super) state: String,
    nonce: String,
    /// The PKCE code verifier (RFC 7636).
    verifier: String,
    /// The URL that the provider redirects the browser to.
    pub(super) redirect: String,
}

impl LoginAttempt {
    pub(super) fn new(secret: &str, redirect: String) -> Self {
        let part =
            |name| URL_SAFE_NO_PAD.encode(fingerprint(format!("{name} {secret}").as_bytes()));
        Self {
            state: part("state"),
            nonce: part("nonce"),
            verifier: part("verifier"),
            redirect,
        }
    }
}

/// The configured OpenID provider.
#[derive(Debug)]
pub(in crate::web) struct Provider {
    pub(super) settings: OidcSettings,
    transport: Transport,
    metadata: Mutex<Option<(Instant, Arc<ProviderMetadata>)>>,
}

impl Provider {
    pub(in crate::web) fn new(settings: OidcSettings, transport: Transport) -> Self {
        Self {
            settings,
            transport,
            metadata: Mutex::default(),
        }
    }

    /// Returns the provider's host name for display, such as `login.example`.
    pub(in crate::web) fn host(&self) -> &str {
        let after_scheme = self.settings.issuer.split("://").nth(1);
        let host = after_scheme.and_then(|rest| rest.split('/').next());
        host.unwrap_or_default()
    }

    /// Returns the URL where the browser logs in.
    pub(super) async fn authorization_url(
        &self,
        attempt: &LoginAttempt,
    ) -> Result<String, OidcError> {
        let metadata = self.metadata().await?;
        let challenge = URL_SAFE_NO_PAD.encode(fingerprint(attempt.verifier.as_bytes()));
        let query = Serializer::new(String::new())
            .append_pair("response_type", "code")
            .append_pair("client_id", &self.settings.client)
            .append_pair("redirect_uri", &attempt.redirect)
            .append_pair("scope", "openid profile email")
            .append_pair("state", &attempt.state)
            .append_pair("nonce", &attempt.nonce)
            .append_pair("code_challenge", &challenge)
            .append_pair("code_challenge_method", "S256")
            .finish();
        let address = &metadata.authorization_endpoint;
        let sign = if address.contains('?') { '&' } else { '?' };
        Ok(format!("{address}{sign}{query}"))
    }

    /// Exchanges the authorization code for tokens and returns the user and its name.
    pub(super) async fn exchange_code(
        &self,
        attempt: &LoginAttempt,
        code: &str,
    ) -> Result<(ProviderUser, String), OidcError> {
        let metadata = self.metadata().await?;
        let answer: TokenAnswer = self
            .request_json(self.token_request(&metadata, attempt, code))
            .await?;
        let keys: ProviderKeys = self.get_json(&metadata.jwks_uri, None).await?;

        let settings = &self.settings;
        let expected = ExpectedToken {
            issuer: &settings.issuer,
            client: &settings.client,
            nonce: &attempt.nonce,
        };
        let mut claims = verify(&answer.id_token, &keys, expected)?;
        let subject = Value::from(claims.sub.as_str());
        claims.others.insert("sub".to_owned(), subject.clone());

        // Some providers keep the token small and return the other claims from the userinfo
        // endpoint.
        let lacks_verification =
            settings.user == MAIL && is_mail_verified(&claims.others).is_none();
        if (!claims.others.contains_key(&settings.user) || lacks_verification)
            && let (Some(address), Some(token)) =
                (&metadata.userinfo_endpoint, &answer.access_token)
        {
            let user_info: Map<String, Value> = self.get_json(address, Some(token)).await?;
            if user_info.get("sub") == Some(&subject) && user_info.contains_key(&settings.user) {
                claims.others = user_info;
            }
        }

        let name = user_name(&claims.others, &settings.user)?;
        let user = ProviderUser {
            issuer: settings.issuer.clone(),
            subject: claims.sub,
        };
        Ok((user, name))
    }

    /// Returns the cached metadata, or fetches it. Concurrent callers wait for the same fetch.
    async fn metadata(&self) -> Result<Arc<ProviderMetadata>, OidcError> {
        let mut known = self.metadata.lock().await;
        if let Some((fetched, metadata)) = &*known
            && fetched.elapsed() < METADATA_LIFETIME
        {
            return Ok(Arc::clone(metadata));
        }

        let issuer = &self.settings.issuer;
        let address = format!(
            "{}/.well-known/openid-configuration",
            issuer.trim_end_matches('/')
        );
        let metadata: Arc<ProviderMetadata> = Arc::new(self.get_json(&address, None).await?);
        if metadata.issuer != *issuer {
            return Err(OidcError::OtherIssuer {
                asked: issuer.clone(),
                claimed: metadata.issuer.clone(),
            });
        }

        *known = Some((Instant::now(), Arc::clone(&metadata)));
        Ok(metadata)
    }

    /// Builds the request that exchanges the code for tokens.
    fn token_request(
        &self,
        metadata: &ProviderMetadata,
        attempt: &LoginAttempt,
        code: &str,
    ) -> HttpRequest {
        let (client, secret) = (&self.settings.client, self.settings.secret.get());
        let mut form = Serializer::new(String::new());
        form.append_pair("grant_type", "authorization_code")
            .append_pair("code", code)
            .append_pair("redirect_uri", &attempt.redirect)
            .append_pair("code_verifier", &attempt.verifier);
        let mut headers = vec![
            ("accept", "application/json".to_owned()),
            (
                "content-type",
                "application/x-www-form-urlencoded".to_owned(),
            ),
        ];

        let methods = metadata.token_endpoint_auth_methods_supported.as_deref();
        let supports_basic = methods
            .is_none_or(|methods| methods.iter().any(|method| method == "client_secret_basic"));
        if secret.is_empty() {
            form.append_pair("client_id", client);
        } else if !supports_basic {
            form.append_pair("client_id", client);
            form.append_pair("client_secret", secret);
        } else {
            let quoted =
                |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
            let basic = STANDARD.encode(format!("{}:{}", quoted(client), quoted(secret)));
            headers.push(("authorization", format!("Basic {basic}")));
        }

        HttpRequest {
            method: "POST",
            url: metadata.token_endpoint.clone(),
            headers,
            body: form.finish(),
        }
    }

    async fn get_json<T: DeserializeOwned>(
        &self,
        address: &str,
        token: Option<&str>,
    ) -> Result<T, OidcError> {
        let mut headers = vec![("accept", "application/json".to_owned())];
        headers.extend(token.map(|token| ("authorization", format!("Bearer {token}"))));
        let request = HttpRequest {
            method: "GET",
            url: address.to_owned(),
            headers,
            body: String::new(),
        };
        self.request_json(request).await
    }

    async fn request_json<T: DeserializeOwned>(
        &self,
        request: HttpRequest,
    ) -> Result<T, OidcError> {
        let address = request.url.clone();
        let answer = self.transport.send(&ChatRequest::Http(request)).await;
        let answer = match answer {
            Ok(answer) => answer,
            Err(why) => return Err(OidcError::Unreachable { address, why }),
        };
        if answer.status != 200 {
            return Err(OidcError::Refused {
                address,
                status: answer.status,
                detail: error_detail(&answer.body),
            });
        }

        let read = serde_json::from_str(&answer.body);
        read.map_err(|source| OidcError::Unreadable { address, source })
    }
}

/// Returns the value of the claim `user`, unless it is an unverified mail address.
fn user_name(claims: &Map<String, Value>, user: &str) -> Result<String, OidcError> {
    let text = |claim: &str| claims.get(claim).and_then(Value::as_str);
    let name = text(user).ok_or_else(|| OidcError::Nameless(user.to_owned()))?;
    let is_unverified = match is_mail_verified(claims) {
        Some(true) => false,
        // Some providers copy the address into the user name.
        Some(false) => text(MAIL).is_some_and(|mail| mail.eq_ignore_ascii_case(name)),
        None => user == MAIL,
    };
    if is_unverified {
        return Err(OidcError::UnverifiedMail(name.to_owned()));
    }
    Ok(name.to_owned())
}

/// Whether the provider has verified the mail address, or `None` if the claims do not say. Entra ID
/// has its own claim, and Cognito sends a string.
fn is_mail_verified(claims: &Map<String, Value>) -> Option<bool> {
    let verified = claims.get("email_verified").or(claims.get("xms_edov"))?;
    Some(*verified == true || *verified == "true")
}

/// Formats the error code in a response (RFC 6749, section 5.2), such as `: invalid_client`.
fn error_detail(body: &str) -> String {
    #[derive(Default, Deserialize)]
    struct ProviderRefusal {
        error: String,
    }
    match serde_json::from_str::<ProviderRefusal>(body) {
        Ok(refusal) => format!(": {}", refusal.error.escape_debug()),
        Err(_) => String::new(),
    }
}

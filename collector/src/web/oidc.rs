//! Login through an OpenID provider, using the authorization code flow with PKCE. The user must be
//! known to the collector.
//!
//! A login starts with a link, not a form, because browsers check the redirects after a form
//! against the page's security policy. The collector stores nothing for a pending login. The
//! browser holds a secret in a cookie, and all values to verify are derived from it
//! ([`provider::LoginAttempt`]).

mod account;
mod id_token;
mod provider;
mod ring_provider;

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::header::SET_COOKIE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Redirect, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use facts::name::identity::Role;
use facts::text::error_chain;
use serde::Deserialize;

use super::login::{login_error_page, logins_unavailable};
use super::server::WebServer;
use super::settings::BASE;
use super::visitor::{Origin, cookie_value};
use crate::access::identity::random;
use crate::notify::SecretText;
use account::NoAccount;
use provider::{LoginAttempt, OidcError};

pub(super) use provider::Provider;

/// How long a user has to complete the login at the provider, in seconds.
const LOGIN_TIMEOUT_S: u64 = 900;
const SECRET_BYTES: usize = 32;

/// The configuration of the OpenID provider.
#[derive(Debug, Clone)]
pub(crate) struct OidcSettings {
    pub(crate) issuer: String,
    pub(crate) client: String,
    /// The OAuth client secret, or empty if the client has none.
    pub(crate) secret: SecretText,
    /// The claim that contains the user name.
    pub(crate) user: String,
    /// The role for unknown users. With `None` they are rejected.
    pub(crate) newcomers: Option<Role>,
}

/// The query parameters of the provider's redirect back to the page.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ProviderAnswer {
    state: String,
    code: String,
    error: String,
}

/// Starts a login by redirecting to the provider.
pub(super) async fn begin_login(State(server): State<Arc<WebServer>>, origin: Origin) -> Response {
    let Some(provider) = &server.provider else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let secret = match random::<SECRET_BYTES>() {
        Ok(bytes) => URL_SAFE_NO_PAD.encode(bytes),
        Err(error) => return logins_unavailable(&error),
    };

    match provider
        .authorization_url(&server.login_attempt(&secret))
        .await
    {
        Ok(address) => {
            let cookie = server.login_cookie(&secret, LOGIN_TIMEOUT_S, origin);
            ([(SET_COOKIE, cookie)], Redirect::to(&address)).into_response()
        }
        Err(error) => provider_error_page(&server, &error),
    }
}

/// Completes a login when the provider redirects back.
pub(super) async fn finish_login(
    State(server): State<Arc<WebServer>>,
    origin: Origin,
    headers: HeaderMap,
    Query(answer): Query<ProviderAnswer>,
) -> Response {
    let Some(provider) = &server.provider else {
        return StatusCode::NOT_FOUND.into_response();
    };
    if server.has_too_many_failed_logins(origin) {
        return StatusCode::TOO_MANY_REQUESTS.into_response();
    }

    let secret = cookie_value(&headers, &server.login_cookie_name());
    let attempt = secret.map(|secret| server.login_attempt(secret));
    let Some(attempt) = attempt.filter(|attempt| attempt.state == answer.state) else {
        server.count_failed_login(origin);
        let why =
            "This login expired, or began in another browser or at another address. Log in again.";
        return login_error_page(&server, StatusCode::BAD_REQUEST, why);
    };
    if answer.code.is_empty() {
        tracing::info!(
            "the provider refused a login: {}",
            answer.error.escape_debug()
        );
        return login_error_page(
            &server,
            StatusCode::FORBIDDEN,
            "The provider did not log you in.",
        );
    }

    let account = match provider.exchange_code(&attempt, &answer.code).await {
        Ok((user, name)) => server.account_of(user, &name, origin.address).await,
        Err(OidcError::UnverifiedMail(address)) => Err(NoAccount::UnverifiedMail(address)),
        Err(error) => {
            server.count_failed_login(origin);
            return provider_error_page(&server, &error);
        }
    };
    let person = match account {
        Ok(person) => person,
        Err(why) => return why.respond(&server, origin.address),
    };
    let session = match server.open_session(&person) {
        Ok(session) => session,
        Err(error) => return logins_unavailable(&error),
    };

    let ended = [(SET_COOKIE, server.login_cookie("", 0, origin))];
    let redirect = super::login::redirect_with_session(&server, &session, origin, &headers);
    (axum::response::AppendHeaders(ended), redirect).into_response()
}

/// Logs the cause and shows a page which says that the provider login failed.
fn provider_error_page(server: &WebServer, error: &OidcError) -> Response {
    tracing::error!("a login by the provider failed: {}", error_chain(error));
    let why = "The login by the provider failed. The collector's log says why.";
    login_error_page(server, StatusCode::BAD_GATEWAY, why)
}

impl WebServer {
    fn login_attempt(&self, secret: &str) -> LoginAttempt {
        LoginAttempt::new(secret, format!("{}/oidc/back", self.settings.address()))
    }

    fn login_cookie_name(&self) -> String {
        format!("{}-login", self.cookie_name())
    }

    fn login_cookie(&self, secret: &str, lifetime_s: u64, origin: Origin) -> String {
        let path = format!("{BASE}/oidc");
        origin.set_cookie_value(&self.login_cookie_name(), secret, lifetime_s, &path)
    }
}

//! Login and logout.
//!
//! A login link is consumed by the button on its page, not by opening it, because chat and mail
//! programs fetch every URL that they receive.

use std::sync::{Arc, PoisonError};
use std::time::Instant;

use axum::Form;
use axum::extract::rejection::FormRejection;
use axum::extract::{Path, State};
use axum::http::header::SET_COOKIE;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{AppendHeaders, Html, IntoResponse as _, Redirect, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use facts::text::error_chain;
use jiff::Timestamp;
use tokio::task::block_in_place;
use views::html::frame::Frame;
use views::html::links::Links;
use views::html::region::{Page as _, PageContext};
use views::page::notice::LoginPage;

use super::oidc::Provider;
use super::password::PasswordForm;
use super::server::WebServer;
use super::settings::BASE;
use super::target::Target;
use super::visitor::{Origin, cookie_value};
use crate::access::identity::IdentityError;
use crate::access::identity::access_token::{AccessTokenKind, SESSION_LIFETIME};
use crate::access::permission::peer::Peer;
use crate::access::permission::refusal::RefusalReason;
use crate::listen::connections::source;

/// The time in which a login leads to the page that was asked for.
const WANTED_PAGE_S: u64 = 900;

/// Returns the login page, which unauthenticated visitors get in place of any other page.
pub(super) fn login_required_page(server: &WebServer) -> Response {
    login_error_page(server, StatusCode::UNAUTHORIZED, "")
}

/// Like [`login_required_page`], and remembers the page that was asked for. Any kind of login then
/// leads there. `path` is below the base.
pub(super) fn login_page_before(
    server: &WebServer,
    path: &str,
    query: &str,
    parts: &Parts,
) -> Response {
    let page = match query {
        "" => path.to_owned(),
        _ => format!("{path}?{query}"),
    };
    let Some(origin) = server.request_origin(parts).filter(|_| page != "/") else {
        return login_required_page(server);
    };

    let cookie = server.wanted_page_cookie(&URL_SAFE_NO_PAD.encode(page), WANTED_PAGE_S, origin);
    ([(SET_COOKIE, cookie)], login_required_page(server)).into_response()
}

/// Returns the login page with an error message.
pub(super) fn login_error_page(server: &WebServer, code: StatusCode, why: &str) -> Response {
    login_page(
        server,
        code,
        LoginFields {
            why,
            ..LoginFields::default()
        },
    )
}

/// The variable parts of the login page.
#[derive(Clone, Copy, Default)]
struct LoginFields<'a> {
    token: &'a str,
    operator: &'a str,
    has_password: bool,
    why: &'a str,
}

pub(super) async fn show_login_page(State(server): State<Arc<WebServer>>) -> Response {
    login_error_page(&server, StatusCode::OK, "")
}

/// Shows the page of a login link, with the button that uses it up.
pub(super) async fn show_link_page(
    State(server): State<Arc<WebServer>>,
    origin: Origin,
    Path(link): Path<String>,
) -> Response {
    server.await_token(AccessTokenKind::Link, &link).await;
    match server.link_owner(&link, origin) {
        Ok(Some(person)) => link_page(&server, StatusCode::OK, &link, &person, ""),
        Ok(None) => expired_link_page(&server),
        Err(error) => logins_unavailable(&error),
    }
}

fn link_page(
    server: &WebServer,
    code: StatusCode,
    link: &str,
    person: &Peer,
    why: &str,
) -> Response {
    let fields = LoginFields {
        token: link,
        operator: person.identity.name().as_str(),
        has_password: server.identities.has_password(&person.identity),
        why,
    };
    login_page(server, code, fields)
}

fn expired_link_page(server: &WebServer) -> Response {
    login_error_page(
        server,
        StatusCode::UNAUTHORIZED,
        "This link was used or has expired.",
    )
}

fn login_page(server: &WebServer, code: StatusCode, fields: LoginFields<'_>) -> Response {
    let links = Links {
        base: BASE.to_owned(),
        cluster: String::new(),
    };
    let context = PageContext {
        links: &links,
        now: Timestamp::now(),
        can_act: false,
    };
    let frame = Frame {
        context,
        clusters: &[],
        cluster: None,
        operator: None,
        token: "",
        live: "",
    };
    let page = LoginPage {
        context,
        token: fields.token,
        operator: fields.operator,
        provider: server.provider.as_ref().map_or("", Provider::host),
        has_password: fields.has_password,
        why: fields.why,
    };
    (code, Html(frame.render(&page.content()))).into_response()
}

/// Logs the error, and returns the response for a login that cannot be handled.
pub(super) fn logins_unavailable(error: &IdentityError) -> Response {
    tracing::error!("logins fail: {}", error_chain(error));
    StatusCode::SERVICE_UNAVAILABLE.into_response()
}

/// Logs in with a link, and sets the password if the form has one.
pub(super) async fn log_in_with_link(
    State(server): State<Arc<WebServer>>,
    origin: Origin,
    headers: HeaderMap,
    Path(link): Path<String>,
    form: Result<Form<PasswordForm>, FormRejection>,
) -> Response {
    // A valid link always works, even if somebody is guessing from the same address.
    server.await_token(AccessTokenKind::Link, &link).await;
    let person = match server.link_owner(&link, origin) {
        Ok(Some(person)) => person,
        Ok(None) => return refuse_link(&server, origin),
        Err(error) => return logins_unavailable(&error),
    };

    // A mistake in the form does not use up the link.
    let form = match form {
        Ok(Form(form)) => form,
        Err(FormRejection::InvalidFormContentType(_)) => PasswordForm::default(),
        Err(rejection) => return rejection.into_response(),
    };
    let password = match form.new_password(&person) {
        Ok(password) => password,
        Err(error) => {
            return link_page(
                &server,
                error.http_status(),
                &link,
                &person,
                &error.to_string(),
            );
        }
    };

    match server.redeem_link(&link, &person, password).await {
        Ok(Some(session)) => redirect_with_session(&server, &session, origin, &headers),
        Ok(None) => refuse_link(&server, origin),
        Err(error) => logins_unavailable(&error),
    }
}

/// Counts and logs a login with an invalid link, and returns the error page.
fn refuse_link(server: &WebServer, origin: Origin) -> Response {
    if server.has_too_many_failed_logins(origin) {
        return StatusCode::TOO_MANY_REQUESTS.into_response();
    }

    server.count_failed_login(origin);
    server
        .refusals
        .refuse(RefusalReason::Token, origin.address, "login at the page");
    expired_link_page(server)
}

pub(super) async fn log_in_with_password(
    State(server): State<Arc<WebServer>>,
    origin: Origin,
    headers: HeaderMap,
    Form(form): Form<PasswordForm>,
) -> Response {
    match server.open_password_session(&form, origin).await {
        Ok(session) => redirect_with_session(&server, &session, origin, &headers),
        Err(error) => {
            let fields = LoginFields {
                operator: &form.name,
                why: &error.to_string(),
                ..LoginFields::default()
            };
            login_page(&server, error.http_status(), fields)
        }
    }
}

/// Sets the session's cookie, and leads to the page that was asked for before the login.
pub(super) fn redirect_with_session(
    server: &WebServer,
    session: &str,
    origin: Origin,
    headers: &HeaderMap,
) -> Response {
    let cookie = server.session_cookie(session, SESSION_LIFETIME.as_secs(), origin);
    let mut cookies = vec![(SET_COOKIE, cookie)];

    let mut page = "/".to_owned();
    if let Some(wanted) = server.wanted_page(headers) {
        page = wanted;
        cookies.push((SET_COOKIE, server.wanted_page_cookie("", 0, origin)));
    }
    let address = format!("{BASE}{page}");
    (AppendHeaders(cookies), Redirect::to(&address)).into_response()
}

pub(super) async fn log_out(
    State(server): State<Arc<WebServer>>,
    origin: Origin,
    headers: HeaderMap,
) -> Response {
    if let Some(secret) = server.session_secret(&headers)
        && server.await_token(AccessTokenKind::Session, secret).await
        && let Err(error) = server.delete_token(AccessTokenKind::Session, secret)
    {
        tracing::error!("cannot end a session: {}", error_chain(&error));
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    let cookie = server.session_cookie("", 0, origin);
    let login = format!("{BASE}/login");
    ([(SET_COOKIE, cookie)], Redirect::to(&login)).into_response()
}

impl WebServer {
    /// Whether too many logins from this address have failed.
    pub(super) fn has_too_many_failed_logins(&self, origin: Origin) -> bool {
        let attempts = self.failed_logins.lock();
        let mut attempts = attempts.unwrap_or_else(PoisonError::into_inner);
        let is_too_many = attempts.is_too_many(source(origin.address), Instant::now());
        if is_too_many {
            let reason = RefusalReason::TooManyFailures;
            self.refusals
                .refuse(reason, origin.address, "login at the page");
        }
        is_too_many
    }

    pub(super) fn count_failed_login(&self, origin: Origin) {
        let attempts = self.failed_logins.lock();
        let mut attempts = attempts.unwrap_or_else(PoisonError::into_inner);
        attempts.add(source(origin.address), Instant::now());
    }

    /// Returns whether a token is valid. Waits for it in case another member has just created it.
    async fn await_token(&self, kind: AccessTokenKind, secret: &str) -> bool {
        if self.token_holder(kind, secret).is_none() {
            self.forecasts.keepers().caught_up().await;
        }
        self.token_holder(kind, secret).is_some()
    }

    /// Deletes a token. On a member, this waits for PostgreSQL.
    fn delete_token(&self, kind: AccessTokenKind, secret: &str) -> Result<bool, IdentityError> {
        block_in_place(|| self.identities.end_access_token(kind, secret))
    }

    /// Returns the person that the link would log in, or `None` if the link is invalid or expired.
    fn link_owner(&self, link: &str, origin: Origin) -> Result<Option<Peer>, IdentityError> {
        let holder =
            self.identities
                .access_token_holder(AccessTokenKind::Link, link, Timestamp::now())?;
        Ok(holder
            .and_then(|serial| self.find_person(origin.address, |known| known.serial == serial)))
    }

    /// Consumes the link and creates a session.
    async fn redeem_link(
        &self,
        link: &str,
        person: &Peer,
        password: Option<String>,
    ) -> Result<Option<String>, IdentityError> {
        // If two requests use the link at once, only one succeeds.
        if !self.delete_token(AccessTokenKind::Link, link)? {
            return Ok(None);
        }
        if let Some(password) = password
            && !self.set_password(person, password, None).await?
        {
            return Ok(None);
        }
        self.open_session(person).map(Some)
    }

    pub(super) fn open_session(&self, person: &Peer) -> Result<String, IdentityError> {
        let now = Timestamp::now();
        let session = block_in_place(|| {
            self.identities
                .make_access_token(AccessTokenKind::Session, &person.serial, now)
        })?;
        person.actor().log("logged in to the page");
        Ok(session)
    }

    fn wanted_page_cookie(&self, value: &str, lifetime_s: u64, origin: Origin) -> String {
        let name = format!("{}-page", self.cookie_name());
        origin.set_cookie_value(&name, value, lifetime_s, &format!("{BASE}/"))
    }

    /// Returns the page in the cookie. Others can set cookies too, so it must be one of our own.
    fn wanted_page(&self, headers: &HeaderMap) -> Option<String> {
        let value = cookie_value(headers, &format!("{}-page", self.cookie_name()))?;
        let page = String::from_utf8(URL_SAFE_NO_PAD.decode(value).ok()?).ok()?;
        let is_plain = page.bytes().all(|byte| byte.is_ascii_graphic());
        (is_plain && Target::from_path_and_query(&page).is_some()).then_some(page)
    }

    pub(super) fn session_cookie(&self, secret: &str, lifetime_s: u64, origin: Origin) -> String {
        origin.set_cookie_value(&self.cookie_name(), secret, lifetime_s, BASE)
    }
}

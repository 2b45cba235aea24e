//! Authenticates visitors by session, proxy login or key.
//!
//! Every request is checked again, so a revocation applies from the next request.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::header::{AUTHORIZATION, COOKIE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use facts::name::identity::{Identity, IdentityName};
use facts::text::error_chain;
use jiff::Timestamp;
use proto::token::fingerprint;

use super::reader::LOCAL_ADDRESS;
use super::server::WebServer;
use crate::access::identity::access_token::AccessTokenKind;
use crate::access::identity::certificate::StoredCertificate;
use crate::access::permission::peer::{Peer, UnauthenticatedClient};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const PROXY_SECRET: HeaderName = HeaderName::from_static("x-quorate-proxy-secret");

/// An authenticated person.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Visitor {
    pub(super) peer: Peer,
    /// The CSRF token that every form of this login includes.
    pub(super) form_token: String,
}

impl FromRequestParts<Arc<WebServer>> for Visitor {
    type Rejection = Response;

    async fn from_request_parts(
        parts: &mut Parts,
        server: &Arc<WebServer>,
    ) -> Result<Self, Response> {
        let visitor = server.authenticate_visitor(parts);
        visitor.ok_or_else(|| super::login::login_required_page(server))
    }
}

impl Visitor {
    pub(super) fn new(peer: Peer, secret: &str) -> Self {
        let form_token = fingerprint(format!("form {} {secret}", peer.serial).as_bytes());
        Self {
            peer,
            form_token: URL_SAFE_NO_PAD.encode(form_token),
        }
    }
}

/// The address that a request comes from, and whether it uses TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Origin {
    pub(super) address: SocketAddr,
    /// Whether the browser uses TLS, to the collector or to a proxy in front of it.
    pub(super) is_secure: bool,
}

impl Origin {
    /// Formats a `Set-Cookie` value. A lifetime of 0 deletes the cookie.
    pub(super) fn set_cookie_value(
        self,
        name: &str,
        value: &str,
        lifetime_s: u64,
        path: &str,
    ) -> String {
        let secure = if self.is_secure { "; Secure" } else { "" };
        format!("{name}={value}; Max-Age={lifetime_s}; Path={path}; HttpOnly; SameSite=Lax{secure}")
    }
}

impl FromRequestParts<Arc<WebServer>> for Origin {
    type Rejection = StatusCode;

    async fn from_request_parts(
        parts: &mut Parts,
        server: &Arc<WebServer>,
    ) -> Result<Self, StatusCode> {
        let origin = server.request_origin(parts);
        origin.ok_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

impl WebServer {
    /// Authenticates the request by its session or proxy login. Returns `None` if neither is valid.
    pub(super) fn authenticate_visitor(&self, parts: &Parts) -> Option<Visitor> {
        let origin = self.request_origin(parts)?;
        if let Some(secret) = self.session_secret(&parts.headers)
            && let Some(peer) = self.session_peer(secret, origin.address)
        {
            return Some(Visitor::new(peer, secret));
        }
        self.proxy_visitor(parts, origin.address)
    }

    /// Returns a cookie name that is unique to this collector, because browsers share cookies
    /// across ports.
    pub(super) fn cookie_name(&self) -> String {
        let id = self.identities.id();
        format!("quorate-{}", id.split('-').next().unwrap_or(id))
    }

    pub(super) fn session_secret<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        cookie_value(headers, &self.cookie_name())
    }

    /// Returns the holder of an API key.
    pub(super) fn key_holder(&self, key: &str) -> Option<Peer> {
        let holder = self.token_holder(AccessTokenKind::Api, key)?;
        Some(Peer {
            identity: Identity::parse(&holder).ok()?,
            serial: String::new(),
            address: LOCAL_ADDRESS,
        })
    }

    fn session_peer(&self, secret: &str, address: SocketAddr) -> Option<Peer> {
        let serial = self.token_holder(AccessTokenKind::Session, secret)?;
        self.find_person(address, |known| known.serial == serial)
    }

    /// Authenticates by proxy login. The request must come from a trusted proxy and have its
    /// secret.
    fn proxy_visitor(&self, parts: &Parts, address: SocketAddr) -> Option<Visitor> {
        let login = self.settings.proxy_login.as_ref()?;
        let client = parts.extensions.get::<UnauthenticatedClient>()?;
        let secret = parts.headers.get(PROXY_SECRET)?;
        // Compare hashes, so that the timing reveals nothing about the secret.
        let is_trusted_proxy = self.is_trusted_proxy(client.address.ip())
            && fingerprint(secret.as_bytes()) == fingerprint(login.secret.get().as_bytes());

        let mut names = parts.headers.get_all(&login.user_header).iter();
        let name = IdentityName::new(names.next()?.to_str().ok()?).ok()?;
        // A proxy that appends its header lets the client's own header through.
        if !is_trusted_proxy || names.next().is_some() {
            return None;
        }

        let peer = self.person_named(&name, address)?;
        Some(Visitor::new(peer, login.secret.get()))
    }

    pub(super) fn person_named(&self, name: &IdentityName, address: SocketAddr) -> Option<Peer> {
        self.find_person(address, |known| known.identity.name() == name)
    }

    /// Returns the person with the newest matching certificate that is valid now, by the same rules
    /// as for the CLI.
    pub(super) fn find_person(
        &self,
        address: SocketAddr,
        is_wanted: impl Fn(&StoredCertificate) -> bool,
    ) -> Option<Peer> {
        let people = self
            .identities
            .people()
            .inspect_err(|error| tracing::error!("logins fail: {}", error_chain(error)))
            .ok()?;

        let now = Timestamp::now();
        let found = people
            .into_iter()
            .rfind(|known| known.revoked.is_none() && known.not_after > now && is_wanted(known))?;
        Some(Peer {
            identity: found.identity,
            serial: found.serial,
            address,
        })
    }

    /// Returns who a valid access token was issued to: a certificate's serial, or an identity for a
    /// key.
    pub(super) fn token_holder(&self, kind: AccessTokenKind, secret: &str) -> Option<String> {
        let found = self
            .identities
            .access_token_holder(kind, secret, Timestamp::now());
        found
            .inspect_err(|error| tracing::error!("logins fail: {}", error_chain(error)))
            .ok()?
    }

    /// Determines the request's source. Forwarding headers count only from a trusted proxy.
    pub(super) fn request_origin(&self, parts: &Parts) -> Option<Origin> {
        let client = parts.extensions.get::<UnauthenticatedClient>()?;
        let direct = Origin {
            address: client.address,
            is_secure: self.settings.has_tls,
        };
        if !self.is_trusted_proxy(client.address.ip()) {
            return Some(direct);
        }

        // Read all `X-Forwarded-For` lines: some proxies add a line instead of extending the
        // existing one.
        let mut lines = Vec::new();
        for line in parts.headers.get_all(FORWARDED_FOR) {
            if let Ok(line) = line.to_str() {
                lines.push(line);
            }
        }

        let mut origin = direct;
        if let Some(ip) = self.last_untrusted_address(&lines.join(",")) {
            origin.address = SocketAddr::new(ip, 0);
        }
        if let Some(proto) = parts.headers.get(FORWARDED_PROTO)
            && let Ok(proto) = proto.to_str()
        {
            origin.is_secure = proto == "https";
        }
        Some(origin)
    }

    /// Returns the last address that is not a trusted proxy. Earlier entries can be forged.
    fn last_untrusted_address(&self, list: &str) -> Option<IpAddr> {
        let mut addresses = list.rsplit(',').map_while(|ip| ip.trim().parse().ok());
        addresses.find(|ip| !self.is_trusted_proxy(*ip))
    }

    fn is_trusted_proxy(&self, ip: IpAddr) -> bool {
        let proxies = &self.settings.trusted_proxies;
        proxies.contains(&ip.to_canonical())
    }
}

/// Returns the value of the cookie with this name.
pub(super) fn cookie_value<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers
        .get_all(COOKIE)
        .iter()
        .filter_map(|line| line.to_str().ok())
        .flat_map(|line| line.split(';'))
        .find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('='))
}

/// Returns the key from `Authorization: Bearer KEY`.
pub(super) fn bearer_key(headers: &HeaderMap) -> Option<&str> {
    headers
        .get(AUTHORIZATION)?
        .to_str()
        .ok()?
        .strip_prefix("Bearer ")
}

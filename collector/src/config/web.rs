//! Settings of the web page: listener, reverse proxy and login.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use facts::name::identity::Role;
use serde::{Deserialize, Deserializer};

use super::{Config, WEB_PORT, is_open, parse_optional_address, wildcard_address};
use crate::access::addresses::HostAddress;
use crate::access::identity::Identities;
use crate::notify::Secret;
use crate::notify::setting::{KeyError, parse_optional_path, parse_text};
use crate::process::machine;
use crate::web::{OidcSettings, PageSettings, ProxyLogin};

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(super) struct WebTable {
    /// `None` disables the web UI.
    #[serde(deserialize_with = "parse_optional_address")]
    listen: Option<SocketAddr>,
    tls: bool,
    #[serde(deserialize_with = "parse_optional_path")]
    certificate: Option<PathBuf>,
    #[serde(deserialize_with = "parse_optional_path")]
    key: Option<PathBuf>,
    trusted_proxies: Vec<IpAddr>,
    /// The name of a header. If empty, no proxy logs people in.
    proxy_user: String,
    proxy_secret: Secret,
}

impl Default for WebTable {
    fn default() -> Self {
        Self {
            listen: Some(wildcard_address(WEB_PORT)),
            tls: true,
            certificate: None,
            key: None,
            trusted_proxies: Vec::new(),
            proxy_user: String::new(),
            proxy_secret: Secret::Unset,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(super) struct OidcTable {
    /// If empty, OpenID Connect login is disabled.
    issuer: String,
    client: String,
    secret: Secret,
    user: String,
    /// The role of users that the collector does not know. `None` rejects them.
    #[serde(deserialize_with = "parse_newcomer_role")]
    newcomers: Option<Role>,
}

impl Default for OidcTable {
    fn default() -> Self {
        Self {
            issuer: String::new(),
            client: String::new(),
            secret: Secret::Unset,
            user: "preferred_username".to_owned(),
            newcomers: None,
        }
    }
}

impl Config {
    /// Returns the web UI's settings, including its secrets, or `None` if it is disabled.
    pub(crate) fn page(&self, identities: &Identities) -> anyhow::Result<Option<PageSettings>> {
        let Some(listen) = self.web.listen else {
            return Ok(None);
        };
        let texts = match self.addresses.as_slice() {
            [] => identities.addresses()?,
            configured => configured.to_vec(),
        };
        let proxy_login = match self.web.proxy_user.as_str() {
            "" => None,
            header => Some(ProxyLogin {
                user_header: header.to_ascii_lowercase(),
                secret: self.web.proxy_secret.reveal("web", "proxy_secret")?,
            }),
        };
        Ok(Some(PageSettings {
            listen,
            has_tls: self.web.tls,
            certificate: self.web.certificate.clone().zip(self.web.key.clone()),
            url: self.alerts.page.clone(),
            addresses: HostAddress::parse_all(&texts)?,
            machine_hosts: machine::hosts(),
            trusted_proxies: self.web.trusted_proxies.clone(),
            proxy_login,
            oidc: self.oidc_settings()?,
        }))
    }

    fn oidc_settings(&self) -> anyhow::Result<Option<OidcSettings>> {
        if self.oidc.issuer.is_empty() {
            return Ok(None);
        }
        Ok(Some(OidcSettings {
            issuer: self.oidc.issuer.clone(),
            client: self.oidc.client.clone(),
            secret: self.oidc.secret.reveal("oidc", "secret")?,
            user: self.oidc.user.clone(),
            newcomers: self.oidc.newcomers,
        }))
    }
}

impl WebTable {
    /// Finds settings that are unsafe together, or that lack a setting they depend on.
    pub(super) fn errors(&self) -> Vec<KeyError> {
        let mut found = Vec::new();
        if !self.tls && self.listen.is_some_and(is_open) {
            let why = "must be true unless `web.listen` is a loopback address: others could read the traffic";
            found.push(KeyError::new("web.tls", why));
        }

        match (&self.certificate, &self.key) {
            (Some(_), None) => found.push(KeyError::new("web.certificate", "needs `web.key`")),
            (None, Some(_)) => found.push(KeyError::new("web.key", "needs `web.certificate`")),
            _ => {}
        }

        let header = &self.proxy_user;
        if !header
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || c == '-')
        {
            let why = "must be the name of a header, such as \"Remote-User\"";
            found.push(KeyError::new("web.proxy_user", why));
        }
        if !header.is_empty() && (!self.proxy_secret.is_set() || self.trusted_proxies.is_empty()) {
            let why = "needs `web.trusted_proxies` and `web.proxy_secret`: without them anybody can log in under any name";
            found.push(KeyError::new("web.proxy_user", why));
        }
        found
    }
}

impl OidcTable {
    pub(super) fn errors(&self) -> Option<KeyError> {
        if self.issuer.is_empty() {
            return None;
        }

        // A remote issuer needs TLS, or an attacker on the path could log in as anyone.
        let is_safe = ["https://", "http://127.0.0.1:", "http://localhost:"]
            .iter()
            .any(|prefix| self.issuer.starts_with(prefix));
        if !is_safe || !self.issuer.bytes().all(|c| c.is_ascii_graphic()) {
            let why = "must be the address of an OpenID provider, such as \"https://login.example/realms/home\"";
            return Some(KeyError::new("oidc.issuer", why));
        }
        if self.client.is_empty() || self.user.is_empty() {
            let why = "needs `oidc.client`, the name that the provider gave this collector, and `oidc.user`";
            return Some(KeyError::new("oidc.issuer", why));
        }
        None
    }
}

fn parse_newcomer_role<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Role>, D::Error> {
    const ALLOWED: &str = "\"viewer\", \"operator\" or \"\"";
    parse_text(input, ALLOWED, |role| match role {
        "" => Some(None),
        "viewer" => Some(Some(Role::Viewer)),
        "operator" => Some(Some(Role::Operator)),
        _ => None,
    })
}

//! Settings of the web page: listener, reverse proxy and login.

use std::net::{IpAddr, SocketAddr};

use config_file::value::{invalid_value, text, texts};
use config_file::{KeyConflict, Parsed, Value};
use facts::identity::Role;

use super::Config;
use super::value::parse_socket_address;
use crate::addresses::{BadAddress, HostAddress};
use crate::identity::Identities;
use crate::process::machine;
use crate::web::{OidcSettings, PageSettings, ProxyLogin};

const MAX_CHARS: usize = 100;

impl Config {
    /// Returns the web UI's settings, including its secrets, or `None` if it is disabled.
    pub(crate) fn page(&self, identities: &Identities) -> anyhow::Result<Option<PageSettings>> {
        let Some(listen) = self.web_listen else {
            return Ok(None);
        };
        let texts = match self.addresses.as_slice() {
            [] => identities.addresses()?,
            configured => configured.to_vec(),
        };
        let addresses = texts.iter().map(|text| HostAddress::parse(text));
        let proxy_login = match self.web_proxy_user.as_str() {
            "" => None,
            header => Some(ProxyLogin {
                user_header: header.to_owned(),
                secret: self.web_proxy_secret.reveal("web", "proxy_secret")?,
            }),
        };
        Ok(Some(PageSettings {
            listen,
            has_tls: self.web_tls,
            certificate: self.web_certificate.clone().zip(self.web_key.clone()),
            base: self.web_base.clone(),
            url: self.alerts_page.clone(),
            addresses: addresses.collect::<Result<_, BadAddress>>()?,
            machine_hosts: machine::hosts(),
            trusted_proxies: self.web_trusted_proxies.clone(),
            proxy_login,
            oidc: self.oidc_settings()?,
        }))
    }

    fn oidc_settings(&self) -> anyhow::Result<Option<OidcSettings>> {
        if self.oidc_issuer.is_empty() {
            return Ok(None);
        }
        Ok(Some(OidcSettings {
            issuer: self.oidc_issuer.clone(),
            client: self.oidc_client.clone(),
            secret: self.oidc_secret.reveal("oidc", "secret")?,
            user: self.oidc_user.clone(),
            newcomers: self.oidc_newcomers,
        }))
    }
}

/// Parses the web UI's listen address. An empty string disables the web UI.
pub(super) fn parse_listen_address(value: &Value<'_>) -> Parsed<Option<SocketAddr>> {
    match value.as_str() {
        Some("") => Ok(None),
        _ => parse_socket_address(value).map(Some),
    }
}

pub(super) fn parse_base_path(value: &Value<'_>) -> Parsed<String> {
    const ALLOWED: &str = "a path such as \"/quorate\", or \"\"";
    let base = text(value, ALLOWED)?;
    if base.is_empty() || is_base_path(base) {
        Ok(base.to_owned())
    } else {
        Err(invalid_value(ALLOWED, format_args!("{base:?}")))
    }
}

fn is_base_path(base: &str) -> bool {
    let Some(path) = base.strip_prefix('/') else {
        return false;
    };
    path.len() <= MAX_CHARS && path.split('/').all(|segment| is_word(segment, b"-_"))
}

/// Whether `word` is not empty, and has only ASCII letters, digits and bytes of `punctuation`.
fn is_word(word: &str, punctuation: &[u8]) -> bool {
    !word.is_empty()
        && word
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || punctuation.contains(&byte))
}

pub(super) fn parse_proxy_addresses(value: &Value<'_>) -> Parsed<Vec<IpAddr>> {
    const ALLOWED: &str = "a list of IP addresses in quotes, such as [\"192.0.2.7\"]";
    let mut proxies = Vec::new();
    for address in texts(value, ALLOWED)? {
        let Ok(ip) = address.parse() else {
            return Err(invalid_value(ALLOWED, format_args!("{address:?}")));
        };
        proxies.push(ip);
    }
    Ok(proxies)
}

/// Parses a header name. An empty string means none.
pub(super) fn parse_header_name(value: &Value<'_>) -> Parsed<String> {
    const ALLOWED: &str = "the name of a header in quotes, such as \"Remote-User\"";
    let name = text(value, ALLOWED)?;
    if name.is_empty() || (name.len() <= MAX_CHARS && is_word(name, b"-")) {
        Ok(name.to_ascii_lowercase())
    } else {
        Err(invalid_value(ALLOWED, format_args!("{name:?}")))
    }
}

/// Parses the URL of the OpenID Connect issuer. An empty string disables this login.
///
/// A remote issuer needs TLS, or an attacker on the path could log in as anyone.
pub(super) fn parse_issuer_url(value: &Value<'_>) -> Parsed<String> {
    const ALLOWED: &str =
        "the address of an OpenID provider, such as \"https://login.example/realms/home\"";
    let issuer = text(value, ALLOWED)?;
    let is_safe = ["https://", "http://127.0.0.1:", "http://localhost:"]
        .iter()
        .any(|prefix| issuer.starts_with(prefix));
    let is_address = issuer.bytes().all(|c| c.is_ascii_graphic());
    if issuer.is_empty() || is_safe && is_address {
        Ok(issuer.to_owned())
    } else {
        Err(invalid_value(ALLOWED, format_args!("{issuer:?}")))
    }
}

pub(super) fn parse_oidc_name(value: &Value<'_>) -> Parsed<String> {
    const ALLOWED: &str = "a word in quotes, as the OpenID provider has it";
    text(value, ALLOWED).map(str::to_owned)
}

/// Parses the role for OpenID Connect users that the collector does not know. An empty string means
/// that they are rejected.
pub(super) fn parse_newcomer_role(value: &Value<'_>) -> Parsed<Option<Role>> {
    const ALLOWED: &str = "\"viewer\", \"operator\" or \"\"";
    match text(value, ALLOWED)? {
        "" => Ok(None),
        "viewer" => Ok(Some(Role::Viewer)),
        "operator" => Ok(Some(Role::Operator)),
        other => Err(invalid_value(ALLOWED, format_args!("{other:?}"))),
    }
}

/// Finds web and login settings that are unsafe together, or that lack a setting they depend on.
pub(super) fn conflicts(config: &Config) -> Vec<KeyConflict> {
    let mut found = Vec::new();
    let is_open = |listen: SocketAddr| !listen.ip().to_canonical().is_loopback();
    if !config.web_tls && config.web_listen.is_some_and(is_open) {
        let why =
            "must be true unless `web.listen` is a loopback address: others could read the traffic";
        found.push(KeyConflict::new("web.tls", why));
    }

    match (&config.web_certificate, &config.web_key) {
        (Some(_), None) => {
            let why = "needs `web.key`";
            found.push(KeyConflict::new("web.certificate", why));
        }
        (None, Some(_)) => {
            let why = "needs `web.certificate`";
            found.push(KeyConflict::new("web.key", why));
        }
        _ => {}
    }

    let has_provider = !config.oidc_issuer.is_empty();
    if has_provider && (config.oidc_client.is_empty() || config.oidc_user.is_empty()) {
        let why =
            "needs `oidc.client`, the name that the provider gave this collector, and `oidc.user`";
        found.push(KeyConflict::new("oidc.issuer", why));
    }

    let is_named = !config.web_proxy_user.is_empty();
    if is_named && (!config.web_proxy_secret.is_set() || config.web_trusted_proxies.is_empty()) {
        let why = "needs `web.trusted_proxies` and `web.proxy_secret`: without them anybody can log in under any name";
        found.push(KeyConflict::new("web.proxy_user", why));
    }
    found
}

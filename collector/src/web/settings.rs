//! The page's settings: where it listens and at which URL people reach it.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use super::certificate::CertificateFiles;
use super::oidc::OidcSettings;
use crate::access::addresses::HostAddress;
use crate::notify::SecretText;

/// The prefix of every path.
pub(super) const BASE: &str = "/quorate";

/// The configuration of the page.
#[derive(Debug, Clone)]
pub(crate) struct PageSettings {
    pub(crate) listen: SocketAddr,
    pub(crate) has_tls: bool,
    /// The paths of the configured TLS certificate and key, if any.
    pub(crate) certificate: Option<(PathBuf, PathBuf)>,
    /// The public URL, or empty if none is configured.
    pub(crate) url: String,
    /// The collector's addresses.
    pub(crate) addresses: Vec<HostAddress>,
    /// The name and addresses of this machine. A workstation may be in another network than the nodes.
    pub(crate) machine_hosts: Vec<String>,
    pub(crate) trusted_proxies: Vec<IpAddr>,
    pub(crate) proxy_login: Option<ProxyLogin>,
    pub(crate) oidc: Option<OidcSettings>,
}

/// The settings for login through a reverse proxy. The proxy sends the user name in a header, and
/// proves its own identity with a shared secret.
#[derive(Debug, Clone)]
pub(crate) struct ProxyLogin {
    pub(crate) user_header: String,
    pub(crate) secret: SecretText,
}

impl PageSettings {
    /// Returns the files of the page's certificate, or `None` without TLS.
    pub(crate) fn certificate_files(
        &self,
        state_dir: &Path,
    ) -> anyhow::Result<Option<CertificateFiles>> {
        if !self.has_tls {
            return Ok(None);
        }

        let files = match &self.certificate {
            Some((certificate, key)) => {
                CertificateFiles::configured(certificate.clone(), key.clone())
            }
            None => CertificateFiles::self_signed(state_dir, self.own_names())?,
        };
        Ok(Some(files))
    }

    /// Returns the URL of the start page, without a trailing `/`.
    pub(crate) fn address(&self) -> String {
        if !self.url.is_empty() {
            return self.url.clone();
        }

        let scheme = if self.has_tls { "https" } else { "http" };
        let host = match self.served_hosts().first() {
            Some(host) if self.listen.ip().is_unspecified() => {
                format!("{host}:{}", self.listen.port())
            }
            _ => self.listen.to_string(),
        };
        format!("{scheme}://{host}{BASE}")
    }

    /// Whether `host` (`NAME:PORT` or `NAME`) refers to the collector. Unknown names are rejected
    /// to prevent DNS rebinding, where an attacker's page reads this one. IP addresses are always
    /// accepted.
    pub(crate) fn is_own_host(&self, host: &str) -> bool {
        let name = without_port(host);
        let ip = name.trim_start_matches('[').trim_end_matches(']');
        ip.parse::<IpAddr>().is_ok()
            || self
                .own_names()
                .iter()
                .any(|own| own.eq_ignore_ascii_case(name))
    }

    /// Whether an `Origin` header names this page, which the browser has reached as `host`.
    pub(super) fn is_own_origin(&self, origin: &str, host: &str) -> bool {
        let Some((_, authority)) = origin.split_once("://") else {
            return false;
        };
        authority.eq_ignore_ascii_case(host) || self.public_authority() == Some(authority)
    }

    /// Returns the hosts that can replace the one in [`Self::address`].
    pub(super) fn other_hosts(&self) -> Vec<String> {
        if !self.url.is_empty() || !self.listen.ip().is_unspecified() {
            return Vec::new();
        }
        self.served_hosts()
            .into_iter()
            .skip(1)
            .map(str::to_owned)
            .collect()
    }

    /// Returns the collector's host names and addresses, without IPv6 ones if it listens only on
    /// IPv4.
    fn served_hosts(&self) -> Vec<&str> {
        let configured = self.addresses.iter().map(HostAddress::host);
        let mut hosts = Vec::new();
        for host in configured.chain(self.machine_hosts.iter().map(String::as_str)) {
            let is_served = self.listen.is_ipv6() || !host.starts_with('[');
            if is_served && !hosts.contains(&host) {
                hosts.push(host);
            }
        }
        hosts
    }

    /// Returns the `HOST:PORT` part of the configured public URL.
    fn public_authority(&self) -> Option<&str> {
        self.url
            .split('/')
            .nth(2)
            .filter(|authority| !authority.is_empty())
    }

    /// Returns the page's host names and addresses. The self-signed certificate lists them.
    fn own_names(&self) -> Vec<String> {
        let mut hosts = vec!["localhost", "127.0.0.1"];
        hosts.extend(self.served_hosts());
        hosts.extend(self.public_authority().map(without_port));
        hosts
            .iter()
            .map(|host| host.trim_matches(['[', ']']).to_owned())
            .collect()
    }
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|c| c.is_ascii_digit()) => name,
        _ => host,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn settings(listen: &str, url: &str) -> PageSettings {
        PageSettings {
            listen: listen.parse().unwrap(),
            has_tls: true,
            certificate: None,
            url: url.to_owned(),
            addresses: vec![HostAddress::parse("pve-mon.lan:7460").unwrap()],
            machine_hosts: vec!["pve-mon".to_owned(), "[2001:db8::1]".to_owned()],
            trusted_proxies: Vec::new(),
            proxy_login: None,
            oidc: None,
        }
    }

    #[test]
    fn page_address_is_the_configured_url_or_else_a_reachable_host() {
        let address = |listen, url| settings(listen, url).address();
        assert_eq!(
            address("127.0.0.1:7462", ""),
            "https://127.0.0.1:7462/quorate"
        );
        assert_eq!(address("[::]:7462", ""), "https://pve-mon.lan:7462/quorate");
        assert_eq!(
            address("[::]:7462", "https://q.example/q"),
            "https://q.example/q"
        );
    }

    #[test]
    fn other_addresses_are_offered_and_certified() {
        let open = settings("[::]:7462", "");
        assert_eq!(open.other_hosts(), ["pve-mon", "[2001:db8::1]"]);
        assert_eq!(
            open.own_names()[2..],
            ["pve-mon.lan", "pve-mon", "2001:db8::1"]
        );
        assert_eq!(settings("0.0.0.0:7462", "").other_hosts(), ["pve-mon"]);
        assert!(settings("127.0.0.1:7462", "").other_hosts().is_empty());
    }

    #[test]
    fn unknown_host_names_are_rejected() {
        let settings = settings("[::]:7462", "https://q.example/quorate");
        for own in [
            "localhost:7462",
            "127.0.0.1:7462",
            "[::1]:7462",
            "[::1]",
            "Q.example",
            "pve-mon.lan:7462",
        ] {
            assert!(settings.is_own_host(own), "{own}");
        }
        for other in [
            "evil.example",
            "evil.example:7462",
            "",
            "q.example.evil:1",
            "127.0.0.1.evil.example",
        ] {
            assert!(!settings.is_own_host(other), "{other}");
        }
    }
}

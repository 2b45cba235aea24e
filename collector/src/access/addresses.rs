//! The addresses at which agents and operators reach the collector.
//!
//! The hosts come from `init` or the configuration. A host without a port gets the port that the
//! collector listens on.

use std::net::Ipv6Addr;
use std::num::NonZeroU16;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not an address: HOST, HOST:PORT, or [IPV6]:PORT")]
pub struct BadAddress {
    text: String,
}

/// A host with an optional port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostAddress {
    host: String,
    port: Option<u16>,
}

impl HostAddress {
    pub fn parse(text: &str) -> Result<Self, BadAddress> {
        Self::try_parse(text).ok_or_else(|| BadAddress {
            text: text.to_owned(),
        })
    }

    pub(crate) fn parse_all(texts: &[String]) -> Result<Vec<Self>, BadAddress> {
        texts.iter().map(|text| Self::parse(text)).collect()
    }

    fn try_parse(text: &str) -> Option<Self> {
        let (host, port) = split_port(text)?;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte);
        if host.is_empty() || !host.bytes().all(is_allowed) {
            return None;
        }

        let port = match port {
            Some(digits) => Some(digits.parse::<NonZeroU16>().ok()?.get()),
            None => None,
        };
        Some(Self { host, port })
    }

    pub(crate) fn host(&self) -> &str {
        &self.host
    }

    pub(crate) fn with_port(&self, port: u16) -> String {
        format!("{}:{port}", self.host)
    }
}

/// Splits an address into its host and its port. An IPv6 host gets brackets.
fn split_port(text: &str) -> Option<(String, Option<&str>)> {
    if let Some((ip, rest)) = text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        ip.parse::<Ipv6Addr>().ok()?;
        let port = match rest {
            "" => None,
            rest => Some(rest.strip_prefix(':')?),
        };
        return Some((format!("[{ip}]"), port));
    }
    if text.parse::<Ipv6Addr>().is_ok() {
        return Some((format!("[{text}]"), None));
    }

    match text.split_once(':') {
        Some((host, port)) => Some((host.to_owned(), Some(port))),
        None => Some((text.to_owned(), None)),
    }
}

/// The addresses that are sent to agents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentAddresses {
    pub fleet: Vec<String>,
    pub enrolment: Vec<String>,
}

impl AgentAddresses {
    /// Combines each host with the port for agents (`fleet_port`) and the port for enrolment. An
    /// explicit port in an address overrides only `fleet_port`.
    pub fn new(addresses: &[HostAddress], fleet_port: u16, enrolment_port: u16) -> Self {
        let (mut fleet, mut enrolment) = (Vec::new(), Vec::new());
        for address in addresses {
            fleet.push(address.with_port(address.port.unwrap_or(fleet_port)));
            enrolment.push(address.with_port(enrolment_port));
        }
        Self { fleet, enrolment }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, fleet: &str, enrolment: &str) {
        let addresses = AgentAddresses::new(&[HostAddress::parse(text).unwrap()], 7460, 7461);
        assert_eq!(addresses.fleet, [fleet]);
        assert_eq!(addresses.enrolment, [enrolment]);
    }

    #[test]
    fn missing_ports_get_defaults() {
        check("quorate.lan", "quorate.lan:7460", "quorate.lan:7461");
        check("192.0.2.1:9000", "192.0.2.1:9000", "192.0.2.1:7461");
        check("2001:db8::1", "[2001:db8::1]:7460", "[2001:db8::1]:7461");
        check("[2001:db8::1]:9", "[2001:db8::1]:9", "[2001:db8::1]:7461");
    }

    #[test]
    fn invalid_addresses_are_rejected() {
        for text in [
            "",
            ":1",
            "a:",
            "a:0",
            "a:70000",
            "a b",
            "[x]:1",
            "[::1]1",
            "https://a",
        ] {
            let error = HostAddress::parse(text).unwrap_err();
            assert_eq!(error.text, text);
        }
    }
}

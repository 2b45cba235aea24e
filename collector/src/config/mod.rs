//! The collector's optional configuration file, `/etc/quorate/collector.toml`.
//!
//! All unknown keys and invalid values are reported at once, each with its file, line, key and
//! allowed values. `packaging/collector.toml` is the documented example; a test compares it with
//! the keys defined here.

pub(crate) mod alerts;
pub(crate) mod edit;
mod http;
mod site;
mod value;
mod web;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use config_file::value::{absolute, absolute_or_none, yes_or_no};
use config_file::{KeyConflict, SettingsError};
use facts::identity::Role;

use crate::addresses::{AgentAddresses, BadAddress, HostAddress};
use crate::identity::Identities;
use crate::notify::{ReceiverTables, Secret, secret};
use crate::serve::Listen;
use alerts::RouteRow;
use site::{DependencyRow, OverrideRow, SwitchRow, ThresholdTable};
use value::{parse_host_addresses, parse_socket_address};

const DEFAULT_FILE: &str = "/etc/quorate/collector.toml";
/// The default of `alerts.settle_ms`: how long a problem must last before it opens an incident. The
/// `model` crate has the same default.
const SETTLE_MS: u32 = 300;
pub(crate) const FLEET_PORT: u16 = 7460;
pub(crate) const ENROLMENT_PORT: u16 = 7461;
const WEB_PORT: u16 = 7462;
const HTTP_PORT: u16 = 7463;

config_file::keys! {
    check conflicts;
    "state_dir" => state_dir: PathBuf = PathBuf::from("/var/lib/quorate/collector"), absolute;
    "listen" => listen: SocketAddr = wildcard_address(FLEET_PORT), parse_socket_address;
    /// If empty, the addresses given to `init`.
    "addresses" => addresses: Vec<String> = Vec::new(), parse_host_addresses;
    "enrolment.listen" => enrolment_listen: SocketAddr = wildcard_address(ENROLMENT_PORT), parse_socket_address;
    /// `None` disables the health and metrics endpoints.
    "http.listen" => http_listen: Option<SocketAddr> = Some((Ipv4Addr::LOCALHOST, HTTP_PORT).into()), http::parse_listen_address;
    /// `None` disables the web UI.
    "web.listen" => web_listen: Option<SocketAddr> = Some(wildcard_address(WEB_PORT)), web::parse_listen_address;
    "web.tls" => web_tls: bool = true, yes_or_no;
    "web.certificate" => web_certificate: Option<PathBuf> = None, absolute_or_none;
    "web.key" => web_key: Option<PathBuf> = None, absolute_or_none;
    "web.base" => web_base: String = "/quorate".to_owned(), web::parse_base_path;
    "web.trusted_proxies" => web_trusted_proxies: Vec<IpAddr> = Vec::new(), web::parse_proxy_addresses;
    "web.proxy_user" => web_proxy_user: String = String::new(), web::parse_header_name;
    "web.proxy_secret" => web_proxy_secret: Secret = Secret::Unset, secret;
    /// If empty, OpenID Connect login is disabled.
    "oidc.issuer" => oidc_issuer: String = String::new(), web::parse_issuer_url;
    "oidc.client" => oidc_client: String = String::new(), web::parse_oidc_name;
    "oidc.secret" => oidc_secret: Secret = Secret::Unset, secret;
    "oidc.user" => oidc_user: String = "preferred_username".to_owned(), web::parse_oidc_name;
    /// The role of users that the collector does not know. `None` rejects them.
    "oidc.newcomers" => oidc_newcomers: Option<Role> = None, web::parse_newcomer_role;
    /// How long a finding must last before it opens an incident and causes an alert.
    "alerts.settle_ms" => alerts_settle_ms: u32 = SETTLE_MS, alerts::parse_settle_ms;
    "alerts.weekly" => alerts_weekly: bool = true, yes_or_no;
    /// The URL of the web UI. If empty, messages have no link.
    "alerts.page" => alerts_page: String = String::new(), alerts::parse_page_url;
    "alerts.heartbeat_url" => heartbeat_url: Secret = Secret::Unset, secret;
    "alerts.heartbeat_every_s" => heartbeat_every_s: u32 = 60, alerts::parse_heartbeat_every_s;
    table
    "thresholds" => thresholds: ThresholdTable;
    "receiver" => receivers: ReceiverTables;
    list
    "switch" => switches: SwitchRow;
    "dependency" => dependencies: DependencyRow;
    "override" => overrides: OverrideRow;
    "route" => routes: RouteRow;
}

/// Finds settings that are each valid, but contradict each other.
fn conflicts(config: &Config) -> Vec<KeyConflict> {
    let mut found = site::conflicts(config);
    found.extend(config.receivers.conflicts());
    found.extend(alerts::conflicts(config));
    found.extend(web::conflicts(config));
    found
}

/// Returns the wildcard address. On Linux, `[::]` also accepts IPv4.
fn wildcard_address(port: u16) -> SocketAddr {
    (Ipv6Addr::UNSPECIFIED, port).into()
}

impl Config {
    pub(crate) fn listen(&self) -> Listen {
        Listen {
            fleet: self.listen,
            enrolment: self.enrolment_listen,
            addresses: self.addresses.clone(),
        }
    }

    /// Returns the addresses at which agents reach this machine.
    pub(crate) fn own_addresses(&self, identities: &Identities) -> anyhow::Result<AgentAddresses> {
        Ok(match self.addresses.as_slice() {
            [] => self.agent_addresses(&identities.addresses()?)?,
            configured => self.agent_addresses(configured)?,
        })
    }

    /// Parses the hosts, and adds the configured ports for agents and for enrolment.
    pub(crate) fn agent_addresses(&self, hosts: &[String]) -> Result<AgentAddresses, BadAddress> {
        let hosts: Result<Vec<_>, _> = hosts.iter().map(|text| HostAddress::parse(text)).collect();
        Ok(AgentAddresses::new(
            &hosts?,
            self.listen.port(),
            self.enrolment_listen.port(),
        ))
    }

    /// Reads the file given by `--config`, which must exist, or else the optional default file.
    pub(crate) fn read(named: Option<&Path>) -> Result<Self, SettingsError> {
        config_file::read(DEFAULT_FILE, named)
    }
}

#[cfg(test)]
mod tests;

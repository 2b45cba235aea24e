//! The collector's optional configuration file, `/etc/quorate/collector.toml`.
//!
//! All unknown keys and invalid values are reported at once, each with its file, line, key and
//! allowed values. `packaging/collector.toml` is the documented example; a test compares it with
//! the keys defined here.

mod alerts;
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
use value::{addresses, socket_address};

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
    "listen" => listen: SocketAddr = everywhere(FLEET_PORT), socket_address;
    /// If empty, the addresses given to `init`.
    "addresses" => addresses: Vec<String> = Vec::new(), addresses;
    "enrolment.listen" => enrolment_listen: SocketAddr = everywhere(ENROLMENT_PORT), socket_address;
    /// `None` disables the health and metrics endpoints.
    "http.listen" => http_listen: Option<SocketAddr> = Some((Ipv4Addr::LOCALHOST, HTTP_PORT).into()), http::listen;
    /// `None` disables the web UI.
    "web.listen" => web_listen: Option<SocketAddr> = Some(everywhere(WEB_PORT)), web::listen;
    "web.tls" => web_tls: bool = true, yes_or_no;
    "web.certificate" => web_certificate: Option<PathBuf> = None, absolute_or_none;
    "web.key" => web_key: Option<PathBuf> = None, absolute_or_none;
    "web.base" => web_base: String = "/quorate".to_owned(), web::base;
    "web.frames" => web_frames: Vec<String> = Vec::new(), web::frames;
    "web.trusted_proxies" => web_trusted_proxies: Vec<IpAddr> = Vec::new(), web::proxies;
    "web.proxy_user" => web_proxy_user: String = String::new(), web::header;
    "web.proxy_secret" => web_proxy_secret: Secret = Secret::Unset, secret;
    /// If empty, OpenID Connect login is disabled.
    "oidc.issuer" => oidc_issuer: String = String::new(), web::issuer;
    "oidc.client" => oidc_client: String = String::new(), web::word;
    "oidc.secret" => oidc_secret: Secret = Secret::Unset, secret;
    "oidc.user" => oidc_user: String = "preferred_username".to_owned(), web::word;
    /// The role of users that the collector does not know. `None` rejects them.
    "oidc.newcomers" => oidc_newcomers: Option<Role> = None, web::newcomers;
    /// How long a finding must last before it opens an incident and causes an alert.
    "alerts.settle_ms" => alerts_settle_ms: u32 = SETTLE_MS, alerts::settle;
    "alerts.weekly" => alerts_weekly: bool = true, yes_or_no;
    /// The URL of the web UI. If empty, messages have no link.
    "alerts.page" => alerts_page: String = String::new(), alerts::page;
    "alerts.heartbeat_url" => heartbeat_url: Secret = Secret::Unset, secret;
    "alerts.heartbeat_every_s" => heartbeat_every_s: u32 = 60, alerts::heartbeat_every;
    table
    "thresholds" => thresholds: ThresholdTable;
    "receiver" => receivers: ReceiverTables;
    list
    "switch" => switches: SwitchRow;
    "dependency" => dependencies: DependencyRow;
    "override" => overrides: OverrideRow;
    "route" => routes: RouteRow;
}

fn conflicts(config: &Config) -> Vec<KeyConflict> {
    let mut found = site::conflicts(config);
    found.extend(config.receivers.conflicts());
    found.extend(alerts::conflicts(config));
    found.extend(web::conflicts(config));
    found
}

/// Returns the wildcard address. On Linux, `[::]` also accepts IPv4.
fn everywhere(port: u16) -> SocketAddr {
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
            [] => self.with_ports(&identities.addresses()?)?,
            configured => self.with_ports(configured)?,
        })
    }

    pub(crate) fn with_ports(&self, hosts: &[String]) -> Result<AgentAddresses, BadAddress> {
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

//! The collector's optional configuration file, `/etc/quorate/collector.toml`.
//!
//! Each error names its file, line and key. Unknown keys and names do not prevent a start, because
//! an upgrade can retire them. `packaging/collector.toml` is the documented example; a test compares
//! it with the keys defined here.

pub(crate) mod alerts;
pub(crate) mod edit;
mod file;
mod site;
mod web;

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use health::topology::{DeclaredSwitch, Dependency};
use judge::scene::Thresholds;
use serde::{Deserialize, Deserializer};

use crate::access::addresses::{AgentAddresses, BadAddress, HostAddress};
use crate::access::identity::Identities;
use crate::api::serve::Listen;
use crate::notify::ReceiverTables;
use crate::notify::setting::{KeyError, parse_path, parse_text};
use alerts::{AlertsTable, RouteRow};
use web::{OidcTable, WebTable};

const DEFAULT_FILE: &str = "/etc/quorate/collector.toml";
pub(crate) const FLEET_PORT: u16 = 7460;
pub(crate) const ENROLMENT_PORT: u16 = 7461;
const WEB_PORT: u16 = 7462;
const HTTP_PORT: u16 = 7463;
const SOCKET_ADDRESS: &str = "IP:PORT in quotes, such as \"[::]:7460\" or \"192.0.2.1:7460\"";

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct Config {
    #[serde(deserialize_with = "parse_path")]
    pub(crate) state_dir: PathBuf,
    #[serde(deserialize_with = "parse_address")]
    pub(crate) listen: SocketAddr,
    /// If empty, the addresses given to `init`.
    addresses: Vec<String>,
    pub(crate) enrolment: EnrolmentTable,
    pub(crate) http: HttpTable,
    web: WebTable,
    oidc: OidcTable,
    alerts: AlertsTable,
    thresholds: Thresholds,
    #[serde(rename = "receiver")]
    pub(crate) receivers: ReceiverTables,
    #[serde(rename = "switch")]
    switches: Vec<DeclaredSwitch>,
    #[serde(rename = "dependency")]
    dependencies: Vec<Dependency>,
    #[serde(rename = "route")]
    routes: Vec<RouteRow>,
    /// One message for each unknown key or name.
    #[serde(skip)]
    pub(crate) ignored: Vec<String>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            state_dir: PathBuf::from("/var/lib/quorate/collector"),
            listen: wildcard_address(FLEET_PORT),
            addresses: Vec::new(),
            enrolment: EnrolmentTable::default(),
            http: HttpTable::default(),
            web: WebTable::default(),
            oidc: OidcTable::default(),
            alerts: AlertsTable::default(),
            thresholds: Thresholds::default(),
            receivers: ReceiverTables::default(),
            switches: Vec::new(),
            dependencies: Vec::new(),
            routes: Vec::new(),
            ignored: Vec::new(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct EnrolmentTable {
    #[serde(deserialize_with = "parse_address")]
    pub(crate) listen: SocketAddr,
}

impl Default for EnrolmentTable {
    fn default() -> Self {
        let listen = wildcard_address(ENROLMENT_PORT);
        Self { listen }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct HttpTable {
    /// `None` disables the health and metrics endpoints.
    #[serde(deserialize_with = "parse_optional_address")]
    pub(crate) listen: Option<SocketAddr>,
}

impl Default for HttpTable {
    fn default() -> Self {
        let listen = Some((Ipv4Addr::LOCALHOST, HTTP_PORT).into());
        Self { listen }
    }
}

fn parse_address<'de, D: Deserializer<'de>>(input: D) -> Result<SocketAddr, D::Error> {
    parse_text(input, SOCKET_ADDRESS, |address| address.parse().ok())
}

/// An empty text disables the listener.
fn parse_optional_address<'de, D: Deserializer<'de>>(
    input: D,
) -> Result<Option<SocketAddr>, D::Error> {
    parse_text(input, SOCKET_ADDRESS, |address| match address {
        "" => Some(None),
        _ => address.parse().ok().map(Some),
    })
}

/// Whether other machines can connect to this address.
fn is_open(listen: SocketAddr) -> bool {
    !listen.ip().to_canonical().is_loopback()
}

/// Returns the wildcard address. On Linux, `[::]` also accepts IPv4.
fn wildcard_address(port: u16) -> SocketAddr {
    (Ipv6Addr::UNSPECIFIED, port).into()
}

impl Config {
    /// Finds the values that have the right type, but are invalid or contradict each other.
    fn errors(&self) -> Vec<KeyError> {
        let mut found = Vec::new();
        if let Err(bad) = self.agent_addresses(&self.addresses) {
            found.push(KeyError::new("addresses", format!("is invalid: {bad}")));
        }
        if self.http.listen.is_some_and(is_open) {
            let why = "must be a loopback address such as \"127.0.0.1:7463\", because this port has no login and no TLS";
            found.push(KeyError::new("http.listen", why));
        }

        found.extend(self.web.errors());
        found.extend(self.oidc.errors());
        found.extend(self.alerts.errors());
        found.extend(self.receivers.errors());
        found.extend(self.route_errors());
        found.extend(self.switch_errors());
        found.extend(self.dependency_errors());
        found.extend(self.threshold_errors());
        found
    }

    pub(crate) fn listen(&self) -> Listen {
        Listen {
            fleet: self.listen,
            enrolment: self.enrolment.listen,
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
        let (fleet, enrolment) = (self.listen.port(), self.enrolment.listen.port());
        let hosts = HostAddress::parse_all(hosts)?;
        Ok(AgentAddresses::new(&hosts, fleet, enrolment))
    }
}

#[cfg(test)]
mod tests;

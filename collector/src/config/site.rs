//! The settings that describe the site's network, such as its switches, and the thresholds of the
//! monitoring rules.
//!
//! Both apply to all clusters of this collector: patterns and overrides match nodes in any cluster.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use config_file::value::{invalid_value, text, texts, whole_number};
use config_file::{KeyConflict, Parsed, Settings, Value};
use facts::name::IfaceName;
use health::topology::{
    DeclaredSwitch, Dependency, PortPattern, ServicePlace, SharedService, Site,
};
use judge::scene::{Override, Thresholds};

use super::Config;
use super::value::parse_node_name;
use crate::declarations::Declarations;

/// The maximum length of a switch name, which appears in messages.
const MAX_NAME_CHARS: usize = 100;
/// The largest value accepted for any threshold.
const MAX_THRESHOLD: u32 = 1_000_000_000;

config_file::keys! {
    struct SwitchRow;
    check check_switch;
    "name" => name: String = String::new(), parse_switch_name;
    "ports" => ports: Vec<PortPattern> = Vec::new(), parse_port_patterns;
    "servers" => servers: Vec<String> = Vec::new(), parse_servers;
}

config_file::keys! {
    struct DependencyRow;
    check check_dependency;
    "service" => service: Option<SharedService> = None, parse_shared_service;
    "on" => on: Option<ServicePlace> = None, parse_service_place;
}

/// The `[thresholds]` section of the configuration. Its keys are defined by `Thresholds`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ThresholdTable(Thresholds);

impl Settings for ThresholdTable {
    const KEYS: &'static [&'static str] = Thresholds::KEYS;

    fn set(&mut self, key: &str, value: &Value<'_>) -> Option<Parsed<()>> {
        if !Self::KEYS.contains(&key) {
            return None;
        }
        Some(parse_threshold(key, value).map(|value| {
            self.0.set(key, value);
        }))
    }

    fn conflicts(&self) -> Vec<KeyConflict> {
        if self.0.latency_critical_us >= self.0.latency_warning_us {
            return Vec::new();
        }

        let why = format!(
            "must be at least `thresholds.latency_warning_us`, which is {}",
            self.0.latency_warning_us
        );
        vec![KeyConflict::new("latency_critical_us", why)]
    }
}

/// One `[[override]]` section of the configuration: thresholds for one node or interface.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct OverrideRow(Override);

impl Settings for OverrideRow {
    const KEYS: &'static [&'static str] = Override::KEYS;

    fn set(&mut self, key: &str, value: &Value<'_>) -> Option<Parsed<()>> {
        let taken = match key {
            "node" => parse_node_name(value).map(|node| self.0.node = Some(node)),
            "interface" => parse_interface_name(value).map(|iface| self.0.interface = Some(iface)),
            key if Thresholds::KEYS.contains(&key) => parse_threshold(key, value).map(|value| {
                self.0.set(key, value);
            }),
            _ => return None,
        };
        Some(taken)
    }

    fn conflicts(&self) -> Vec<KeyConflict> {
        let mut found = Vec::new();
        if self.0.node.is_none() && self.0.interface.is_none() {
            let why = "is missing: name a node, an interface or both; for all nodes there is [thresholds]";
            found.push(KeyConflict::new("node", why));
        }
        if self.0.is_empty() {
            let why = "has no threshold to override: add a key of [thresholds]";
            let key = if self.0.node.is_some() {
                "node"
            } else {
                "interface"
            };
            found.push(KeyConflict::new(key, why));
        }
        found
    }
}

impl Config {
    pub(crate) fn declarations(&self) -> Declarations {
        Declarations {
            site: Arc::new(self.site()),
            thresholds: Arc::new(self.thresholds()),
            window_ms: u64::from(self.alerts_settle_ms),
        }
    }

    /// Returns the network layout that the configuration declares.
    pub(crate) fn site(&self) -> Site {
        let switches = self.switches.iter().map(|row| DeclaredSwitch {
            name: row.name.clone(),
            ports: row.ports.clone(),
            servers: row.servers.clone(),
        });
        let dependencies = self.dependencies.iter().filter_map(|row| {
            Some(Dependency {
                service: row.service?,
                on: row.on.clone()?,
            })
        });
        Site {
            switches: switches.collect(),
            dependencies: dependencies.collect(),
            ..Site::default()
        }
    }

    pub(crate) fn thresholds(&self) -> Thresholds {
        let overrides = self.overrides.iter().map(|row| row.0.clone());
        Thresholds {
            overrides: overrides.collect(),
            ..self.thresholds.0.clone()
        }
    }
}

/// Finds conflicts between configuration entries that are each valid on their own.
pub(super) fn conflicts(config: &Config) -> Vec<KeyConflict> {
    let mut found = Vec::new();
    let mut named = BTreeMap::new();
    let mut switch_of_port: BTreeMap<String, &str> = BTreeMap::new();
    for (row, switch) in config.switches.iter().enumerate() {
        if !switch.name.is_empty() && named.insert(&switch.name, row).is_some() {
            let why = format!(
                "{:?} is named by two [[switch]]: put all of its ports and servers into one",
                switch.name
            );
            found.push(KeyConflict::new("switch.name", why).in_row(row));
        }
        for port in &switch.ports {
            if let Some(other) = switch_of_port.insert(port.to_string(), &switch.name) {
                let why = format!("names {port}, which already belongs to switch {other:?}");
                found.push(KeyConflict::new("switch.ports", why).in_row(row));
            }
        }
    }

    let mut placed = Vec::new();
    for (row, dependency) in config.dependencies.iter().enumerate() {
        let Some(service) = dependency.service else {
            continue;
        };
        if placed.contains(&service) {
            let why = format!("is {service} in two [[dependency]]: keep only one");
            found.push(KeyConflict::new("dependency.service", why).in_row(row));
        }
        placed.push(service);
    }
    found
}

fn check_switch(row: &SwitchRow) -> Vec<KeyConflict> {
    let mut found = Vec::new();
    if row.name.is_empty() {
        found.push(KeyConflict::new("name", "is missing"));
    }
    if row.ports.is_empty() && row.servers.is_empty() {
        found.push(KeyConflict::new(
            "ports",
            "is missing: list ports, servers or both",
        ));
    }
    found
}

fn check_dependency(row: &DependencyRow) -> Vec<KeyConflict> {
    let mut found = Vec::new();
    if row.service.is_none() {
        found.push(KeyConflict::new("service", "is missing"));
    }
    if row.on.is_none() {
        found.push(KeyConflict::new("on", "is missing"));
    }
    found
}

fn parse_switch_name(value: &Value<'_>) -> Parsed<String> {
    const ALLOWED: &str = "a name in quotes, of at most 100 characters";
    let name = text(value, ALLOWED)?;
    let is_name = name.trim() == name
        && (1..=MAX_NAME_CHARS).contains(&name.chars().count())
        && !name.chars().any(char::is_control);
    if is_name {
        Ok(name.to_owned())
    } else {
        Err(invalid_value(ALLOWED, format_args!("{name:?}")))
    }
}

fn parse_port_patterns(value: &Value<'_>) -> Parsed<Vec<PortPattern>> {
    const ALLOWED: &str = "a list of ports in quotes, such as [\"pve-0[1-8]/eno1\"]";
    let mut ports = Vec::new();
    for port in texts(value, ALLOWED)? {
        ports.push(PortPattern::new(port).map_err(|bad| format!("must be {ALLOWED}: {bad}"))?);
    }
    if ports.is_empty() {
        return Err(invalid_value(ALLOWED, "an empty list"));
    }
    Ok(ports)
}

fn parse_servers(value: &Value<'_>) -> Parsed<Vec<String>> {
    const ALLOWED: &str =
        "a list of storage ids or addresses in quotes, such as [\"nas\", \"10.0.0.1\"]";
    let mut servers = Vec::new();
    for name in texts(value, ALLOWED)? {
        if !is_storage_id(name) && name.parse::<IpAddr>().is_err() {
            return Err(invalid_value(ALLOWED, format_args!("{name:?}")));
        }
        servers.push(name.to_owned());
    }
    Ok(servers)
}

fn is_storage_id(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
}

fn parse_shared_service(value: &Value<'_>) -> Parsed<Option<SharedService>> {
    const ALLOWED: &str = "\"qdevice\" or \"collector\"";
    match text(value, ALLOWED)? {
        "qdevice" => Ok(Some(SharedService::Qdevice)),
        "collector" => Ok(Some(SharedService::Collector)),
        other => Err(invalid_value(ALLOWED, format_args!("{other:?}"))),
    }
}

fn parse_service_place(value: &Value<'_>) -> Parsed<Option<ServicePlace>> {
    const ALLOWED: &str = "\"external\", the name of a node, or \"guest 105\"";
    let place = ServicePlace::try_from(text(value, ALLOWED)?.to_owned());
    place
        .map(Some)
        .map_err(|bad| format!("must be {ALLOWED}: {bad}"))
}

fn parse_interface_name(value: &Value<'_>) -> Parsed<IfaceName> {
    const ALLOWED: &str = "the name of an interface in quotes";
    IfaceName::new(text(value, ALLOWED)?).map_err(|bad| format!("must be {ALLOWED}: {bad}"))
}

/// Parses a threshold. The key's suffix gives the unit.
fn parse_threshold(key: &str, value: &Value<'_>) -> Parsed<u32> {
    let unit = match key.rsplit('_').next() {
        Some("us") => "microseconds".to_owned(),
        Some("ms") => "milliseconds".to_owned(),
        Some("s") => "seconds".to_owned(),
        Some(unit @ ("days" | "percent")) => unit.to_owned(),
        _ => key.replace('_', " "),
    };
    whole_number(value, &unit, &(1..=MAX_THRESHOLD))
}

//! Site information that no node reports: the operator's declarations and the collector's machine.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::PortPattern;
use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, NodeName};

/// `[[switch]]` and `[[dependency]]` of collector.toml, and the collector's machine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Site {
    #[serde(rename = "switch")]
    pub switches: Vec<DeclaredSwitch>,
    #[serde(rename = "dependency")]
    pub dependencies: Vec<Dependency>,
    pub machine: CollectorMachine,
}

/// The machine, container or guest that the collector runs in.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CollectorMachine {
    pub boot_id: Option<String>,
    pub hardware_addresses: BTreeSet<HardwareAddress>,
}

/// A switch that the operator named, with the node ports and the servers that are plugged into it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclaredSwitch {
    pub name: String,
    /// Empty if LLDP knows the switch by this name.
    #[serde(default)]
    pub ports: Vec<PortPattern>,
    /// Storage ids and addresses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<String>,
}

/// A service that the cluster depends on, and the place where it runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    pub service: SharedService,
    pub on: ServicePlace,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SharedService {
    Qdevice,
    Collector,
}

impl fmt::Display for SharedService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Qdevice => "qdevice",
            Self::Collector => "collector",
        })
    }
}

/// Where a service runs. Configured as `"external"`, `"guest 105"`, or the name of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum ServicePlace {
    /// Outside the cluster: no node failure takes it down.
    External,
    /// On this node, or in a guest of it.
    Node(NodeName),
    /// In this guest, on whichever node it runs.
    Guest(u32),
}

impl TryFrom<String> for ServicePlace {
    type Error = facts::name::BadName;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text == "external" {
            Ok(Self::External)
        } else if let Some(id) = text.strip_prefix("guest ").and_then(|id| id.parse().ok()) {
            Ok(Self::Guest(id))
        } else {
            NodeName::new(text).map(Self::Node)
        }
    }
}

impl From<ServicePlace> for String {
    fn from(place: ServicePlace) -> Self {
        match place {
            ServicePlace::External => "external".to_owned(),
            ServicePlace::Node(node) => node.into(),
            ServicePlace::Guest(id) => format!("guest {id}"),
        }
    }
}

impl Site {
    /// Returns the first declared switch whose patterns match the port.
    pub fn switch_of(&self, node: &NodeName, iface: &IfaceName) -> Option<&DeclaredSwitch> {
        self.switches_of(node, iface).next()
    }

    pub(crate) fn switches_of(
        &self,
        node: &NodeName,
        iface: &IfaceName,
    ) -> impl Iterator<Item = &DeclaredSwitch> {
        self.switches.iter().filter(|switch| {
            switch
                .ports
                .iter()
                .any(|pattern| pattern.matches(node, iface))
        })
    }

    /// Returns the declared place of a service, if any.
    pub fn place_of(&self, service: SharedService) -> Option<&ServicePlace> {
        let rows = self.dependencies.iter();
        rows.filter(|row| row.service == service)
            .map(|row| &row.on)
            .next_back()
    }
}

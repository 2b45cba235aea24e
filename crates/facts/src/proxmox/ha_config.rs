//! The HA configuration: which guests HA keeps running, on which nodes, and what happens to them
//! when a node shuts down.

use serde::{Deserialize, Serialize};

use crate::name::NodeName;
use crate::proxmox::guests::DeviceKind;
use crate::text::word::words;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HaConfig {
    /// The HA resources from `resources.cfg`. `None` if the file is missing or unreadable.
    pub resources: Option<Vec<HaResource>>,
    /// The HA groups from `groups.cfg`. Proxmox VE 9 replaced groups with rules.
    pub groups: Option<Vec<HaGroup>>,
    /// The HA rules from `rules.cfg`, which exists since Proxmox VE 9.
    pub rules: Option<Vec<HaRule>>,
    /// The settings from `datacenter.cfg`. `None` if there is no such file, so all defaults apply.
    pub datacenter: Option<Datacenter>,
    /// The resource mappings in `/etc/pve/mapping`, as far as they could be read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mappings: Vec<DeviceMapping>,
}

/// A cluster-wide name for a device or directory that exists on some nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceMapping {
    pub kind: DeviceKind,
    pub id: String,
    pub nodes: Vec<NodeName>,
    /// Whether the PCI device is marked `live-migration-capable`.
    pub migrates_live: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HaResource {
    /// The resource's id, such as `vm:100` or `ct:101`.
    pub id: String,
    pub group: Option<String>,
    /// The requested state. `None` means started.
    pub state: Option<RequestedState>,
    /// The type and the options that are not understood, as they are written.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HaGroup {
    pub id: String,
    /// The nodes with their priorities; higher is preferred.
    pub nodes: Vec<(NodeName, Option<u32>)>,
    /// Whether resources may run only on these nodes. They stop if none is available.
    pub restricted: bool,
    /// The type and the options that are not understood, as they are written.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HaRule {
    pub id: String,
    pub kind: HaRuleKind,
    /// The ids of the resources that the rule applies to, such as `vm:100` or `ct:101`.
    pub resources: Vec<String>,
    pub disabled: bool,
    /// For node affinity: the nodes with their priorities.
    pub nodes: Vec<(NodeName, Option<u32>)>,
    /// For node affinity: whether only these nodes are allowed.
    pub strict: bool,
    /// Whether to keep the resources together or apart, or whether to use or avoid the nodes.
    pub affinity: Option<Affinity>,
    /// The type and the options that are not understood, as they are written.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<String>,
}

/// The relevant settings of `datacenter.cfg`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Datacenter {
    /// How a node's shutdown affects its services. `None` means [`ShutdownPolicy::Conditional`].
    pub shutdown_policy: Option<ShutdownPolicy>,
    /// The migration network as a CIDR. `None` means the network that the node's name resolves to.
    pub migration_network: Option<String>,
    /// Whether a migration sends its data to ports of its own, instead of through ssh.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_migration_insecure: bool,
    /// How HA picks a node: `basic`, `static` or `dynamic`. `None` means `basic`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduler: Option<String>,
    /// The settings for HA that are not understood, such as `crs: ha=fancy`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<String>,
}

impl HaRule {
    /// Whether the rule lists this HA resource, such as `vm:100`.
    pub fn names(&self, resource: &str) -> bool {
        self.resources.iter().any(|id| id == resource)
    }
}

impl HaConfig {
    pub fn resource(&self, id: &str) -> Option<&HaResource> {
        self.resources.iter().flatten().find(|known| known.id == id)
    }

    pub fn group_of(&self, resource: &str) -> Option<&HaGroup> {
        let groups = self.groups.as_ref().filter(|groups| !groups.is_empty())?;
        let id = self.resource(resource)?.group.as_ref()?;
        groups.iter().find(|group| group.id == *id)
    }

    pub fn enabled_rules(&self) -> impl Iterator<Item = &HaRule> {
        self.rules.iter().flatten().filter(|rule| !rule.disabled)
    }
}

words! {
    pub enum RequestedState {
        Started = "started" | "enabled",
        Stopped = "stopped",
        Disabled = "disabled",
        Ignored = "ignored",
    }
}

words! {
    pub enum HaRuleKind {
        NodeAffinity = "node-affinity",
        ResourceAffinity = "resource-affinity",
    }
}

words! {
    pub enum Affinity {
        /// The resources must run on the same node, or on the listed nodes.
        Positive = "positive",
        /// The resources must run on different nodes, or avoid the listed nodes.
        Negative = "negative",
    }
}

words! {
    pub enum ShutdownPolicy {
        /// Services stop and stay on the node until it is back.
        Freeze = "freeze",
        /// Services stop and other nodes take them over.
        Failover = "failover",
        /// Acts like `Freeze` for a reboot, and like `Failover` for a power-off.
        Conditional = "conditional",
        /// Services migrate first. One that cannot migrate blocks the shutdown forever.
        Migrate = "migrate",
    }
}

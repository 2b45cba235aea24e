//! The contents of a corosync.conf as plain structs. The parser is in `quorate-facts`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The number of a knet link (corosync 3) or a ring (corosync 2): 0 to 7.
pub type LinkNumber = u8;

/// One corosync.conf. `None` means that the setting is not in the file and the default applies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CorosyncConf {
    pub totem: Totem,
    pub nodes: Vec<ConfNode>,
    pub quorum: QuorumSection,
    /// All other settings by dotted path: `logging.to_syslog` -> `yes`. A path that occurs in
    /// several sections (`logging.logger_subsys.debug`) has all its values, in file order.
    pub other: BTreeMap<String, Vec<String>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totem {
    pub version: Option<u32>,
    pub cluster_name: Option<String>,
    pub config_version: Option<u64>,
    pub transport: Option<String>,
    pub ip_version: Option<String>,
    pub link_mode: Option<String>,
    pub secauth: Option<String>,
    pub token_ms: Option<u32>,
    pub token_coefficient_ms: Option<u32>,
    pub consensus_ms: Option<u32>,
    pub interfaces: Vec<TotemInterface>,
}

/// An `interface { }` of the totem section.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TotemInterface {
    /// The link that the section configures: `linknumber`, or `ringnumber` before corosync 3.
    pub link: Option<LinkNumber>,
    pub bind_address: Option<String>,
    pub priority: Option<u32>,
    pub knet_transport: Option<String>,
    pub other: BTreeMap<String, String>,
}

/// A `node { }` of the nodelist.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfNode {
    pub name: Option<String>,
    pub node_id: Option<u32>,
    /// The node's `quorum_votes`. Corosync defaults to 1.
    pub votes: Option<u32>,
    /// The node's address on each link, from `ring0_addr` to `ring7_addr`.
    pub addresses: BTreeMap<LinkNumber, String>,
}

/// The `quorum { }` section, with its `device { }`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumSection {
    pub provider: Option<String>,
    pub expected_votes: Option<u32>,
    /// The votes of this node if there is no nodelist.
    pub votes: Option<u32>,
    pub two_node: Option<bool>,
    pub wait_for_all: Option<bool>,
    pub last_man_standing: Option<bool>,
    pub last_man_standing_window_ms: Option<u32>,
    pub auto_tie_breaker: Option<bool>,
    /// The node that wins a tie: `lowest`, `highest`, or a list of node ids.
    pub auto_tie_breaker_node: Option<String>,
    pub allow_downscale: Option<bool>,
    pub expected_votes_tracking: Option<bool>,
    pub device: Option<DeviceSection>,
}

/// The `quorum { device { } }` section, which configures the external quorum device (qdevice).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceSection {
    pub model: Option<String>,
    pub votes: Option<u32>,
    pub timeout_ms: Option<u32>,
    pub sync_timeout_ms: Option<u32>,
    /// `net { host }`: the host that runs qnetd.
    pub host: Option<String>,
    /// The voting algorithm from `net { algorithm }`: `ffsplit`, `lms` or `test`.
    pub algorithm: Option<String>,
    /// The node that wins a tie, from `net { tie_breaker }`: `lowest`, `highest`, or a node id.
    pub tie_breaker: Option<String>,
    pub other: BTreeMap<String, String>,
}

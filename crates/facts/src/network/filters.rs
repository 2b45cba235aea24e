//! What a node's packet filters do to the traffic of its guests. The rules themselves stay on the node.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::name::IfaceName;

/// The name that stands for all firewall bridges of guests.
pub const FIREWALL_BRIDGE: &str = "fwbr0i0";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filters {
    /// A bridge that the filters certainly let pass has no entry.
    pub bridges: Vec<BridgeFilter>,
    /// The bridges without an uplink that a NAT rule or the network files want routed.
    pub routed: BTreeSet<IfaceName>,
}

impl Filters {
    /// Returns the highest count of a filter that drops everything.
    pub fn dropped(&self) -> Option<u64> {
        let certain = self.bridges.iter().filter(|filter| filter.drops_all);
        certain
            .map(|filter| filter.dropped)
            .max()
            .filter(|packets| *packets > 0)
    }
}

/// What one tool's rules do to a new connection through one bridge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BridgeFilter {
    /// See also [`FIREWALL_BRIDGE`] and [`future_twin`].
    pub bridge: String,
    pub tool: FilterTool,
    /// False if only some connections are dropped, or if the rules are not understood.
    pub drops_all: bool,
    /// Whether frames with a VLAN tag bypass the rules, as they do in br_netfilter by default.
    pub spares_tagged: bool,
    /// The packets that the deciding rules have dropped, as far as they count them.
    pub dropped: u64,
    /// A hash of the rules that can apply. It changes with them.
    pub fingerprint: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FilterTool {
    IptablesLegacy,
    IptablesNft,
    Nftables,
}

/// Returns the name that stands for the bridges that Proxmox VE has yet to make for the tags on
/// `bridge`, if that is not VLAN-aware.
pub fn future_twin(bridge: &IfaceName) -> String {
    format!("{bridge}v0")
}

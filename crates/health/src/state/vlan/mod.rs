//! The VLANs that a node needs and lacks, on its bridges or at its switch ports.
//!
//! The results of active tests are further evidence. They are in [`crate::topology::tested`].

mod announced;
mod bridge;
mod silent;

use std::collections::{BTreeMap, BTreeSet};

use facts::bridge::BridgePort;
use facts::link::Link;
use facts::name::{IfaceName, NodeName, VlanId};
use facts::report::Facts as _;

use super::Health;
use crate::world::uplinks;

/// One VLAN that is missing at one interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingVlan {
    pub node: NodeName,
    /// The bridge's uplink, the bridge itself, or a port.
    pub interface: IfaceName,
    /// `None` stands for untagged frames.
    pub vlan: Option<VlanId>,
    pub evidence: VlanEvidence,
}

/// How it is known that a VLAN is missing. Only the first two are certain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VlanEvidence {
    NotOnBridge {
        bridge: IfaceName,
        kind: BridgeKind,
    },
    /// A VLAN interface on the uplink receives the frames before the bridge does.
    Taken {
        bridge: IfaceName,
        by: IfaceName,
    },
    /// The switch does not announce it by LLDP, but does to most nodes. It may carry it anyway.
    NotAnnounced {
        announced: usize,
        nodes: usize,
    },
    /// The bridge receives nothing in it, but those of `peers` do. It may just be quiet, so the silence
    /// must last for `wait_ms`.
    Silent {
        bridge: IfaceName,
        peers: Vec<NodeName>,
        wait_ms: u64,
    },
}

impl VlanEvidence {
    pub fn is_certain(&self) -> bool {
        matches!(self, Self::NotOnBridge { .. } | Self::Taken { .. })
    }

    /// Returns a sort key that puts the strongest kind of evidence first.
    pub fn weakness(&self) -> (u8, u64) {
        match self {
            Self::NotOnBridge { .. } => (0, 0),
            Self::Taken { .. } => (1, 0),
            Self::NotAnnounced { .. } => (2, 0),
            Self::Silent { wait_ms, .. } => (3, *wait_ms),
        }
    }
}

/// The ways in which a bridge can lack a VLAN.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BridgeKind {
    /// The uplink of a VLAN-aware bridge is no member.
    VlanAware,
    /// A VLAN-aware bridge is no member itself, so the node's own interface on it gets nothing.
    VlanAwareSelf,
    /// The bridge is not VLAN-aware, and Proxmox VE cannot add a VLAN interface to an uplink.
    Traditional,
    OpenVswitch,
}

impl Health<'_> {
    /// Returns the missing VLANs. One VLAN can appear with several kinds of evidence.
    pub fn missing_vlans(&self) -> Vec<MissingVlan> {
        let tags = self.guest_tags();

        let mut missing = self.vlans_missing_for_needs();
        missing.extend(self.vlans_missing_on_bridges(&tags));
        missing.extend(self.unannounced_vlans(&tags));
        missing.extend(self.silent_vlans());
        missing
    }

    /// Returns the tags of all guests, running or not. A silent node counts with its last report, so that
    /// a reboot changes no comparison.
    fn guest_tags(&self) -> GuestTags<'_> {
        let mut tags = GuestTags::new();
        for guests in self.world.enrolled().filter_map(|node| node.seen.guests()) {
            let configs = guests.here.iter().flat_map(|guest| &guest.config);
            for card in configs.flat_map(|config| &config.nets) {
                let Some(bridge) = &card.bridge else {
                    continue;
                };
                for tag in card.vlan.into_iter().chain(card.trunk_vlans()) {
                    tags.entry(bridge.as_str()).or_default().insert(tag);
                }
            }
        }
        tags
    }

    /// Counts the nodes whose network is not known yet. They could be on either side of a comparison.
    fn count_unreported_nodes(&self) -> usize {
        let nodes = self.world.enrolled();
        nodes.filter(|node| node.seen.links().is_none()).count()
    }
}

/// The VLANs that guests use, by the name of their bridge.
type GuestTags<'a> = BTreeMap<&'a str, BTreeSet<VlanId>>;

/// Whether an uplink is a member of the VLAN. `None` if that is unknown.
fn is_carried(uplinks: &[(&BridgePort, &Link)], vlan: VlanId) -> Option<bool> {
    let mut is_carried = None;
    for (port, _) in uplinks {
        let is_member = port
            .vlans
            .as_ref()?
            .iter()
            .any(|range| range.contains(vlan));
        is_carried = is_carried.max(Some(is_member));
    }
    is_carried
}

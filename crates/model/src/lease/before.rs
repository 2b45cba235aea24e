//! The state at the time a lease was taken. Its nodes, or the ports on its switch, must return to
//! it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::topology::PortId;
use facts::name::{IfaceName, LinkNumber, NodeName, VlanId};

/// The signs of health that a node had when its lease was taken.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthBefore {
    /// The boot id of the running kernel. Empty if the node was not reporting.
    pub boot_id: String,
    pub signs: BTreeSet<Sign>,
}

/// One thing that is known to be healthy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sign {
    /// The interface has a carrier.
    Link(IfaceName),
    BondPort {
        bond: IfaceName,
        port: IfaceName,
    },
    Vlans {
        port: IfaceName,
        first: VlanId,
        last: VlanId,
    },
    /// The node is connected to the peer over this corosync link.
    To {
        link: LinkNumber,
        peer: NodeName,
    },
    /// The peer is connected to the node over this corosync link.
    From {
        link: LinkNumber,
        peer: NodeName,
    },
    LrmActive,
    ClockSynchronised,
    /// HA managed this service on the node and had not given it up.
    Service(String),
    /// A Ceph monitor on this node was in quorum.
    CephMonitor(String),
    /// The number of running OSDs in the cluster.
    CephOsds(u64),
    /// The number of placement groups that were not clean.
    CephUnclean(u64),
}

/// A switch as it was when the lease was taken. A port without link no longer reveals its switch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeasedSwitch {
    /// The display name.
    pub name: String,
    /// The unique id. For a declared switch, this is its name.
    pub id: String,
    pub ports: BTreeSet<PortId>,
}

impl LeasedSwitch {
    pub fn is_called(&self, name: &str) -> bool {
        self.name == name || self.id == name
    }

    /// The nodes that are plugged into the switch.
    pub fn nodes(&self) -> BTreeSet<&NodeName> {
        self.ports.iter().map(|(node, _)| node).collect()
    }
}

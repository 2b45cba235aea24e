//! A bridge and the VLANs of its ports: `bridge vlan show`, joined with the links' masters and
//! settings.

use std::collections::BTreeSet;

use jiff::SignedDuration;
use serde::{Deserialize, Serialize};

use crate::name::hardware_address::HardwareAddress;
use crate::name::{IfaceName, VlanId};
use crate::network::link::{BridgePortState, OperState};

/// A Linux bridge with its ports and VLANs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bridge {
    /// The bridge's name. `None` marks a placeholder that collects ports with VLANs but no known
    /// bridge (such a port may itself be a bridge). There is at most one, and it comes last.
    pub name: Option<IfaceName>,
    pub operstate: Option<OperState>,
    /// Whether the bridge is VLAN-aware. If false, it ignores VLAN tags and its VLAN table.
    pub vlan_filtering: Option<bool>,
    /// The VLANs that the host itself is in (`bridge vlan add … self`). `None` if not reported.
    pub vlans: Option<Vec<VlanRange>>,
    pub ports: Vec<BridgePort>,
    /// The number of learnt hardware addresses per port and VLAN, which shows the actual traffic. A
    /// port or VLAN without traffic has no row, nor has a guest's port.
    /// `None` if not queried or unreadable.
    pub seen: Option<Vec<LearntAddresses>>,
}

impl Bridge {
    /// The default time after which a bridge forgets an address.
    pub const AGEING: SignedDuration = SignedDuration::from_secs(300);

    /// Whether the two differ in nothing but their learnt addresses.
    pub fn has_same_settings(&self, other: &Self) -> bool {
        let Self {
            name,
            operstate,
            vlan_filtering,
            vlans,
            ports,
            seen: _,
        } = self;
        (name, operstate, vlan_filtering) == (&other.name, &other.operstate, &other.vlan_filtering)
            && (vlans, ports) == (&other.vlans, &other.ports)
    }

    /// Returns the VLAN tag that the learnt addresses' frames had on the wire, or `None` if they
    /// were untagged.
    pub fn tag_of(&self, row: &LearntAddresses) -> Option<VlanId> {
        let vlan = row.vlan?;
        let port = self.ports.iter().find(|port| port.name == row.port);
        port.is_none_or(|port| port.tags(vlan)).then_some(vlan)
    }
}

/// The hardware addresses that a bridge currently knows on one port in one VLAN.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LearntAddresses {
    pub port: IfaceName,
    /// The VLAN in which the addresses were learnt. `None` if the bridge is not VLAN-aware.
    pub vlan: Option<VlanId>,
    /// It is 0 for a tunnel that has received frames at some time, but knows no address.
    pub addresses: u32,
    pub silence: Silence,
    #[serde(default, skip_serializing_if = "Stations::is_empty")]
    pub stations: Stations,
}

/// A sample of the machines that are heard in a network: the lowest hashes of their addresses. Nodes
/// that hear much the same machines keep much the same sample.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stations(BTreeSet<u32>);

impl Stations {
    const MAX: usize = 8;

    pub fn add(&mut self, address: &[u8]) {
        self.add_hash(fnv1a(address));
    }

    pub fn merge(&mut self, other: &Self) {
        for hash in &other.0 {
            self.add_hash(*hash);
        }
    }

    fn add_hash(&mut self, hash: u32) {
        self.0.insert(hash);
        if self.0.len() > Self::MAX {
            self.0.pop_last();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, address: &HardwareAddress) -> bool {
        self.0.contains(&station_of(address))
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        !self.0.is_disjoint(&other.0)
    }
}

/// Returns the hash under which a node reports that it has heard this address.
pub fn station_of(address: &HardwareAddress) -> u32 {
    fnv1a(address.as_bytes())
}

/// A hash that is the same in every version, unlike that of the standard library.
pub fn fnv1a(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    })
}

/// The time since the last frame. It has few steps, so that the fact rarely changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Silence {
    #[default]
    None,
    /// It separates the other two, so that two nodes do not get them for the same frame.
    Short,
    Long,
}

impl Silence {
    pub const SHORT_S: u64 = 45;
    pub const LONG_S: u64 = 90;

    /// Classifies the number of seconds since the last frame.
    pub fn of(seconds: u64) -> Self {
        match seconds {
            ..Self::SHORT_S => Self::None,
            Self::SHORT_S..Self::LONG_S => Self::Short,
            Self::LONG_S.. => Self::Long,
        }
    }
}

impl LearntAddresses {
    /// The number of addresses from which a VLAN counts as busy. A sample of fewer may have
    /// no station in common with that of another node.
    pub const BUSY: u32 = 3;
}

/// A port of a bridge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BridgePort {
    pub name: IfaceName,
    pub state: Option<BridgePortState>,
    /// The port's VLANs as sorted, disjoint ranges. `None` if the VLAN table was not read or does
    /// not list this port. iproute2 omits ports without any VLAN.
    pub vlans: Option<Vec<VlanRange>>,
}

impl BridgePort {
    /// Whether the frames of this VLAN have a tag on the port.
    pub fn tags(&self, vlan: VlanId) -> bool {
        let mut ranges = self.vlans.iter().flatten();
        !ranges.any(|range| range.untagged && range.contains(vlan))
    }
}

/// Consecutive VLANs of a port with the same flags: `1 <= first <= last <= 4094`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VlanRange {
    pub first: VlanId,
    pub last: VlanId,
    /// Frames that arrive untagged belong to this VLAN.
    pub pvid: bool,
    /// Whether frames of these VLANs leave the port without a VLAN tag.
    pub untagged: bool,
}

impl VlanRange {
    pub fn contains(&self, vlan: VlanId) -> bool {
        (self.first..=self.last).contains(&vlan)
    }

    /// Appends this range, or merges it into the last one if they are adjacent and have the same
    /// flags.
    pub fn join(self, ranges: &mut Vec<Self>) {
        match ranges.last_mut() {
            Some(last)
                if last.last.get() + 1 == self.first.get()
                    && (last.pvid, last.untagged) == (self.pvid, self.untagged) =>
            {
                last.last = self.last;
            }
            _ => ranges.push(self),
        }
    }
}

/// One port, or a bridge itself, in the VLAN table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortVlans {
    pub name: IfaceName,
    /// The VLANs as sorted, disjoint ranges.
    pub vlans: Vec<VlanRange>,
}

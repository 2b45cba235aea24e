//! What an agent remembers about the VLANs that a port has carried.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::name::hardware_address::HardwareAddress;
use crate::name::{IfaceName, VlanId};

/// The maximum number of VLANs remembered for one port, and the age from which one makes room.
const MAX_VLANS: usize = 512;
const MAKES_ROOM_AFTER: SignedDuration = SignedDuration::from_hours(24);

/// The VLANs that one port has carried since its cable or configuration last changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortProof {
    pub name: IfaceName,
    pub cable: Cable,
    /// When the port was last in use.
    pub at: Timestamp,
    /// Ordered by VLAN.
    pub vlans: Vec<VlanProof>,
    /// Whether a guest has got answers through it, with the present bridge and filters. Only that
    /// shows that these and the switch pass the frames of guests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_served_guests: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VlanProof {
    /// The tag on the cable.
    pub vlan: Option<VlanId>,
    /// When the port last carried it.
    pub at: Timestamp,
}

impl PortProof {
    /// Returns when the port last carried this VLAN.
    pub fn carried_at(&self, vlan: Option<VlanId>) -> Option<Timestamp> {
        let proof = self.vlans.iter().find(|proof| proof.vlan == vlan)?;
        Some(proof.at)
    }

    /// Whether the two differ in nothing but their times.
    pub fn is_same_but_times(&self, other: &Self) -> bool {
        let own = self.vlans.iter().map(|proof| proof.vlan);
        let theirs = other.vlans.iter().map(|proof| proof.vlan);
        self.name == other.name
            && self.cable == other.cable
            && self.has_served_guests == other.has_served_guests
            && own.eq(theirs)
    }

    /// Records that the port carried this VLAN at the time `at`. A new VLAN is dropped if the list
    /// is full of recent ones.
    pub(crate) fn add(&mut self, vlan: Option<VlanId>, at: Timestamp) {
        if self.vlans.len() >= MAX_VLANS {
            self.vlans
                .retain(|proof| at.duration_since(proof.at) < MAKES_ROOM_AFTER);
        }

        let proof = VlanProof { vlan, at };
        match self.vlans.binary_search_by_key(&vlan, |known| known.vlan) {
            Ok(index) => drop(self.vlans.splice(index..=index, [proof])),
            Err(index) if self.vlans.len() < MAX_VLANS => self.vlans.insert(index, proof),
            Err(_) => {}
        }
    }
}

/// All that identifies a port's connection. An unknown value is no change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cable {
    pub(crate) card: Option<HardwareAddress>,
    pub(crate) master: Option<IfaceName>,
    /// The chassis and its port, from LLDP.
    pub(crate) switch_port: Option<(String, String)>,
    pub(crate) lacp_partner: Option<HardwareAddress>,
    /// The boot id, and the port's number of carrier changes in that boot. After a loss of the link,
    /// the cable may be in another port, or the switch may have lost unsaved settings.
    pub(crate) carrier_changes: Option<(String, u64)>,
}

impl Cable {
    /// Whether nothing shows that the port was recabled or reconfigured, or lost its link, between
    /// the two states.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let has_lost_link = match (&self.carrier_changes, &other.carrier_changes) {
            (Some(before), Some(now)) => before.0 == now.0 && before.1 != now.1,
            _ => false,
        };

        !has_lost_link
            && self.master == other.master
            && is_equal_or_unknown(self.card.as_ref(), other.card.as_ref())
            && is_equal_or_unknown(self.switch_port.as_ref(), other.switch_port.as_ref())
            && is_equal_or_unknown(self.lacp_partner.as_ref(), other.lacp_partner.as_ref())
    }

    /// Takes over the values that are known now.
    pub(crate) fn update(&mut self, now: Self) {
        self.card = now.card.or(self.card.take());
        self.switch_port = now.switch_port.or(self.switch_port.take());
        self.lacp_partner = now.lacp_partner.or(self.lacp_partner.take());
        self.carrier_changes = now.carrier_changes.or(self.carrier_changes.take());
    }
}

fn is_equal_or_unknown<T: PartialEq>(one: Option<&T>, other: Option<&T>) -> bool {
    one.is_none() || other.is_none() || one == other
}

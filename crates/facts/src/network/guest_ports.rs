//! The running guests at their own interfaces: whether each card is attached to its bridge, and
//! whether it gets answers from beyond its node.

use serde::{Deserialize, Serialize};

use crate::name::{IfaceName, VlanId};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuestPorts {
    /// Whether frames are counted. Otherwise every port is [`Answers::Idle`].
    pub is_counted: bool,
    pub ports: Vec<GuestPort>,
}

/// The node's end of one network card of a running guest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuestPort {
    pub guest: u32,
    /// Such as `tap100i0`.
    pub name: IfaceName,
    /// The bridge and the tag that the guest's configuration names.
    pub bridge: IfaceName,
    pub vlan: Option<VlanId>,
    pub attachment: Attachment,
    /// The agent's own summary of the card's counts. Agents of 0.1.0 send nothing else.
    pub answers: Answers,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Attachment {
    Attached,
    /// This interface on the way to the bridge is no port of any bridge.
    Loose(IfaceName),
    /// This interface is down, or its bridge does not forward for it.
    Disabled(IfaceName),
    /// This port of a VLAN-aware bridge is in no VLAN.
    NoVlan(IfaceName),
    /// The card is in another network than its configuration says. It may work there.
    Elsewhere {
        bridge: String,
        vlan: Option<u16>,
    },
    /// The interface existed, and was deleted.
    Gone,
}

impl Attachment {
    /// Whether the node certainly passes none of the card's frames. No guest can cause that, whereas
    /// a container can delete its own card.
    pub fn is_cut(&self) -> bool {
        matches!(self, Self::Loose(_) | Self::Disabled(_) | Self::NoVlan(_))
    }
}

/// What a card has lately received from beyond its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answers {
    /// There is no evidence: the guest expects no answer, or talks only within the node.
    Idle,
    Occasional,
    /// It is answered all the time. A lack of answers would mean something.
    Steady,
    /// It keeps asking, and gets no answer.
    Missing,
    /// It got no answer, and has stopped asking.
    GivenUp,
}

impl Answers {
    pub fn arrive(self) -> bool {
        matches!(self, Self::Occasional | Self::Steady)
    }

    pub fn stay_out(self) -> bool {
        matches!(self, Self::Missing | Self::GivenUp)
    }
}

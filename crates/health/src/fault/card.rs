//! The faults that show at the network cards of guests.

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::network::filters::FilterTool;
use facts::network::guest_ports::{Attachment, GuestPort};

use super::{Effect::*, Properties, Seen::*};
use crate::element::guest::Guest;
use crate::element::purpose::Purpose;
use crate::world::delay::Delay;

crate::rules! {
    GUEST_DETACHED: "guest-detached", GuestNetwork, AtOnce, NeverExpected, BINDING, "no guest is detached any more";
    GUEST_UNANSWERED: "guest-unanswered", GuestNetwork, WeakPoint, ExpectedOnTarget, ACCEPTABLE, "no guest waits for answers there any more";
    GUEST_CUT_OFF: "guest-cut-off", GuestNetwork, AtOnce, ExpectedOnTarget, ACCEPTABLE, "no guest is cut off there any more";
    GUEST_FILTERED: "guest-filtered", GuestNetwork, AtOnce, NeverExpected, ACCEPTABLE, "no guest is cut off by the filter any more";
    FORWARDING_OFF: "forwarding-off", GuestNetwork, IfItLasts, ExpectedOnTarget, ACCEPTABLE, "forwarding is on again (or no longer needed)";
    VXLAN_PEER_MISSING: "vxlan-peer-missing", GuestNetwork, IfItLasts, ExpectedOnTarget, ACCEPTABLE, "the nodes list each other as peers again";
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CardFault {
    pub trouble: CardTrouble,
    pub cards: Vec<GuestCard>,
    pub networks: BTreeSet<(NodeName, Purpose)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CardTrouble {
    /// The cards are not plugged in as their configuration says.
    Detached,
    /// They get no answers. Their peers can be the reason, so this is only shown.
    Unanswered {
        /// False if they have only fallen silent.
        asks: bool,
        /// Whether their network is not seen to work either.
        is_doubtful: bool,
    },
    /// Other nodes have stopped hearing them, while their neighbours get answers.
    Unheard,
    /// A filter on their node drops their traffic.
    Filtered(FilterTool),
    /// Their node should route for them. It is certain that it is meant to if another node does.
    NotForwarded { is_certain: bool },
    /// The VXLAN interfaces `on` some nodes send no broadcasts to another one.
    PeerMissing {
        omitted: NodeName,
        on: BTreeSet<NodeName>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestCard {
    pub guest: Guest,
    pub port: GuestPort,
}

impl CardFault {
    pub(super) fn properties(&self) -> Properties {
        let is_gone = |card: &GuestCard| card.port.attachment == Attachment::Gone;
        let (rule, effect, delay) = match self.trouble {
            // A container loses its card some time before it has stopped.
            CardTrouble::Detached if self.cards.iter().all(is_gone) => {
                (GUEST_DETACHED, Impairs, Delay::LASTING)
            }
            CardTrouble::Detached => (GUEST_DETACHED, Impairs, Delay::SPREAD),
            CardTrouble::Filtered(_) => (GUEST_FILTERED, Impairs, Delay::SPREAD),
            // A reload of the network or of SDN passes through these states, on one node after the other.
            CardTrouble::NotForwarded { .. } => (FORWARDING_OFF, Impairs, Delay::LASTING),
            CardTrouble::PeerMissing { .. } => (VXLAN_PEER_MISSING, Impairs, Delay::LASTING),
            // The neighbours of an unheard guest are often about to lose their answers too.
            CardTrouble::Unheard => (GUEST_CUT_OFF, Impairs, Delay::LASTING),
            CardTrouble::Unanswered {
                is_doubtful: true, ..
            } => (GUEST_UNANSWERED, Minor, Delay::LASTING),
            CardTrouble::Unanswered { .. } => (GUEST_UNANSWERED, Harmless, Delay::LASTING),
        };
        Properties::new(rule, Cause, effect, delay)
    }
}

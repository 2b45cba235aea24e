//! The faults that show at the network cards of guests.

use std::collections::BTreeSet;

use facts::network::guest_ports::{Attachment, GuestPort};

use crate::element::Element;
use crate::element::guest::Guest;
use crate::rule::RuleId;
use crate::world::delay::Delay;
use crate::world::place::Plug;
use crate::world::traffic::network_of_port;

crate::rules! {
    GUEST_DETACHED: "guest-detached", GuestNetwork, AtOnce, NeverExpected, BINDING, "no guest is detached any more";
    GUEST_UNANSWERED: "guest-unanswered", GuestNetwork, AtOnce, ExpectedOnTarget, ACCEPTABLE, "no guest waits for answers there any more";
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CardFault {
    pub trouble: CardTrouble,
    /// There is at least one.
    pub cards: Vec<GuestCard>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CardTrouble {
    /// The cards are not plugged in as their configuration says.
    Detached,
    /// They get no answers, and neither does any other guest of their networks behind these uplinks.
    NetworkUnanswered { uplinks: Vec<Plug> },
    /// They get no answers, while their neighbours do.
    Unanswered,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestCard {
    pub guest: Guest,
    pub port: GuestPort,
    /// Whether it was answered steadily until its answers stopped, on any node.
    pub was_steady: bool,
}

impl GuestCard {
    pub(crate) fn need(&self) -> Element {
        Element::Need(self.guest.node.clone(), network_of_port(&self.port))
    }
}

impl CardFault {
    pub(super) fn rule(&self) -> RuleId {
        match self.trouble {
            CardTrouble::Detached => GUEST_DETACHED,
            _ => GUEST_UNANSWERED,
        }
    }

    /// Whether their networks are down. It takes two guests to show that: one can feign anything.
    pub(crate) fn breaks_networks(&self) -> bool {
        let steady = self.cards.iter().filter(|card| card.was_steady);
        matches!(self.trouble, CardTrouble::NetworkUnanswered { .. })
            && BTreeSet::from_iter(steady.map(|card| card.guest.id)).len() > 1
    }

    pub(super) fn delay(&self) -> Delay {
        // A container loses its card some time before it has stopped.
        match self
            .cards
            .iter()
            .all(|card| card.port.attachment == Attachment::Gone)
        {
            true => Delay::LASTING,
            false => Delay::SPREAD,
        }
    }
}

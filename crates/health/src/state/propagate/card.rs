//! How far the faults at the cards of guests reach.

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::network::guest_ports::GuestPort;
use facts::report::Facts as _;

use super::{Spread, Stake, Stakes};
use crate::element::Element;
use crate::element::guest::{Harm, HurtGuest};
use crate::fault::{CardFault, CardTrouble, GuestCard};
use crate::state::{Health, State};
use crate::topology::Need;

/// Whether the card certainly passes nothing.
fn is_cut(fault: &CardFault, card: &GuestCard) -> bool {
    match fault.trouble {
        CardTrouble::Detached => card.port.attachment.is_cut(),
        CardTrouble::Filtered(_) => true,
        CardTrouble::NotForwarded { is_certain } => is_certain,
        // A tenant can provoke a switch to shut out its own guest, which must wake nobody.
        CardTrouble::Unheard => false,
        CardTrouble::Unanswered { .. } | CardTrouble::PeerMissing { .. } => false,
    }
}

fn needs(fault: &CardFault) -> impl Iterator<Item = Element> {
    let networks = fault.networks.iter().cloned();
    networks.map(|(node, purpose)| Element::Need(node, purpose))
}

pub(super) fn marks(at: &Element, fault: &CardFault) -> Vec<(Element, State)> {
    let mut marks = BTreeSet::from([(at.clone(), State::Degraded)]);
    if fault.trouble != CardTrouble::Detached {
        marks.extend(needs(fault).map(|need| (need, State::Degraded)));
    }
    for card in &fault.cards {
        let state = match is_cut(fault, card) {
            true => State::Broken,
            false => State::Degraded,
        };
        marks.insert((Element::Guest(card.guest.id), state));
    }
    Vec::from_iter(marks)
}

/// Returns what a guest that arrives would meet.
pub(super) fn stakes(at: &Element, fault: &CardFault) -> Stakes {
    let mut stakes = Stakes::new();
    for (node, purpose) in &fault.networks {
        let state = match fault.trouble {
            // It does not share the trouble of a single card, and a doubt is a missing proof.
            CardTrouble::Detached | CardTrouble::Unanswered { .. } => continue,
            CardTrouble::Filtered(_) | CardTrouble::NotForwarded { is_certain: true } => {
                State::Broken
            }
            CardTrouble::PeerMissing { .. } if at.node() == Some(node) => State::Broken,
            CardTrouble::Unheard
            | CardTrouble::NotForwarded { is_certain: false }
            | CardTrouble::PeerMissing { .. } => State::Degraded,
        };
        stakes.insert(Stake::Need(node.clone(), purpose.clone()), state);
    }
    stakes
}

impl Health<'_> {
    pub(super) fn spread_guest_cards<'h>(&'h self, fault: &'h CardFault, spread: &mut Spread<'h>) {
        spread.affect(fault.networks.iter().map(|(node, _)| node));
        spread.found.news.hurt = self.cut_guests(fault);

        match fault.trouble {
            CardTrouble::Detached | CardTrouble::Unanswered { .. } => {}
            CardTrouble::Unheard => spread.show_at(needs(fault)),
            CardTrouble::Filtered(_)
            | CardTrouble::NotForwarded { .. }
            | CardTrouble::PeerMissing { .. } => {
                spread.found.effects = needs(fault).collect();
                for (node, purpose) in &fault.networks {
                    let need = self.world.graph.need(node, purpose);
                    spread.impaired_needs.extend(need.map(|need| (node, need)));
                }
            }
        }
    }

    fn cut_guests(&self, fault: &CardFault) -> Vec<HurtGuest> {
        let is_lost = |port: &GuestPort| {
            let mut cards = fault.cards.iter();
            port.attachment.is_cut() || cards.any(|card| card.port == *port && is_cut(fault, card))
        };

        let mut hurt = Vec::new();
        for card in fault.cards.iter().filter(|card| is_cut(fault, card)) {
            let node = self.world.cluster.last_facts(&card.guest.node);
            let mut ports = node.known_guest_ports();
            let harm = match ports.any(|port| port.guest == card.guest.id && !is_lost(port)) {
                true => Harm::OneNetwork,
                false => Harm::NoNetwork,
            };
            hurt.push(HurtGuest {
                harm,
                guest: card.guest.clone(),
            });
        }
        hurt.sort();
        hurt.dedup();
        hurt
    }

    /// Returns those of the node's selected networks in which guests have lost their answers.
    pub(super) fn unanswered_networks(
        &self,
        name: &NodeName,
        is_selected: impl Fn(&Need) -> bool,
    ) -> Vec<Element> {
        let mut elements = Vec::new();
        for (purpose, network) in self.world.guest_networks().of(name) {
            let need = self.world.graph.need(name, purpose);
            if network.sign.is_doubtful() || network.troubled.iter().any(|card| card.asks) {
                elements.extend(
                    need.filter(|need| is_selected(need))
                        .map(|need| need.on(name)),
                );
            }
        }
        elements
    }

    /// Whether this is a guest network whose guests suffer, and that is not seen to work.
    pub fn is_in_doubt(&self, element: &Element) -> bool {
        matches!(element, Element::Need(node, purpose) if self.world.guest_sign(node, purpose).is_doubtful())
    }

    /// Whether guests run in a network, and nothing but echo tests between bridges speaks against it.
    pub(in crate::state) fn lacks_second_witness(&self, name: &NodeName, need: &Need) -> bool {
        !need.guests.is_empty()
            && self.world.has_only_bridge_echoes(name, need)
            && !self.is_in_doubt(&need.on(name))
    }
}

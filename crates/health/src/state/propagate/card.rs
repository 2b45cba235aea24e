//! How far the faults at the cards of guests reach.

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::report::Facts as _;

use super::Problem;
use crate::element::Element;
use crate::element::guest::{Harm, HurtGuest};
use crate::fault::{CardFault, CardTrouble, Kind};
use crate::state::{Health, State};
use crate::topology::Need;
use crate::world::traffic::network_of_port;

pub(super) fn marks(at: &Element, fault: &CardFault) -> Vec<(Element, State)> {
    let state = |is_broken| {
        if is_broken {
            State::Broken
        } else {
            State::Degraded
        }
    };
    let network_state = state(fault.breaks_networks());

    let mut marks = BTreeSet::new();
    // The state of the cluster is that of its votes.
    if *at != Element::Cluster {
        marks.insert((at.clone(), State::Degraded));
    }
    for card in &fault.cards {
        marks.insert(match fault.trouble {
            CardTrouble::NetworkUnanswered { .. } => (card.need(), network_state),
            _ => (
                Element::Guest(card.guest.id),
                state(card.port.attachment.is_cut()),
            ),
        });
    }
    Vec::from_iter(marks)
}

impl Health<'_> {
    pub(super) fn spread_guest_cards<'h>(
        &'h self,
        fault: &'h CardFault,
        problem: &mut Problem<'h>,
    ) {
        problem
            .nodes
            .extend(fault.cards.iter().map(|card| &card.guest.node));
        if fault.trouble == CardTrouble::Detached {
            problem.hurt = self.detached_guests(fault);
            return;
        }

        problem.shows_at = fault.cards.iter().map(|card| card.need()).collect();
        if fault.trouble == CardTrouble::Unanswered {
            // Stopping the guest ends the problem too, but the loss of its whole network does not.
            problem.ends_with = problem.shows_at.first().cloned();
            return;
        }

        let networks = fault
            .cards
            .iter()
            .map(|card| (&card.guest.node, network_of_port(&card.port)));
        let networks = BTreeSet::from_iter(networks).into_iter();
        let needs = networks
            .filter_map(|(name, network)| Some((name, self.world.graph.need(name, &network)?)));
        match fault.breaks_networks() {
            true => problem.lost_needs.extend(needs),
            false => problem.impaired_needs.extend(needs),
        }
    }

    fn detached_guests(&self, fault: &CardFault) -> Vec<HurtGuest> {
        let mut hurt = Vec::new();
        for card in fault
            .cards
            .iter()
            .filter(|card| card.port.attachment.is_cut())
        {
            let mut ports = self
                .world
                .cluster
                .last_facts(&card.guest.node)
                .known_guest_ports();
            let harm =
                match ports.any(|port| port.guest == card.guest.id && !port.attachment.is_cut()) {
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

    /// Returns those of the node's selected networks in which no guest gets answers.
    pub(super) fn unanswered_networks(
        &self,
        name: &NodeName,
        is_selected: impl Fn(&Need) -> bool,
    ) -> Vec<Element> {
        let selected = self.needs_of(name).filter(|need| is_selected(need));
        selected
            .map(|need| need.on(name))
            .filter(|need| self.is_unanswered(need))
            .collect()
    }

    fn is_unanswered(&self, network: &Element) -> bool {
        self.faults_on(network)
            .any(|(fault, _)| matches!(fault.kind, Kind::Card(_)))
    }

    /// Whether guests run in a network, and nothing but echo tests between bridges speaks against it.
    pub(in crate::state) fn lacks_second_witness(&self, name: &NodeName, need: &Need) -> bool {
        !need.guests.is_empty()
            && self.world.has_only_bridge_echoes(name, need)
            && !self.is_unanswered(&need.on(name))
    }
}

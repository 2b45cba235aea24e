//! The simulator's interface for ranking risks.

use super::catalog::Known;
use super::{Outcome, Rank, WhatIf};
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::topology::ServicePlace;

impl WhatIf {
    pub(crate) fn id_of(&mut self, part: &Element) -> Option<usize> {
        self.catalog.find(part)
    }

    /// Simulates the failures and returns their severity as (worst possible, certain).
    pub(crate) fn rank_of(&mut self, failed: &[Known]) -> (Rank, Rank) {
        let result = self.simulate_failures(failed);
        (result.worst, result.rank)
    }

    pub(crate) fn outcome_of(&mut self, failed: &[Known]) -> Outcome {
        let result = self.simulate_failures(failed);
        self.outcome(&result)
    }

    /// Whether this is a piece of hardware. A bridge, bond or VLAN does not fail by itself.
    pub(crate) fn can_break(&self, part: &Element) -> bool {
        match part {
            Element::Iface(node, name) => self
                .topology
                .ports
                .contains_key(&(node.clone(), name.clone())),
            // A switch that only LACP shows can be a pair, so its LACP system stands for it.
            Element::Switch(id) => !self
                .parts()
                .any(|other| matches!(other, Element::LacpSystem(system) if system == id)),
            Element::Node(_)
            | Element::LacpSystem(_)
            | Element::SwitchLink(..)
            | Element::Storage(_)
            | Element::Qdevice => true,
            _ => false,
        }
    }

    /// Whether a port in use leads to a switch that no node can identify.
    pub fn has_unknown_switches(&self) -> bool {
        self.parts().any(|part| *part == Element::UnknownSwitches)
    }

    /// Counts the ports below corosync addresses whose switch is unknown.
    pub(crate) fn unknown_ports(&self) -> usize {
        self.ports_with_unknown_switch(|purpose| matches!(purpose, Purpose::Corosync(_)))
            .len()
    }

    /// Returns the members of the largest quorate membership, those with the most votes first.
    /// Among equals, the qdevice's host comes first.
    pub(crate) fn nodes_by_votes(&self) -> Vec<Element> {
        let largest = self
            .present
            .memberships
            .iter()
            .filter(|membership| membership.quorate == Some(true))
            .max_by_key(|membership| membership.votes);
        let Some(largest) = largest else {
            return Vec::new();
        };

        let mut nodes = Vec::new();
        for place in largest.members.iter() {
            let Some(name) = self.name(place) else {
                continue;
            };
            let id = self.present.ids.get(place);
            let votes = id.and_then(|id| self.present.config.votes.get(id)).copied();
            let is_host = matches!(&self.qdevice, Some(ServicePlace::Node(host)) if host == name);
            nodes.push((name, votes, is_host));
        }

        nodes.sort_by_key(|&(_, votes, is_host)| std::cmp::Reverse((votes, is_host)));
        nodes
            .into_iter()
            .map(|(name, ..)| Element::Node(name.clone()))
            .collect()
    }
}

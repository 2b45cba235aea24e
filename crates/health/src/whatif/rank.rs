//! The simulator's interface for ranking risks.

use super::failure::FailureMode;
use super::{Outcome, Rank, WhatIf};
use crate::element::Element;
use crate::purpose::Purpose;

/// A failure, identified by the index of its part in [`WhatIf::parts`].
pub(crate) type Known = (usize, FailureMode);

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
        self.unplaced_ports(|purpose| matches!(purpose, Purpose::Corosync(_)))
            .len()
    }

    /// Returns the members of the largest quorate membership, those with the most votes first.
    /// Among equals, the qdevice's host comes first.
    pub(crate) fn nodes_by_votes(&self) -> Vec<Element> {
        let quorate = self.present.memberships.iter();
        let quorate = quorate.filter(|it| it.quorate == Some(true));
        let members = quorate.max_by_key(|it| it.votes).map(|it| it.members);
        let votes = |place: &usize| {
            let id = self.present.ids.get(*place);
            id.and_then(|id| self.present.config.votes.get(id)).copied()
        };
        let is_host = |place: &usize| match &self.qdevice {
            Some(crate::topology::ServicePlace::Node(node)) => self.name(*place) == Some(node),
            _ => false,
        };
        let mut places: Vec<usize> = members.into_iter().flat_map(|it| it.iter()).collect();
        places.sort_by_key(|place| std::cmp::Reverse((votes(place), is_host(place))));
        let part = |place: usize| Some(Element::Node(self.name(place)?.clone()));
        places.into_iter().filter_map(part).collect()
    }
}

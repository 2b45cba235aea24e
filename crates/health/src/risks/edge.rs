//! The failure margin: the smallest number of failures that cost the cluster its quorum.
//!
//! A failed port, bond or bridge does no more harm than its failed node, so the search covers only
//! nodes and shared parts (switches, VLANs, networks, the qdevice). It tries every combination of a
//! few shared parts and adds nodes to it, those with the most votes first.

use std::fmt;

use facts::name::enumerated;
use facts::name_list::listed;
use facts::text::counted;

use crate::element::Element;
use crate::whatif::{FailureMode, Rank, WhatIf};

/// The maximum number of shared parts, such as switches, that the search lets fail together.
const MAX_SHARED: usize = 3;
/// The maximum number of shared parts, such as switches, that the search chooses from.
const MAX_TRIED: usize = 24;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailureMargin {
    /// The fewest failures that cost quorum. Zero if it is already lost, `None` if no failure of
    /// known parts costs it.
    pub failures: Option<usize>,
    /// The parts that would have to fail.
    pub parts: Vec<Element>,
    /// The same parts as people know them, with switches by name.
    pub names: Vec<String>,
    /// Whether `failures` is uncertain because it depends on something unknown, such as the switch
    /// behind a port.
    pub at_most: bool,
    /// The number of ports whose switch is unknown.
    pub unknown_ports: usize,
}

/// Formats the margin as sentences:
/// `Quorum survives the loss of any one node or switch. Losing switch a and switch b ends it.`
impl fmt::Display for FailureMargin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.failures {
            None => return f.write_str("No simulated failure costs quorum."),
            Some(0) if self.at_most => return f.write_str("The cluster might have no quorum."),
            Some(0) => return f.write_str("The cluster has no quorum."),
            Some(1) if self.at_most => f.write_str("Quorum might not survive one failure.")?,
            Some(1) => f.write_str("Quorum does not survive every single failure.")?,
            Some(2) => f.write_str("Quorum survives the loss of any one node or switch.")?,
            Some(count) => write!(
                f,
                "Quorum survives the loss of any {} nodes or switches.",
                count - 1
            )?,
        }

        let ends = if self.at_most { "might end" } else { "ends" };
        let parts = match self.names.len() {
            ..=3 => enumerated(&self.names),
            _ => listed(&self.names),
        };
        if !self.parts.contains(&Element::UnknownSwitches) {
            write!(f, " Losing {parts} {ends} it.")?;
        }
        if self.at_most && self.unknown_ports > 0 {
            let ports = counted(self.unknown_ports, "port");
            write!(f, " The switch is unknown for {ports}.")?;
        }
        Ok(())
    }
}

/// Computes the fewest failures that certainly cost quorum on all nodes. If a smaller set might do
/// so, returns that one and sets `at_most`.
pub fn edge(what_if: &mut WhatIf) -> FailureMargin {
    let unknown_ports = what_if.unknown_ports();
    let nodes = what_if.nodes_by_votes();
    let certain = search(what_if, &nodes, false);
    let possible = search(what_if, &nodes, true);
    let fewer = match (&certain, &possible) {
        (Some(certain), Some(possible)) => possible.len() < certain.len(),
        (None, Some(_)) => true,
        _ => false,
    };
    let found = if fewer { possible } else { certain };
    FailureMargin {
        failures: found.as_ref().map(Vec::len),
        names: found
            .iter()
            .flatten()
            .map(|part| what_if.name_of(part))
            .collect(),
        parts: found.unwrap_or_default(),
        at_most: fewer,
        unknown_ports,
    }
}

fn search(what_if: &mut WhatIf, nodes: &[Element], possibly: bool) -> Option<Vec<Element>> {
    let is_tried = |part: &&Element| match part {
        Element::Switch(_)
        | Element::SwitchLink(..)
        | Element::SiteVlan(_)
        | Element::Network(_)
        | Element::Qdevice => true,
        Element::LacpSystem(_) | Element::UnknownSwitches => possibly,
        _ => false,
    };
    let shared: Vec<Element> = what_if
        .parts()
        .filter(is_tried)
        .take(MAX_TRIED)
        .cloned()
        .collect();
    let mut best: Option<Vec<Element>> = None;
    let mut choices: Vec<Vec<Element>> = vec![Vec::new()];
    for _ in 0..=MAX_SHARED {
        let mut larger = Vec::new();
        let is_of_use =
            |choice: &Vec<Element>| best.as_ref().is_none_or(|best| choice.len() < best.len());
        choices.retain(is_of_use);
        for choice in choices {
            let room = best
                .as_ref()
                .map_or(nodes.len(), |best| best.len().saturating_sub(1));
            let room = room.checked_sub(choice.len());
            let upon = room.and_then(|room| fewest(what_if, &choice, nodes, room, possibly));
            if let Some(many) = upon {
                best = Some(
                    choice
                        .iter()
                        .chain(nodes.iter().take(many))
                        .cloned()
                        .collect(),
                );
            }
            let last = choice
                .last()
                .and_then(|last| shared.iter().position(|it| it == last));
            let next = last.map_or(0, |last| last + 1);
            let grown = shared.iter().skip(next);
            larger
                .extend(grown.map(|part| [choice.as_slice(), std::slice::from_ref(part)].concat()));
        }
        choices = larger;
    }
    best
}

/// Returns how many nodes, up to `room`, must fail in addition to `choice` to cost quorum.
///
/// A binary search works, because losing more nodes never restores quorum.
fn fewest(
    what_if: &mut WhatIf,
    choice: &[Element],
    nodes: &[Element],
    room: usize,
    possibly: bool,
) -> Option<usize> {
    let mut costs = |many: usize| {
        let parts = choice.iter().chain(nodes.iter().take(many));
        let failed = parts.filter_map(|part| Some((what_if.id_of(part)?, FailureMode::Dark)));
        let failed: Vec<_> = failed.collect();
        let (worst, rank) = what_if.rank_of(&failed);
        let is_lost = rank == Rank::QuorumLostEverywhere;
        is_lost || possibly && worst == Rank::QuorumLostEverywhere
    };
    let room = room.min(nodes.len());
    if !costs(room) {
        return None;
    }
    let (mut enough, mut too_few) = (room, None);
    loop {
        let low = too_few.map_or(0, |few: usize| few + 1);
        if low >= enough {
            return Some(enough);
        }
        let middle = low.midpoint(enough);
        if costs(middle) {
            enough = middle;
        } else {
            too_few = Some(middle);
        }
    }
}

//! The failure margin: the smallest number of failures that cost the cluster its quorum.
//!
//! A failed port, bond or bridge does no more harm than its failed node, so the search covers only
//! nodes and shared parts (switches, VLANs, networks, the qdevice). It tries every combination of a
//! few shared parts and adds nodes to it, those with the most votes first.

use std::fmt;

use facts::name::enumerated;
use facts::name::list::listed;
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
pub fn failure_margin(what_if: &mut WhatIf) -> FailureMargin {
    let unknown_ports = what_if.unknown_ports();
    let nodes = what_if.nodes_by_votes();
    let certain = smallest_quorum_breaking_set(what_if, &nodes, false);
    let possible = smallest_quorum_breaking_set(what_if, &nodes, true);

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

/// Returns the smallest set of parts whose failure costs quorum. With `possibly`, it is enough that
/// it might.
fn smallest_quorum_breaking_set(
    what_if: &mut WhatIf,
    nodes: &[Element],
    possibly: bool,
) -> Option<Vec<Element>> {
    let shared: Vec<Element> = what_if
        .parts()
        .filter(|part| is_shared_part(part, possibly))
        .take(MAX_TRIED)
        .cloned()
        .collect();

    let mut best: Option<Vec<Element>> = None;
    let mut choices: Vec<Vec<Element>> = vec![Vec::new()];
    for _ in 0..=MAX_SHARED {
        if let Some(best) = &best {
            choices.retain(|choice| choice.len() < best.len());
        }

        let mut larger = Vec::new();
        for choice in choices {
            // Only a smaller set than the best one is of use.
            let max_parts = match &best {
                Some(best) => best.len().saturating_sub(1),
                None => nodes.len(),
            };
            if let Some(max_nodes) = max_parts.checked_sub(choice.len())
                && let Some(count) =
                    fewest_nodes_to_lose_quorum(what_if, &choice, nodes, max_nodes, possibly)
            {
                let parts = choice.iter().chain(nodes.iter().take(count));
                best = Some(parts.cloned().collect());
            }
            larger.extend(extended_choices(&choice, &shared));
        }
        choices = larger;
    }
    best
}

/// Whether several nodes depend on the part. Parts that only might be a single device count if
/// `possibly` is set.
fn is_shared_part(part: &Element, possibly: bool) -> bool {
    match part {
        Element::Switch(_)
        | Element::SwitchLink(..)
        | Element::SiteVlan(_)
        | Element::Network(_)
        | Element::Qdevice => true,
        Element::LacpSystem(_) | Element::UnknownSwitches => possibly,
        _ => false,
    }
}

/// Extends `choice` by each of the `shared` parts that come after its last one.
fn extended_choices(choice: &[Element], shared: &[Element]) -> Vec<Vec<Element>> {
    let last = shared.iter().position(|part| Some(part) == choice.last());
    let later = shared.iter().skip(last.map_or(0, |last| last + 1));
    later
        .map(|part| [choice, std::slice::from_ref(part)].concat())
        .collect()
}

/// Returns how many nodes, up to `max_nodes`, must fail in addition to `choice` to cost quorum.
///
/// A binary search works, because losing more nodes never restores quorum.
fn fewest_nodes_to_lose_quorum(
    what_if: &mut WhatIf,
    choice: &[Element],
    nodes: &[Element],
    max_nodes: usize,
    possibly: bool,
) -> Option<usize> {
    let mut is_enough = |count: usize| {
        let parts = choice.iter().chain(nodes.iter().take(count));
        costs_quorum(what_if, parts, possibly)
    };

    let (mut low, mut high) = (0_usize, max_nodes.min(nodes.len()));
    if !is_enough(high) {
        return None;
    }
    while low < high {
        let middle = low.midpoint(high);
        if is_enough(middle) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    Some(high)
}

/// Whether the failure of all `parts` ends quorum on every node. With `possibly`, it is enough that
/// it might.
fn costs_quorum<'a>(
    what_if: &mut WhatIf,
    parts: impl Iterator<Item = &'a Element>,
    possibly: bool,
) -> bool {
    let ids = parts.filter_map(|part| what_if.id_of(part));
    let failed = Vec::from_iter(ids.map(|id| (id, FailureMode::Down)));

    let (worst, certain) = what_if.rank_of(&failed);
    certain == Rank::QuorumLostEverywhere || (possibly && worst == Rank::QuorumLostEverywhere)
}

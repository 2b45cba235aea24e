//! Simulates the failure of each node, switch, cable, storage and QDevice, and computes the failure
//! margin.

mod edge;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use crate::element::Element;
use crate::element::purpose;
use crate::whatif::{FailureMode, Outcome, WhatIf};

pub use edge::{FailureMargin, failure_margin};

/// The limit of a simulation in which the switch behind some port is unknown.
pub const UNKNOWN_SWITCHES: &str =
    "whether one switch carries everything (install lldpd on every node)";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Risks {
    /// The simulated failures with their consequences, the worst for the cluster first.
    pub risks: Vec<Outcome>,
    /// The number of single failures and pairs that were simulated.
    pub simulated: usize,
    /// The things that no simulation can tell, each as a noun phrase.
    pub not_checked: Vec<String>,
}

/// How many simultaneous failures to simulate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Depth {
    Singles,
    Pairs,
}

/// Simulates every single failure and, if requested, every pair. A pair is reported only if it is
/// worse than each of its failures alone.
pub fn risks(what_if: &mut WhatIf, depth: Depth) -> Risks {
    let mut all = Risks {
        risks: Vec::new(),
        simulated: 0,
        not_checked: [what_if.never_checked(None), what_if.not_checked(&[])].concat(),
    };
    if what_if.has_unknown_switches() {
        all.not_checked.push(UNKNOWN_SWITCHES.to_owned());
    }

    let mut parts = Vec::from_iter(what_if.parts().cloned().enumerate());
    parts.retain(|(_, part)| what_if.can_break(part));

    let (mut singles, mut unplaced) = (Vec::new(), BTreeSet::new());
    for (id, part) in parts {
        let mut outcome = what_if.outcome_of(&[(id, FailureMode::Down)]);
        let rank = (outcome.worst, outcome.rank);
        singles.push((id, rank));
        all.simulated += 1;

        // Each part is listed once, with its worse way to fail.
        if matches!(part, Element::Iface(..) | Element::Switch(_)) {
            all.simulated += 1;
            if what_if.rank_of(&[(id, FailureMode::Mute)]) > rank {
                outcome = what_if.outcome_of(&[(id, FailureMode::Mute)]);
            }
        }
        all.risks.push(outcome);

        if let Some(servers) = what_if.unplaced_servers(&[(id, FailureMode::Down)]) {
            unplaced.extend(servers.losses.into_iter().map(|loss| loss.purpose));
        }
    }
    if !unplaced.is_empty() {
        let purposes = purpose::listed(&unplaced);
        all.not_checked.push(format!("the switch of {purposes}"));
    }

    if depth == Depth::Pairs {
        for (index, &(id, alone)) in singles.iter().enumerate() {
            for &(other, other_alone) in singles.iter().skip(index + 1) {
                let pair = [(id, FailureMode::Down), (other, FailureMode::Down)];
                all.simulated += 1;
                if what_if.rank_of(&pair) > alone.max(other_alone) {
                    all.risks.push(what_if.outcome_of(&pair));
                }
            }
        }
    }

    all.risks
        .sort_by_key(|risk| std::cmp::Reverse((risk.worst, risk.rank)));
    all
}

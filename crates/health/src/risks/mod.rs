//! Simulates and ranks all failures, and computes the failure margin.
//!
//! Ports with an unknown switch fail one by one, and also together as if they shared one switch.

mod edge;
#[cfg(test)]
mod tests;

use crate::element::Element;
use crate::whatif::{FailureMode, Risk, WhatIf};

pub use edge::{FailureMargin, edge};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Risks {
    /// The simulated failures with their consequences, worst first.
    pub risks: Vec<Risk>,
    pub singles_played: usize,
    pub pairs_played: usize,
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
    let can_be_mute = |part: &Element| matches!(part, Element::Iface(..) | Element::Switch(_));
    let mutes: Vec<bool> = what_if.parts().map(can_be_mute).collect();
    let mut ranks = Vec::new();
    let mut all = Risks {
        risks: Vec::new(),
        singles_played: 0,
        pairs_played: 0,
        not_checked: what_if.not_checked(None),
    };
    for (id, can_be_mute) in mutes.iter().enumerate() {
        let dark = what_if.risk(&[(id, FailureMode::Dark)]);
        let rank = (dark.worst, dark.rank);
        all.singles_played += 1;
        all.risks.push(dark);
        ranks.push(rank);
        if *can_be_mute {
            all.singles_played += 1;
            if what_if.rank_of(&[(id, FailureMode::Mute)]) > rank {
                all.risks.push(what_if.risk(&[(id, FailureMode::Mute)]));
            }
        }
    }
    if depth == Depth::Pairs {
        for (id, alone) in ranks.iter().enumerate() {
            for (other, other_alone) in ranks.iter().enumerate().skip(id + 1) {
                let pair = [(id, FailureMode::Dark), (other, FailureMode::Dark)];
                all.pairs_played += 1;
                if what_if.rank_of(&pair) > *alone.max(other_alone) {
                    all.risks.push(what_if.risk(&pair));
                }
            }
        }
    }
    let order = |risk: &Risk| {
        (
            std::cmp::Reverse((risk.worst, risk.rank)),
            risk.failures.len(),
        )
    };
    all.risks.sort_by_key(order);
    all
}

//! Answers as the JSON that the terminal prints with `--json` and the page's API gives: one shape for both. What the collector writes as
//! JSON itself (verdicts, leases, silences) is in the messages.

mod incidents;
mod risks;
mod status;

pub use incidents::{IncidentsJson, incidents};
pub use risks::{RisksJson, risks};
pub use status::{StatusJson, status};

use serde::Serialize;

use crate::v1::{Rank, Severity};

/// One object in one line.
pub fn to_line(answer: &impl Serialize) -> String {
    // Plain numbers, words and lists: there is nothing in it that JSON could not hold.
    let line = serde_json::to_string(answer);
    line.unwrap_or_else(|error| format!("{{\"error\": \"{error}\"}}")) + "\n"
}

/// A severity that this program does not know is no small one.
pub fn severity(severity: Severity) -> &'static str {
    match severity {
        Severity::Unspecified => "unknown",
        Severity::Info => "info",
        Severity::Warning => "warning",
        Severity::Critical => "critical",
    }
}

pub fn rank(rank: Rank) -> &'static str {
    match rank {
        Rank::Unspecified => "unknown",
        Rank::Nothing => "nothing",
        Rank::RedundancyLost => "redundancy lost",
        Rank::NoMargin => "no margin",
        Rank::QuorumLostForSome => "quorum lost for some",
        Rank::Fencing => "fencing",
        Rank::QuorumLostEverywhere => "quorum lost everywhere",
    }
}

/// For people; in JSON it stays what it was.
pub fn rank_words(of: Rank) -> &'static str {
    match of {
        Rank::Unspecified => "unknown",
        Rank::Nothing => "nothing changes",
        Rank::RedundancyLost => "quorum holds, less redundancy",
        Rank::NoMargin => "quorum holds, no vote to spare",
        Rank::QuorumLostForSome => "some nodes lose quorum",
        Rank::Fencing => "HA fences nodes",
        Rank::QuorumLostEverywhere => "all nodes lose quorum",
    }
}

/// `quorum holds, no vote to spare; at worst, HA fences nodes`
pub fn ranks(certain: Rank, worst: Rank) -> String {
    match certain == worst {
        true => rank_words(certain).to_owned(),
        false => format!("{}; at worst, {}", rank_words(certain), rank_words(worst)),
    }
}

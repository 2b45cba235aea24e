//! Output that all simulations share: the colour of a rank, and the limits of a simulation.

use anstyle::Style;
use proto::v1::Rank;

use crate::terminal::{self, BAD, DOUBTFUL, GOOD, PLAIN};

pub(super) fn style(rank: Rank) -> Style {
    match rank {
        Rank::Nothing => GOOD,
        Rank::RedundancyLost => PLAIN,
        Rank::NoMargin | Rank::GuestsRestart => DOUBTFUL,
        Rank::Unspecified
        | Rank::GuestsDown
        | Rank::NetworkLost
        | Rank::QuorumLostForSome
        | Rank::Fencing
        | Rank::QuorumLostEverywhere => BAD,
    }
}

/// Renders what a simulation cannot tell as one paragraph.
pub(super) fn render_not_checked(limits: &[String], width: Option<usize>) -> String {
    if limits.is_empty() {
        return String::new();
    }
    let line = format!("Not checked: {}.", terminal::escape(&limits.join("; ")));
    terminal::wrap(&line, 2, width)
}

//! The colour of a simulation's result.

use anstyle::Style;
use proto::v1::Rank;

use crate::terminal::{BAD, DOUBTFUL, GOOD, PLAIN};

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

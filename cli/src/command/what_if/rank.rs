//! The colour of a simulation's result.

use anstyle::Style;
use proto::v1::Rank;

use crate::render::terminal::{BAD, DOUBTFUL, GOOD, PLAIN};

pub(crate) fn style(rank: Rank) -> Style {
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

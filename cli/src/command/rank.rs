//! The colours for how severe a simulated failure is (its rank), in `what-if` and `risks`.

use anstyle::Style;
use proto::v1::Rank;

use crate::terminal::{BAD, DOUBTFUL, GOOD, PLAIN};

pub(super) fn style(rank: Rank) -> Style {
    match rank {
        Rank::Nothing => GOOD,
        Rank::RedundancyLost => PLAIN,
        Rank::NoMargin => DOUBTFUL,
        Rank::Unspecified
        | Rank::QuorumLostForSome
        | Rank::Fencing
        | Rank::QuorumLostEverywhere => BAD,
    }
}

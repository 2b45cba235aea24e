//! The words for the rank of a simulated failure.

use crate::v1;

impl v1::Rank {
    /// Returns the rank as text for display.
    pub fn label(self) -> &'static str {
        match self {
            Self::Unspecified => "unknown",
            Self::Nothing => "no known traffic is affected",
            Self::RedundancyLost => "quorum holds, less redundancy",
            Self::NoMargin => "quorum holds, no vote to spare",
            Self::GuestsRestart => "HA restarts guests on other nodes",
            Self::GuestsDown => "guests stay down",
            Self::NetworkLost => "a network or storage is lost",
            Self::QuorumLostForSome => "some nodes lose quorum",
            Self::Fencing => "HA fences nodes",
            Self::QuorumLostEverywhere => "all nodes lose quorum",
        }
    }

    /// Returns this rank's label, and the worst case if that differs. A mere loss of redundancy is
    /// then left out: `might stop the whole cluster`.
    pub fn label_with_worst(self, worst: Self) -> String {
        let risk = match worst {
            _ if worst == self => return self.label().to_owned(),
            Self::Unspecified | Self::Nothing => "the worst case is unknown",
            Self::RedundancyLost => "might cost redundancy",
            Self::NoMargin => "might leave no vote to spare",
            Self::GuestsRestart => "might restart guests",
            Self::GuestsDown => "might leave guests down",
            Self::NetworkLost => "might cost a network or storage",
            Self::QuorumLostForSome => "might cost some nodes their quorum",
            Self::Fencing => "might make HA fence nodes",
            Self::QuorumLostEverywhere => "might stop the whole cluster",
        };

        match self {
            Self::Nothing | Self::RedundancyLost => risk.to_owned(),
            _ => format!("{risk}; at best, {}", self.label()),
        }
    }
}

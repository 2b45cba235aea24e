//! The faults of corosync's quorum and membership.

use std::collections::BTreeMap;

use facts::name::NodeName;

use super::{Effect::*, ExitReason, Properties, Seen::*};
use crate::world::delay::Delay;
use crate::world::place::Place;

crate::rules! {
    QUORUM_LOST: "corosync-quorum-lost", Quorum, AtOnce, NeverExpected, BINDING, "quorum is back";
    TWO_QUORATE_PARTS: "corosync-two-quorate-parts", Quorum, AtOnce, NeverExpected, BINDING, "the split brain ended";
    MEMBERSHIP_STUCK: "corosync-membership-stuck", Quorum, AtOnce, NeverExpected, BINDING, "corosync has completed its membership";
    EXPECTED_LOWERED: "corosync-expected-lowered", Quorum, AtOnce, NeverExpected, BINDING, "expected votes match corosync.conf again";
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QuorumFault {
    Lost(QuorumLoss),
    /// Two quorate nodes have no member in common, so both halves write.
    Split {
        /// A node of each half, with the number of its members.
        halves: [(NodeName, usize); 2],
        /// Whether both have the votes that corosync asks for. A node that has just lost its peers
        /// can list itself alone, and still report the quorum of its previous membership.
        have_votes: bool,
    },
    /// Somebody ran `pvecm expected`, so a part of the cluster counts as the whole.
    Lowered {
        node: NodeName,
        expected: u32,
        listed: u32,
        /// Whether the node has quorum only for that reason.
        is_forced: bool,
    },
    /// On these nodes corosync began a membership with this journal line, and never completed it.
    /// Meanwhile it keeps reporting the old votes, but passes no message of pmxcfs.
    Stuck(Vec<(NodeName, String)>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumLoss {
    pub scope: LossScope,
    /// The partitions without quorum, each with the nodes that report it.
    pub partitions: BTreeMap<Partition, Vec<NodeName>>,
    /// Those of these nodes whose quorum does not count, because `pvecm expected` forced it.
    pub forced: Vec<NodeName>,
    /// The nodes of the cluster on which corosync has ended.
    pub stopped: Vec<NodeName>,
    pub exit_reason: Option<ExitReason>,
    /// Whether there is a QDevice, and it votes for none of these partitions.
    pub lacks_qdevice: bool,
    /// The places at which running nodes have lost their links to these partitions.
    pub cuts: Vec<Place>,
    /// The time in which a restart, a boot or a returning network could still explain it.
    pub delay: Delay,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LossScope {
    /// One partition has no quorum, but the rest of the cluster may have.
    Partition {
        /// The nodes whose corosync does not answer, if no other one reports quorum.
        unknown: Vec<NodeName>,
    },
    /// No partition has quorum.
    Cluster { down: Vec<NodeName> },
    /// Corosync has ended on the last nodes that could report the loss.
    Stopped { is_everywhere: bool },
}

/// A partition's members and votes, as reported by the nodes in it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    pub members: Vec<u32>,
    pub votes: Option<u32>,
    pub needed: Option<u32>,
}

impl QuorumLoss {
    pub fn reporters(&self) -> impl Iterator<Item = &NodeName> {
        self.partitions.values().flatten()
    }
}

impl QuorumFault {
    pub(super) fn properties(&self) -> Properties {
        let (rule, seen, delay) = match self {
            Self::Lost(loss) if loss.stopped.is_empty() => (QUORUM_LOST, Symptom, loss.delay),
            Self::Lost(loss) => (QUORUM_LOST, Cause, loss.delay),
            Self::Split { have_votes, .. } if !have_votes => {
                (TWO_QUORATE_PARTS, Cause, Delay::LASTING)
            }
            Self::Split { .. } => (TWO_QUORATE_PARTS, Cause, Delay::CONFIRM),
            // A node that is being added is in corosync.conf before corosync expects it.
            Self::Lowered { is_forced, .. } if !is_forced => {
                (EXPECTED_LOWERED, Cause, Delay::LASTING)
            }
            Self::Lowered { .. } => (EXPECTED_LOWERED, Cause, Delay::CONFIRM),
            Self::Stuck(_) => (MEMBERSHIP_STUCK, Cause, Delay::CONFIRM),
        };
        Properties::new(rule, seen, Breaks, delay)
    }
}

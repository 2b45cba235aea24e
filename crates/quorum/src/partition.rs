//! The quorum result for one partition. Its reason is a complete sentence, shared by the terminal,
//! the web page and alerts.

use std::fmt;

use crate::node_id::NodeId;

/// The reason why a partition is quorate or not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QuorumReason {
    Enough {
        votes: u32,
        of: u32,
        needed: u32,
        with_qdevice: u32,
    },
    TooFew {
        votes: u32,
        of: u32,
        needed: u32,
    },
    TwoNode {
        votes: u32,
        of: u32,
    },
    /// `wait_for_all` withholds quorum until all nodes have been seen. The votes may also be too
    /// few.
    WaitsForAll {
        votes: u32,
        of: u32,
        needed: u32,
    },
    /// The partition has exactly half of the votes, so the tie-breaker decides.
    Tie {
        votes: u32,
        of: u32,
        wins: bool,
    },
}

/// The alternate form (`{:#}`) has no semicolon, so it can be one clause of a longer sentence.
impl fmt::Display for QuorumReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if f.alternate() { ',' } else { ';' };
        match self {
            Self::Enough {
                votes,
                of,
                needed,
                with_qdevice: 0,
            }
            | Self::TooFew { votes, of, needed } => {
                write!(f, "{votes} of {of} votes, {needed} needed")
            }
            Self::Enough {
                votes,
                of,
                needed,
                with_qdevice,
            } => write!(
                f,
                "{votes} of {of} votes, {with_qdevice} of them the qdevice's, {needed} needed"
            ),
            Self::TwoNode { votes, of } => {
                write!(
                    f,
                    "{votes} of {of} votes{separator} two_node lets one be enough while at most two are there"
                )
            }
            Self::WaitsForAll { votes, of, needed } => {
                write!(f, "{votes} of {of} votes{separator} ")?;
                if votes < needed {
                    write!(f, "{needed} needed, and ")?;
                }
                write!(
                    f,
                    "wait_for_all holds it back until all {of} are there at once"
                )
            }
            Self::Tie { votes, of, wins } => {
                let lets = if *wins { "lets" } else { "does not let" };
                write!(
                    f,
                    "{votes} of {of} votes{separator} auto_tie_breaker {lets} this half keep quorum"
                )
            }
        }
    }
}

/// The votes and the quorum result of one partition after a simulated event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionVerdict {
    /// The members, sorted.
    pub nodes: Vec<NodeId>,
    /// The partition's votes, including the qdevice's if it votes for this partition.
    pub votes: u32,
    pub expected: u32,
    /// The votes needed for quorum.
    pub quorum: u32,
    /// True only if every node of the partition is quorate.
    pub quorate: bool,
    /// The nodes that disagree with the first node of the partition.
    pub dissenting: Vec<NodeId>,
    pub reason: QuorumReason,
}

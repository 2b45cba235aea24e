//! Events to simulate, and the error for impossible ones.

use std::collections::BTreeSet;

use crate::node_id::{NodeId, join};

/// Something that happens to a cluster.
///
/// # Examples
///
/// Events can be parsed from text. The syntax is described in [`crate::story`].
///
/// ```
/// use std::collections::BTreeSet;
///
/// use quorum::event::Event;
/// use quorum::node_id::NodeId;
///
/// let nodes = BTreeSet::from([NodeId::new(1)?, NodeId::new(3)?]);
/// assert_eq!("down 1,3".parse::<Event>()?, Event::Down(nodes));
/// assert!("down 0".parse::<Event>().is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// These nodes fail at the same time without notice: power loss, kernel crash or fencing.
    Down(BTreeSet<NodeId>),
    /// These nodes stop corosync cleanly, one after the other.
    Leave(BTreeSet<NodeId>),
    /// These nodes start, one after the other, and join the partition of the lowest running node.
    Up(BTreeSet<NodeId>),
    /// The network splits into these groups. Running nodes that are not listed stay together.
    Split(Vec<BTreeSet<NodeId>>),
    /// All partitions merge.
    Join,
    /// This node's membership re-forms with the same members, as after a lost token.
    Reform(NodeId),
    Qdevice(QdeviceState),
    /// `pvecm expected VOTES` is run on this node. It affects the whole partition.
    Expected {
        node: NodeId,
        votes: u32,
    },
    /// `wait_for_all` is cancelled manually on this node. It affects the whole partition.
    CancelWaitForAll {
        node: NodeId,
    },
    /// Corosync's `last_man_standing_window` timer expires without another node being lost.
    WindowPasses,
}

/// The behaviour of the qdevice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QdeviceState {
    /// The qdevice is missing, or unreachable from every node.
    Away,
    /// The qdevice votes according to its algorithm.
    Votes,
    /// Votes for exactly these nodes. Models an observed state, or another kind of device.
    VotesFor(BTreeSet<NodeId>),
}

/// An event that cannot happen to this cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ImpossibleEvent {
    #[error("there is no node {id} in the nodelist; it has {}", join(known, ", "))]
    UnknownNode { id: NodeId, known: Vec<NodeId> },
    #[error("node {id} appears in two groups of the split")]
    InTwoGroups { id: NodeId },
    #[error("there is no qdevice in the configuration")]
    NoQdevice,
    #[error(
        "node {node} refuses to expect {votes} votes: corosync takes nothing below the {total} votes that are \
         there, and nothing that would cost a quorate partition its quorum"
    )]
    ExpectedRefused {
        node: NodeId,
        votes: u32,
        total: u32,
    },
    #[error("node {node} is not running")]
    NotRunning { node: NodeId },
}

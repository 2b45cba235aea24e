//! The health of a node's clock, its replication, and corosync's next start.

use facts::report::{Facts as _, Family};

use super::{Health, State, Status};
use crate::cluster::FreshNode;
use crate::detect::rejoin::is_partly_unchecked;
use crate::fault::Kind;
use crate::world::input::Gap;

pub(super) fn clock_status(node: &FreshNode<'_>) -> Status {
    let Some(time) = node.time() else {
        return Status::unread(node, Family::Time);
    };

    let (state, words) = match time.synchronised {
        Some(true) => (State::Working, "it is synchronised"),
        Some(false) => return Status::without_evidence(),
        None => (State::Unknown, "no time service reports on it"),
    };
    Status::new(state, words)
}

/// Returns `Unknown` if the jobs or their state can be among the files that the node could not read.
pub(super) fn replication_status(node: &FreshNode<'_>) -> Status {
    match Gap::of(node, Family::Storage) {
        Some(gap) => Status::new(State::Unknown, gap.to_string()),
        None => Status::without_evidence(),
    }
}

impl Health<'_> {
    /// Judges whether the node would rejoin the cluster. A certain failure hides the lesser risks.
    pub(super) fn next_start_status(&self, node: &FreshNode<'_>) -> Status {
        for fault in self.faults() {
            if let Kind::Rejoin(rejoin) = &fault.kind
                && rejoin.is_certain
                && rejoin.risks.iter().any(|risk| risk.node == *node.name())
            {
                return Status::new(State::Broken, "the node would not rejoin");
            }
        }

        match is_partly_unchecked(&self.world, node) {
            true => Status::new(State::Unknown, "its files cannot be checked at present"),
            false => Status::without_evidence(),
        }
    }
}

//! A QDevice that casts no vote. The cluster looks complete, but has fewer votes.

use facts::name::NodeName;

use super::{Effect::*, Properties, Seen::*};
use crate::world::delay::Delay;

crate::rules! {
    QDEVICE_NOT_VOTING: "corosync-qdevice-not-voting", Votes, IfItLasts, Expected, BINDING, "it votes again";
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QdeviceFault {
    /// The nodes on which corosync-qdevice does not run.
    pub stopped: Vec<NodeName>,
    /// The nodes on which it runs, and gets no vote.
    pub unheard: Vec<NodeName>,
    pub votes_for_others: bool,
    /// Whether no node gets the vote, although a partition deserves it.
    pub is_server_down: bool,
    pub server: Option<String>,
    /// The time that corosync needs to drop a failed node.
    pub regrouping_ms: u64,
}

impl QdeviceFault {
    pub(super) fn properties(&self) -> Properties {
        let effect = match self.votes_for_others {
            true => Impairs,
            false => Breaks,
        };
        // If the QDevice fails with its host, its loss is noticed before the node's.
        let delay = Delay::SPREAD.after_timer(self.regrouping_ms);
        Properties::new(QDEVICE_NOT_VOTING, Symptom, effect, delay)
    }
}

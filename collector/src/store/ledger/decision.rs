//! The entries of a ledger, and the state that results from applying them in order.
//!
//! This module does no I/O, so every store and every reader computes the same state.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use alerts::alert::{self, Alerts};
use alerts::problem::{ProblemDetails, ProblemStep, ProblemTransition, Problems};
use facts::name::NodeName;
use judge::maintenance::record::{MaintenanceTransition, Maintenances};
use serde::{Deserialize, Serialize};

/// A ledger's version: the number of batches (`Decision`) appended so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision(pub u64);

impl Revision {
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The id of an appended batch. The writer chooses it, so that it can find the batch again if the
/// result of the append is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DecisionId {
    /// A random number that identifies the writing process.
    pub writer: u64,
    /// A counter of the batches from that process.
    pub number: u64,
}

/// The id of a spool, the file in which an agent buffers its events. Chosen at random when the file
/// is created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SpoolId(pub [u8; 16]);

/// One event, or a range of missing events. Node, spool and number identify it within the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TakenEvent {
    pub node: NodeName,
    pub spool: SpoolId,
    pub number: u64,
    /// The last event number covered. Equal to `number`, except for a range of missing events.
    pub last: u64,
    /// When the event was stored, by the collector's wall clock. Used for display and retention.
    pub kept_unix_ms: i64,
    /// The event, as a protobuf-encoded `quorate.v1.Event`.
    pub body: Vec<u8>,
}

/// One atomic ledger entry: a batch of events and of changes to problems, maintenances and alerts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    pub id: DecisionId,
    pub events: Vec<TakenEvent>,
    pub transitions: Vec<ProblemTransition>,
    pub maintenances: Vec<MaintenanceTransition>,
    /// The alert changes that result from the problem and maintenance changes in this batch.
    pub alerts: Vec<alert::AlertTransition>,
}

impl Decision {
    /// Whether the batch contains changes to problems, maintenances or alerts, and not only events.
    pub fn has_steps(&self) -> bool {
        !(self.transitions.is_empty() && self.maintenances.is_empty() && self.alerts.is_empty())
    }
}

/// The revision and id of a stored batch, without its contents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LedgerRecord {
    pub revision: Revision,
    pub epoch: u64,
    pub id: DecisionId,
}

/// A stored event and its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LedgerEvent {
    /// The position among the cluster's events. Starts at 1 and has no gaps.
    pub place: u64,
    pub event: TakenEvent,
}

/// A stored change to a problem, and its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LedgerStep {
    /// The position among the cluster's problem changes. Starts at 1; events are counted
    /// separately.
    pub place: u64,
    pub step: ProblemTransition,
    /// The change that opened the same fault.
    pub opening: ProblemTransition,
}

impl LedgerStep {
    /// The details that the fault opened with.
    pub fn opening_details(&self) -> Option<&ProblemDetails> {
        self.opening.step.details()
    }

    /// Whether the fault affects this node, either when it opened or after this change.
    pub fn is_about(&self, node: &NodeName) -> bool {
        [&self.opening.step, &self.step.step]
            .into_iter()
            .any(|step| match step {
                ProblemStep::Told { node: own, .. } | ProblemStep::Reset { node: own } => {
                    own == node
                }
                step => step
                    .details()
                    .is_some_and(|details| details.nodes.contains(node)),
            })
    }
}

/// The most spools (an agent's event files) tracked per node. An agent starts a new spool only if
/// it lost the old one, so an honest agent needs no more.
pub const MAX_SPOOLS: usize = 8;

/// A summary of the events stored from one spool (an agent's event file).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SpoolRow {
    /// All events up to this number are stored or were reported missing.
    pub up_to: u64,
    /// The number of real events, not counting ranges of missing ones.
    pub events: u64,
    /// The ledger position of the last event from this spool.
    pub last_place: u64,
}

/// A cluster's state after applying all entries of its ledger.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LedgerState {
    pub spools: BTreeMap<(NodeName, SpoolId), SpoolRow>,
    /// The ledger position of the last event.
    pub last_place: u64,
    /// The cluster's problems. They, the maintenances and the alerts are in an `Arc` because readers
    /// share them.
    pub problems: Arc<Problems>,
    pub maintenances: Arc<Maintenances>,
    pub alerts: Arc<Alerts>,
}

impl LedgerState {
    pub fn spool(&self, node: &NodeName, spool: SpoolId) -> SpoolRow {
        self.spools
            .get(&(node.clone(), spool))
            .copied()
            .unwrap_or_default()
    }

    pub(crate) fn spools_of(&self, node: &NodeName) -> impl Iterator<Item = (SpoolId, SpoolRow)> {
        let first = (node.clone(), SpoolId([0; 16]));
        let last = (node.clone(), SpoolId([u8::MAX; 16]));
        self.spools
            .range(first..=last)
            .map(|((_, spool), row)| (*spool, *row))
    }

    /// Applies the batch's changes to problems, maintenances and alerts.
    pub fn apply(&mut self, decision: &Decision) {
        if !decision.transitions.is_empty() {
            let problems = Arc::make_mut(&mut self.problems);
            for step in &decision.transitions {
                problems.apply(step);
            }
        }

        if !decision.maintenances.is_empty() {
            let maintenances = Arc::make_mut(&mut self.maintenances);
            for step in &decision.maintenances {
                maintenances.apply(step);
            }
        }

        if !decision.alerts.is_empty() {
            let alerts = Arc::make_mut(&mut self.alerts);
            for step in &decision.alerts {
                alerts.apply(step);
            }
        }
    }

    /// Records an event and returns its ledger position, or `None` for a duplicate.
    pub fn take(&mut self, event: &TakenEvent) -> Option<u64> {
        let row = self
            .spools
            .entry((event.node.clone(), event.spool))
            .or_default();
        let place = self.last_place.saturating_add(1);
        if !row.take(event, place) {
            return None;
        }
        self.last_place = place;
        self.forget_oldest_spool(&event.node);
        Some(place)
    }

    /// Drops the node's least recently used spool if the node has more than `MAX_SPOOLS`.
    fn forget_oldest_spool(&mut self, node: &NodeName) {
        if self.spools_of(node).count() <= MAX_SPOOLS {
            return;
        }

        let oldest = self
            .spools_of(node)
            .min_by_key(|(spool, row)| (row.last_place, *spool));
        if let Some((spool, _)) = oldest {
            self.spools.remove(&(node.clone(), spool));
        }
    }
}

impl SpoolRow {
    /// Records the event at `place` if it is new. Returns whether it was new.
    pub fn take(&mut self, event: &TakenEvent, place: u64) -> bool {
        let is_new = event.last > self.up_to;
        if is_new {
            self.up_to = event.last;
            self.events = self.events.saturating_add(event.real_event_count());
            self.last_place = place;
        }
        is_new
    }
}

impl TakenEvent {
    /// Returns 1 for a real event and 0 for a range of missing events.
    pub fn real_event_count(&self) -> u64 {
        use prost::Message as _;
        use proto::v1::event::Event as Kind;

        let event = proto::v1::Event::decode(self.body.as_slice()).unwrap_or_default();
        match event.event {
            Some(Kind::Missing(_) | Kind::Passed(_)) => 0,
            Some(Kind::JournalJson(_) | Kind::ChangeJson(_) | Kind::JournalGapJson(_)) | None => 1,
        }
    }
}

//! The contents of a ledger and the state that they add up to.
//!
//! This module does no I/O, so every store and every reader computes the same state.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use facts::name::NodeName;
use model::alert::{self, Alerts};
use model::incident::{IncidentDetails, IncidentStep, IncidentTransition, Incidents};
use model::lease::{self, Leases};

/// The number of decisions in a ledger, which is also the number of the last decision.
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

/// An id that the writer chooses, to recognize its own decision after an unknown outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DecisionId {
    /// A random number for one run of a writer.
    pub writer: u64,
    /// A counter within that run.
    pub number: u64,
}

/// The id of a spool, chosen at random when the spool is created.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SpoolId(pub [u8; 16]);

impl fmt::Display for SpoolId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for SpoolId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// One event, or a range of missing events. Node, spool and number identify it within the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TakenEvent {
    pub node: NodeName,
    pub spool: SpoolId,
    pub number: u64,
    /// Equal to `number`, except for a range of missing events, where it can be greater.
    pub last: u64,
    /// The collector's wall clock time, for display and retention.
    pub kept_unix_ms: i64,
    /// `quorate.v1.Event`, encoded.
    pub body: Vec<u8>,
}

/// Steps and events that are committed atomically.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    pub id: DecisionId,
    pub events: Vec<TakenEvent>,
    pub transitions: Vec<IncidentTransition>,
    pub leases: Vec<lease::LeaseTransition>,
    /// The alert steps that result from the other steps, committed together with them.
    pub alerts: Vec<alert::AlertTransition>,
}

impl Decision {
    /// Whether the decision contains anything other than events.
    pub fn has_steps(&self) -> bool {
        !(self.transitions.is_empty() && self.leases.is_empty() && self.alerts.is_empty())
    }
}

/// The position and id of a stored decision, without its contents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LedgerRecord {
    pub revision: Revision,
    pub epoch: u64,
    pub id: DecisionId,
}

/// A stored event and its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeptEvent {
    /// The position within the cluster. Starts at 1 and has no gaps.
    pub place: u64,
    pub event: TakenEvent,
}

/// A stored incident step and its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeptStep {
    /// The position within the cluster. Starts at 1; steps and events are counted separately.
    pub place: u64,
    pub step: IncidentTransition,
    /// The first step of the same incident.
    pub opening: IncidentTransition,
}

impl KeptStep {
    /// The details that the incident opened with.
    pub fn opening_details(&self) -> Option<&IncidentDetails> {
        match &self.opening.step {
            IncidentStep::Opened { said, .. } => Some(said),
            IncidentStep::Changed { .. }
            | IncidentStep::CameBack { .. }
            | IncidentStep::Under { .. }
            | IncidentStep::Closed { .. }
            | IncidentStep::Told { .. } => None,
        }
    }

    /// Whether the incident affected this node when it opened, or does at this step.
    pub fn is_about(&self, node: &NodeName) -> bool {
        let affects = |step: &IncidentStep| match step {
            IncidentStep::Opened { said, .. }
            | IncidentStep::Changed { said }
            | IncidentStep::CameBack { said } => said.nodes.contains(node),
            IncidentStep::Told { node: reporter, .. } => reporter == node,
            IncidentStep::Under { .. } | IncidentStep::Closed { .. } => false,
        };
        affects(&self.opening.step) || affects(&self.step.step)
    }
}

/// The most spools per node. An agent starts a new spool only if it lost the old one, so an honest
/// agent needs no more.
pub const MAX_SPOOLS: usize = 8;

/// A summary of the stored events of one spool.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SpoolRow {
    /// All events up to this number are stored or were reported missing.
    pub up_to: u64,
    /// The number of real events, not counting ranges of missing ones.
    pub events: u64,
    /// The place of the spool's last event.
    pub last_place: u64,
}

/// The sum of all decisions of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LedgerState {
    pub spools: BTreeMap<(NodeName, SpoolId), SpoolRow>,
    /// The place of the last event.
    pub last_place: u64,
    /// In an `Arc`, like the next two fields, because readers share it.
    pub incidents: Arc<Incidents>,
    pub leases: Arc<Leases>,
    pub alerts: Arc<Alerts>,
}

impl LedgerState {
    pub fn spool(&self, node: &NodeName, spool: SpoolId) -> SpoolRow {
        self.spools
            .get(&(node.clone(), spool))
            .copied()
            .unwrap_or_default()
    }

    /// Applies the decision's steps of incidents, leases and alerts.
    pub fn fold(&mut self, decision: &Decision) {
        if !decision.transitions.is_empty() {
            let incidents = Arc::make_mut(&mut self.incidents);
            let steps = decision.transitions.iter();
            steps.for_each(|step| incidents.fold(step));
        }
        if !decision.leases.is_empty() {
            let leases = Arc::make_mut(&mut self.leases);
            decision.leases.iter().for_each(|step| leases.fold(step));
        }
        if !decision.alerts.is_empty() {
            let alerts = Arc::make_mut(&mut self.alerts);
            decision.alerts.iter().for_each(|step| alerts.fold(step));
        }
    }

    /// Records an event and returns its place, or `None` for a duplicate.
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
        self.forget_spools(&event.node);
        Some(place)
    }

    /// Drops the node's least recently used spool if the node has more than `MAX_SPOOLS`.
    fn forget_spools(&mut self, node: &NodeName) {
        let first = (node.clone(), SpoolId([0; 16]));
        let of_node = || self.spools.range(first.clone()..);
        let of_node = || of_node().take_while(|((of, _), _)| of == node);
        if of_node().count() <= MAX_SPOOLS {
            return;
        }
        let oldest = of_node().min_by_key(|((_, spool), row)| (row.last_place, *spool));
        if let Some(oldest) = oldest.map(|(oldest, _)| oldest.clone()) {
            self.spools.remove(&oldest);
        }
    }
}

impl SpoolRow {
    /// Records the event at `place` if it is new. Returns whether it was new.
    pub fn take(&mut self, event: &TakenEvent, place: u64) -> bool {
        let is_new = event.last > self.up_to;
        if is_new {
            self.up_to = event.last;
            self.events = self.events.saturating_add(event.count());
            self.last_place = place;
        }
        is_new
    }
}

impl TakenEvent {
    /// Returns 1 for a real event and 0 for a range of missing events.
    pub fn count(&self) -> u64 {
        use prost::Message as _;
        use proto::v1::event::Event as Kind;

        let event = proto::v1::Event::decode(self.body.as_slice()).unwrap_or_default();
        match event.event {
            Some(Kind::Missing(_) | Kind::Passed(_)) => 0,
            Some(Kind::JournalJson(_) | Kind::ChangeJson(_) | Kind::JournalGapJson(_)) | None => 1,
        }
    }
}

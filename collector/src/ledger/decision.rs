//! What stands in a ledger, and what it adds up to. Pure: every store and every reader folds the same way.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use facts::name::NodeName;
use model::alert::{self, Alerts};
use model::incident::{IncidentDetails, IncidentStep, IncidentTransition, Incidents};
use model::lease::{self, Leases};

/// The number of decisions in a ledger, and of the last one.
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

/// Made by the writer; by it he knows his own decision again when he was not told what became of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DecisionId {
    /// Random, of one run of a writer.
    pub writer: u64,
    /// Counts up within it.
    pub number: u64,
}

/// A spool's own id, random when it was made.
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

/// One event, or a row of numbers that no event is left of. Its key is node, spool and number, within the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TakenEvent {
    pub node: NodeName,
    pub spool: SpoolId,
    pub number: u64,
    /// `number <= last`; more than `number` only of a row of missing ones.
    pub last: u64,
    /// The collector's wall clock, for people and for how long it is kept.
    pub kept_unix_ms: i64,
    /// `quorate.v1.Event`, encoded.
    pub body: Vec<u8>,
}

/// Steps and events that become true at once, or not at all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    pub id: DecisionId,
    pub events: Vec<TakenEvent>,
    pub transitions: Vec<IncidentTransition>,
    pub leases: Vec<lease::LeaseTransition>,
    /// What is owed because of them, in the same breath.
    pub alerts: Vec<alert::AlertTransition>,
}

impl Decision {
    /// Whether it holds more than events.
    pub fn has_steps(&self) -> bool {
        !(self.transitions.is_empty() && self.leases.is_empty() && self.alerts.is_empty())
    }
}

/// A decision in its place. The events' bodies are not repeated here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LedgerRecord {
    pub revision: Revision,
    pub epoch: u64,
    pub id: DecisionId,
}

/// An event in its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeptEvent {
    /// `1 <= place`; counts up by one within the cluster.
    pub place: u64,
    pub event: TakenEvent,
}

/// A step of an incident in its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeptStep {
    /// `1 <= place`; counts up within the cluster, apart from the places of events.
    pub place: u64,
    pub step: IncidentTransition,
    /// The first step of the same incident.
    pub opening: IncidentTransition,
}

impl KeptStep {
    /// What was said when it opened.
    pub fn opening_said(&self) -> Option<&IncidentDetails> {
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

/// Spools of one node. An agent begins a new one where the old one was lost: more are a liar's.
pub const MAX_SPOOLS: usize = 8;

/// The events of one spool that are kept.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SpoolRow {
    /// All events up to this number are kept, or were told to be missing.
    pub up_to: u64,
    /// How many of them are events, and not rows of missing ones.
    pub events: u64,
    /// The place of its last event.
    pub last_place: u64,
}

/// The sum of all decisions of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LedgerState {
    pub spools: BTreeMap<(NodeName, SpoolId), SpoolRow>,
    /// The place of the last event.
    pub last_place: u64,
    /// Shared with those who look at them.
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

    /// Takes what was decided about incidents, leases and alerts in.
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

    /// Takes an event in and says its place; `None` for one that is here already.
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

    /// Only those that told something last stay.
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
    /// Whether the event is new; its place is this one then.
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
    /// How many events it is: none for a row of missing ones.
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

//! Faults and incidents. A *fault* is one finding over time. An *incident* is what a person would
//! call one problem: all faults that carry the same number. Missing data never closes a fault.
//!
//! Only [`IncidentTransition`]s change [`Incidents`], and each [`Fault`] is stored as one record.
//! [`IncidentWatch`] decides the next transitions. Its state need not be persisted: after a restart
//! nothing is known about any node, so nothing closes.

mod cause;
mod cost;
mod group;
pub mod late;
mod past;
mod place;
mod resolve;
mod share;
mod summary;
mod touched;
pub(crate) mod wait;
mod watch;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use facts::journal::Meaning;
use facts::name::NodeName;
use facts::report::Family;
use health::cluster::RememberedValue;
use health::element::Element;
use judge::finding::prediction::Prediction;
use judge::finding::text::{Text, format_duration};
use judge::finding::{Finding, Severity};
use judge::rule::faults::LATE_HISTORY;
use judge::rule::{InMaintenance, RuleId, Urgency};

pub use cost::{Cost, Downtime, NodeRestart};
pub use group::FaultGroup;
pub use share::MAX_OPEN;
pub use summary::{Incident, Line};
pub use touched::Touched;
pub use wait::WINDOW_MS;
pub use watch::IncidentWatch;
pub(crate) use watch::OUTLIVES_MS;

/// An incident's sequence number within its cluster.
pub type Number = u64;
/// A fault's sequence number within its cluster. People never see it.
pub type FaultId = u64;

/// The lowest number and id that are used while the ledger cannot be read. They cannot collide with
/// stored ones, and storing them does not move the normal sequence.
pub const FIRST_PROVISIONAL: u64 = 1_000_000_000;

/// The number of closed faults that are still shown; the ledger has them all. Those that can still
/// come back are kept beyond this, up to [`MAX_RETURNING`].
pub const MAX_CLOSED: usize = 200;
/// A finding that returns within this time after its fault closed reopens that fault.
pub(crate) const RETURN_MS: i64 = 600_000;
/// The limit of closed faults that can still come back.
pub const MAX_RETURNING: usize = 2_000;
/// The limit of history lines per fault. The first and the newest are kept.
pub const MAX_LINES: usize = 50;

/// Whether `since` is less than `window_ms` before `now`. A time in the future is not: the clock was
/// set back, and a wait that began then must not last until the clock has caught up.
pub(crate) fn is_recent(since: i64, window_ms: i64, now: i64) -> bool {
    (0..window_ms).contains(&now.saturating_sub(since))
}

/// One decision about one fault. Times are the collector's wall clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncidentTransition {
    pub fault: FaultId,
    /// The fault's place after this step.
    pub place: Place,
    pub at_unix_ms: i64,
    pub step: IncidentStep,
}

/// The incident that a fault is part of, and why.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub incident: Number,
    pub role: Role,
    /// The fault that causes this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub under: Option<FaultId>,
}

impl Place {
    /// The place of the fault that opens an incident.
    pub fn first(incident: Number) -> Self {
        Self::new(incident, Role::First)
    }

    fn new(incident: Number, role: Role) -> Self {
        Self {
            incident,
            role,
            under: None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The fault opened the incident.
    First,
    /// The same problem as the first fault: its cause, its next stage, or a counterpart.
    Peer,
    /// An effect, or a fault that began during a cluster-wide one. It leaves the incident if it
    /// outlasts that.
    Attached,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IncidentStep {
    Opened {
        #[serde(deserialize_with = "judge::rule::deserialize")]
        rule: RuleId,
        subject: Element,
        said: IncidentDetails,
    },
    /// The fault is still open, and its details have changed.
    Changed { said: IncidentDetails },
    /// The fault was closed and reopens.
    CameBack { said: IncidentDetails },
    /// The fault has another place.
    Moved,
    /// The watchdog has reset an affected node, which has booted again.
    Reset { node: NodeName },
    Closed {
        why: CloseReason,
        /// The impact since the fault last opened.
        impact: Impact,
    },
    /// Records a journal event that a node reported late.
    Told {
        happened_unix_ms: i64,
        node: NodeName,
        what: Meaning,
        words: String,
    },
}

impl IncidentStep {
    /// Whether this step is about a closed fault.
    pub fn reopens(&self) -> bool {
        matches!(self, Self::CameBack { .. })
    }

    /// The details that this step stores, if any.
    pub fn details(&self) -> Option<&IncidentDetails> {
        match self {
            Self::Opened { said, .. } | Self::Changed { said } | Self::CameBack { said } => {
                Some(said)
            }
            Self::Moved | Self::Reset { .. } | Self::Closed { .. } | Self::Told { .. } => None,
        }
    }
}

/// The part of a finding that is stored with its fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncidentDetails {
    pub severity: Severity,
    pub text: Text,
    /// The text for when the fault is over: `switch sw-b is back`. If empty, `text` is used.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub recovery: String,
    /// The numbers that tell two faults of one subject apart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<u32>,
    /// The affected nodes.
    pub nodes: BTreeSet<NodeName>,
    /// The witnesses: the facts that must be read again before the fault can close. A fault without
    /// any is the collector's own record.
    pub rests_on: BTreeSet<(NodeName, Family)>,
    /// Whether the fault is a count of past events, which the collector loses in a restart.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_count: bool,
    /// The element that must work before the fault can close, if that is not its subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub element: Option<Element>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prediction: Option<Box<Prediction>>,
    /// The historical values that the rule compared with, such as a port's best speed. They are
    /// stored here because the collector loses its history on restart.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub recalls: BTreeSet<(NodeName, RememberedValue)>,
    #[serde(default)]
    pub touched: Touched,
    /// The time for which it was found at other places before, which counts towards its first message.
    #[serde(default)]
    pub head_start_ms: u64,
}

impl IncidentDetails {
    pub fn new(severity: Severity, text: impl Into<Text>) -> Self {
        Self::of(&Finding::new(severity, Element::Cluster, text), None)
    }

    /// Copies the stored part of a finding. `fault` is the one that it continues.
    fn of(finding: &Finding, fault: Option<&Fault>) -> Self {
        let mut touched = fault.map_or_else(Touched::default, |fault| fault.said.touched.clone());
        touched.add(finding);

        let mut rests_on = BTreeSet::from_iter(finding.other_inputs.iter().cloned());
        for seen in &finding.evidence {
            rests_on.insert((seen.node.clone(), seen.family));
        }

        Self {
            severity: finding.severity,
            text: finding.text.clone(),
            recovery: finding.recovery.clone(),
            values: finding.values.clone(),
            nodes: finding.nodes.clone(),
            rests_on,
            is_count: finding.last_event_ms.is_some(),
            element: finding.ends_with.clone(),
            prediction: finding.prediction.clone(),
            recalls: finding.recalls.clone(),
            touched,
            head_start_ms: fault.map_or(0, |fault| fault.said.head_start_ms),
        }
    }
}

/// The duration and the cost of one or more outages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Impact {
    /// The time for which the fault was present or could not be checked. It leaves out the healthy
    /// time during which the fault stayed open.
    pub lasted_ms: i64,
    #[serde(default, skip_serializing_if = "Cost::is_empty")]
    pub cost: Cost,
    /// What was still wrong with the element at the end: `pve-03/bond0 is degraded: eno2 is down`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub remains: String,
}

impl Impact {
    /// Adds the duration and the cost of a later outage.
    fn add(&mut self, later: &Self) {
        self.lasted_ms = self.lasted_ms.saturating_add(later.lasted_ms);
        self.cost.add(&later.cost);
        self.remains.clone_from(&later.remains);
    }

    /// `after 2 min: pve-02 was reset`, following the words for the end.
    pub fn describe(&self, end: &str) -> Text {
        let headline = format!("{end} after {}", format_duration(self.lasted_ms));
        Text::from_clauses(headline, self.cost.clauses()).and(&self.remains)
    }
}

/// One period in which a fault was open.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    pub opened_unix_ms: i64,
    pub closed_unix_ms: i64,
    pub impact: Impact,
}

/// The reason why a fault is over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CloseReason {
    /// The rule no longer finds the problem in fresh facts, and the element works.
    NotFoundAnyMore,
    /// The rule has long ceased to find the problem, but the element is degraded in another way.
    StillDegraded,
    /// None of the nodes that its evidence came from is part of the cluster any more.
    NodeGone,
    /// The fault reported late events, and no more are arriving.
    AllTold,
}

impl CloseReason {
    /// Describes the end in a line of history.
    pub(crate) fn describe(self, impact: &Impact) -> Text {
        let headline = match self {
            Self::NotFoundAnyMore => "over",
            Self::StillDegraded => "no longer found",
            Self::NodeGone => "over, because its node is not part of the cluster any more",
            Self::AllTold => "complete, as all late events have arrived",
        };
        Text::from_clauses(headline, impact.cost.clauses()).and(&impact.remains)
    }
}

/// One finding over time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    pub id: FaultId,
    pub place: Place,
    /// The place that the fault had before it was attached to another incident.
    pub former: Option<Place>,
    #[serde(deserialize_with = "judge::rule::deserialize")]
    pub rule: RuleId,
    pub subject: Element,
    pub said: IncidentDetails,
    pub opened_unix_ms: i64,
    /// `None` while the fault is open.
    pub closed_unix_ms: Option<i64>,
    pub close_reason: Option<CloseReason>,
    /// Whether the fault had a cause at any time since it last opened.
    pub was_effect: bool,
    /// The nodes that were reset since it last opened.
    pub resets: BTreeSet<NodeName>,
    /// The times at which the fault reopened, newest last.
    pub returns_unix_ms: VecDeque<i64>,
    /// The periods that are over, newest last. Beyond [`MAX_LINES`], the oldest are merged.
    pub outages: VecDeque<Outage>,
    pub lines: VecDeque<IncidentLine>,
    /// The summary of late events. Empty for all other faults.
    pub history: late::History,
}

/// One line of a fault's history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncidentLine {
    pub at_unix_ms: i64,
    /// The text of the line. It contains no names of people; the fault holds those separately.
    pub sentence: String,
}

impl Fault {
    pub fn is_open(&self) -> bool {
        self.closed_unix_ms.is_none()
    }

    /// Whether the fault is in this incident, or was until that became part of another one.
    pub fn is_part_of(&self, number: Number) -> bool {
        self.place.incident == number || self.former.is_some_and(|place| place.incident == number)
    }

    /// Whether the fault is in its incident only as an effect, or because it began during a
    /// cluster-wide fault.
    pub(crate) fn is_attached(&self) -> bool {
        self.place.role == Role::Attached
    }

    /// Whether the fault announces planned work.
    pub(crate) fn is_plan(&self) -> bool {
        self.rule.maintenance == InMaintenance::Plan
    }

    /// Whether the fault reports events that arrived late. It has no finding.
    pub(crate) fn is_history(&self) -> bool {
        self.rule == LATE_HISTORY
    }

    /// Whether this is a critical fault of the whole cluster.
    pub(crate) fn is_cluster_wide(&self) -> bool {
        is_cluster_wide(self.rule, &self.subject, self.said.severity)
    }

    /// Whether a loss of quorum or of nodes is enough to account for this fault: it is about corosync,
    /// pmxcfs, HA or the presence of a node.
    pub(crate) fn can_follow_from_lost_nodes(&self) -> bool {
        use Family::{Agent, Cmap, Corosync, Ha, Members};

        match self.subject {
            Element::Node(_) => {
                let mut families = self.said.rests_on.iter().map(|(_, family)| family);
                self.said.prediction.is_some()
                    || families.any(|family| [Agent, Cmap, Corosync, Ha, Members].contains(family))
            }
            Element::Cluster
            | Element::Margin
            | Element::Membership(_)
            | Element::Qdevice
            | Element::Network(_)
            | Element::Knet { .. }
            | Element::Pmxcfs(_)
            | Element::Ha
            | Element::Lrm(_)
            | Element::Agent(_) => true,
            _ => false,
        }
    }

    /// Whether `other` is this fault, or the same one on another node.
    pub(crate) fn is_same_or_counterpart(&self, other: &Self) -> bool {
        self.id == other.id
            || (self.rule == other.rule
                && self.place.incident == other.place.incident
                && self.subject.node().is_some()
                && self.subject != other.subject
                && self.subject.is_counterpart_of(&other.subject))
    }

    /// Whether the words of this fault also describe `other`. Those of closed faults only say that
    /// they are over.
    pub(crate) fn shares_line_with(&self, other: &Self) -> bool {
        let (own, others) = (&self.said, &other.said);
        let is_same_news = own.severity == others.severity
            && own.values == others.values
            && own.prediction.is_some() == others.prediction.is_some();

        self.is_same_or_counterpart(other)
            && self.is_open() == other.is_open()
            && (is_same_news || !self.is_open())
    }

    /// The key that orders faults from mild to bad: severity first, then urgency.
    pub(crate) fn rank(&self) -> (Severity, Urgency) {
        (self.said.severity, self.rule.urgency)
    }

    /// The current finding of an open fault.
    pub fn finding<'a>(&self, findings: &'a [Finding]) -> Option<&'a Finding> {
        let key = (self.rule, &self.subject);
        findings
            .iter()
            .find(|found| self.is_open() && found.key() == key)
    }

    /// The current text, which can be newer than the stored one.
    pub fn text<'a>(&'a self, findings: &'a [Finding]) -> &'a Text {
        self.finding(findings)
            .map_or(&self.said.text, |found| &found.text)
    }

    /// The time at which the fault opened or last reopened.
    pub fn since_unix_ms(&self) -> i64 {
        self.returns_unix_ms
            .back()
            .copied()
            .unwrap_or(self.opened_unix_ms)
    }

    /// The total impact of the outages that ended after the given time.
    pub fn impact_since(&self, unix_ms: i64) -> Impact {
        let mut total = Impact::default();
        for outage in &self.outages {
            // If the clock was set back, an outage ends before it began.
            if outage.closed_unix_ms > unix_ms || outage.opened_unix_ms >= unix_ms {
                total.add(&outage.impact);
            }
        }
        total
    }

    fn update_details(&mut self, at_unix_ms: i64, details: &IncidentDetails) {
        // Add no history line if only the evidence changed.
        if self.said.text != details.text {
            self.add_line(at_unix_ms, details.text.to_string());
        }
        self.said = details.clone();
    }

    /// Changes the fault's incident or cause. An attached fault remembers its former place, so that
    /// it can return there.
    fn move_to(&mut self, place: Place) {
        if place.role != Role::Attached {
            self.former = None;
        } else if !self.is_attached() {
            self.former = Some(Place::new(self.place.incident, self.place.role));
        }

        self.place = place;
        self.was_effect |= place.under.is_some();
    }

    /// Records the period that ends now. At the limit, the two oldest periods become one.
    fn add_outage(&mut self, closed_unix_ms: i64, impact: &Impact) {
        if self.outages.len() == MAX_LINES
            && let Some(second) = self.outages.remove(1)
            && let Some(first) = self.outages.front_mut()
        {
            first.closed_unix_ms = second.closed_unix_ms;
            first.impact.add(&second.impact);
        }

        self.outages.push_back(Outage {
            opened_unix_ms: self.since_unix_ms(),
            closed_unix_ms,
            impact: impact.clone(),
        });
    }

    /// Counts how often the fault reopened in the `window_ms` before `unix_ms`.
    pub fn returns_within(&self, window_ms: i64, unix_ms: i64) -> usize {
        let window = unix_ms.saturating_sub(window_ms)..=unix_ms;
        let returns = self.returns_unix_ms.iter();
        returns.filter(|at| window.contains(*at)).count()
    }

    /// Inserts a journal line that arrived late into the history, in chronological order.
    fn add_late_line(&mut self, node: &NodeName, what: &Meaning, at_unix_ms: i64, words: &str) {
        self.history.add(node, what, at_unix_ms);
        self.said.nodes.insert(node.clone());
        self.said.severity = self.history.severity();
        self.said.text = self.history.text();

        self.add_line(at_unix_ms, format!("{node}: {words}"));
        let lines = self.lines.make_contiguous();
        lines.sort_by_key(|line| line.at_unix_ms);
    }

    /// Appends a history line. At the limit, the second line is dropped, so that the first one
    /// stays.
    fn add_line(&mut self, at_unix_ms: i64, sentence: String) {
        if self.lines.len() == MAX_LINES {
            self.lines.remove(1);
        }
        self.lines.push_back(IncidentLine {
            at_unix_ms,
            sentence,
        });
    }
}

/// Whether a rule reports something that goes wrong now, unlike plans, weak points and late events.
fn is_acute(rule: RuleId) -> bool {
    rule.urgency > Urgency::WeakPoint
        && rule.maintenance != InMaintenance::Plan
        && rule != LATE_HISTORY
}

/// Whether these describe a critical, ongoing failure of the whole cluster, such as lost quorum.
fn is_cluster_wide(rule: RuleId, subject: &Element, severity: Severity) -> bool {
    *subject == Element::Cluster && severity == Severity::Critical && is_acute(rule)
}

/// All faults of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Incidents {
    last: Number,
    last_fault: FaultId,
    open: BTreeMap<FaultId, Fault>,
    closed: VecDeque<Fault>,
    /// The newest fault of each rule and subject.
    ids: BTreeMap<(RuleId, Element), FaultId>,
}

impl Incidents {
    /// Creates an empty set whose numbers and ids start after these.
    pub fn after(last: Number, last_fault: FaultId) -> Self {
        Self {
            last,
            last_fault,
            ..Self::default()
        }
    }

    /// Adds stored faults. The closed ones must come in the order in which they closed.
    #[must_use]
    pub fn with_faults(mut self, faults: impl IntoIterator<Item = Fault>) -> Self {
        for fault in faults {
            advance_sequence(&mut self.last, fault.place.incident);
            advance_sequence(&mut self.last_fault, fault.id);
            self.ids
                .insert((fault.rule, fault.subject.clone()), fault.id);
            match fault.closed_unix_ms {
                Some(at) => self.add_closed(fault, at),
                None => drop(self.open.insert(fault.id, fault)),
            }
        }
        self
    }

    /// The highest incident number assigned so far.
    pub fn last(&self) -> Number {
        self.last
    }

    /// The open faults, oldest first.
    pub fn open(&self) -> impl Iterator<Item = &Fault> {
        self.open.values()
    }

    /// The closed faults, newest last.
    pub fn closed(&self) -> impl Iterator<Item = &Fault> {
        self.closed.iter()
    }

    pub fn faults(&self) -> impl Iterator<Item = &Fault> {
        self.open().chain(self.closed())
    }

    pub fn get(&self, id: FaultId) -> Option<&Fault> {
        self.open
            .get(&id)
            .or_else(|| self.closed.iter().find(|fault| fault.id == id))
    }

    /// The historical values stored with all open faults, for
    /// [`health::cluster::Cluster::recall`].
    pub fn recalls(&self) -> impl Iterator<Item = &(NodeName, RememberedValue)> {
        self.open().flat_map(|open| &open.said.recalls)
    }

    /// The open faults that are direct effects of `cause`.
    pub fn under(&self, cause: FaultId) -> impl Iterator<Item = &Fault> {
        self.open()
            .filter(move |open| open.place.under == Some(cause))
    }

    /// The open or closed fault of this rule and subject.
    pub fn about(&self, rule: RuleId, subject: &Element) -> Option<&Fault> {
        let key = (rule, subject.clone());
        self.get(*self.ids.get(&key)?)
    }

    fn open_fault_for(&self, finding: &Finding) -> Option<&Fault> {
        let key = (finding.rule, finding.subject.clone());
        self.open.get(self.ids.get(&key)?)
    }

    /// Applies one transition. An invalid one, such as for an unknown fault, changes nothing.
    pub fn apply(&mut self, transition: &IncidentTransition) {
        let (id, at) = (transition.fault, transition.at_unix_ms);
        advance_sequence(&mut self.last, transition.place.incident);
        advance_sequence(&mut self.last_fault, id);

        match &transition.step {
            IncidentStep::Opened {
                rule,
                subject,
                said,
            } => self.open_fault(transition, *rule, subject, said),
            IncidentStep::CameBack { said } => self.reopen_fault(transition, said),
            IncidentStep::Closed { why, impact } => self.close_fault(id, at, *why, impact),
            IncidentStep::Changed { said } => {
                self.edit_open_fault(id, |fault| fault.update_details(at, said))
            }
            IncidentStep::Moved => {
                self.edit_open_fault(id, |fault| fault.move_to(transition.place))
            }
            IncidentStep::Reset { node } => self.edit_open_fault(id, |fault| {
                fault.resets.insert(node.clone());
                fault.add_line(at, format!("{node} was reset"));
            }),
            IncidentStep::Told {
                happened_unix_ms,
                node,
                what,
                words,
            } => self.edit_open_fault(id, |fault| {
                fault.add_late_line(node, what, *happened_unix_ms, words);
            }),
        }
    }

    fn edit_open_fault(&mut self, id: FaultId, change: impl FnOnce(&mut Fault)) {
        if let Some(fault) = self.open.get_mut(&id) {
            change(fault);
        }
    }

    fn open_fault(
        &mut self,
        transition: &IncidentTransition,
        rule: RuleId,
        subject: &Element,
        details: &IncidentDetails,
    ) {
        let (id, at) = (transition.fault, transition.at_unix_ms);
        let mut fault = Fault {
            id,
            place: transition.place,
            former: None,
            rule,
            subject: subject.clone(),
            said: details.clone(),
            opened_unix_ms: at,
            closed_unix_ms: None,
            close_reason: None,
            was_effect: transition.place.under.is_some(),
            resets: BTreeSet::new(),
            returns_unix_ms: VecDeque::new(),
            outages: VecDeque::new(),
            lines: VecDeque::new(),
            history: late::History::default(),
        };
        fault.add_line(at, details.text.to_string());

        self.ids.insert((rule, subject.clone()), id);
        self.open.insert(id, fault);
    }

    fn reopen_fault(&mut self, transition: &IncidentTransition, details: &IncidentDetails) {
        let (id, at) = (transition.fault, transition.at_unix_ms);
        let index = self.closed.iter().position(|fault| fault.id == id);
        let Some(mut fault) = index.and_then(|index| self.closed.remove(index)) else {
            return;
        };

        if fault.returns_unix_ms.len() == MAX_LINES {
            fault.returns_unix_ms.pop_front();
        }
        fault.returns_unix_ms.push_back(at);
        fault.closed_unix_ms = None;
        fault.close_reason = None;
        fault.was_effect = false;
        fault.move_to(transition.place);
        fault.said = details.clone();
        fault.add_line(at, format!("again: {}", details.text));
        self.open.insert(id, fault);
    }

    /// Moves a fault to the closed ones, and detaches its effects.
    fn close_fault(&mut self, id: FaultId, at: i64, why: CloseReason, impact: &Impact) {
        let Some(mut fault) = self.open.remove(&id) else {
            return;
        };

        let mut impact = impact.clone();
        impact.cost.add_resets(&std::mem::take(&mut fault.resets));
        fault.closed_unix_ms = Some(at);
        fault.close_reason = Some(why);
        fault.add_outage(at, &impact);
        fault.add_line(at, why.describe(&impact).to_string());

        for effect in self.open.values_mut() {
            effect.place.under.take_if(|cause| *cause == id);
        }

        self.add_closed(fault, at);
    }

    /// Adds a closed fault, and drops the oldest beyond the limit.
    fn add_closed(&mut self, fault: Fault, at: i64) {
        self.closed.push_back(fault);
        while self.closed.len() > MAX_CLOSED && self.can_drop_oldest(at) {
            if let Some(oldest) = self.closed.pop_front() {
                self.ids.retain(|_, id| *id != oldest.id);
            }
        }
    }

    /// Whether to drop the oldest closed fault: it can no longer come back, or there are too many.
    fn can_drop_oldest(&self, at: i64) -> bool {
        let closed_ms = self.closed.front().and_then(|oldest| oldest.closed_unix_ms);
        let is_expired = closed_ms.is_none_or(|ms| ms.saturating_add(RETURN_MS) <= at);
        is_expired || self.closed.len() > MAX_RETURNING
    }
}

/// Raises `last` to an id that was used. A provisional id does not move the normal sequence.
fn advance_sequence(last: &mut u64, used: u64) {
    if used < FIRST_PROVISIONAL || *last >= FIRST_PROVISIONAL {
        *last = used.max(*last);
    }
}

#[cfg(test)]
mod tests;

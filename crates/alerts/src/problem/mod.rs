//! Findings and problems. A *finding* is one finding over time. A *problem* is what a person would
//! call one problem: all findings that carry the same number. Missing data never closes a finding.
//!
//! Only [`ProblemTransition`]s change [`Problems`], and each [`FindingRecord`] is stored as one record.
//! [`ProblemWatch`] decides the next transitions. Its state need not be persisted: after a restart
//! nothing is known about any node, so nothing closes.

mod assignment;
mod cause;
mod cost;
mod group;
pub mod late;
mod past;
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
use health::words::News;
use judge::finding::Prediction;
use judge::finding::{Finding, Severity};
use judge::rule::names::LATE_HISTORY;
use judge::rule::{InMaintenance, RuleId, Urgency};

pub use cost::{Cost, Downtime, NodeRestart};
pub use group::RecordGroup;
pub use share::MAX_OPEN;
pub use summary::{Line, Problem};
pub use touched::Touched;
pub use wait::WINDOW_MS;
pub(crate) use watch::OUTLIVES_MS;
pub use watch::ProblemWatch;

/// A problem's sequence number within its cluster.
pub type Number = u64;
/// A finding's sequence number within its cluster. People never see it.
pub type RecordId = u64;

/// The lowest number and id that are used while the ledger cannot be read. They cannot collide with
/// stored ones, and storing them does not move the normal sequence.
pub const FIRST_PROVISIONAL: u64 = 1_000_000_000;

/// The number of closed findings that are still shown; the ledger has them all. Those that can still
/// come back are kept beyond this, up to [`MAX_RETURNING`].
pub const MAX_CLOSED: usize = 200;
/// A finding that returns within this time after it closed is reopened, and keeps its problem. Two
/// outages eight minutes apart are thus one problem (scenario `quorum-lost-twice`). The number is a
/// judgement.
pub(crate) const RETURN_MS: i64 = 600_000;
/// The limit of closed findings that can still come back.
pub const MAX_RETURNING: usize = 2_000;
/// The limit of history lines per finding. The first and the newest are kept.
pub const MAX_LINES: usize = 50;

/// Whether `since` is less than `window_ms` before `now`. A time in the future is not: the clock was
/// set back, and a wait that began then must not last until the clock has caught up.
pub(crate) fn is_recent(since: i64, window_ms: i64, now: i64) -> bool {
    (0..window_ms).contains(&now.saturating_sub(since))
}

/// One decision about one finding. Times are the collector's wall clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProblemTransition {
    #[serde(alias = "fault")]
    pub record: RecordId,
    /// The finding's assignment after this step.
    #[serde(rename = "place")]
    pub assignment: Assignment,
    pub at_unix_ms: i64,
    pub step: ProblemStep,
}

/// The problem that a finding is part of, and why.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    #[serde(alias = "incident")]
    pub problem: Number,
    pub role: Role,
    /// The finding that causes this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub under: Option<RecordId>,
}

impl Assignment {
    /// The assignment of the finding that opens a problem.
    pub fn first(problem: Number) -> Self {
        Self::new(problem, Role::First)
    }

    fn new(problem: Number, role: Role) -> Self {
        Self {
            problem,
            role,
            under: None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The finding opened the problem.
    First,
    /// The same problem as the first finding: its cause, its next stage, or a counterpart.
    Peer,
    /// An effect, or a finding that began during a cluster-wide one. It leaves the problem if it
    /// outlasts that.
    Attached,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemStep {
    Opened {
        #[serde(deserialize_with = "judge::rule::deserialize")]
        rule: RuleId,
        subject: Element,
        #[serde(rename = "said")]
        details: ProblemDetails,
    },
    /// The finding is still open, and its details have changed.
    Changed {
        #[serde(rename = "said")]
        details: ProblemDetails,
    },
    /// The finding was closed and reopens.
    CameBack {
        #[serde(rename = "said")]
        details: ProblemDetails,
    },
    /// The finding has another assignment.
    Moved,
    /// The watchdog has reset an affected node, which has booted again.
    Reset { node: NodeName },
    Closed {
        why: CloseReason,
        /// The impact since the finding last opened.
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

impl ProblemStep {
    /// Whether this step is about a closed finding.
    pub fn reopens(&self) -> bool {
        matches!(self, Self::CameBack { .. })
    }

    /// The details that this step stores, if any.
    pub fn details(&self) -> Option<&ProblemDetails> {
        match self {
            Self::Opened { details, .. }
            | Self::Changed { details }
            | Self::CameBack { details } => Some(details),
            Self::Moved | Self::Reset { .. } | Self::Closed { .. } | Self::Told { .. } => None,
        }
    }
}

/// The part of a finding that is stored with its finding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProblemDetails {
    pub severity: Severity,
    #[serde(alias = "text")]
    pub news: News,
    /// The text for when the finding is over: `switch sw-b is back`. If empty, `news` is used.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub recovery: String,
    /// The numbers that tell two findings of one subject apart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<u32>,
    /// The affected nodes.
    pub nodes: BTreeSet<NodeName>,
    /// The witnesses: the facts that must be read again before the finding can close. A finding without
    /// any is the collector's own record.
    pub rests_on: BTreeSet<(NodeName, Family)>,
    /// Whether the finding is a count of past events, which the collector loses in a restart.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_count: bool,
    /// The element that must work before the finding can close, if that is not its subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub element: Option<Element>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prediction: Option<Box<Prediction>>,
    /// The historical values that the rule compared with, such as a port's best speed. They are
    /// stored here because the collector loses its history on restart.
    #[serde(
        rename = "recalls",
        default,
        skip_serializing_if = "BTreeSet::is_empty"
    )]
    pub remembered: BTreeSet<(NodeName, RememberedValue)>,
    #[serde(default)]
    pub touched: Touched,
    /// The time for which it had lasted when it opened, here or at other places. That counts towards its
    /// first message.
    #[serde(default)]
    pub head_start_ms: u64,
}

impl ProblemDetails {
    pub fn new(severity: Severity, news: impl Into<News>) -> Self {
        Self::of(&Finding::new(severity, Element::Cluster, news), None)
    }

    /// Copies the stored part of a finding. `record` is the one that it continues.
    fn of(finding: &Finding, record: Option<&FindingRecord>) -> Self {
        let mut touched =
            record.map_or_else(Touched::default, |record| record.details.touched.clone());
        touched.add(finding);

        let mut rests_on = BTreeSet::from_iter(finding.other_inputs.iter().cloned());
        for seen in &finding.evidence {
            rests_on.insert((seen.node.clone(), seen.family));
        }

        Self {
            severity: finding.severity,
            news: finding.news.clone(),
            recovery: finding.recovery.clone(),
            values: finding.values.clone(),
            nodes: finding.nodes.clone(),
            rests_on,
            is_count: finding.last_event_ms.is_some(),
            element: finding.ends_with.clone(),
            prediction: finding.prediction.clone(),
            remembered: finding.remembered.clone(),
            touched,
            head_start_ms: record.map_or(0, |record| record.details.head_start_ms),
        }
    }
}

/// The duration and the cost of one or more outages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Impact {
    /// The time for which the finding was present or could not be checked. It leaves out the healthy
    /// time during which the finding stayed open.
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

    /// Returns what it has cost, and what remains, as one line. It can be empty.
    pub fn aftermath(&self) -> String {
        let mut sentences = self.cost.sentences();
        sentences.extend(Some(self.remains.clone()).filter(|it| !it.is_empty()));
        sentences.join("; ")
    }
}

/// One period in which a finding was open.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    pub opened_unix_ms: i64,
    pub closed_unix_ms: i64,
    pub impact: Impact,
}

/// The reason why a finding is over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CloseReason {
    /// The rule no longer finds the problem in fresh facts, and the element works.
    NotFoundAnyMore,
    /// The rule has long ceased to find the problem, but the element is degraded in another way.
    StillDegraded,
    /// None of the nodes that its evidence came from is part of the cluster any more.
    NodeGone,
    /// The finding reported late events, and no more are arriving.
    AllTold,
}

impl CloseReason {
    /// Describes the end in a line of history.
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::NotFoundAnyMore => "over",
            Self::StillDegraded => "no longer found",
            Self::NodeGone => "over, because its node is not part of the cluster any more",
            Self::AllTold => "complete, as all late events have arrived",
        }
    }
}

/// One finding over time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindingRecord {
    pub id: RecordId,
    #[serde(rename = "place")]
    pub assignment: Assignment,
    /// The assignment that the finding had before it was attached to another problem.
    pub former: Option<Assignment>,
    #[serde(deserialize_with = "judge::rule::deserialize")]
    pub rule: RuleId,
    pub subject: Element,
    #[serde(rename = "said")]
    pub details: ProblemDetails,
    pub opened_unix_ms: i64,
    /// `None` while the finding is open.
    pub closed_unix_ms: Option<i64>,
    pub close_reason: Option<CloseReason>,
    /// Whether the finding had a cause at any time since it last opened.
    pub was_effect: bool,
    /// The nodes that were reset since it last opened.
    pub resets: BTreeSet<NodeName>,
    /// The times at which the finding reopened, newest last.
    pub returns_unix_ms: VecDeque<i64>,
    /// The periods that are over, newest last. Beyond [`MAX_LINES`], the oldest are merged.
    pub outages: VecDeque<Outage>,
    pub lines: VecDeque<ProblemLine>,
    /// The summary of late events. Empty for all other findings.
    pub history: late::History,
}

/// One line of a finding's history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProblemLine {
    pub at_unix_ms: i64,
    /// The text of the line. It contains no names of people; the finding holds those separately.
    pub sentence: String,
}

impl FindingRecord {
    pub fn is_open(&self) -> bool {
        self.closed_unix_ms.is_none()
    }

    /// Whether the finding is in this problem, or was until that became part of another one.
    pub fn is_part_of(&self, number: Number) -> bool {
        self.assignment.problem == number
            || self
                .former
                .is_some_and(|assignment| assignment.problem == number)
    }

    /// Whether the finding is in its problem only as an effect, or because it began during a
    /// cluster-wide finding.
    pub(crate) fn is_attached(&self) -> bool {
        self.assignment.role == Role::Attached
    }

    /// Whether the finding announces planned work.
    pub(crate) fn is_plan(&self) -> bool {
        self.rule.maintenance == InMaintenance::Plan
    }

    /// Whether the finding reports events that arrived late. It has no finding.
    pub(crate) fn is_history(&self) -> bool {
        self.rule == LATE_HISTORY
    }

    /// Whether this is a critical finding of the whole cluster.
    pub(crate) fn is_cluster_wide(&self) -> bool {
        is_cluster_wide(self.rule, &self.subject, self.details.severity)
    }

    /// Whether a loss of quorum or of nodes is enough to account for this finding: it is about corosync,
    /// pmxcfs, HA or the presence of a node.
    pub(crate) fn can_follow_from_lost_nodes(&self) -> bool {
        use Family::{Agent, Cmap, Corosync, Ha, Members};

        match self.subject {
            Element::Node(_) => {
                let mut families = self.details.rests_on.iter().map(|(_, family)| family);
                self.details.prediction.is_some()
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

    /// Whether `other` is this finding, or the same one on another node.
    pub(crate) fn is_same_or_counterpart(&self, other: &Self) -> bool {
        self.id == other.id
            || (self.rule == other.rule
                && self.assignment.problem == other.assignment.problem
                && self.subject.node().is_some()
                && self.subject != other.subject
                && self.subject.is_counterpart_of(&other.subject))
    }

    /// Whether the words of this finding also describe `other`. Those of closed findings only say that
    /// they are over.
    pub(crate) fn shares_line_with(&self, other: &Self) -> bool {
        let (own, others) = (&self.details, &other.details);
        let is_same_news = own.severity == others.severity
            && own.values == others.values
            && own.prediction.is_some() == others.prediction.is_some();

        self.is_same_or_counterpart(other)
            && self.is_open() == other.is_open()
            && (is_same_news || !self.is_open())
    }

    /// The key that orders findings from mild to bad: severity first, then urgency.
    pub(crate) fn rank(&self) -> (Severity, Urgency) {
        (self.details.severity, self.rule.urgency)
    }

    /// The current finding of an open finding.
    pub fn finding<'a>(&self, findings: &'a [Finding]) -> Option<&'a Finding> {
        let key = (self.rule, &self.subject);
        findings
            .iter()
            .find(|found| self.is_open() && found.key() == key)
    }

    /// The current news, which can be newer than the stored one.
    pub fn news<'a>(&'a self, findings: &'a [Finding]) -> &'a News {
        self.finding(findings)
            .map_or(&self.details.news, |found| &found.news)
    }

    /// The time at which the finding opened or last reopened.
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

    fn update_details(&mut self, at_unix_ms: i64, details: &ProblemDetails) {
        // Add no history line if only the evidence changed.
        if self.details.news != details.news {
            self.add_line(at_unix_ms, details.news.to_string());
        }
        self.details = details.clone();
    }

    /// Changes the finding's problem or cause. An attached finding remembers its former assignment, so that
    /// it can return there.
    fn move_to(&mut self, assignment: Assignment) {
        if assignment.role != Role::Attached {
            self.former = None;
        } else if !self.is_attached() {
            self.former = Some(Assignment::new(
                self.assignment.problem,
                self.assignment.role,
            ));
        }

        self.assignment = assignment;
        self.was_effect |= assignment.under.is_some();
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

    /// Counts how often the finding reopened in the `window_ms` before `unix_ms`.
    pub fn returns_within(&self, window_ms: i64, unix_ms: i64) -> usize {
        let window = unix_ms.saturating_sub(window_ms)..=unix_ms;
        let returns = self.returns_unix_ms.iter();
        returns.filter(|at| window.contains(*at)).count()
    }

    /// Inserts a journal line that arrived late into the history, in chronological order.
    fn add_late_line(&mut self, node: &NodeName, what: &Meaning, at_unix_ms: i64, words: &str) {
        self.history.add(node, what, at_unix_ms);
        self.details.nodes.insert(node.clone());
        self.details.news = self.history.news();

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
        self.lines.push_back(ProblemLine {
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

/// All findings of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Problems {
    last: Number,
    last_record: RecordId,
    open: BTreeMap<RecordId, FindingRecord>,
    closed: VecDeque<FindingRecord>,
    /// The newest finding of each rule and subject.
    ids: BTreeMap<(RuleId, Element), RecordId>,
}

impl Problems {
    /// Creates an empty set whose numbers and ids start after these.
    pub fn after(last: Number, last_record: RecordId) -> Self {
        Self {
            last,
            last_record,
            ..Self::default()
        }
    }

    /// Adds stored findings. The closed ones must come in the order in which they closed.
    #[must_use]
    pub fn with_records(mut self, records: impl IntoIterator<Item = FindingRecord>) -> Self {
        for record in records {
            advance_sequence(&mut self.last, record.assignment.problem);
            advance_sequence(&mut self.last_record, record.id);
            self.ids
                .insert((record.rule, record.subject.clone()), record.id);
            match record.closed_unix_ms {
                Some(at) => self.add_closed(record, at),
                None => drop(self.open.insert(record.id, record)),
            }
        }
        self
    }

    /// The highest problem number assigned so far.
    pub fn last(&self) -> Number {
        self.last
    }

    /// The open findings, oldest first.
    pub fn open(&self) -> impl Iterator<Item = &FindingRecord> {
        self.open.values()
    }

    /// The closed findings, newest last.
    pub fn closed(&self) -> impl Iterator<Item = &FindingRecord> {
        self.closed.iter()
    }

    pub fn records(&self) -> impl Iterator<Item = &FindingRecord> {
        self.open().chain(self.closed())
    }

    pub fn get(&self, id: RecordId) -> Option<&FindingRecord> {
        self.open
            .get(&id)
            .or_else(|| self.closed.iter().find(|record| record.id == id))
    }

    /// The historical values stored with all open findings, for
    /// [`health::cluster::Cluster::restore`].
    pub fn remembered(&self) -> impl Iterator<Item = &(NodeName, RememberedValue)> {
        self.open().flat_map(|open| &open.details.remembered)
    }

    /// The open findings that are direct effects of `cause`.
    pub fn under(&self, cause: RecordId) -> impl Iterator<Item = &FindingRecord> {
        self.open()
            .filter(move |open| open.assignment.under == Some(cause))
    }

    /// The open or closed finding of this rule and subject.
    pub fn about(&self, rule: RuleId, subject: &Element) -> Option<&FindingRecord> {
        let key = (rule, subject.clone());
        self.get(*self.ids.get(&key)?)
    }

    fn open_record_for(&self, finding: &Finding) -> Option<&FindingRecord> {
        let key = (finding.rule, finding.subject.clone());
        self.open.get(self.ids.get(&key)?)
    }

    /// Applies one transition. An invalid one, such as for an unknown finding, changes nothing.
    pub fn apply(&mut self, transition: &ProblemTransition) {
        let (id, at) = (transition.record, transition.at_unix_ms);
        advance_sequence(&mut self.last, transition.assignment.problem);
        advance_sequence(&mut self.last_record, id);

        match &transition.step {
            ProblemStep::Opened {
                rule,
                subject,
                details,
            } => self.open_record(transition, *rule, subject, details),
            ProblemStep::CameBack { details } => self.reopen_record(transition, details),
            ProblemStep::Closed { why, impact } => self.close_record(id, at, *why, impact),
            ProblemStep::Changed { details } => {
                self.edit_open_record(id, |record| record.update_details(at, details))
            }
            ProblemStep::Moved => {
                self.edit_open_record(id, |record| record.move_to(transition.assignment))
            }
            ProblemStep::Reset { node } => self.edit_open_record(id, |record| {
                record.resets.insert(node.clone());
                record.add_line(at, format!("{node} was reset"));
            }),
            ProblemStep::Told {
                happened_unix_ms,
                node,
                what,
                words,
            } => self.edit_open_record(id, |record| {
                record.add_late_line(node, what, *happened_unix_ms, words);
            }),
        }
    }

    fn edit_open_record(&mut self, id: RecordId, change: impl FnOnce(&mut FindingRecord)) {
        if let Some(record) = self.open.get_mut(&id) {
            change(record);
        }
    }

    fn open_record(
        &mut self,
        transition: &ProblemTransition,
        rule: RuleId,
        subject: &Element,
        details: &ProblemDetails,
    ) {
        let (id, at) = (transition.record, transition.at_unix_ms);
        let mut record = FindingRecord {
            id,
            assignment: transition.assignment,
            former: None,
            rule,
            subject: subject.clone(),
            details: details.clone(),
            opened_unix_ms: at,
            closed_unix_ms: None,
            close_reason: None,
            was_effect: transition.assignment.under.is_some(),
            resets: BTreeSet::new(),
            returns_unix_ms: VecDeque::new(),
            outages: VecDeque::new(),
            lines: VecDeque::new(),
            history: late::History::default(),
        };
        record.add_line(at, details.news.to_string());

        self.ids.insert((rule, subject.clone()), id);
        self.open.insert(id, record);
    }

    fn reopen_record(&mut self, transition: &ProblemTransition, details: &ProblemDetails) {
        let (id, at) = (transition.record, transition.at_unix_ms);
        let index = self.closed.iter().position(|record| record.id == id);
        let Some(mut record) = index.and_then(|index| self.closed.remove(index)) else {
            return;
        };

        if record.returns_unix_ms.len() == MAX_LINES {
            record.returns_unix_ms.pop_front();
        }
        record.returns_unix_ms.push_back(at);
        record.closed_unix_ms = None;
        record.close_reason = None;
        record.was_effect = false;
        record.move_to(transition.assignment);
        record.details = details.clone();
        record.add_line(at, format!("again: {}", details.news));
        self.open.insert(id, record);
    }

    /// Moves a finding to the closed ones, and detaches its effects.
    fn close_record(&mut self, id: RecordId, at: i64, why: CloseReason, impact: &Impact) {
        let Some(mut record) = self.open.remove(&id) else {
            return;
        };

        let mut impact = impact.clone();
        impact.cost.add_resets(&std::mem::take(&mut record.resets));
        record.closed_unix_ms = Some(at);
        record.close_reason = Some(why);
        record.add_outage(at, &impact);
        record.add_line(
            at,
            match impact.aftermath().as_str() {
                "" => why.describe().to_owned(),
                aftermath => format!("{}: {aftermath}", why.describe()),
            },
        );

        for effect in self.open.values_mut() {
            effect.assignment.under.take_if(|cause| *cause == id);
        }

        self.add_closed(record, at);
    }

    /// Adds a closed finding, and drops the oldest beyond the limit.
    fn add_closed(&mut self, record: FindingRecord, at: i64) {
        self.closed.push_back(record);
        while self.closed.len() > MAX_CLOSED && self.can_drop_oldest(at) {
            if let Some(oldest) = self.closed.pop_front() {
                self.ids.retain(|_, id| *id != oldest.id);
            }
        }
    }

    /// Whether to drop the oldest closed finding: it can no longer come back, or there are too many.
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

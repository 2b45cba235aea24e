//! Incidents, which track findings over time. An incident keeps its number across flaps and
//! collector restarts. Effects are grouped under their cause. Missing data never closes an
//! incident.
//!
//! The state is event-sourced: applying a list of [`IncidentTransition`]s deterministically builds
//! [`Incidents`]. [`IncidentWatch`] decides the next transitions. Its state need not be persisted:
//! after a restart nothing is known about any node, so nothing closes.

mod cause;
mod confirm;
mod cost;
mod group;
mod intermittent;
pub mod late;
mod past;
mod share;
mod watch;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use facts::journal::Meaning;
use facts::name::NodeName;
use facts::report::Family;
use health::cluster::RememberedValue;
use health::element::Element;
use judge::finding::Severity;
use judge::rule::RuleId;
use judge::text::{Text, lasting};

pub use cost::{Cost, Downtime, NodeRestart};
pub use group::IncidentGroup;
pub use share::MAX_OPEN;
pub use watch::{IncidentWatch, WINDOW_MS};

/// An incident's sequence number within its cluster.
pub type Number = u64;

/// The lowest number of an incident that opens while the ledger cannot be read. Such numbers cannot
/// collide with stored ones, and storing them does not move the normal sequence.
pub const FIRST_PROVISIONAL: Number = 1_000_000_000;

/// The number of closed incidents that are still shown; the ledger has them all. Those that can
/// still come back under their number are kept beyond this, up to [`MAX_RETURNING`].
pub const MAX_CLOSED: usize = 200;
/// A finding that returns within this time after its incident closed reopens that incident.
pub(crate) const RETURN_MS: i64 = 600_000;
/// The limit of closed incidents that can still come back under their number.
pub const MAX_RETURNING: usize = 2_000;
/// The limit of history lines per incident. The first and the newest are kept.
pub const MAX_LINES: usize = 50;

/// Whether `since` is less than `window_ms` before `now`. A time in the future is not: the clock was
/// set back, and a wait that began then must not last until the clock has caught up.
pub(crate) fn is_recent(since: i64, window_ms: i64, now: i64) -> bool {
    (0..window_ms).contains(&now.saturating_sub(since))
}

/// One decision about one incident. Times are the collector's wall clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncidentTransition {
    pub number: Number,
    pub at_unix_ms: i64,
    pub step: IncidentStep,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IncidentStep {
    Opened {
        rule: RuleId,
        subject: Element,
        said: IncidentDetails,
    },
    /// The incident is still open, and its details have changed.
    Changed { said: IncidentDetails },
    /// The incident was closed and reopens.
    CameBack { said: IncidentDetails },
    /// Sets or clears the incident's cause.
    Under { cause: Option<Number> },
    Closed {
        why: CloseReason,
        /// The impact since the incident last opened.
        #[serde(default)]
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

/// The part of a finding that is stored with its incident.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncidentDetails {
    pub severity: Severity,
    pub text: Text,
    /// The text for when the incident is over: `switch sw-b is back`. If empty, `text` is used.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub recovery: String,
    /// The affected nodes.
    pub nodes: BTreeSet<NodeName>,
    /// The facts that must be known before the incident can close.
    pub rests_on: BTreeSet<(NodeName, Family)>,
    /// Whether the incident can close once any one fact in `rests_on` is known, rather than all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_over_by_any: bool,
    /// The historical values that the rule compared with, such as a port's best speed. They are
    /// stored here because the collector loses its history on restart.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub recalls: BTreeSet<(NodeName, RememberedValue)>,
}

/// The duration and the cost of one or more outages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Impact {
    /// The time for which the fault was present or could not be checked. It leaves out the healthy
    /// time during which the incident stayed open.
    pub lasted_ms: i64,
    #[serde(default, skip_serializing_if = "Cost::is_empty")]
    pub cost: Cost,
}

impl Impact {
    fn add(&mut self, later: &Self) {
        self.lasted_ms = self.lasted_ms.saturating_add(later.lasted_ms);
        self.cost.add(&later.cost);
    }

    /// `after 2 min: pve-02 was reset`, following the words for the end.
    pub fn describe(&self, end: &str) -> Text {
        let headline = format!("{end} after {}", lasting(self.lasted_ms));
        Text::new(headline, self.cost.to_string())
    }
}

/// One period in which an incident was open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outage {
    pub opened_unix_ms: i64,
    pub closed_unix_ms: i64,
    pub impact: Impact,
}

/// The reason why an incident is over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CloseReason {
    /// All facts behind the incident were read again, and the rule no longer finds the problem.
    NotFoundAnyMore,
    /// None of the nodes that its evidence came from is part of the cluster any more.
    NodeGone,
    /// The incident reported late events, and no more are arriving.
    AllTold,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incident {
    pub number: Number,
    pub rule: RuleId,
    pub subject: Element,
    pub said: IncidentDetails,
    pub opened_unix_ms: i64,
    /// `None` while the incident is open.
    pub closed_unix_ms: Option<i64>,
    /// The incident that causes this one.
    pub under: Option<Number>,
    /// Whether the incident had a cause at any time since it last opened.
    pub was_effect: bool,
    /// The times at which the incident reopened, newest last.
    pub returns_unix_ms: VecDeque<i64>,
    /// The periods that are over, newest last. Beyond [`MAX_LINES`], the oldest are merged.
    pub outages: VecDeque<Outage>,
    pub lines: VecDeque<IncidentLine>,
    /// The summary of late events. Empty for all other incidents.
    pub history: late::History,
}

/// One line of an incident's history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncidentLine {
    pub at_unix_ms: i64,
    /// The text of the line. It contains no names of people; the incident holds those separately.
    pub sentence: String,
}

impl Incident {
    pub fn is_open(&self) -> bool {
        self.closed_unix_ms.is_none()
    }

    /// The time at which the incident opened or last reopened.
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

    /// Counts how often the incident reopened in the `window_ms` before `unix_ms`.
    pub fn returns_within(&self, window_ms: i64, unix_ms: i64) -> usize {
        let window = unix_ms.saturating_sub(window_ms)..=unix_ms;
        let returns = self.returns_unix_ms.iter();
        returns.filter(|at| window.contains(*at)).count()
    }

    /// Inserts a journal line that arrived late into the history, in chronological order.
    fn add_past_line(&mut self, node: &NodeName, what: &Meaning, at_unix_ms: i64, words: &str) {
        self.history.add(node, what, at_unix_ms);
        self.said.nodes.insert(node.clone());
        self.said.severity = self.history.severity();
        self.said.text = self.history.text();
        self.add_line(at_unix_ms, format!("{node}: {words}"));
        let lines = self.lines.make_contiguous();
        lines.sort_by_key(|line| line.at_unix_ms);
    }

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

/// All incidents of a cluster, built by applying [`IncidentTransition`]s in order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Incidents {
    last: Number,
    open: BTreeMap<Number, Incident>,
    closed: VecDeque<Incident>,
    numbers: BTreeMap<(RuleId, Element), Number>,
}

impl Incidents {
    /// Creates an empty set whose numbers start after `last`.
    pub fn behind(last: Number) -> Self {
        Self {
            last,
            ..Self::default()
        }
    }

    /// The highest incident number assigned so far.
    pub fn last(&self) -> Number {
        self.last
    }

    pub fn open(&self) -> impl Iterator<Item = &Incident> {
        self.open.values()
    }

    /// The closed incidents, newest last.
    pub fn closed(&self) -> impl Iterator<Item = &Incident> {
        self.closed.iter()
    }

    pub fn get(&self, number: Number) -> Option<&Incident> {
        let closed = || self.closed.iter().find(|over| over.number == number);
        self.open.get(&number).or_else(closed)
    }

    /// The historical values stored with all open incidents, for
    /// [`health::cluster::Cluster::recall`].
    pub fn recalls(&self) -> impl Iterator<Item = &(NodeName, RememberedValue)> {
        self.open().flat_map(|open| &open.said.recalls)
    }

    /// The open incidents that are direct effects of `cause`.
    pub fn under(&self, cause: Number) -> impl Iterator<Item = &Incident> {
        self.open().filter(move |open| open.under == Some(cause))
    }

    /// The open or closed incident of this rule and subject.
    pub fn about(&self, rule: RuleId, subject: &Element) -> Option<&Incident> {
        let key = (rule, subject.clone());
        self.get(*self.numbers.get(&key)?)
    }

    /// Applies one transition. An invalid one, such as for an unknown number, changes nothing.
    pub fn fold(&mut self, transition: &IncidentTransition) {
        let (number, at) = (transition.number, transition.at_unix_ms);
        match &transition.step {
            IncidentStep::Opened {
                rule,
                subject,
                said: details,
            } => self.opened(number, at, *rule, subject, details),
            IncidentStep::Changed { said: details } => {
                if let Some(open) = self.open.get_mut(&number) {
                    // Add no history line if only the evidence changed.
                    let is_news = open.said.text != details.text;
                    open.said = details.clone();
                    if is_news {
                        open.add_line(at, details.text.to_string());
                    }
                }
            }
            IncidentStep::CameBack { said: details } => self.came_back(number, at, details),
            IncidentStep::Under { cause } => {
                if let Some(open) = self.open.get_mut(&number) {
                    open.under = *cause;
                    open.was_effect |= cause.is_some();
                }
            }
            IncidentStep::Closed { why, impact } => self.closed_now(number, at, *why, impact),
            IncidentStep::Told {
                happened_unix_ms,
                node,
                what,
                words,
            } => {
                if let Some(open) = self.open.get_mut(&number) {
                    open.add_past_line(node, what, *happened_unix_ms, words);
                }
            }
        }
    }

    fn opened(
        &mut self,
        number: Number,
        at: i64,
        rule: RuleId,
        subject: &Element,
        details: &IncidentDetails,
    ) {
        if number < FIRST_PROVISIONAL || self.last >= FIRST_PROVISIONAL {
            self.last = self.last.max(number);
        }
        let mut incident = Incident {
            number,
            rule,
            subject: subject.clone(),
            said: details.clone(),
            opened_unix_ms: at,
            closed_unix_ms: None,
            under: None,
            was_effect: false,
            returns_unix_ms: VecDeque::new(),
            outages: VecDeque::new(),
            lines: VecDeque::new(),
            history: late::History::default(),
        };
        incident.add_line(at, details.text.to_string());
        let key = (rule, subject.clone());
        self.numbers.insert(key, number);
        self.open.insert(number, incident);
    }

    fn came_back(&mut self, number: Number, at: i64, details: &IncidentDetails) {
        let place = self.closed.iter().position(|over| over.number == number);
        let Some(mut incident) = place.and_then(|place| self.closed.remove(place)) else {
            return;
        };
        if incident.returns_unix_ms.len() == MAX_LINES {
            incident.returns_unix_ms.pop_front();
        }
        incident.returns_unix_ms.push_back(at);
        incident.closed_unix_ms = None;
        incident.under = None;
        incident.was_effect = false;
        incident.said = details.clone();
        incident.add_line(at, format!("again: {}", details.text));
        self.open.insert(number, incident);
    }

    fn closed_now(&mut self, number: Number, at: i64, why: CloseReason, impact: &Impact) {
        let Some(mut incident) = self.open.remove(&number) else {
            return;
        };
        incident.closed_unix_ms = Some(at);
        incident.add_outage(at, impact);
        incident.add_line(
            at,
            match why {
                CloseReason::NotFoundAnyMore => {
                    Text::new("over", impact.cost.to_string()).to_string()
                }
                CloseReason::NodeGone => {
                    "over: the node is not part of the cluster any more".to_owned()
                }
                CloseReason::AllTold => "all late events have arrived".to_owned(),
            },
        );
        for hidden in self.open.values_mut() {
            if hidden.under == Some(number) {
                hidden.under = None;
            }
        }
        self.closed.push_back(incident);
        while self.closed.len() > MAX_CLOSED && self.is_oldest_to_go(at) {
            if let Some(oldest) = self.closed.pop_front() {
                self.numbers.retain(|_, number| *number != oldest.number);
            }
        }
    }

    /// Whether to drop the oldest closed incident: it can no longer come back, or there are too
    /// many.
    fn is_oldest_to_go(&self, at: i64) -> bool {
        let oldest = self.closed.front().and_then(|oldest| oldest.closed_unix_ms);
        let is_late = oldest.is_none_or(|over| over.saturating_add(RETURN_MS) <= at);
        is_late || self.closed.len() > MAX_RETURNING
    }
}

#[cfg(test)]
mod tests;

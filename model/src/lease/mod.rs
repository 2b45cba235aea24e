//! The one maintenance lease of a cluster: who may take which nodes away now, or which switch, and until when nobody else may.
//!
//! What was decided is a list of [`LeaseTransition`]s, and [`Leases`] is what they add up to. Which come next of what is seen decides
//! `crate::maintenance`; what somebody asks for is judged by `crate::gate`.

pub mod accepted;
mod before;
#[cfg(test)]
pub(crate) mod testing;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::finding::Thing;
use crate::kind::ReasonKind;
use crate::request::{Action, Request};
use crate::text::{Attribution, PersonAction, Text};
use crate::whatif::Part;
use accepted::{Acceptance, Acceptances};
use facts::identity::short_name;
use facts::name::{NodeName, enumerated};
use facts::power::ShutdownKind;

pub use crate::answer::OverriddenVerdict;
pub use before::{HealthBefore, LeasedSwitch, Sign};

/// Counts up within its cluster.
pub type Number = u64;

/// Leases that are over and still shown; the ledger has them all.
const MAX_OVER: usize = 50;
/// In place of a planned time that nobody said.
pub const PLANNED_S: u32 = 3_600;
/// A week: longer than that nobody is away by plan.
pub const MAX_PLANNED_S: u32 = 604_800;
/// The limit of notes on one lease. Each is a row of the ledger.
pub const MAX_NOTES: u32 = 8;
/// Letters of a reason.
pub const MAX_REASON: usize = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LeaseState {
    /// The nodes may be taken away.
    Granted,
    /// What it was granted on is not so any more: they must stay.
    Withdrawn,
    /// The peers saw one of them leave, or it runs another kernel than before.
    Departed,
    /// All are heard and in the membership again.
    Back,
    /// All is as it was before, for as long as it takes to settle.
    Settled,
    Ended,
    Broken,
}

impl fmt::Display for LeaseState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Granted => "granted",
            Self::Withdrawn => "withdrawn",
            Self::Departed => "departed",
            Self::Back => "back",
            Self::Settled => "settled",
            Self::Ended => "ended",
            Self::Broken => "broken",
        })
    }
}

impl LeaseState {
    /// Nobody holds anything any more.
    pub fn is_over(self) -> bool {
        matches!(self, Self::Ended | Self::Broken)
    }
}

/// The request for a lease, and the state of its nodes then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// None where it is of a switch.
    pub nodes: BTreeSet<NodeName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switch: Option<LeasedSwitch>,
    pub action: Action,
    /// The operator, or root on a node.
    pub owner: String,
    pub reason: String,
    pub planned_s: u32,
    /// The NO-GO or UNKNOWN that the owner overrode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overrode: Option<OverriddenVerdict>,
    /// What forbade it for what other nodes did, and was known when it was taken: it is no news.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stood_against: BTreeSet<(ReasonKind, Thing)>,
    /// It waits for its end to be asked for, also when all is well again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waits_for_end: bool,
    /// By which he knows it again who asked for it, and was not answered. It may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub request_id: String,
    /// Of its nodes, or of those that are plugged into its switch.
    pub before: BTreeMap<NodeName, HealthBefore>,
}

/// One decision about one lease. Times are the collector's wall clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseTransition {
    pub number: Number,
    pub at_unix_ms: i64,
    pub step: LeaseStep,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LeaseStep {
    Granted(Box<Grant>),
    Withdrawn {
        why: String,
    },
    Departed,
    Back,
    Settled,
    /// The planned time is over. It goes on blocking.
    Overdue,
    /// `by` is nobody where all was well again, or the nodes are not part of the cluster any more.
    Ended {
        by: Option<String>,
        words: String,
    },
    Broken {
        by: String,
        reason: String,
    },
    /// A note from the owner, for example that the script behind the lease was interrupted.
    NoteAdded {
        text: String,
    },
    /// Of no lease: the number is 0.
    Accepted(Box<Acceptance>),
    /// Of no lease: the number is 0. `by` is nobody where what was accepted is over.
    AcceptanceRevoked {
        kind: ReasonKind,
        subject: Thing,
        by: Option<String>,
    },
}

/// From where which step leads where; what is not here changes nothing.
const TABLE: &[(LeaseState, &str, LeaseState)] = &[
    (LeaseState::Granted, "withdrawn", LeaseState::Withdrawn),
    (LeaseState::Granted, "departed", LeaseState::Departed),
    (LeaseState::Granted, "ended", LeaseState::Ended),
    (LeaseState::Granted, "broken", LeaseState::Broken),
    (LeaseState::Withdrawn, "departed", LeaseState::Departed),
    (LeaseState::Withdrawn, "ended", LeaseState::Ended),
    (LeaseState::Withdrawn, "broken", LeaseState::Broken),
    (LeaseState::Departed, "back", LeaseState::Back),
    (LeaseState::Departed, "ended", LeaseState::Ended),
    (LeaseState::Departed, "broken", LeaseState::Broken),
    (LeaseState::Back, "departed", LeaseState::Departed),
    (LeaseState::Back, "settled", LeaseState::Settled),
    (LeaseState::Back, "ended", LeaseState::Ended),
    (LeaseState::Back, "broken", LeaseState::Broken),
    (LeaseState::Settled, "departed", LeaseState::Departed),
    (LeaseState::Settled, "back", LeaseState::Back),
    (LeaseState::Settled, "ended", LeaseState::Ended),
    (LeaseState::Settled, "broken", LeaseState::Broken),
];

impl LeaseStep {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Granted(_) => "granted",
            Self::Withdrawn { .. } => "withdrawn",
            Self::Departed => "departed",
            Self::Back => "back",
            Self::Settled => "settled",
            Self::Overdue => "overdue",
            Self::Ended { .. } => "ended",
            Self::Broken { .. } => "broken",
            Self::NoteAdded { .. } => "note added",
            Self::Accepted(_) => "accepted",
            Self::AcceptanceRevoked { .. } => "acceptance revoked",
        }
    }
}

/// Where this step leads from that state, if it leads anywhere.
fn next(from: LeaseState, step: &LeaseStep) -> Option<LeaseState> {
    let row = TABLE
        .iter()
        .find(|(state, name, _)| *state == from && *name == step.name());
    row.map(|(_, _, to)| *to)
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    pub number: Number,
    pub grant: Grant,
    pub began_unix_ms: i64,
    pub state: LeaseState,
    /// Since when it has been in that state.
    pub since_unix_ms: i64,
    pub is_overdue: bool,
    /// The latest remark, for the list of leases: the owner's note, or why it was withdrawn, ended or broken.
    /// It can name people, so it must not become part of a [`Text`].
    pub words: String,
    /// Empty if it was never withdrawn.
    pub withdrawn_because: String,
    pub broken_by: Option<Attribution>,
    /// The number of notes that its owner added.
    #[serde(default)]
    pub notes: u32,
}

impl Lease {
    pub fn until_unix_ms(&self) -> i64 {
        let planned_ms = i64::from(self.grant.planned_s).saturating_mul(1_000);
        self.began_unix_ms.saturating_add(planned_ms)
    }

    pub fn holds(&self, node: &NodeName) -> bool {
        self.grant.nodes.contains(node)
    }

    /// Whether this is what its node may do: who may reboot may not stay away.
    pub fn covers(&self, node: &NodeName, kind: ShutdownKind) -> bool {
        let may = match self.grant.action {
            Action::Shutdown => true,
            Action::Reboot | Action::Upgrade => kind != ShutdownKind::Shutdown,
            Action::Network => false,
        };
        may && self.holds(node)
    }

    /// Whether it is of this node or switch, by any of its names.
    pub fn is_of(&self, part: &Part) -> bool {
        match part {
            Part::Node(node) => self.holds(node),
            Part::Switch(name) => {
                let switch = self.grant.switch.as_ref();
                switch.is_some_and(|switch| switch.is_called(name))
            }
            _ => false,
        }
    }

    /// Whether it is of all that this is about.
    pub fn is_of_all(&self, request: &Request) -> bool {
        let mut parts = request.parts().peekable();
        parts.peek().is_some() && parts.all(|part| self.is_of(&part))
    }

    /// Whether it is this that was granted, and nothing has come of it yet: who asks once more may be told so.
    pub fn awaits(&self, owner: &str, request: &Request) -> bool {
        let Grant {
            owner: own,
            nodes,
            action,
            ..
        } = &self.grant;
        let is_same = *nodes == request.nodes && self.is_of_all(request);
        self.state == LeaseState::Granted && own == owner && is_same && *action == request.action
    }

    /// What it allows.
    pub fn request(&self) -> Request {
        let nodes = self.grant.nodes.iter().cloned();
        let mut request = Request::of_nodes(nodes, self.grant.action);
        let switch = self.grant.switch.iter();
        request
            .things
            .extend(switch.map(|switch| Part::Switch(switch.id.clone())));
        request
    }

    /// Its nodes may be away, or not be themselves yet: until its time is over, or all was as before.
    pub fn excuses(&self) -> bool {
        let may_be = matches!(
            self.state,
            LeaseState::Granted | LeaseState::Departed | LeaseState::Back
        );
        may_be && !self.is_overdue
    }

    /// A step that leads nowhere from here changes nothing.
    fn take(&mut self, step: &LeaseStep, at_unix_ms: i64) {
        match step {
            LeaseStep::Overdue => self.is_overdue = true,
            LeaseStep::NoteAdded { text } => {
                self.words = format!("{text}, {}", clock(at_unix_ms));
                self.notes = self.notes.saturating_add(1);
            }
            _ => {}
        }
        let Some(state) = next(self.state, step) else {
            return;
        };
        (self.state, self.since_unix_ms) = (state, at_unix_ms);
        match step {
            LeaseStep::Withdrawn { why } => {
                self.words.clone_from(why);
                self.withdrawn_because.clone_from(why);
            }
            LeaseStep::Ended { words, .. } => self.words.clone_from(words),
            LeaseStep::Broken { by, reason } => {
                self.words = format!("ended by force by {}: {reason}", short_name(by));
                self.broken_by = Some(Attribution {
                    action: PersonAction::Broke,
                    name: by.clone(),
                    reason: reason.clone(),
                });
            }
            _ => {}
        }
    }

    /// By which `quorate maintenance end` knows it: `pve-02`, `--switch sw-b`.
    pub fn word(&self) -> String {
        match (&self.grant.switch, self.grant.nodes.first()) {
            (Some(switch), _) => format!("--switch {}", switch.name),
            (None, Some(node)) => node.to_string(),
            (None, None) => String::new(),
        }
    }

    /// `pve-02 and pve-03`, `switch sw-b`
    pub fn names(&self) -> String {
        match &self.grant.switch {
            Some(switch) => Thing::Switch(switch.name.clone()).to_string(),
            None => enumerated(&self.grant.nodes),
        }
    }

    /// What rules and pages group it by. That of a set is the cluster's.
    pub fn subject(&self) -> Thing {
        let mut nodes = self.grant.nodes.iter();
        match (&self.grant.switch, nodes.next(), nodes.next()) {
            (Some(switch), _, _) => Thing::Switch(switch.name.clone()),
            (None, Some(node), None) => Thing::Node(node.clone()),
            _ => Thing::Cluster,
        }
    }

    /// So long all must be well without a break until it ends. A switch may start more than once in one maintenance.
    pub fn settles_ms(&self) -> u64 {
        if self.grant.switch.is_some() {
            60_000
        } else {
            30_000
        }
    }

    /// `pve-02: reserved for a reboot, planned 2026-11-21 14:02 to 15:02 UTC; begun by anna (new kernel)`
    pub fn sentence(&self) -> String {
        self.describe(self.names(), "").attributed()
    }

    /// A text about this lease. Its detail is `cause`, which can be empty, and then the plan.
    pub(crate) fn describe(&self, headline: String, cause: &str) -> Text {
        let text = Text::new(headline, cause).and(&self.plan());
        text.by([self.owner()]).by(self.broken_by.clone())
    }

    pub(crate) fn owner(&self) -> Attribution {
        Attribution {
            action: PersonAction::Began,
            name: self.grant.owner.clone(),
            reason: self.grant.reason.clone(),
        }
    }

    /// `reserved for a reboot, planned 2026-11-21 14:02 to 15:02 UTC`
    fn plan(&self) -> String {
        let answer = self.grant.overrode.as_ref().map(|verdict| verdict.answer);
        let despite = answer.map_or_else(String::new, |answer| format!(" despite {answer}"));
        let work = match self.grant.action {
            _ if self.grant.switch.is_some() => "",
            Action::Reboot => " for a reboot",
            Action::Shutdown => " for a shutdown",
            Action::Upgrade => " for an upgrade",
            Action::Network => " for a network change",
        };
        format!(
            "reserved{work}{despite}, planned {}",
            period(self.began_unix_ms, self.until_unix_ms()),
        )
    }
}

/// `2026-11-21 14:02 to 15:02 UTC`; the second date only if it is another one.
fn period(from_unix_ms: i64, to_unix_ms: i64) -> String {
    let [Ok(from), Ok(to)] = [from_unix_ms, to_unix_ms].map(Timestamp::from_millisecond) else {
        return "for an unknown time".to_owned();
    };
    let day = |at: Timestamp| at.as_second().div_euclid(86_400);
    let end = if day(from) == day(to) { "%R" } else { "%F %R" };
    format!("{} to {} UTC", from.strftime("%F %R"), to.strftime(end))
}

/// `2026-11-21 14:02 UTC`
pub fn clock(unix_ms: i64) -> String {
    let at = Timestamp::from_millisecond(unix_ms).ok();
    at.map_or_else(
        || "an unknown time".to_owned(),
        |at| at.strftime("%Y-%m-%d %H:%M UTC").to_string(),
    )
}

/// All leases of a cluster, and what its operators accept as it is: what its transitions add up to. One lease is held at a
/// time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leases {
    last: Number,
    current: Option<Lease>,
    over: VecDeque<Lease>,
    accepted: Acceptances,
}

impl Leases {
    /// The one that is held.
    pub fn current(&self) -> Option<&Lease> {
        self.current.as_ref()
    }

    /// The one that is held, if it is of this node or switch.
    pub fn of_part(&self, part: &Part) -> Option<&Lease> {
        self.current().filter(|lease| lease.is_of(part))
    }

    /// The one that is held, if this node is its.
    pub fn lease_of(&self, node: &NodeName) -> Option<&Lease> {
        self.current().filter(|lease| lease.holds(node))
    }

    /// Those that are over, the newest last.
    pub fn over(&self) -> impl DoubleEndedIterator<Item = &Lease> {
        self.over.iter()
    }

    pub fn accepted(&self) -> &Acceptances {
        &self.accepted
    }

    pub fn next_number(&self) -> Number {
        self.last.saturating_add(1)
    }

    /// Adds one decision. One that does not fit (a second lease beside the one that is held) changes nothing.
    pub fn fold(&mut self, transition: &LeaseTransition) {
        let (number, at) = (transition.number, transition.at_unix_ms);
        if let LeaseStep::Granted(grant) = &transition.step {
            if self.current.is_none() && number > self.last {
                self.last = number;
                self.current = Some(Lease {
                    number,
                    grant: Grant::clone(grant),
                    began_unix_ms: at,
                    state: LeaseState::Granted,
                    since_unix_ms: at,
                    is_overdue: false,
                    words: String::new(),
                    withdrawn_because: String::new(),
                    broken_by: None,
                    notes: 0,
                });
            }
            return;
        }
        match &transition.step {
            LeaseStep::Accepted(acceptance) => self.accepted.take(acceptance, at),
            LeaseStep::AcceptanceRevoked { kind, subject, .. } => {
                self.accepted.revoke(*kind, subject)
            }
            _ => self.go_on(transition),
        }
    }

    fn go_on(&mut self, transition: &LeaseTransition) {
        let is_meant = |lease: &&mut Lease| lease.number == transition.number;
        let Some(lease) = self.current.as_mut().filter(is_meant) else {
            return;
        };
        lease.take(&transition.step, transition.at_unix_ms);
        if lease.state.is_over() {
            self.over.extend(self.current.take());
            while self.over.len() > MAX_OVER {
                self.over.pop_front();
            }
        }
    }
}

#[cfg(test)]
mod tests;

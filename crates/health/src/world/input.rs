//! The inputs of verdicts and diagnoses: what each reading is needed for, and when it is missing.
//!
//! A rule finds nothing in a reading that it lacks, so its silence is no good news then. Each family
//! of facts is declared here, and a new one does not compile until it is.

use std::fmt;

use crate::cluster::FreshNode;
use facts::report::read_error::ReadError;
use facts::report::reading::{Mismatch, ReadProblem};
use facts::report::{Facts as _, Family};

/// How much a verdict depends on one reading of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dependence {
    /// Every node has it, and any part of it can show that the node would not return.
    Required,
    /// Any part of it can show that the shutdown would harm guests.
    ForShutdown,
    /// It can be a reason to refuse. The loss of a part only warns.
    Refusal,
    /// Like `Refusal`, but its loss only warns: the action can be the cure, or the evidence is optional.
    WarnIfMissing,
    /// It can only warn. Or other nodes report the same, and a check refuses if too few of them do.
    Advice,
    /// It never changes an answer.
    Unused,
}

/// The declaration of a family.
#[derive(Debug, Clone, Copy)]
pub struct Input {
    /// The noun after "its", as in `cannot read its boot state`.
    pub name: &'static str,
    pub on_target: Dependence,
    /// The dependence on the reading of a node that stays.
    pub elsewhere: Dependence,
    /// The family whose daemon also gives this one. A daemon that is down is one gap, not several.
    pub parent: Option<Family>,
    /// Whether its problems describe lasting limits or the past, so that the rest is current.
    pub has_lasting_problems: bool,
    /// Whether a healthy agent sends it only some time after its start.
    pub is_sent_late: bool,
}

impl Input {
    /// Returns how much verdicts depend on this family of facts, on a target and on other nodes.
    #[rustfmt::skip]
    pub fn of(family: Family) -> Self {
        use Dependence::{Advice, WarnIfMissing, ForShutdown, Refusal, Required, Unused};

        match family {
            Family::Links => Self::new("network ports", Required, Refusal),
            Family::Bonds => Self::new("bonds", Refusal, Refusal),
            Family::Bridges => Self::new("bridges", Refusal, Refusal),
            Family::Ovs => Self::new("Open vSwitch", Refusal, Refusal),
            Family::Routes => Self::new("routes", Refusal, Refusal).with_lasting_problems(),
            Family::Interfaces => Self::new("network configuration", Required, Refusal),
            Family::Lldp => Self::new("LLDP neighbours", Advice, Advice),
            Family::Tests => Self::new("network tests", WarnIfMissing, WarnIfMissing).sent_late(),
            Family::Corosync => Self::new("corosync state", WarnIfMissing, Refusal),
            Family::CorosyncConf => Self::new("corosync.conf", Refusal, Refusal),
            Family::Cmap => Self::new("running corosync settings", Refusal, Refusal).part_of(Family::Corosync),
            Family::Quorumtool => Self::new("quorumtool output", Advice, Advice).part_of(Family::Corosync),
            Family::Members => Self::new("cluster membership", Refusal, Refusal),
            Family::Ha => Self::new("HA state", Advice, Refusal),
            Family::Guests => Self::new("guests", ForShutdown, Refusal),
            Family::GuestPorts => Self::new("guests' interfaces", Advice, WarnIfMissing).sent_late(),
            // Agents of 0.1.0 send neither. A verdict then lists what they would show as not checked.
            Family::GuestTraffic => Self::new("guests' traffic", Advice, Advice).part_of(Family::GuestPorts).sent_late(),
            Family::Filters => Self::new("packet filters", Advice, Advice).sent_late(),
            Family::Tasks => Self::new("tasks", ForShutdown, Refusal),
            // A guest that has to migrate gets a warning of its own without them.
            Family::Logins => Self::new("ssh logins", Advice, Unused).sent_late(),
            Family::Rehearsal => Self::new("rehearsal of a boot", WarnIfMissing, WarnIfMissing).sent_late(),
            Family::Storage => Self::new("storage", Refusal, Refusal),
            Family::Ceph => Self::new("Ceph daemons", Advice, Advice),
            Family::Power => Self::new("boot state", Required, Advice),
            Family::Boot => Self::new("boot files", Required, Unused),
            Family::Packages => Self::new("packages", Refusal, Advice),
            Family::Journal => Self::new("journal", Advice, Refusal).with_lasting_problems(),
            Family::Host => Self::new("load", Refusal, Refusal),
            Family::Agent => Self::new("agent state", Advice, Advice),
            Family::Time => Self::new("clock", Unused, Unused),
            Family::Certificates => Self::new("certificates", Unused, Unused),
        }
    }

    fn new(name: &'static str, on_target: Dependence, elsewhere: Dependence) -> Self {
        Self {
            name,
            on_target,
            elsewhere,
            parent: None,
            has_lasting_problems: false,
            is_sent_late: false,
        }
    }

    fn part_of(mut self, parent: Family) -> Self {
        self.parent = Some(parent);
        self
    }

    fn with_lasting_problems(mut self) -> Self {
        self.has_lasting_problems = true;
        self
    }

    fn sent_late(mut self) -> Self {
        self.is_sent_late = true;
        self
    }
}

/// The way in which a reading is missing. "Absent" is an answer, and so no gap.
#[derive(Debug, Clone, Copy)]
pub enum Gap<'a> {
    NeverSent,
    Stale,
    Failed(&'a ReadError),
    /// The rest was read. A problem with a whole file is preferred to one with a line.
    Partial(&'a ReadProblem),
}

impl<'a> Gap<'a> {
    /// Returns how the node's reading of this family is missing or incomplete. `None` if it is
    /// complete, or if its parent family is missing too.
    pub fn of(node: &'a FreshNode<'_>, family: Family) -> Option<Self> {
        let input = Input::of(family);
        if input.parent.is_some_and(|parent| !node.is_known(parent)) {
            return None;
        }

        let never_sent = (!input.is_sent_late).then_some(Self::NeverSent);
        let Some(fact) = node.fact(family) else {
            return match node.node.held(family) {
                Some(_) => Some(Self::Stale),
                None => never_sent,
            };
        };

        let read_state = fact.read_state();
        if let Some(error) = read_state.failed {
            return Some(Self::Failed(error));
        }
        if *fact == family.never_heard() {
            return never_sent;
        }
        let mut problems = read_state.problems.iter();
        if let Some(problem) = problems.find(|problem| problem.mismatch.is_some()) {
            return Some(Self::Partial(problem));
        }
        if input.has_lasting_problems {
            return None;
        }

        let problems = read_state.problems.iter();
        let worst = problems.min_by_key(|problem| problem.line_number.is_some())?;
        Some(Self::Partial(worst))
    }

    pub fn is_partial(self) -> bool {
        matches!(self, Self::Partial(_))
    }

    /// Whether the agent has another version than the collector, which causes the gap.
    pub fn is_mismatch(self) -> bool {
        matches!(self, Self::Partial(problem) if problem.mismatch.is_some())
    }
}

impl FreshNode<'_> {
    /// Whether the node has a fresh value of this kind, if only a part of it.
    pub fn is_known(&self, family: Family) -> bool {
        self.fact(family)
            .is_some_and(|fact| fact.read_state().known)
    }

    /// Whether the value is also complete. An unread file could hide a reason to refuse.
    pub fn is_fully_read(&self, family: Family) -> bool {
        self.fact(family).is_some_and(|fact| {
            let read_state = fact.read_state();
            read_state.known && read_state.problems.is_empty()
        })
    }

    /// Whether the node is known to have no such thing.
    pub fn is_absent(&self, family: Family) -> bool {
        self.fact(family) == Some(&family.absent())
    }

    /// Returns why the node could not read this kind of fact, if it says so.
    pub fn read_error(&self, family: Family) -> Option<&ReadError> {
        self.fact(family)?.read_state().failed
    }

    /// Whether the reading has the parts in which faults show. An absent one counts, because what
    /// is not installed has no fault.
    pub fn can_show_faults(&self, family: Family) -> bool {
        let Some(read_state) = self.fact(family).map(|fact| fact.read_state()) else {
            return false;
        };

        let is_whole = read_state.problems.is_empty();
        let has_parts = match family {
            Family::Ha => self.ha().is_none_or(|ha| ha.manager.is_some() || is_whole),
            Family::Storage => self.storage().is_none_or(|storage| {
                storage.inactive.is_some() || (storage.configured.is_none() && is_whole)
            }),
            Family::Ceph => self.ceph().is_none_or(|ceph| {
                ceph.monitors_down().is_some()
                    && ceph.daemons.is_some()
                    && ceph.osds_down.is_some()
                    && ceph.pgmap.is_some()
                    && ceph.slow_heartbeats.is_some()
            }),
            _ => true,
        };
        // An older agent still sends whatever it has shown before.
        let is_understood = read_state.mismatches().all(|kind| kind == Mismatch::Older);
        read_state.failed.is_none() && has_parts && is_understood
    }

    /// Returns the readings in which a whole fault can hide. One line that was not understood is
    /// too little for that.
    pub fn gaps(&self) -> Vec<(Family, Gap<'_>)> {
        let mut gaps = Vec::new();
        for &family in Family::ALL {
            match Gap::of(self, family) {
                Some(Gap::Partial(problem)) if problem.line_number.is_some() => {}
                Some(gap) => gaps.push((family, gap)),
                None => {}
            }
        }
        gaps
    }
}

impl fmt::Display for Gap<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NeverSent | Self::Stale => f.write_str("the agent has no current reading"),
            Self::Failed(error) => f.write_str(&error.detail),
            Self::Partial(problem) => write!(f, "{}: {}", problem.source, problem.why),
        }
    }
}

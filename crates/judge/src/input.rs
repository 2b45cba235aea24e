//! The inputs of verdicts and diagnoses: what each reading is needed for, and when it is missing.
//!
//! A rule finds nothing in a reading that it lacks, so its silence is no good news then. Each family
//! of facts is declared here, and a new one does not compile until it is.

use crate::text::Text;
use facts::name::NodeName;
use facts::read_error::ReadError;
use facts::reading::Problem;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;

/// How much a verdict depends on one reading of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dependence {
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
pub(crate) struct Input {
    /// The noun after "its", as in `cannot read its boot state`.
    pub(crate) name: &'static str,
    pub(crate) on_target: Dependence,
    /// The dependence on the reading of a node that stays.
    pub(crate) elsewhere: Dependence,
    /// The family whose daemon also gives this one. A daemon that is down is one gap, not several.
    pub(crate) parent: Option<Family>,
    /// Whether its problems describe lasting limits or the past, so that the rest is current.
    pub(crate) has_lasting_problems: bool,
    /// Whether a healthy agent sends it only some time after its start.
    pub(crate) is_sent_late: bool,
}

impl Input {
    /// Returns how much verdicts depend on this family of facts, on a target and on other nodes.
    #[rustfmt::skip]
    pub(crate) fn of(family: Family) -> Self {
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
            Family::Tasks => Self::new("tasks", ForShutdown, Refusal),
            // A guest that has to migrate gets a warning of its own without them.
            Family::Logins => Self::new("ssh logins", Advice, Unused).sent_late(),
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
pub(crate) enum Gap<'a> {
    NeverSent,
    Stale,
    Failed(&'a ReadError),
    /// The rest was read. A problem with a whole file is preferred to one with a line.
    Partial(&'a Problem),
}

impl<'a> Gap<'a> {
    /// Returns how the node's reading of this family is missing or incomplete. `None` if it is
    /// complete, or if its parent family is missing too.
    pub(crate) fn of(node: &'a FreshNode<'_>, family: Family) -> Option<Self> {
        let input = Input::of(family);
        if input
            .parent
            .is_some_and(|parent| !has_known_fact(node, parent))
        {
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
        if input.has_lasting_problems {
            return None;
        }

        let problems = read_state.problems.iter();
        let worst = problems.min_by_key(|problem| problem.line_number.is_some())?;
        Some(Self::Partial(worst))
    }

    pub(crate) fn is_partial(self) -> bool {
        matches!(self, Self::Partial(_))
    }
}

/// Explains why a reading is no evidence: `pve-03 does not report its tasks`.
pub(crate) fn describe_gap(node: &NodeName, family: Family, gap: Option<Gap<'_>>) -> Text {
    let what = Input::of(family).name;
    match gap {
        Some(Gap::Failed(error)) => Text::new(
            format!("{node} cannot read its {what}"),
            error.detail.as_str(),
        ),
        Some(Gap::Stale) => format!("{node} last reported its {what} too long ago").into(),
        Some(Gap::Partial(_)) => format!("{node} reports only a part of its {what}").into(),
        Some(Gap::NeverSent) | None => format!("{node} does not report its {what}").into(),
    }
}

fn has_known_fact(node: &FreshNode<'_>, family: Family) -> bool {
    node.fact(family)
        .is_some_and(|fact| fact.read_state().known)
}

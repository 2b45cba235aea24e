//! The declaration of a rule: its name, and how its findings affect alerts, maintenance and the
//! gate (the check whether an action such as a reboot is safe).
//!
//! Each file in `rule/` has one [`Rule`]. Its fields have no defaults, so the author of a new rule
//! must decide each of them.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Deref;

use serde::{Serialize, Serializer};

pub(crate) use crate::kind::ReasonKind;

/// Everything about a rule except the function that evaluates it.
#[derive(Debug)]
pub struct Rule {
    /// The rule's name, in lower case with hyphens. Configuration files and stored incidents refer
    /// to it.
    pub name: &'static str,
    /// The Markdown that `quorate explain` prints. Its first line is the title.
    pub page: &'static str,
    pub urgency: Urgency,
    pub maintenance: InMaintenance,
    pub gate: GateEffect,
    /// Whether `quorate mute --accept` can turn its warning into a note.
    pub acceptable: bool,
    /// The text of the alert sent when the problem is resolved, unless the finding has its own.
    pub recovery: &'static str,
}

impl Rule {
    /// Returns the first line of the rule's documentation page, without the `# `.
    pub fn title(&self) -> &'static str {
        let first = self.page.lines().next().unwrap_or_default();
        first.trim_start_matches("# ")
    }

    /// Returns the rule's documentation page, plus a generated section on how the rule affects
    /// alerts and verdicts.
    pub fn documentation(&self) -> String {
        let alert = match self.urgency {
            Urgency::AtOnce => "sent at once",
            Urgency::IfItLasts => "sent if it lasts",
            Urgency::WeakPoint => "at most listed in the weekly message",
        };
        let maintenance = match self.maintenance {
            InMaintenance::Plan => "its predicted effects are not sent",
            InMaintenance::Expected => "not sent if the work explains it",
            InMaintenance::ExpectedOnTarget => {
                "not sent if it is about the node or switch that is worked on"
            }
            InMaintenance::NeverExpected => "makes no difference",
        };
        let gate = match self.gate {
            GateEffect::Ignore => "not listed under this name".to_owned(),
            GateEffect::Note(_) => "a note".to_owned(),
            GateEffect::Counts {
                on_target,
                elsewhere,
                ..
            } => format!("on the node that you ask about, {on_target}; elsewhere, {elsewhere}"),
            GateEffect::CountsOnAffected { on_target, .. } => {
                format!("on the node that you ask about, {on_target}; elsewhere, a note")
            }
        };
        let accept = match self.gate.counts_as() {
            Some(_) if self.acceptable => {
                "- To accept it: `quorate mute INCIDENT --for 30d --accept`.\n"
            }
            _ => "",
        };
        format!(
            "{}\n## Alerts and verdicts\n\n- Alert: {alert}.\n- Maintenance: {maintenance}.\n- `quorate check`: {gate}.\n{accept}",
            self.page
        )
    }
}

/// How soon an alert is sent for a finding. The least urgent variant comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// A weakness of the setup. Only the weekly message lists it.
    WeakPoint,
    /// The alert is sent if the problem is still there after a short wait.
    IfItLasts,
    /// Sent immediately: quorum is lost, a node is about to reset itself, a switch is down.
    AtOnce,
}

/// Whether planned work can suppress the alert for a finding.
///
/// Planned work is a granted maintenance or an orderly shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InMaintenance {
    /// The finding describes the planned work itself. Its `impact` field lists the predicted
    /// effects.
    Plan,
    /// The alert is suppressed if the work takes down everything that the finding reports as lost.
    Expected,
    /// Like `Expected`, but the work must also take down the finding's subject itself.
    ExpectedOnTarget,
    /// The alert is sent even during planned work.
    NeverExpected,
}

/// The effect of a finding on a verdict, the answer to whether an action such as a reboot is safe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GateEffect {
    /// The verdict omits the finding: one of the gate's own checks reads the same facts, or no
    /// action depends on them.
    Ignore,
    /// The verdict lists the finding as a note of this kind, which does not change the answer.
    Note(ReasonKind),
    Counts {
        kind: ReasonKind,
        /// The policy if the finding is about a node that the action targets.
        on_target: GatePolicy,
        /// The policy if the finding is about anything else: another node, a switch, a network.
        elsewhere: GatePolicy,
    },
    /// For one finding that several nodes share, such as a bad corosync.conf. It counts if it affects
    /// a node that the action targets, and is a note otherwise.
    CountsOnAffected {
        kind: ReasonKind,
        on_target: GatePolicy,
    },
}

impl GateEffect {
    /// Returns the kind of reason, if the finding can change a verdict.
    pub(crate) fn counts_as(self) -> Option<ReasonKind> {
        match self {
            Self::Ignore | Self::Note(_) => None,
            Self::Counts { kind, .. } | Self::CountsOnAffected { kind, .. } => Some(kind),
        }
    }
}

/// How much a finding counts in a verdict. If the action does not match the variant's [`When`], the
/// finding is only a note.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GatePolicy {
    Note,
    Warn(When),
    /// Warns only once the problem has lasted a while. For measurements that spike on a healthy
    /// cluster.
    WarnIfItLasts(When),
    /// Blocks if the finding is critical, and otherwise warns as a [`ReasonKind::Fault`].
    BlockIfCritical(When),
    Block(When),
}

impl fmt::Display for GatePolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (answer, when) = match *self {
            Self::Note => return f.write_str("a note"),
            Self::Warn(when) => ("WARN", when),
            Self::WarnIfItLasts(when) => ("WARN if it lasts", when),
            Self::BlockIfCritical(when) => ("WARN, or NO-GO if it is critical", when),
            Self::Block(when) => ("NO-GO", when),
        };
        let when = match when {
            When::Always => "",
            When::NodeRestarts => " for a reboot, shutdown or upgrade",
            When::NetworkChanges => " for a network change",
            When::PathGoesDown => " if a switch or a corosync network is taken down",
            When::NodeIsNeeded => " if the action needs that node's vote, or moves guests to it",
            When::TrafficMoves => {
                " if a switch, a corosync network or a node with running guests is taken down"
            }
        };
        write!(f, "{answer}{when}")
    }
}

/// The actions for which a finding matters, because they depend on the faulty part or make the
/// fault worse.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum When {
    Always,
    /// A reboot, shutdown or upgrade. Corosync starts again from its files.
    NodeRestarts,
    /// The network of a node is reconfigured.
    NetworkChanges,
    /// A switch or a corosync network is taken down.
    PathGoesDown,
    /// Traffic takes other ports: a path goes down, or a node with running guests restarts.
    TrafficMoves,
    /// The action needs the vote of the finding's node, or moves guests to it.
    NodeIsNeeded,
}

/// A handle to a declared rule. Compared and serialized by name.
#[derive(Clone, Copy)]
pub struct RuleId(&'static Rule);

impl RuleId {
    /// The placeholder for a stored rule name that this version does not have. Its findings count
    /// as warnings.
    pub const UNKNOWN: Self = Self(&Rule {
        name: "unknown-rule",
        page: "# A rule of another version of Quorate\n",
        urgency: Urgency::IfItLasts,
        maintenance: InMaintenance::Expected,
        gate: GateEffect::Counts {
            kind: ReasonKind::Fault,
            on_target: GatePolicy::Warn(When::Always),
            elsewhere: GatePolicy::Warn(When::Always),
        },
        acceptable: false,
        recovery: "the fault is gone",
    });

    pub(crate) const fn new(rule: &'static Rule) -> Self {
        Self(rule)
    }
}

impl Deref for RuleId {
    type Target = Rule;

    fn deref(&self) -> &Rule {
        self.0
    }
}

impl PartialEq for RuleId {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for RuleId {}

impl PartialOrd for RuleId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for RuleId {
    fn cmp(&self, other: &Self) -> Ordering {
        self.name.cmp(other.name)
    }
}

impl fmt::Display for RuleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name)
    }
}

impl fmt::Debug for RuleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)
    }
}

/// Serializes the rule's name. `Deserialize` needs the list of all rules, so it is implemented in
/// the `rule` module.
impl Serialize for RuleId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name)
    }
}

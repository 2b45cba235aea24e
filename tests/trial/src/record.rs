//! Everything that a trial observed: what really happened, and what Quorate said.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use site::Node;

use crate::plan::Trial;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) trial: Trial,
    /// The commit and date of the run.
    pub(crate) version: String,
    /// The time from an empty machine until Quorate watched a healthy site.
    pub(crate) setup_s: u64,
    /// The time before the first event.
    pub(crate) healthy: Phase,
    /// One phase for each event.
    pub(crate) phases: Vec<Phase>,
    pub(crate) verdict: Verdict,
    /// The prediction of `quorate what-if` for the action.
    pub(crate) forecast: Option<Forecast>,
    /// The state while the node or switch was down, or after the change was applied.
    pub(crate) during: Truth,
    /// The state after a rebooted node had started again.
    pub(crate) after: Option<Truth>,
}

/// The time from one event until the next, or until the action.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Phase {
    /// When it began, by the collector's clock.
    pub(crate) began_unix_ms: i64,
    /// For how long messages counted.
    pub(crate) window_ms: i64,
    /// When the problems had been listed.
    pub(crate) ended_unix_ms: i64,
    /// The prediction of `quorate what-if` for the event.
    pub(crate) forecast: Option<Forecast>,
    /// The messages that reached the receiver in this phase.
    pub(crate) messages: Vec<Message>,
    /// All open and closed problems at its end.
    #[serde(alias = "incidents")]
    pub(crate) problems: Vec<Problem>,
    /// The state at its end.
    pub(crate) truth: Truth,
}

/// The state of the site, measured with packets and corosync's own tool.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Truth {
    pub(crate) working: BTreeSet<Need>,
    /// The working needs that lose packets.
    #[serde(default)]
    pub(crate) lossy: BTreeSet<Need>,
    pub(crate) broken: BTreeSet<Need>,
    /// The membership of each node whose corosync answers.
    pub(crate) members: BTreeMap<Node, BTreeSet<Node>>,
}

/// Something that a running node or guest needs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Need {
    Quorum(Node),
    /// The simulated pmxcfs has started, for which the host name must resolve.
    Pmxcfs(Node),
    Gateway(Node),
    /// A guest reaches its gateway.
    Guest(usize),
    /// The same with packets of the full size.
    GuestFullSize(usize),
    /// A guest reaches the gateway of a VLAN of its trunk, with packets of the full size.
    GuestVlan(usize, u16),
    /// The node that a guest runs on reaches the guest's storage server.
    GuestStorage(usize),
    /// The same with packets of the full size.
    GuestStorageFullSize(usize),
    /// An HA guest has not gone down with its node for lack of the migration network.
    Move(usize),
    /// A node reaches a storage server with small packets.
    Storage(Node, String),
    /// The same with packets of the full size.
    StorageFullSize(Node, String),
    /// Two nodes reach each other in the Ceph network.
    Ceph(Node, Node),
    /// A node can write an object to the Ceph pool.
    CephWrite(Node),
    /// Two nodes reach each other on one corosync link.
    Ring(Node, Node, usize),
    Collector(Node),
}

impl Need {
    /// Whether a GO promises that this keeps working. A single corosync link is only redundancy.
    pub(crate) fn is_promised(&self) -> bool {
        !matches!(self, Self::Ring(..) | Self::Collector(_))
    }

    /// Returns the running guest that is cut off from its network or its storage without this.
    pub(crate) fn guest(&self) -> Option<usize> {
        match self {
            Self::Guest(id)
            | Self::GuestFullSize(id)
            | Self::GuestVlan(id, _)
            | Self::GuestStorage(id)
            | Self::GuestStorageFullSize(id) => Some(*id),
            _ => None,
        }
    }
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Quorum(node) => write!(f, "quorum of {node}"),
            Self::Pmxcfs(node) => write!(f, "pmxcfs of {node}"),
            Self::Gateway(node) => write!(f, "gateway of {node}"),
            Self::Guest(id) => write!(f, "network of guest {id}"),
            Self::GuestStorage(id) => write!(f, "storage of guest {id}"),
            Self::GuestFullSize(id) => write!(f, "full-size packets of guest {id}"),
            Self::GuestVlan(id, vlan) => write!(f, "VLAN {vlan} of guest {id}"),
            Self::GuestStorageFullSize(id) => {
                write!(f, "full-size packets to the storage of guest {id}")
            }
            Self::Move(id) => write!(f, "migration of guest {id}"),
            Self::CephWrite(node) => write!(f, "writes from {node} to Ceph"),
            Self::Storage(node, name) => write!(f, "{node} to {name}"),
            Self::StorageFullSize(node, name) => {
                write!(f, "full-size packets from {node} to {name}")
            }
            Self::Ceph(one, other) => write!(f, "Ceph from {one} to {other}"),
            Self::Ring(one, other, link) => write!(f, "link {link} from {one} to {other}"),
            Self::Collector(node) => write!(f, "{node} to the collector"),
        }
    }
}

impl Truth {
    /// Returns the promised needs that worked `before` and are broken now.
    pub(crate) fn broken_since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = &'a Need> {
        self.broken
            .intersection(&before.working)
            .filter(|need| need.is_promised())
    }

    /// Returns those needs, and the promised ones that have begun to lose packets.
    pub(crate) fn harmed_since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = &'a Need> {
        let lossy = self.lossy.difference(&before.lossy);
        let lossy = lossy.filter(|need| need.is_promised() && before.working.contains(need));
        self.broken_since(before).chain(lossy)
    }

    /// Whether two nodes reach each other on any corosync link.
    pub(crate) fn connects(&self, one: Node, other: Node) -> bool {
        let pair = (one.min(other), one.max(other));
        let is_between = |need: &Need| matches!(need, Need::Ring(a, b, _) if (*a, *b) == pair);
        self.working.iter().any(is_between)
    }
}

/// What goes wrong in a trial of a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Trouble {
    Clean,
    StaysDown,
    RenamedCard,
    MissingStorage,
    BrokenBoot,
    NoReboot,
    TwoOperators,
}

/// A measured number, and whether it meets its target.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Figure {
    /// The measured quantity, and its target.
    pub(crate) name: String,
    pub(crate) value: f64,
    pub(crate) is_met: bool,
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.is_met { "ok" } else { "MISSED" };
        write!(f, "{mark:<7}{:>10.3}  {}", self.value, self.name)
    }
}

impl Figure {
    pub(crate) fn exactly(name: &str, count: usize, wanted: usize) -> Self {
        Self {
            name: format!("{name} (must be {wanted})"),
            value: count as f64,
            is_met: count == wanted,
        }
    }

    pub(crate) fn at_least(name: &str, count: usize, least: usize) -> Self {
        Self {
            name: format!("{name} (at least {least})"),
            value: count as f64,
            is_met: count >= least,
        }
    }

    pub(crate) fn below(name: &str, value: f64, limit: f64) -> Self {
        Self {
            name: format!("{name} (below {limit})"),
            value,
            is_met: value < limit,
        }
    }
}

// The remaining types are the parts of Quorate's JSON output that a trial scores.

/// The kinds of reasons that are about a path which is only assumed to work.
const ASSUMED_PATH_KINDS: [&str; 2] = ["path-unproven", "standby-untested"];

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Verdict {
    pub(crate) answer: Answer,
    pub(crate) sentence: String,
    /// Only a replay has it, as the terminal prints it.
    #[serde(default, skip_serializing)]
    pub(crate) text: String,
    pub(crate) reasons: Vec<Reason>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING-KEBAB-CASE")]
pub(crate) enum Answer {
    Go,
    Warn,
    NoGo,
    Unknown,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Reason {
    #[serde(default)]
    pub(crate) kind: String,
    pub(crate) answer: Answer,
    pub(crate) subject: Option<Subject>,
    pub(crate) headline: String,
}

impl Verdict {
    /// Whether this is a WARN only because some paths were never seen working.
    pub(crate) fn warns_of_assumed_paths(&self) -> bool {
        let mut warnings = Vec::from_iter(&self.reasons);
        warnings.retain(|reason| reason.answer == Answer::Warn);

        self.answer == Answer::Warn
            && !warnings.is_empty()
            && warnings
                .iter()
                .all(|reason| ASSUMED_PATH_KINDS.contains(&reason.kind.as_str()))
    }
}

/// The subject of a problem or a reason. At most one of the optional fields is set.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Subject {
    pub(crate) label: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cluster: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) qdevice: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) node: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) interface: Option<Interface>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vlan: Option<Vlan>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) network: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) path: Option<LinkPath>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) switch: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) gateway: Option<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Interface {
    pub(crate) node: String,
    pub(crate) name: String,
}

/// One corosync link between two nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LinkPath {
    pub(crate) from: String,
    pub(crate) to: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Vlan {
    pub(crate) node: String,
    pub(crate) id: u16,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Problem {
    pub(crate) number: u64,
    pub(crate) rule: String,
    pub(crate) subject: Subject,
    pub(crate) severity: Severity,
    pub(crate) headline: String,
    /// The time of its end.
    pub(crate) closed: Option<String>,
    #[serde(default)]
    pub(crate) former_numbers: Vec<u64>,
    #[serde(default)]
    pub(crate) findings: Vec<ProblemFinding>,
    /// The hurt guests.
    #[serde(default, skip_serializing)]
    pub(crate) guests: Vec<Value>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ProblemFinding {
    pub(crate) rule: String,
    pub(crate) subjects: Vec<Subject>,
}

impl Problem {
    pub(crate) fn has_number(&self, number: u64) -> bool {
        self.number == number || self.former_numbers.contains(&number)
    }

    /// The subjects of its cause and of all its other findings.
    pub(crate) fn subjects(&self) -> impl Iterator<Item = &Subject> {
        let others = self.findings.iter().flat_map(|finding| &finding.subjects);
        std::iter::once(&self.subject).chain(others)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Severity {
    Info,
    Warning,
    Critical,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Message {
    /// The time since the phase began.
    pub(crate) after_s: u64,
    pub(crate) kind: MessageKind,
    #[serde(alias = "incident")]
    pub(crate) problem: u64,
    pub(crate) severity: Severity,
    pub(crate) summary: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum MessageKind {
    Opened,
    Worse,
    More,
    Again,
    /// The cause of an alert that was sent.
    Located,
    /// An edit, the end of a problem, or another message that reports no new problem.
    #[serde(other)]
    Other,
}

impl MessageKind {
    /// Whether the message reports a problem.
    pub(crate) fn is_alarm(self) -> bool {
        !matches!(self, Self::Located | Self::Other)
    }
}

/// The step of an alert.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Step {
    Run {
        node: String,
        command: String,
    },
    Set {
        node: String,
        interfaces: Vec<String>,
        line: String,
    },
    Rename {
        node: String,
        old: String,
        new: String,
    },
    Read {
        node: String,
        command: String,
    },
    Look(String),
    Wait(String),
}

impl Step {
    /// Returns where to run or edit something. `None` if the step is only a sentence.
    pub(crate) fn node(&self) -> Option<&str> {
        match self {
            Self::Run { node, .. }
            | Self::Set { node, .. }
            | Self::Rename { node, .. }
            | Self::Read { node, .. } => Some(node),
            Self::Look(_) | Self::Wait(_) => None,
        }
    }
}

/// What happened when a trial followed a step.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Followed {
    pub(crate) step: Step,
    /// Whether all that the fault broke works again. If it broke nothing: whether its problem ended.
    pub(crate) is_repaired: bool,
    /// What worked before the step, and no longer after it.
    pub(crate) harmed: Vec<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Forecast {
    pub(crate) sentence: String,
    pub(crate) partitions: Vec<Partition>,
    pub(crate) down_nodes: BTreeSet<String>,
    pub(crate) unknowns: Vec<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Partition {
    pub(crate) nodes: BTreeSet<String>,
    pub(crate) quorate: Option<bool>,
}

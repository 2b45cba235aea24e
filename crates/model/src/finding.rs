//! Findings: the problems that rules detect, each with its subject, description and evidence.

use std::collections::BTreeSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::RememberedValue;
use crate::purpose::Purpose;
use crate::rule_spec::{InMaintenance, RuleId};
use crate::text::Text;
use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::report::Family;

/// The severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Worth knowing, but notifies nobody.
    Info,
    /// Something is worse than it should be; nothing has stopped.
    Warning,
    /// Guests, quorum or a node are lost, or the next failure loses them.
    Critical,
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Critical => "critical",
        })
    }
}

/// A thing of the cluster that findings are about, and that a cause can take with it.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Thing {
    Cluster,
    Node(NodeName),
    /// A network interface of any kind: port, bond, bridge, VLAN.
    Iface(NodeName, IfaceName),
    /// One VLAN on one interface, as a bridge or its port carries it.
    Vlan(NodeName, IfaceName, u16),
    /// A corosync network: link N of all nodes.
    Network(LinkNumber),
    /// The connection from `from` to `to` on one corosync link, as `from` sees it.
    Knet {
        from: NodeName,
        to: NodeName,
        link: LinkNumber,
    },
    /// By its identity: declared name, LLDP chassis or LACP system.
    Switch(String),
    Qdevice,
    /// The votes that may still be lost.
    Margin,
    /// A service of the HA manager: `vm:100`.
    Service(String),
    /// A guest by its number.
    Guest(u32),
    /// An OSD, monitor or other daemon of Ceph, `osd.3`, or one of its complaints: `OSD_DOWN`.
    Ceph(String),
    /// A storage, by its id in `storage.cfg`.
    Storage(String),
    /// A router that several nodes use, by its address.
    Gateway(String),
    /// One node's path for one purpose.
    Need(NodeName, Purpose),
}

impl fmt::Display for Thing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("the cluster"),
            Self::Node(node) => write!(f, "{node}"),
            Self::Iface(node, iface) => write!(f, "{node}/{iface}"),
            Self::Vlan(node, iface, vlan) => write!(f, "{node}/{iface} VLAN {vlan}"),
            Self::Network(link) => write!(f, "corosync network {link}"),
            Self::Knet { from, to, link } => write!(f, "{from} to {to} over link {link}"),
            Self::Switch(name) => write!(f, "switch {name}"),
            Self::Qdevice => f.write_str("qdevice"),
            Self::Margin => f.write_str("spare votes"),
            Self::Service(service) => f.write_str(service),
            Self::Guest(number) => write!(f, "guest {number}"),
            Self::Ceph(daemon) => f.write_str(daemon),
            Self::Storage(id) => write!(f, "storage {id}"),
            Self::Gateway(address) => write!(f, "gateway {address}"),
            Self::Need(node, purpose) => write!(f, "{purpose} on {node}"),
        }
    }
}

impl Thing {
    /// The nodes that this thing belongs to.
    pub fn nodes(&self) -> Vec<&NodeName> {
        match self {
            Self::Node(node)
            | Self::Iface(node, _)
            | Self::Vlan(node, _, _)
            | Self::Need(node, _) => vec![node],
            Self::Knet { from, to, .. } => vec![from, to],
            Self::Cluster
            | Self::Network(_)
            | Self::Switch(_)
            | Self::Qdevice
            | Self::Margin
            | Self::Service(_)
            | Self::Guest(_)
            | Self::Ceph(_)
            | Self::Storage(_)
            | Self::Gateway(_) => Vec::new(),
        }
    }

    /// Whether `self` is or contains `other`, so that losing `self` also loses `other`.
    pub fn holds(&self, other: &Self) -> bool {
        if self == other || *self == Self::Cluster {
            return true;
        }
        match (self, other) {
            (Self::Node(node), Self::Iface(of, _) | Self::Vlan(of, _, _) | Self::Need(of, _)) => {
                node == of
            }
            (Self::Node(node), Self::Knet { from, to, .. }) => node == from || node == to,
            (Self::Network(network), Self::Knet { link, .. }) => network == link,
            // An OSD without the public network is down, and leaves the cluster network too.
            (Self::Need(node, Purpose::CephPublic), Self::Need(of, Purpose::CephCluster)) => {
                node == of
            }
            (Self::Iface(node, iface), Self::Vlan(of, on, _)) => (node, iface) == (of, on),
            _ => false,
        }
    }
}

/// One reading that a finding is based on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Evidence {
    pub node: NodeName,
    pub family: Family,
    /// A short form of the reading, such as `eno2: MII status down`. Journal lines are verbatim.
    pub words: String,
}

/// A problem that a rule currently detects on one subject.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub rule: RuleId,
    pub severity: Severity,
    /// The affected component, such as a node or an interface. Together with `rule`, it
    /// identifies the finding, so it must not depend on measured values.
    pub subject: Thing,
    /// The affected nodes.
    pub nodes: BTreeSet<NodeName>,
    /// Numbers that distinguish two faults of the same subject, such as an MTU or VLAN ids. If an
    /// operator has accepted the finding, it warns again when they change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<u32>,
    pub text: Text,
    pub evidence: Vec<Evidence>,
    /// The cluster components that this finding reports as lost or impaired. Another finding counts
    /// as its cause if that finding's `takes` covers all of them.
    pub symptoms: BTreeSet<Thing>,
    /// The cluster components that are lost as a result of this fault.
    pub takes: BTreeSet<Thing>,
    /// The steps that fix the problem.
    pub remedy: Vec<String>,
    /// Instructions to undo the remedy. Empty if the remedy changes nothing.
    pub undo: String,
    /// The text for when the problem is over: `switch sw-b is back`.
    #[serde(default)]
    pub recovery: String,
    /// The time for which the finding must persist before it is reported. This hides transient
    /// states.
    pub settles_ms: u64,
    /// Whether the finding is known to be younger than `settles_ms`, and so may be transient. Set
    /// by [`crate::incident::IncidentWatch`], which has the history.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_settling: bool,
    /// Whether a question to the node found this, which its reported facts may not show yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_from_probe: bool,
    /// Whether the incident can close once any one of the facts in `evidence` is read again. If
    /// `false`, all of them must be.
    pub is_over_by_any: bool,
    /// The historical values that the rule compared the current state with, such as a port's best
    /// speed.
    pub recalls: BTreeSet<(NodeName, RememberedValue)>,
}

/// The default time that a finding must persist before it is reported. Nodes report one event at
/// different moments, and faults spread: one node loses a link before the other.
pub const SETTLES_MS: u64 = 3_000;

impl Finding {
    /// Creates a finding. `rule` is filled in later, when the rule returns it.
    pub fn new(severity: Severity, subject: Thing, text: impl Into<Text>) -> Self {
        Self {
            rule: RuleId::UNKNOWN,
            nodes: BTreeSet::new(),
            values: Vec::new(),
            is_settling: false,
            is_from_probe: false,
            severity,
            symptoms: BTreeSet::from([subject.clone()]),
            subject,
            text: text.into(),
            evidence: Vec::new(),
            takes: BTreeSet::new(),
            remedy: Vec::new(),
            undo: String::new(),
            recovery: String::new(),
            settles_ms: SETTLES_MS,
            is_over_by_any: false,
            recalls: BTreeSet::new(),
        }
    }

    /// Sets how long the finding must persist before it is reported. The default is [`SETTLES_MS`].
    #[must_use]
    pub fn settles_in(mut self, settles_ms: u64) -> Self {
        self.settles_ms = settles_ms;
        self
    }

    #[must_use]
    pub fn recalls(mut self, node: &NodeName, recall: RememberedValue) -> Self {
        self.recalls.insert((node.clone(), recall));
        self
    }

    #[must_use]
    pub fn is_over_by_any(mut self) -> Self {
        self.is_over_by_any = true;
        self
    }

    #[must_use]
    pub fn seen_in(mut self, node: &NodeName, family: Family, words: impl Into<String>) -> Self {
        self.evidence.push(Evidence {
            node: node.clone(),
            family,
            words: words.into(),
        });
        self
    }

    /// Sets the components that the finding reports as lost. The default is its subject.
    #[must_use]
    pub fn is_loss_of(mut self, things: impl IntoIterator<Item = Thing>) -> Self {
        self.symptoms = things.into_iter().collect();
        self
    }

    #[must_use]
    pub fn takes(mut self, things: impl IntoIterator<Item = Thing>) -> Self {
        self.takes.extend(things);
        self
    }

    #[must_use]
    pub fn remedy(mut self, what_to_do: impl Into<String>) -> Self {
        self.remedy = vec![what_to_do.into()];
        self
    }

    #[must_use]
    pub fn remedy_in_steps(mut self, steps: impl Into<Vec<String>>) -> Self {
        self.remedy = steps.into();
        self
    }

    #[must_use]
    pub fn undo(mut self, how: impl Into<String>) -> Self {
        self.undo = how.into();
        self
    }

    #[must_use]
    pub fn recovers_as(mut self, words: impl Into<String>) -> Self {
        self.recovery = words.into();
        self
    }

    /// Sets the affected nodes, where [`Self::implied_nodes`] would be wrong.
    #[must_use]
    pub fn affects<'a>(mut self, nodes: impl IntoIterator<Item = &'a NodeName>) -> Self {
        self.nodes.extend(nodes.into_iter().cloned());
        self
    }

    /// Sets [`Self::values`], the numbers that distinguish this fault from others of the subject.
    #[must_use]
    pub fn identified_by(mut self, values: impl IntoIterator<Item = u32>) -> Self {
        self.values = values.into_iter().collect();
        self
    }

    /// Returns the nodes that the subject belongs to. If there are none, returns the nodes that
    /// report the fault or lose something by it.
    pub fn implied_nodes(&self) -> BTreeSet<NodeName> {
        let mut nodes = self.subject.nodes();
        if nodes.is_empty() {
            nodes.extend(self.evidence.iter().map(|evidence| &evidence.node));
            let lost = self.symptoms.iter().chain(&self.takes);
            let own = lost.filter(|thing| !matches!(thing, Thing::Knet { .. }));
            nodes.extend(own.flat_map(Thing::nodes));
        }
        nodes.into_iter().cloned().collect()
    }

    /// The nodes whose reports are the evidence.
    pub fn reporters(&self) -> BTreeSet<&NodeName> {
        self.evidence.iter().map(|seen| &seen.node).collect()
    }

    /// Whether this finding is a cause of `other`: it takes everything that `other` reports as lost, and more.
    pub fn explains(&self, other: &Self) -> bool {
        !other.symptoms.is_empty()
            && other.symptoms.iter().all(|thing| self.is_taken(thing))
            && self.key() != other.key()
            && !other.takes_all_of(self)
            && (!self.is_plan() || self.predicts(other))
    }

    /// Whether this finding announces planned work.
    pub fn is_plan(&self) -> bool {
        self.rule.maintenance == InMaintenance::Plan
    }

    fn predicts(&self, other: &Self) -> bool {
        match other.rule.maintenance {
            InMaintenance::Plan | InMaintenance::Expected => true,
            InMaintenance::ExpectedOnTarget => self.is_taken(&other.subject),
            InMaintenance::NeverExpected => false,
        }
    }

    fn is_taken(&self, thing: &Thing) -> bool {
        self.takes.iter().any(|taken| taken.holds(thing))
    }

    /// Whether one entry of `self.takes` covers all symptoms of `other`. `false` if `other` has no
    /// symptoms, as with a deliberate shutdown.
    fn takes_all_of(&self, other: &Self) -> bool {
        let holds_all = |taken: &Thing| other.symptoms.iter().all(|thing| taken.holds(thing));
        !other.symptoms.is_empty() && self.takes.iter().any(holds_all)
    }

    pub fn key(&self) -> (RuleId, &Thing) {
        (self.rule, &self.subject)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str) -> NodeName {
        NodeName::new(name).unwrap()
    }

    fn iface(of: &str, name: &str) -> Thing {
        Thing::Iface(node(of), IfaceName::new(name).unwrap())
    }

    fn finding(subject: Thing) -> Finding {
        Finding::new(Severity::Warning, subject, String::new())
    }

    #[test]
    fn cause_explains_its_effects_but_not_itself() {
        let ports = [iface("pve-01", "eno1"), iface("pve-02", "eno1")];
        let switch = finding(Thing::Switch("a".to_owned())).takes(ports.clone());
        let bond = finding(iface("pve-01", "bond0")).is_loss_of([ports[0].clone()]);
        let other = finding(iface("pve-01", "bond1")).is_loss_of([iface("pve-01", "eno9")]);
        assert!(switch.explains(&bond));
        assert!(!switch.explains(&other));
        assert!(!bond.explains(&switch));
        assert!(!switch.explains(&switch));
    }

    #[test]
    fn lost_node_explains_links_to_it() {
        let down = finding(Thing::Node(node("pve-04"))).takes([Thing::Node(node("pve-04"))]);
        let link = LinkNumber::try_from(0).unwrap();
        let knet = |from, to| Thing::Knet {
            from: node(from),
            to: node(to),
            link,
        };
        assert!(down.explains(&finding(knet("pve-01", "pve-04"))));
        assert!(!down.explains(&finding(knet("pve-01", "pve-02"))));
    }

    #[test]
    fn findings_that_cause_each_other_do_not_explain_each_other() {
        let one = finding(iface("pve-01", "bond0")).takes([iface("pve-01", "eno1")]);
        let other = finding(iface("pve-01", "eno1")).takes([iface("pve-01", "bond0")]);
        assert!(!one.explains(&other));
        assert!(!other.explains(&one));
    }
}

//! Findings: a fault with its consequences and its words, or a piece of advice.

mod prediction;

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::report::Family;
use serde::{Deserialize, Serialize};

use super::{Severity, Stakes};
use crate::cluster::RememberedValue;
use crate::cluster::settings::SettingChange;
use crate::element::Element;
use crate::rule::{InMaintenance, RuleId, Urgency};
use crate::words::{News, Step};
use crate::world::delay::Delay;

pub use prediction::Prediction;

/// One reading that a finding is based on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Evidence {
    pub node: NodeName,
    pub family: Family,
    /// A short form of the reading, such as `eno2: MII status down`. Journal lines are verbatim.
    pub words: String,
}

/// An operator's decision to live with a problem, as it is now, until a date.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acceptance {
    pub by: String,
    pub reason: String,
    pub until_unix_ms: i64,
}

/// The elements that another finding's `effects` must cover to count as the cause of this one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExplainedBy {
    /// No loss explains it, and no maintenance: it is always reported in its own right.
    Nothing,
    /// All of these elements, which the finding reports as lost or impaired.
    LossOf(BTreeSet<Element>),
}

impl ExplainedBy {
    /// A finding that reports no element as lost cannot follow from a loss.
    pub fn loss_of(elements: impl IntoIterator<Item = Element>) -> Self {
        let elements = BTreeSet::from_iter(elements);
        match elements.is_empty() {
            true => Self::Nothing,
            false => Self::LossOf(elements),
        }
    }

    /// Whether the loss of all elements that `is_lost` selects explains the finding.
    pub fn is_met(&self, is_lost: impl Fn(&Element) -> bool) -> bool {
        match self {
            Self::Nothing => false,
            Self::LossOf(elements) => elements.iter().all(is_lost),
        }
    }
}

/// A problem that a rule currently detects on one subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub rule: RuleId,
    pub severity: Severity,
    /// The affected component, such as a node or an interface. Together with `rule`, it
    /// identifies the finding, so it must not depend on measured values.
    pub subject: Element,
    /// The affected nodes.
    pub nodes: BTreeSet<NodeName>,
    /// Numbers that distinguish two faults of the same subject, such as an MTU or VLAN ids. If an
    /// operator has accepted the finding, it warns again when they change.
    pub values: Vec<u32>,
    /// The recent changes of settings on its path.
    pub changes: Vec<(NodeName, SettingChange)>,
    /// Whether the nodes only see that something fails, and not why. One of the `changes` is then the
    /// first suspect.
    pub is_symptom: bool,
    /// The time for which the watched software had already waited when it reported the fault.
    pub waited_ms: u64,
    /// The guests that it names as hurt follow from `subject` and `effects`.
    pub news: News,
    pub evidence: Vec<Evidence>,
    /// The evidence that is no single reading, such as the values behind a piece of advice. Only the
    /// problem's page, `status NUMBER` and `doctor` show it.
    pub remarks: Vec<String>,
    /// Further readings that the finding rests on. They have nothing to show to a reader.
    pub other_inputs: Vec<(NodeName, Family)>,
    pub explained_by: ExplainedBy,
    /// The places at one of which the fault is, if only probes show it. A finding of the same rule about
    /// one of them counts as the cause of this one.
    pub suspects: BTreeSet<Element>,
    /// The cluster components that are lost as a result of this fault.
    pub effects: BTreeSet<Element>,
    /// The text for when the problem is over: `switch sw-b is back`.
    pub recovery: String,
    pub delay: Delay,
    /// The running guests that feel it, although they have lost nothing. It is then sent sooner.
    pub troubled_guests: BTreeSet<u32>,
    /// Whether the finding may be transient. `alerts::problem::ProblemWatch` decides that by its age.
    /// Without that history, it is set only by a rule for a state that ordinary work passes through.
    pub is_settling: bool,
    /// Whether it says nothing while it is settling.
    pub can_be_spike: bool,
    pub stakes: Stakes,
    /// Whether its part is plainly out of service. What still works without it has only less redundancy.
    pub is_plain_outage: bool,
    /// The number of its problem, once it has one.
    pub problem: Option<u64>,
    pub acceptance: Option<Acceptance>,
    /// The monotonic time of the latest event, if the finding is a count of past events.
    pub last_event_ms: Option<u64>,
    /// The element that must work before the problem is over, if the subject is too coarse for that.
    pub ends_with: Option<Element>,
    /// The resets that the text announces.
    pub prediction: Option<Box<Prediction>>,
    /// The historical values that the rule compared the current state with, such as a port's best
    /// speed.
    pub remembered: BTreeSet<(NodeName, RememberedValue)>,
}

impl Finding {
    /// Creates a finding. `rule` is filled in later, when the rule returns it.
    pub fn new(severity: Severity, subject: Element, news: impl Into<News>) -> Self {
        Self {
            rule: RuleId::UNKNOWN,
            nodes: BTreeSet::new(),
            values: Vec::new(),
            changes: Vec::new(),
            is_symptom: false,
            waited_ms: 0,
            is_settling: false,
            can_be_spike: false,
            stakes: Stakes::new(),
            is_plain_outage: false,
            problem: None,
            acceptance: None,
            severity,
            explained_by: ExplainedBy::loss_of([subject.clone()]),
            subject,
            news: news.into(),
            evidence: Vec::new(),
            other_inputs: Vec::new(),
            suspects: BTreeSet::new(),
            effects: BTreeSet::new(),
            remarks: Vec::new(),
            recovery: String::new(),
            delay: Delay::CONFIRM,
            troubled_guests: BTreeSet::new(),
            last_event_ms: None,
            ends_with: None,
            prediction: None,
            remembered: BTreeSet::new(),
        }
    }

    /// Replaces the default delay, [`Delay::CONFIRM`].
    #[must_use]
    pub fn delay(mut self, delay: Delay) -> Self {
        self.delay = delay;
        self
    }

    #[must_use]
    pub fn with_evidence(
        mut self,
        node: &NodeName,
        family: Family,
        words: impl Into<String>,
    ) -> Self {
        self.evidence.push(Evidence {
            node: node.clone(),
            family,
            words: words.into(),
        });
        self
    }

    /// Sets a step that says where to look.
    #[must_use]
    pub fn look(mut self, sentence: impl Into<String>) -> Self {
        self.news.step = Some(Step::Look(sentence.into()));
        self
    }

    /// Adds a remark, unless it is empty.
    #[must_use]
    pub fn remark(mut self, remark: impl Into<String>) -> Self {
        self.remarks
            .extend(Some(remark.into()).filter(|it| !it.is_empty()));
        self
    }

    /// Sets the rule, and the fields that were left empty.
    #[must_use]
    pub fn named(mut self, rule: RuleId) -> Self {
        self.rule = rule;
        if self.recovery.is_empty() {
            self.recovery = match &self.subject {
                Element::Cluster | Element::Margin => rule.recovery.to_owned(),
                subject => format!("{subject}: {}", rule.recovery),
            };
        }
        if self.nodes.is_empty() {
            self.nodes = self.implied_nodes();
        }
        self
    }

    /// Returns the rule, unless the finding only shows as a state and has none.
    pub fn reported_as(&self) -> Option<RuleId> {
        (self.rule != RuleId::UNKNOWN).then_some(self.rule)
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
            let lost = self.shows_at().iter().chain(&self.effects);
            let own = lost.filter(|element| !matches!(element, Element::Knet { .. }));
            nodes.extend(own.flat_map(Element::nodes));
        }
        nodes.into_iter().cloned().collect()
    }

    /// Returns the elements that the finding reports as lost or impaired.
    pub fn shows_at(&self) -> &BTreeSet<Element> {
        static NONE: BTreeSet<Element> = BTreeSet::new();
        match &self.explained_by {
            ExplainedBy::Nothing => &NONE,
            ExplainedBy::LossOf(elements) => elements,
        }
    }

    /// Adds elements that a cause must take down too.
    pub fn show_also_at(&mut self, elements: impl IntoIterator<Item = Element>) {
        let known = self.shows_at().iter().cloned();
        self.explained_by = ExplainedBy::loss_of(known.chain(elements));
    }

    /// Returns every element that the finding is about.
    pub fn elements(&self) -> impl Iterator<Item = &Element> {
        let others = self
            .shows_at()
            .iter()
            .chain(&self.effects)
            .chain(&self.suspects);
        std::iter::once(&self.subject).chain(others)
    }

    /// The nodes whose reports are the evidence.
    pub fn reporters(&self) -> BTreeSet<&NodeName> {
        self.evidence.iter().map(|seen| &seen.node).collect()
    }

    /// Whether this finding is a cause of `other`: its impact covers everything that `other`
    /// reports as lost, and more. Or it tells which of the suspects of `other` is at fault.
    pub fn explains(&self, other: &Self) -> bool {
        let takes_all = other.explained_by.is_met(|element| self.is_taken(element));
        let locates = other.suspects.contains(&self.subject) && self.rule == other.rule;

        (takes_all || locates)
            && self.key() != other.key()
            && !other.covers_with_one_effect(self)
            && (!self.is_plan() || self.plan_predicts(other))
    }

    /// Whether further probes can still place it elsewhere. An alarm that is sent at once stands for itself.
    pub fn is_provisional(&self) -> bool {
        !self.suspects.is_empty() && self.rule.urgency < Urgency::AtOnce
    }

    /// Whether this can be the fault of `earlier`, which further probes have placed differently.
    pub fn continues(&self, earlier: &Self) -> bool {
        self.rule == earlier.rule
            && earlier.is_provisional()
            && !self.suspects.is_disjoint(&earlier.suspects)
    }

    pub fn accepted_at(&self, unix_ms: i64) -> Option<&Acceptance> {
        let acceptance = self.acceptance.as_ref()?;
        (self.rule.acceptable && unix_ms < acceptance.until_unix_ms).then_some(acceptance)
    }

    /// Whether something is wrong now, as opposed to a weak point, a note or a plan.
    pub fn is_fault(&self) -> bool {
        self.severity > Severity::Info && self.rule.urgency > Urgency::WeakPoint && !self.is_plan()
    }

    /// Whether this finding announces planned work.
    pub fn is_plan(&self) -> bool {
        self.rule.maintenance == InMaintenance::Plan
    }

    /// Whether `other` is an expected effect of the planned work that this finding announces.
    fn plan_predicts(&self, other: &Self) -> bool {
        match other.rule.maintenance {
            InMaintenance::Plan | InMaintenance::Expected => true,
            InMaintenance::ExpectedOnTarget => self.is_taken(&other.subject),
            InMaintenance::NeverExpected => false,
        }
    }

    /// Whether this fault takes the element down, that is, whether `effects` covers it.
    pub fn is_taken(&self, element: &Element) -> bool {
        self.effects.iter().any(|taken| taken.holds(element))
    }

    /// Whether one entry of `self.effects` is enough to explain `other`.
    fn covers_with_one_effect(&self, other: &Self) -> bool {
        let mut effects = self.effects.iter();
        effects.any(|taken| other.explained_by.is_met(|element| taken.holds(element)))
    }

    pub fn key(&self) -> (RuleId, &Element) {
        (self.rule, &self.subject)
    }

    /// Whether `other` is this fault on another node.
    pub fn is_same_fault(&self, other: &Self) -> bool {
        self.rule == other.rule
            && self.subject.is_counterpart_of(&other.subject)
            && self.severity == other.severity
            && self.values == other.values
    }

    /// Whether the words of this finding also describe `other`, which is on another node.
    pub fn shares_line_with(&self, other: &Self) -> bool {
        self.is_same_fault(other)
            && self.subject != other.subject
            && self.prediction.is_some() == other.prediction.is_some()
    }

    /// Combines findings that share a line into one, with the subject and the words of the first.
    pub fn merged(all: &[&Self]) -> Option<Self> {
        let (first, others) = all.split_first()?;
        let mut merged = (*first).clone();
        for other in others {
            merged.severity = merged.severity.max(other.severity);
            merged.nodes.extend(other.nodes.iter().cloned());
            merged.evidence.extend(other.evidence.iter().cloned());
            merged.show_also_at(other.shows_at().clone());
            merged.effects.extend(other.effects.iter().cloned());
        }

        let others = others.iter().map(|it| (it.subject.node(), &it.news));
        merged.news = merged.news.with_counterparts(others);
        Some(merged)
    }
}

/// Gives a finding by hand what propagation gives a real one.
#[cfg(any(test, feature = "testing"))]
impl Finding {
    #[must_use]
    pub fn showing_at(self, elements: impl IntoIterator<Item = Element>) -> Self {
        Self {
            explained_by: ExplainedBy::loss_of(elements),
            ..self
        }
    }

    #[must_use]
    pub fn ends_with(self, element: Element) -> Self {
        Self {
            ends_with: Some(element),
            ..self
        }
    }

    #[must_use]
    pub fn recovers_as(self, headline: &str) -> Self {
        Self {
            recovery: headline.to_owned(),
            ..self
        }
    }

    #[must_use]
    pub fn causing(mut self, elements: impl IntoIterator<Item = Element>) -> Self {
        self.effects.extend(elements);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use facts::name::{IfaceName, LinkNumber};

    fn node(name: &str) -> NodeName {
        NodeName::new(name).unwrap()
    }

    fn iface(of: &str, name: &str) -> Element {
        Element::Iface(node(of), IfaceName::new(name).unwrap())
    }

    fn finding(subject: Element) -> Finding {
        Finding::new(Severity::Warning, subject, String::new())
    }

    #[test]
    fn cause_explains_its_effects_but_not_itself() {
        let ports = [iface("pve-01", "eno1"), iface("pve-02", "eno1")];
        let switch = finding(Element::Switch("a".to_owned())).causing(ports.clone());
        let bond = finding(iface("pve-01", "bond0")).showing_at([ports[0].clone()]);
        let other = finding(iface("pve-01", "bond1")).showing_at([iface("pve-01", "eno9")]);
        assert!(switch.explains(&bond));
        assert!(!switch.explains(&other));
        assert!(!bond.explains(&switch));
        assert!(!switch.explains(&switch));
    }

    #[test]
    fn same_fault_on_two_nodes_is_merged() {
        let degraded = |node: &str, bond: &str| {
            let text = format!("{bond} of {node} is degraded");
            Finding::new(Severity::Warning, iface(node, bond), text)
                .affects([&self::node(node)])
                .look(format!("Check the cables of {node}."))
        };
        let (first, second) = (degraded("pve-01", "bond0"), degraded("pve-02", "bond0"));
        assert!(first.is_same_fault(&second));
        assert!(!first.is_same_fault(&degraded("pve-02", "bond1")));
        assert!(!first.is_same_fault(&second.clone().identified_by([30])));

        let merged = Finding::merged(&[&first, &second]).unwrap();
        assert_eq!(
            merged.news.cause,
            "bond0 of pve-01 is degraded; the same on pve-02"
        );
        assert_eq!(merged.news.step_line(), "Check the cables of pve-01.");
        assert_eq!(merged.nodes.len(), 2);
        assert_eq!(Finding::merged(&[&first]), Some(first));
    }

    #[test]
    fn lost_node_explains_links_to_it() {
        let down = finding(Element::Node(node("pve-04"))).causing([Element::Node(node("pve-04"))]);
        let link = LinkNumber::try_from(0).unwrap();
        let knet = |from, to| Element::Knet {
            from: node(from),
            to: node(to),
            link,
        };
        assert!(down.explains(&finding(knet("pve-01", "pve-04"))));
        assert!(!down.explains(&finding(knet("pve-01", "pve-02"))));
    }

    #[test]
    fn findings_that_cause_each_other_do_not_explain_each_other() {
        let one = finding(iface("pve-01", "bond0")).causing([iface("pve-01", "eno1")]);
        let other = finding(iface("pve-01", "eno1")).causing([iface("pve-01", "bond0")]);
        assert!(!one.explains(&other));
        assert!(!other.explains(&one));
    }
}

//! Findings: the problems that rules detect, each with its subject, description and evidence.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::merge;
use crate::prediction::Prediction;
use crate::rule_spec::{GatePolicy, InMaintenance, RuleId, Urgency};
use crate::text::Text;
use facts::name::NodeName;
use facts::report::Family;
use health::cluster::RememberedValue;
use health::delay::Delay;
use health::element::Element;
use health::purpose::Purpose;
use health::state::Harm;

pub use health::state::Severity;

/// One reading that a finding is based on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Evidence {
    pub node: NodeName,
    pub family: Family,
    /// A short form of the reading, such as `eno2: MII status down`. Journal lines are verbatim.
    pub words: String,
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
    /// The description. The guests that it names as hurt follow from `subject` and `impact`.
    pub text: Text,
    pub evidence: Vec<Evidence>,
    /// Further readings that the finding rests on. They have nothing to show to a reader.
    pub other_inputs: Vec<(NodeName, Family)>,
    /// The cluster components that this finding reports as lost or impaired. Another finding counts
    /// as its cause if that finding's `impact` covers all of them.
    pub symptoms: BTreeSet<Element>,
    /// The places at one of which the fault is, if the rule cannot tell yet. Its later finding about
    /// one of them counts as the cause of this one.
    pub suspects: BTreeSet<Element>,
    /// The cluster components that are lost as a result of this fault.
    pub impact: BTreeSet<Element>,
    /// The steps that fix the problem.
    pub remedy: Vec<String>,
    /// Instructions to undo the remedy. Empty if the remedy changes nothing.
    pub undo: String,
    /// The text for when the problem is over: `switch sw-b is back`.
    pub recovery: String,
    pub delay: Delay,
    /// Replaces the minute for which a warning's incident must be open before it is sent.
    pub warns_after: Option<Delay>,
    /// Whether the finding may be transient. `alerts::incident::IncidentWatch` decides that by its age.
    /// Without that history, it is set only by a rule for a state that ordinary work passes through.
    pub is_settling: bool,
    /// Replaces the rule's policy for actions on other nodes, if its kinds of evidence differ in weight.
    pub policy_elsewhere: Option<GatePolicy>,
    /// Whether the incident can close once any one of the facts in `evidence` is read again. If
    /// `false`, all of them must be.
    pub is_over_by_any: bool,
    /// The element that must work before the problem is over, if the subject is too coarse for that.
    pub ends_with: Option<Element>,
    /// The resets that the text announces.
    pub prediction: Option<Box<Prediction>>,
    /// The historical values that the rule compared the current state with, such as a port's best
    /// speed.
    pub recalls: BTreeSet<(NodeName, RememberedValue)>,
}

impl Finding {
    /// Creates a finding. `rule` is filled in later, when the rule returns it.
    pub fn new(severity: Severity, subject: Element, text: impl Into<Text>) -> Self {
        Self {
            rule: RuleId::UNKNOWN,
            nodes: BTreeSet::new(),
            values: Vec::new(),
            is_settling: false,
            policy_elsewhere: None,
            severity,
            symptoms: BTreeSet::from([subject.clone()]),
            subject,
            text: text.into(),
            evidence: Vec::new(),
            other_inputs: Vec::new(),
            suspects: BTreeSet::new(),
            impact: BTreeSet::new(),
            remedy: Vec::new(),
            undo: String::new(),
            recovery: String::new(),
            delay: Delay::CONFIRM,
            warns_after: None,
            is_over_by_any: false,
            ends_with: None,
            prediction: None,
            recalls: BTreeSet::new(),
        }
    }

    /// Replaces the subject, which is also the symptom.
    #[must_use]
    pub fn about(mut self, subject: Element) -> Self {
        self.symptoms = BTreeSet::from([subject.clone()]);
        self.subject = subject;
        self
    }

    /// Replaces the default delay, [`Delay::CONFIRM`].
    #[must_use]
    pub fn delay(mut self, delay: Delay) -> Self {
        self.delay = delay;
        self
    }

    /// Overrides how much this finding counts in verdicts about other nodes.
    #[must_use]
    pub fn counts_elsewhere(mut self, policy: GatePolicy) -> Self {
        self.policy_elsewhere = Some(policy);
        self
    }

    /// Records that the rule compared the node's present state with a remembered value.
    #[must_use]
    pub fn recalls(mut self, node: &NodeName, recall: RememberedValue) -> Self {
        self.recalls.insert((node.clone(), recall));
        self
    }

    #[must_use]
    pub fn closes_on_any_evidence(mut self) -> Self {
        self.is_over_by_any = true;
        self
    }

    /// Sets the element that must work before the problem is over. The default is the subject.
    #[must_use]
    pub fn ends_with(mut self, element: Element) -> Self {
        self.ends_with = Some(element);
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

    /// Sets the components that the finding reports as lost. The default is its subject.
    #[must_use]
    pub fn with_symptoms(mut self, elements: impl IntoIterator<Item = Element>) -> Self {
        self.symptoms = elements.into_iter().collect();
        self
    }

    /// Adds elements that are lost as a result of this fault.
    #[must_use]
    pub fn impact(mut self, elements: impl IntoIterator<Item = Element>) -> Self {
        self.impact.extend(elements);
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

    /// Sets the text that is sent when the problem is over.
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
            let lost = self.symptoms.iter().chain(&self.impact);
            let own = lost.filter(|element| !matches!(element, Element::Knet { .. }));
            nodes.extend(own.flat_map(Element::nodes));
        }
        nodes.into_iter().cloned().collect()
    }

    /// Returns the lost elements through which this fault can hurt guests. A plan hurts nobody,
    /// and below [`Severity::Critical`] nothing has stopped.
    pub(crate) fn harmful_losses(&self) -> Vec<Element> {
        if self.is_plan() || self.severity < Severity::Critical {
            return Vec::new();
        }

        let mut losses = Vec::new();
        if let Element::Service(_) = self.subject {
            losses.push(self.subject.clone());
        }
        for lost in &self.impact {
            if Harm::can_come_from(lost) {
                losses.push(lost.clone());
            }
        }

        for lost in self.impact.iter().chain([&self.subject]) {
            let Element::Storage(id) = lost else {
                continue;
            };
            for node in &self.nodes {
                losses.push(Element::Need(node.clone(), Purpose::Storage(id.clone())));
            }
        }
        losses
    }

    /// The nodes whose reports are the evidence.
    pub fn reporters(&self) -> BTreeSet<&NodeName> {
        self.evidence.iter().map(|seen| &seen.node).collect()
    }

    /// Whether this finding is a cause of `other`: its impact covers everything that `other`
    /// reports as lost, and more. Or it tells which of the suspects of `other` is at fault.
    pub fn explains(&self, other: &Self) -> bool {
        let takes_all = !other.symptoms.is_empty()
            && other.symptoms.iter().all(|element| self.is_taken(element));
        let locates = other.suspects.contains(&self.subject) && self.rule == other.rule;

        (takes_all || locates)
            && self.key() != other.key()
            && !other.impact_covers_symptoms_of(self)
            && (!self.is_plan() || self.plan_predicts(other))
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

    /// Whether this fault takes the element down, that is, whether `impact` covers it.
    pub(crate) fn is_taken(&self, element: &Element) -> bool {
        self.impact.iter().any(|taken| taken.holds(element))
    }

    /// Whether one entry of `self.impact` covers all symptoms of `other`. `false` if `other` has no
    /// symptoms, as with a deliberate shutdown.
    fn impact_covers_symptoms_of(&self, other: &Self) -> bool {
        let holds_all = |taken: &Element| other.symptoms.iter().all(|element| taken.holds(element));
        !other.symptoms.is_empty() && self.impact.iter().any(holds_all)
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

    /// Whether `other` is this fault on another node, with the same headline.
    pub fn shares_line_with(&self, other: &Self) -> bool {
        let (Some(node), Some(other_node)) = (self.subject.node(), other.subject.node()) else {
            return false;
        };

        self.is_same_fault(other)
            && merge::is_same_sentence(
                (node, &self.text.headline),
                (other_node, &other.text.headline),
            )
    }

    /// Combines findings into one for display, with the rule and the subject of the first.
    pub fn merged(all: &[&Self]) -> Option<Self> {
        let (first, others) = all.split_first()?;
        let mut merged = (*first).clone();
        for other in others {
            merged.severity = merged.severity.max(other.severity);
            merged.nodes.extend(other.nodes.iter().cloned());
            merged.evidence.extend(other.evidence.iter().cloned());
            merged.symptoms.extend(other.symptoms.iter().cloned());
            merged.impact.extend(other.impact.iter().cloned());
        }

        let (mut texts, mut remedies) = (Vec::new(), Vec::new());
        let (mut undos, mut recoveries) = (Vec::new(), Vec::new());
        for finding in all {
            let Some(node) = finding.subject.node().or(finding.nodes.first()) else {
                return Some(merged.with_texts_of(others));
            };
            texts.push((node, &finding.text));
            remedies.push((node, finding.remedy.as_slice()));
            undos.push((node, finding.undo.as_str()));
            recoveries.push((node, finding.recovery.as_str()));
        }

        merged.text = merge::texts(&texts);
        merged.remedy = merge::steps(&remedies);
        merged.undo = merge::sentences(&undos);
        merged.recovery = merge::sentences(&recoveries);
        Some(merged)
    }

    /// Appends the texts of `others` to this finding's detail, each as an `also …` clause.
    fn with_texts_of(mut self, others: &[&Self]) -> Self {
        for other in others {
            let fault = Text::new(&other.text.headline, &other.text.detail);
            self.text = self.text.and(&format!("also {fault}"));
            self.text.add_hurt(&other.text.hurt);
        }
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
        let switch = finding(Element::Switch("a".to_owned())).impact(ports.clone());
        let bond = finding(iface("pve-01", "bond0")).with_symptoms([ports[0].clone()]);
        let other = finding(iface("pve-01", "bond1")).with_symptoms([iface("pve-01", "eno9")]);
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
                .remedy(format!("Check the cables of {node}."))
        };
        let (first, second) = (degraded("pve-01", "bond0"), degraded("pve-02", "bond0"));
        assert!(first.is_same_fault(&second));
        assert!(!first.is_same_fault(&degraded("pve-02", "bond1")));
        assert!(!first.is_same_fault(&second.clone().identified_by([30])));

        let merged = Finding::merged(&[&first, &second]).unwrap();
        assert_eq!(merged.text.headline, "bond0 of pve-01, pve-02 is degraded");
        assert_eq!(merged.remedy, ["Check the cables of pve-01, pve-02."]);
        assert_eq!(merged.nodes.len(), 2);
        assert_eq!(Finding::merged(&[&first]), Some(first));
    }

    #[test]
    fn lost_node_explains_links_to_it() {
        let down = finding(Element::Node(node("pve-04"))).impact([Element::Node(node("pve-04"))]);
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
        let one = finding(iface("pve-01", "bond0")).impact([iface("pve-01", "eno1")]);
        let other = finding(iface("pve-01", "eno1")).impact([iface("pve-01", "bond0")]);
        assert!(!one.explains(&other));
        assert!(!other.explains(&one));
    }
}

//! The input of the gate's checks: a request, such as a reboot, with the current state of the
//! cluster.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::Request;
use super::verdict::{Reason, ReasonEvidence};
use crate::finding::Finding;
use crate::kind::ReasonKind;
use crate::lease::accepted::Acceptance;
use crate::placement::{Fate, Placement};
use crate::rule::findings_of;
use crate::scene::Scene;
use crate::text::Text;
use facts::name::NodeName;
use facts::report::Family;
use health::cluster::FreshNode;
use health::cluster::witness::{self};
use health::element::Element;
use health::state::Health;
use health::world::input::{Gap, Input};
use health::world::membership::{agreed_membership, names};

pub(super) struct Case<'a> {
    pub(super) scene: &'a Scene<'a>,
    pub(super) request: &'a Request,
    /// Whether the requester holds the maintenance lease for the requested nodes.
    pub(super) is_holder: bool,
    pub(super) health: Arc<Health<'a>>,
    /// All reporting nodes.
    pub(super) fresh_nodes: Vec<FreshNode<'a>>,
    /// The agreed nodelist.
    pub(super) names: BTreeSet<(u32, NodeName)>,
    destinations: OnceCell<BTreeSet<NodeName>>,
}

impl<'a> Case<'a> {
    pub(super) fn new(scene: &'a Scene<'a>, request: &'a Request, is_holder: bool) -> Self {
        let fresh_nodes: Vec<FreshNode<'a>> = scene.nodes().collect();
        let agreed = scene.world().nodelist().map(|conf| names(conf).collect());
        Self {
            scene,
            request,
            is_holder,
            health: Arc::clone(scene.health()),
            names: agreed.unwrap_or_default(),
            fresh_nodes,
            destinations: OnceCell::new(),
        }
    }

    pub(super) fn is_target(&self, node: &NodeName) -> bool {
        self.request.nodes.contains(node)
    }

    /// The target nodes that report.
    pub(super) fn targets(&self) -> impl Iterator<Item = &FreshNode<'a>> {
        self.fresh_nodes
            .iter()
            .filter(|node| self.is_target(node.name()))
    }

    /// The target nodes that are known but do not report.
    pub(super) fn silent_targets(&self) -> impl Iterator<Item = &'a NodeName> {
        let nodes = self.request.nodes.iter();
        nodes.filter(|name| {
            self.scene.cluster.nodes.contains_key(*name) && self.node(name).is_none()
        })
    }

    /// The reporting nodes that are not targets.
    pub(super) fn others(&self) -> impl Iterator<Item = &FreshNode<'a>> {
        self.fresh_nodes
            .iter()
            .filter(|node| !self.is_target(node.name()))
    }

    /// The nodes of the nodelist that are neither targets nor known to be out, reporting or not.
    pub(super) fn remaining_members(&self) -> impl Iterator<Item = &NodeName> {
        let names = self.names.iter().map(|(_, name)| name);
        names.filter(move |name| !self.is_target(name) && !self.is_out(name))
    }

    /// The nodes to which HA moves guests. Where its choice is unknown, all candidates count.
    pub(super) fn guest_destinations(&self) -> &BTreeSet<NodeName> {
        self.destinations.get_or_init(|| self.find_destinations())
    }

    fn find_destinations(&self) -> BTreeSet<NodeName> {
        let mut destinations = BTreeSet::new();
        let quorate = witness::quorate(&self.fresh_nodes).into_iter();
        let witness = quorate.min_by_key(|node| !node.is_fully_read(Family::Ha));
        let Some(witness) = witness.filter(|_| self.request.action.stops_guests()) else {
            return destinations;
        };

        let mut placement = Placement::new(self.scene, &self.fresh_nodes, witness);
        for outcome in placement.evacuate(self.request, |node| self.is_out(node)) {
            match (outcome.fate, outcome.destination) {
                (Fate::Moves(_), Some(destination)) => destinations.extend([destination]),
                (Fate::Moves(_), None) => destinations.extend(outcome.candidates),
                _ => {}
            }
        }
        destinations
    }

    /// The subject of a reason about all targets: the only target node, or else the cluster.
    pub(super) fn subject(&self) -> Element {
        let mut nodes = self.request.nodes.iter();
        match (nodes.next(), nodes.next()) {
            (Some(node), None) => Element::Node(node.clone()),
            _ => Element::Cluster,
        }
    }

    pub(super) fn node(&self, name: &NodeName) -> Option<&FreshNode<'a>> {
        self.fresh_nodes.iter().find(|node| node.name() == name)
    }

    /// Whether the node is in the corosync membership. `None` if the quorate nodes disagree or none
    /// reports.
    pub(super) fn is_member(&self, id: u32) -> Option<bool> {
        agreed_membership(&self.fresh_nodes, id)
    }

    /// Whether all reporting quorate nodes agree that the node is not a member.
    pub(super) fn is_out(&self, name: &NodeName) -> bool {
        let mut names = self.names.iter();
        let id = names.find(|(_, known)| known == name);
        id.is_some_and(|(id, _)| self.is_member(*id) == Some(false))
    }

    /// Returns an operator's current acceptance of this problem, if any. For problems that the gate
    /// detects itself, without a rule.
    pub(super) fn accepted(&self, key: &(ReasonKind, Element)) -> Option<&'a Acceptance> {
        let accepted = self.scene.leases?.accepted();
        accepted.covering(key, self.scene.now.unix_ms)
    }

    /// Returns the finding about the failed port that explains why this node's agent is silent.
    pub(super) fn cause_of_silence(&self, name: &NodeName) -> Option<Finding> {
        let found = findings_of(crate::rule::faults::PORT_UNREACHABLE, self.scene);
        found
            .into_iter()
            .find(|finding| finding.nodes.contains(name))
    }

    /// Builds evidence from a node's fact of this family, with its age. `None` if there is no such
    /// fact.
    pub(super) fn evidence(
        &self,
        node: &FreshNode<'_>,
        family: Family,
        words: impl Into<String>,
    ) -> Option<ReasonEvidence> {
        let held = node.node.held(family)?;
        Some(ReasonEvidence {
            node: node.name().clone(),
            family,
            words: words.into(),
            age_ms: held.age_ms(self.scene.now),
        })
    }

    /// Copies a finding's rule, evidence and remedy into a reason, so that the web page, chat
    /// alerts and the terminal show the same.
    pub(super) fn with_finding_details(&self, reason: Reason, found: &Finding) -> Reason {
        let mut seen = Vec::new();
        for evidence in &found.evidence {
            if let Some(node) = self.node(&evidence.node) {
                seen.extend(self.evidence(node, evidence.family, evidence.words.clone()));
            }
        }

        reason
            .found_by(found)
            .seen(seen)
            .remedy_in_steps(found.remedy.clone())
            .undo(found.undo.clone())
    }

    /// Explains why a node's fact is unusable as evidence: `pve-03 does not report its tasks`.
    pub(super) fn describe_missing_fact(&self, node: &FreshNode<'_>, family: Family) -> Text {
        let (name, what) = (node.name(), Input::of(family).name);
        match Gap::of(node, family) {
            Some(Gap::Failed(error)) => Text::new(
                format!("{name} cannot read its {what}"),
                error.detail.as_str(),
            ),
            Some(Gap::Stale) => format!("{name} last reported its {what} too long ago").into(),
            Some(Gap::Partial(_)) => format!("{name} reports only a part of its {what}").into(),
            Some(Gap::NeverSent) | None => format!("{name} does not report its {what}").into(),
        }
    }
}

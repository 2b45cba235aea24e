//! The input of the checks: a request, such as a reboot, with the current state of the
//! cluster.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use super::Request;
use super::verdict::{Reason, ReasonEvidence};
use crate::finding::Finding;
use crate::forecast::placement::{Fate, GuestOutcome, Placement};
use crate::request::answer::Answer;
use crate::rule::names::{NODE_SILENT, PORT_UNREACHABLE};
use crate::rule::{self, RuleId};
use crate::scene::Scene;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::cluster::witness::{self};
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::{Health, Stake, State};
use health::whatif::{NotKnown, WhatIf};
use health::words::{Attribution, News, PersonAction};
use health::world::membership::{agreed_membership, is_quorate, names};

pub(super) struct Case<'a> {
    pub(super) scene: &'a Scene<'a>,
    pub(super) request: &'a Request,
    /// Whether the requester holds the maintenance for the requested nodes.
    pub(super) is_holder: bool,
    pub(super) health: &'a Health<'a>,
    /// All reporting nodes.
    pub(super) fresh_nodes: &'a [FreshNode<'a>],
    /// The agreed nodelist.
    pub(super) names: BTreeSet<(u32, NodeName)>,
    pub(super) found: &'a [Finding],
    unreported: Vec<Finding>,
    what_if: OnceCell<Result<WhatIf, NotKnown>>,
    evacuations: OnceCell<Vec<Evacuation>>,
}

/// What happens to the targets' guests, by a report of HA and storages that these witnesses share.
pub(super) struct Evacuation {
    pub(super) witnesses: Vec<NodeName>,
    pub(super) outcomes: Vec<GuestOutcome>,
}

impl<'a> Case<'a> {
    pub(super) fn new(
        scene: &'a Scene<'a>,
        found: &'a [Finding],
        request: &'a Request,
        is_holder: bool,
    ) -> Self {
        let agreed = scene.world().nodelist().map(|conf| names(conf).collect());
        Self {
            scene,
            request,
            is_holder,
            health: scene.health(),
            names: agreed.unwrap_or_default(),
            fresh_nodes: &scene.world().nodes,
            found,
            unreported: rule::unreported(scene),
            what_if: OnceCell::new(),
            evacuations: OnceCell::new(),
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

    /// Returns a simulator of failures that starts from the present.
    pub(super) fn what_if(&self) -> Result<WhatIf, NotKnown> {
        self.what_if.get_or_init(|| self.scene.what_if()).clone()
    }

    /// Returns one evacuation for each different report, that of most witnesses first.
    pub(super) fn evacuations(&self) -> &[Evacuation] {
        self.evacuations.get_or_init(|| self.evacuate())
    }

    /// Returns the guests that HA moves to a node. Where its choice is unknown, all candidates count.
    pub(super) fn guests_moving_to(&self, name: &NodeName) -> impl Iterator<Item = &GuestOutcome> {
        let all = self.evacuations().iter().flat_map(|own| &own.outcomes);
        all.filter(move |outcome| match (outcome.fate, &outcome.destination) {
            (Fate::Moves(_), Some(destination)) => {
                // A broken network or storage can be on the node that HA tries next.
                destination == name
                    || outcome.obstacle.as_ref().is_some_and(|obstacle| {
                        obstacle.node == *name && obstacle.cause.purpose().is_some()
                    })
            }
            (Fate::Moves(_), None) => outcome.candidates.contains(name),
            _ => false,
        })
    }

    fn evacuate(&self) -> Vec<Evacuation> {
        let (Some(target), true) = (self.targets().next(), self.request.action.stops_guests())
        else {
            return Vec::new();
        };

        let accounts = witness::accounts(witness::quorate(self.fresh_nodes), |node| {
            let storages = node.storage().map(|storage| &storage.configured);
            let is_whole = [Family::Ha, Family::Storage].map(|family| node.is_fully_read(family));
            Some((witness::ha_content(node.ha()?), storages, is_whole))
        });
        let mut groups = Vec::from_iter(accounts.into_iter().map(|account| account.witnesses));
        if groups.is_empty() {
            groups.push(vec![target]);
        }

        let mut evacuations = Vec::new();
        for group in groups {
            let witness = group.first().unwrap_or(&target);
            let mut placement = Placement::new(self.scene, self.fresh_nodes, witness);
            evacuations.push(Evacuation {
                outcomes: placement.evacuate(self.request, |node| self.is_out(node)),
                witnesses: group.iter().map(|node| node.name().clone()).collect(),
            });
        }
        evacuations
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

    pub(super) fn need_state(&self, name: &NodeName, purpose: &Purpose) -> State {
        let need = Element::Need(name.clone(), purpose.clone());
        self.health.state(&need)
    }

    /// Whether the node is in the corosync membership. `None` if the quorate nodes disagree or none
    /// reports.
    pub(super) fn is_member(&self, id: u32) -> Option<bool> {
        agreed_membership(self.fresh_nodes, id)
    }

    /// Whether all reporting quorate nodes agree that the node is not a member.
    pub(super) fn is_out(&self, name: &NodeName) -> bool {
        let mut names = self.names.iter();
        let id = names.find(|(_, known)| known == name);
        id.is_some_and(|(id, _)| self.is_member(*id) == Some(false))
    }

    /// Returns all that the diagnosis has found, except measurements that may still pass.
    pub(super) fn problems(&self) -> impl Iterator<Item = &Finding> {
        let all = self.found.iter().chain(&self.unreported);
        all.filter(|found| !(found.can_be_spike && found.is_settling))
    }

    pub(super) fn finding(&self, rule: RuleId, subject: &Element) -> Option<&'a Finding> {
        self.found
            .iter()
            .find(|found| found.key() == (rule, subject))
    }

    /// Whether a target cannot be expected to move or start a guest, as without quorum.
    pub(super) fn has_stranded_target(&self) -> bool {
        let mut stakes = self.problems().flat_map(|found| &found.stakes);
        stakes.any(|stake| match stake {
            (Stake::Vote(name), _) | (Stake::Services(name), State::Broken) => self.is_target(name),
            _ => false,
        })
    }

    /// Gives a reason the number of the problem that it is about. It becomes a note if an operator has
    /// accepted that problem.
    pub(super) fn unless_accepted(&self, mut reason: Reason, found: Option<&Finding>) -> Reason {
        let Some(found) = found else {
            return reason;
        };
        reason.problem = found.problem;
        reason.can_accept = found.problem.is_some() && found.rule.acceptable;

        if let Some(acceptance) = found.accepted_at(self.scene.now.unix_ms) {
            let person = Attribution {
                action: PersonAction::Accepted,
                name: acceptance.by.clone(),
                reason: acceptance.reason.clone(),
            };
            (reason.answer, reason.can_accept) = (Answer::Go, false);
            reason.news = News {
                people: vec![person],
                ..reason.news.cause.into()
            };
        }
        reason
    }

    /// Returns the first problem that puts at stake what `is_needed` selects.
    pub(super) fn cause(&self, is_needed: impl Fn(&Finding, &Stake) -> bool) -> Option<&Finding> {
        self.problems().find(|found| {
            !self.request.elements.contains(&found.subject)
                && found.stakes.keys().any(|stake| is_needed(found, stake))
        })
    }

    /// Returns the problem by which a node has no vote, or does not report.
    pub(super) fn why_away(&self, name: &NodeName) -> Option<&Finding> {
        let is_out = |_: &Finding, stake: &Stake| matches!(stake, Stake::Vote(own) | Stake::Services(own) if own == name);
        let silences = |found: &&Finding| {
            [PORT_UNREACHABLE, NODE_SILENT].contains(&found.rule) && found.nodes.contains(name)
        };
        // No node can tell its votes while corosync keeps regrouping.
        let unsettles = |_: &Finding, stake: &Stake| {
            matches!(stake, Stake::Cluster | Stake::Regrouping(_))
                && !self.node(name).is_some_and(is_quorate)
        };
        // A dead switch has the vote of a dead node at stake too, without being its cause.
        self.cause(|found, stake| is_out(found, stake) && found.subject.node() == Some(name))
            .or_else(|| self.cause(is_out))
            .or_else(|| self.problems().find(silences))
            .or_else(|| self.cause(unsettles))
    }

    /// Returns a node that does not report that it has quorum.
    pub(super) fn first_away(&self) -> Option<&NodeName> {
        let mut names = self.health.world.enrolled().map(|node| &node.name);
        names.find(|name| !self.node(name).is_some_and(is_quorate))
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
}

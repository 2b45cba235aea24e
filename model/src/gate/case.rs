//! What is asked, before the cluster as it is now.

use std::collections::BTreeSet;

use super::Request;
use super::verdict::{Reason, ReasonEvidence};
use crate::cluster::FreshNode;
use crate::finding::{Finding, Thing};
use crate::kind::ReasonKind;
use crate::lease::accepted::Acceptance;
use crate::rule::membership::{all_have, names};
use crate::scene::Scene;
use crate::text::Text;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};

pub(super) struct Case<'a> {
    pub(super) scene: &'a Scene<'a>,
    pub(super) request: &'a Request,
    /// Whether it is asked by who holds the lease of these nodes.
    pub(super) is_holder: bool,
    /// All nodes that are heard.
    pub(super) heard: Vec<FreshNode<'a>>,
    /// The nodes of the nodelist. Where the nodes do not have the same one, whoever stands in any of them may not be
    /// missing.
    pub(super) names: BTreeSet<(u32, NodeName)>,
}

impl<'a> Case<'a> {
    pub(super) fn new(scene: &'a Scene<'a>, request: &'a Request, is_holder: bool) -> Self {
        let heard: Vec<FreshNode<'a>> = scene.nodes().collect();
        let confs = heard.iter();
        let confs = confs.filter_map(|node| node.corosync_conf()?.local.as_ref());
        Self {
            scene,
            request,
            is_holder,
            names: confs.flat_map(names).collect(),
            heard,
        }
    }

    pub(super) fn is_target(&self, node: &NodeName) -> bool {
        self.request.nodes.contains(node)
    }

    /// The nodes asked about that are heard.
    pub(super) fn targets(&self) -> impl Iterator<Item = &FreshNode<'a>> {
        self.heard.iter().filter(|node| self.is_target(node.name()))
    }

    /// Those asked about that are known and not heard.
    pub(super) fn silent_targets(&self) -> impl Iterator<Item = &'a NodeName> {
        let nodes = self.request.nodes.iter();
        nodes.filter(|name| {
            self.scene.cluster.nodes.contains_key(*name) && self.node(name).is_none()
        })
    }

    /// The nodes that stay and are heard.
    pub(super) fn others(&self) -> impl Iterator<Item = &FreshNode<'a>> {
        self.heard
            .iter()
            .filter(|node| !self.is_target(node.name()))
    }

    pub(super) fn node(&self, name: &NodeName) -> Option<&FreshNode<'a>> {
        self.heard.iter().find(|node| node.name() == name)
    }

    /// Whether it is a member; `None` if the quorate nodes do not agree, or nobody says.
    pub(super) fn is_member(&self, id: u32) -> Option<bool> {
        all_have(&self.heard, id)
    }

    /// All who are heard and quorate say that it is no member.
    pub(super) fn is_out(&self, name: &NodeName) -> bool {
        let mut names = self.names.iter();
        let id = names.find(|(_, known)| known == name);
        id.is_some_and(|(id, _)| self.is_member(*id) == Some(false))
    }

    /// The acceptance in force for a condition that no rule reports.
    pub(super) fn accepted(&self, key: &(ReasonKind, Thing)) -> Option<&'a Acceptance> {
        let accepted = self.scene.leases?.accepted();
        accepted.covering(key, self.scene.now.unix_ms)
    }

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

    /// What a rule found, as a reason: page, chat and terminal say the same.
    pub(super) fn reason_from(&self, reason: Reason, found: &Finding) -> Reason {
        let seen = found.evidence.iter().filter_map(|seen| {
            let node = self.node(&seen.node)?;
            self.evidence(node, seen.family, seen.words.clone())
        });
        let seen: Vec<ReasonEvidence> = seen.collect();
        reason
            .found_by(found.rule)
            .seen(seen)
            .remedy_in_steps(found.remedy.clone())
            .undo(found.undo.clone())
    }

    /// Why what a node says of a family is no evidence: `pve-03 does not report its tasks`.
    pub(super) fn gap(&self, node: &FreshNode<'_>, family: Family) -> Text {
        let (name, what) = (node.name(), called(family));
        let Some(fact) = node.fact(family) else {
            return match node.node.held(family) {
                Some(_) => format!("{name} last reported its {what} too long ago").into(),
                None => format!("{name} does not report its {what}").into(),
            };
        };
        let state = fact.standing();
        match state.failed {
            Some(error) => Text::new(
                format!("{name} cannot read its {what}"),
                error.detail.as_str(),
            ),
            None if state.known => format!("{name} reports only a part of its {what}").into(),
            None => format!("{name} does not report its {what}").into(),
        }
    }

    /// Known, fresh, and nothing of it could not be read: a file that was left out can hold the very thing that forbids it.
    pub(super) fn is_whole(&self, node: &FreshNode<'_>, family: Family) -> bool {
        node.fact(family).is_some_and(|fact| {
            let standing = fact.standing();
            standing.known && standing.problems.is_empty()
        })
    }

    /// It was looked for and is not there, which is knowledge; a family that failed, is old or was never told is not.
    pub(super) fn is_absent(&self, node: &FreshNode<'_>, family: Family) -> bool {
        node.fact(family)
            .is_some_and(|fact| *fact == family.absent())
    }
}

/// A family in an operator's words.
fn called(family: Family) -> &'static str {
    match family {
        Family::Power => "boot state",
        Family::Boot => "boot files",
        Family::Interfaces => "network configuration",
        Family::Links => "network ports",
        Family::Ha => "HA state",
        Family::Ceph => "Ceph daemons",
        other => other.key(),
    }
}

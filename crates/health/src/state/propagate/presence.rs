//! What follows when a node, its quorum or a daemon under its watchdog is lost.
//!
//! Cause and effect can run both ways here. A dead node explains its dead links, but dead links
//! explain why a running node has left. So the direction depends on whether the node still reports.

use std::collections::BTreeSet;

use facts::corosync::conf::CorosyncConf;
use facts::name::NodeName;
use facts::report::Facts as _;

use super::effect::Marks;
use super::{Severity, Spread};
use crate::cluster::FreshNode;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::*;
use crate::state::{ExplainedBy, Health, State};
use crate::world::World;
use crate::world::knet::links_across;
use crate::world::membership::{has_member, is_quorate, lacks_quorum, name_of, names};
use crate::world::place::Place;
use crate::world::votes::is_just_forced;

/// Returns the elements whose state a fault of presence lowers. A node that reports is not broken
/// itself, only its parts are.
pub(super) fn marks(world: &World<'_>, at: &Element, effect: Effect) -> Marks {
    match at.node() {
        Some(name) if effect == Effect::Breaks => {
            let mut marks = vec![(Element::Membership(name.clone()), State::Broken)];
            if !world.presence(name).reports() {
                marks.push((Element::Node(name.clone()), State::Broken));
            }
            marks
        }
        _ => degraded_nodes(world, at),
    }
}

pub(super) fn quorum_marks(world: &World<'_>, at: &Element, fault: &QuorumFault) -> Marks {
    match fault {
        QuorumFault::Lost(loss) => loss
            .reporters()
            .filter(|name| !loss.forced.contains(name))
            .map(|name| (Element::Membership(name.clone()), State::Broken))
            .collect(),
        QuorumFault::Stuck(stuck) => stuck.iter().map(|(name, _)| degraded(name)).collect(),
        QuorumFault::Split { .. } | QuorumFault::Lowered { .. } => degraded_nodes(world, at),
    }
}

pub(super) fn watchdog_marks(world: &World<'_>, at: &Element, fault: &WatchdogFault) -> Marks {
    let part = match fault.stall {
        Stall::Pmxcfs { .. } => Element::Pmxcfs,
        Stall::LostLock | Stall::Lrm { .. } => Element::Lrm,
        Stall::Corosync { .. } | Stall::Alarm { .. } => return degraded_nodes(world, at),
    };
    Vec::from_iter(at.node().map(|name| (part(name.clone()), State::Broken)))
}

/// Marks the node of the fault, or all nodes if it is a fault of the cluster.
fn degraded_nodes(world: &World<'_>, at: &Element) -> Marks {
    match at.node() {
        Some(name) => vec![degraded(name)],
        None => world.enrolled().map(|node| degraded(&node.name)).collect(),
    }
}

fn degraded(name: &NodeName) -> (Element, State) {
    (Element::Node(name.clone()), State::Degraded)
}

impl Health<'_> {
    pub(super) fn spread_presence(&self, fault: &PresenceFault, spread: &mut Spread<'_>) {
        let world = &self.world;
        let agent_path = |name: &NodeName| Element::Need(name.clone(), Purpose::Collector);

        match (fault, spread.fault.at.node()) {
            (PresenceFault::OutOfSight(_), _) => {
                spread.found.severity = Severity::Critical;
                spread.show_at(world.enrolled().map(|node| agent_path(&node.name)));
                for node in world.enrolled() {
                    spread.take_down([Element::Node(node.name.clone())]);
                }
            }
            (PresenceFault::AgentSilent { is_alone, .. }, Some(name)) => {
                spread.show_at([agent_path(name)]);
                if *is_alone {
                    spread.found.severity = Severity::Critical;
                }
            }
            (PresenceFault::Leaving { .. }, _) => spread.found.severity = Severity::Info,
            (PresenceFault::Left(absence), Some(name)) => {
                spread.found.severity = Severity::Critical;
                spread.found.ends_with = Some(Element::Membership(name.clone()));
                spread.resets = world.resets([name]);
                match world.node(name) {
                    Some(node) => self.spread_cut_off(node, &absence.missed_by, spread),
                    None => spread.found.effects = [Element::Node(name.clone())].into(),
                }
            }
            (PresenceFault::ShuttingDown(shutdown), Some(name)) => {
                if !shutdown.already_down.is_empty() {
                    spread.found.severity = Severity::Critical;
                }
                spread.found.effects = self.lost_with_nodes(&[name.clone()].into());

                // During a maintenance, the shutdown is a symptom of that. Otherwise it is a root cause.
                if !world.in_maintenance.contains(name) {
                    spread.found.explained_by = ExplainedBy::Nothing;
                }
            }
            (PresenceFault::ShutdownScheduled(_) | PresenceFault::ShutdownHangs { .. }, _) => {}
            // Each other fault of presence has a node.
            (_, None) => {}
        }
    }

    /// Limits the problem of a node that still runs to its links to the `peers` that miss it. Its
    /// other faults may be the cause and must stay visible, and it may share a partition with other
    /// nodes.
    fn spread_cut_off(&self, node: &FreshNode<'_>, peers: &[NodeName], spread: &mut Spread<'_>) {
        let mut links = self.lost_with_nodes(&[node.name().clone()].into());
        links.retain(|link| link.nodes().into_iter().any(|end| peers.contains(end)));
        if !links.is_empty() {
            spread.show_at(self.without_working(links.clone()));
        }

        // If the node itself reports no quorum, that fault explains its links instead.
        if !lacks_quorum(node) {
            spread.found.effects = links;
        }
    }

    pub(super) fn spread_quorum<'h>(&'h self, fault: &'h QuorumFault, spread: &mut Spread<'h>) {
        let world = &self.world;
        spread.found.severity = Severity::Critical;

        match fault {
            QuorumFault::Lost(loss) => self.spread_loss(loss, spread),
            QuorumFault::Split { .. } => {
                spread.affect(world.cluster.nodes.keys());
                // Lowered votes are reported as a part of the split brain.
                spread.found.effects.insert(Element::Margin);
            }
            QuorumFault::Lowered { node, .. } => {
                spread.affect(world.cluster.nodes.keys());
                spread.show_at([Element::Margin]);
                if let (Some(node), Some(conf)) = (world.node(node), world.nodelist()) {
                    spread.found.effects = written_off(world, node, conf);
                }
            }
            // All members wait for each other. A single one is cut off, or its journal lost a line.
            QuorumFault::Stuck(stuck) if stuck.len() == 1 => {
                spread.found.severity = Severity::Warning
            }
            QuorumFault::Stuck(_) => {}
        }
    }

    fn spread_loss<'h>(&'h self, loss: &'h QuorumLoss, spread: &mut Spread<'h>) {
        let world = &self.world;
        spread.found.ends_with = Some(match spread.fault.at.node() {
            Some(name) => Element::Membership(name.clone()),
            None => Element::Cluster,
        });

        spread.found.suspects = loss.cuts.iter().flat_map(Place::suspects).collect();

        let mut members = BTreeSet::new();
        if let Some(conf) = world.nodelist() {
            for partition in loss.partitions.keys() {
                let inside = partition.members.iter().filter_map(|id| name_of(conf, *id));
                let inside = BTreeSet::from_iter(inside);
                spread.take_down(links_across(conf, &inside));
                members.extend(inside);
            }
        }
        // Whatever took down all links between the partitions is the cause.
        if !spread.found.effects.is_empty() {
            spread.show_at(self.without_working(spread.found.effects.clone()));
        }

        spread.resets = world.resets(world.cluster.nodes.keys());
        match loss.scope {
            // Its silent members have lost quorum too.
            LossScope::Partition { .. } => {
                spread.resets = world.resets(loss.reporters());
                spread.affect(loss.reporters());
                members.retain(|name| !world.presence(name).reports());
                let known = world.cluster.nodes.keys();
                spread.affect(known.filter(|name| members.contains(*name)));
                spread.take_down(members.into_iter().map(Element::Node));
            }
            // The absence of the silent nodes is why the others have no quorum.
            LossScope::Cluster { ref down } => {
                spread
                    .found
                    .suspects
                    .extend(down.iter().cloned().map(Element::Node));
                for (_, name) in world.nodelist().into_iter().flat_map(names) {
                    if !world.presence(&name).reports() {
                        spread.found.effects.insert(Element::Node(name));
                    }
                }
            }
            LossScope::Stopped { .. } => {
                spread.show_at(loss.stopped.iter().cloned().map(Element::Node));
            }
        }
    }

    /// A membership needs every pair of nodes, so some links to a lost node can still work.
    fn without_working(&self, mut links: BTreeSet<Element>) -> BTreeSet<Element> {
        if links.iter().any(|link| self.state(link) == State::Broken) {
            links.retain(|link| self.state(link) != State::Working);
        }
        links
    }

    pub(super) fn spread_watchdog(&self, fault: &WatchdogFault, spread: &mut Spread<'_>) {
        let Some(name) = spread.fault.at.node() else {
            return;
        };
        spread.found.severity = Severity::Critical;
        spread.found.ends_with = Some(Element::Lrm(name.clone()));
        spread.resets = Vec::from_iter(fault.reset.clone().filter(|reset| reset.is_ahead));

        let mut is_fencing = false;
        match fault.stall {
            Stall::Corosync { .. } => {
                spread.found.ends_with = Some(Element::Membership(name.clone()));
                spread.found.effects = self.lost_with_nodes(&[name.clone()].into());
                spread.found.explained_by = ExplainedBy::Nothing;
            }
            Stall::Pmxcfs { hangs, .. } => {
                spread.found.ends_with = Some(Element::Pmxcfs(name.clone()));
                is_fencing = hangs || fault.reset.is_some();
                if !is_fencing {
                    spread.found.severity = Severity::Warning;
                }
            }
            Stall::Lrm { is_expected: true } => spread.found.severity = Severity::Info,
            Stall::Lrm { .. } => is_fencing = fault.reset.is_some(),
            Stall::Alarm { .. } | Stall::LostLock => {}
        }

        // The reset of a running node costs a vote that a maintenance has not given up yet, so
        // that maintenance must not suppress the alert.
        let node = self.world.node(name);
        if is_fencing && node.is_some_and(|node| !node.is_booting() && !node.is_shutting_down()) {
            spread.found.show_also_at([Element::Margin]);
        }
    }
}

/// Returns the absent nodes and their links, which `pvecm expected` has written off. Empty once the
/// partition loses another vote, so that a new failure is not hidden (scenario
/// `expected-lowered-then-another`).
fn written_off(
    world: &World<'_>,
    lowered: &FreshNode<'_>,
    conf: &CorosyncConf,
) -> BTreeSet<Element> {
    let mut lost = BTreeSet::new();
    let Some(own) = lowered.corosync() else {
        return lost;
    };
    if own.total_votes < own.expected_votes && !is_just_forced(lowered, conf) {
        return lost;
    }

    // A quorate node that expects more votes has not given up anything. Otherwise one false report
    // could hide every dead node and link (test
    // `one_report_of_lowered_votes_does_not_hide_a_dead_node`).
    let mut others = world.nodes.clone();
    others.retain(|node| {
        let expected = node.corosync().and_then(|corosync| corosync.expected_votes);
        is_quorate(node) && expected > own.expected_votes
    });
    if others.is_empty() {
        for (_, name) in names(conf).filter(|(id, _)| has_member(lowered, *id) == Some(false)) {
            lost.extend(links_across(conf, &BTreeSet::from([name.clone()])));
            if !world.presence(&name).reports() {
                lost.insert(Element::Node(name));
            }
        }
        return lost;
    }

    // Only the links that leave its partition count, and only if the others confirm the cut.
    let mut cut_off = BTreeSet::new();
    for (id, name) in names(conf) {
        let is_missed = others
            .iter()
            .all(|node| has_member(node, id) == Some(false));
        if is_missed && has_member(lowered, id) == Some(true) {
            cut_off.insert(name);
        }
    }
    if cut_off.contains(lowered.name()) {
        lost = links_across(conf, &cut_off);
    }
    lost
}

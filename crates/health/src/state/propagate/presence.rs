//! What follows when a node, its quorum or a daemon under its watchdog is lost.

use std::collections::BTreeSet;

use facts::corosync::conf::CorosyncConf;
use facts::name::NodeName;
use facts::report::Facts as _;

use super::{Consequences, Severity};
use crate::cluster::FreshNode;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::*;
use crate::state::{Health, State};
use crate::world::World;
use crate::world::knet::links_across;
use crate::world::membership::{has_member, is_quorate, lacks_quorum, name_of, names};
use crate::world::place::Place;
use crate::world::votes::is_just_forced;

/// Returns the elements whose state one of these faults lowers. A node that reports is not broken
/// itself, only its parts are.
pub(super) fn marks(world: &World<'_>, fault: &Fault) -> Vec<(Element, State)> {
    let broken =
        |part: fn(NodeName) -> Element, name: &NodeName| (part(name.clone()), State::Broken);
    let degraded = |name: &NodeName| (Element::Node(name.clone()), State::Degraded);

    match (&fault.kind, fault.at.node()) {
        (Kind::Presence(PresenceFault::Leaving { .. } | PresenceFault::Left(_)), Some(name)) => {
            let mut marks = vec![broken(Element::Membership, name)];
            if !world.presence(name).reports() {
                marks.push(broken(Element::Node, name));
            }
            marks
        }
        (Kind::Quorum(QuorumFault::Lost(loss)), _) => loss
            .reporters()
            .filter(|name| !loss.forced.contains(name))
            .map(|name| broken(Element::Membership, name))
            .collect(),
        (Kind::Quorum(QuorumFault::Stuck(stuck)), _) => {
            stuck.iter().map(|(name, _)| degraded(name)).collect()
        }
        (Kind::Watchdog(fault), Some(name)) => vec![match fault.stall {
            Stall::Pmxcfs { .. } => broken(Element::Pmxcfs, name),
            Stall::LostLock | Stall::Lrm { .. } => broken(Element::Lrm, name),
            Stall::Corosync { .. } | Stall::Alarm { .. } => degraded(name),
        }],
        (_, Some(name)) => vec![degraded(name)],
        (_, None) => world.enrolled().map(|node| degraded(&node.name)).collect(),
    }
}

impl Health<'_> {
    pub(super) fn spread_presence(&self, fault: &PresenceFault, problem: &mut Consequences<'_>) {
        let world = &self.world;
        let agent_path = |name: &NodeName| Element::Need(name.clone(), Purpose::Collector);

        match (fault, problem.fault.at.node()) {
            (PresenceFault::OutOfSight(_), _) => {
                problem.severity = Severity::Critical;
                problem.shows_at.clear();
                for node in world.enrolled() {
                    problem.shows_at.insert(agent_path(&node.name));
                    problem.explains.insert(Element::Node(node.name.clone()));
                }
            }
            (PresenceFault::AgentSilent { is_alone, .. }, Some(name)) => {
                problem.shows_at = [agent_path(name)].into();
                if *is_alone {
                    problem.severity = Severity::Critical;
                }
            }
            (PresenceFault::Leaving { .. }, _) => problem.severity = Severity::Info,
            (PresenceFault::Left(absence), Some(name)) => {
                problem.severity = Severity::Critical;
                problem.ends_with = Some(Element::Membership(name.clone()));
                problem.resets = world.resets([name]);
                match world.node(name) {
                    Some(node) => self.spread_cut_off(node, &absence.missed_by, problem),
                    None => problem.explains = [Element::Node(name.clone())].into(),
                }
            }
            (PresenceFault::ShuttingDown(shutdown), Some(name)) => {
                if !shutdown.already_down.is_empty() {
                    problem.severity = Severity::Critical;
                }
                problem.explains = self.lost_with_nodes(&[name.clone()].into());

                // During a maintenance, the shutdown is a symptom of that. Otherwise it is a root cause.
                if !world.in_maintenance.contains(name) {
                    problem.shows_at.clear();
                }
            }
            _ => {}
        }
    }

    /// Limits the problem of a node that still runs to its links to the `peers` that miss it. Its
    /// other faults may be the cause and must stay visible, and it may share a partition with other
    /// nodes.
    fn spread_cut_off(
        &self,
        node: &FreshNode<'_>,
        peers: &[NodeName],
        problem: &mut Consequences<'_>,
    ) {
        let mut links = self.lost_with_nodes(&[node.name().clone()].into());
        links.retain(|link| link.nodes().into_iter().any(|end| peers.contains(end)));
        if !links.is_empty() {
            problem.shows_at.clone_from(&links);
            self.leave_out_working_links(problem);
        }

        // If the node itself reports no quorum, that fault explains its links instead.
        if !lacks_quorum(node) {
            problem.explains = links;
        }
    }

    pub(super) fn spread_quorum<'h>(
        &'h self,
        fault: &'h QuorumFault,
        problem: &mut Consequences<'h>,
    ) {
        let world = &self.world;
        problem.severity = Severity::Critical;

        match fault {
            QuorumFault::Lost(loss) => self.spread_loss(loss, problem),
            QuorumFault::Split { .. } => {
                problem.nodes.extend(world.cluster.nodes.keys());
                // Lowered votes are reported as a part of the split brain.
                problem.explains.insert(Element::Margin);
            }
            QuorumFault::Lowered { node, .. } => {
                problem.nodes.extend(world.cluster.nodes.keys());
                problem.shows_at = [Element::Margin].into();
                if let (Some(node), Some(conf)) = (world.node(node), world.nodelist()) {
                    problem.explains = written_off(world, node, conf);
                }
            }
            // All members wait for each other. A single one is cut off, or its journal lost a line.
            QuorumFault::Stuck(stuck) if stuck.len() == 1 => problem.severity = Severity::Warning,
            QuorumFault::Stuck(_) => {}
        }
    }

    fn spread_loss<'h>(&'h self, loss: &'h QuorumLoss, problem: &mut Consequences<'h>) {
        let world = &self.world;
        problem.ends_with = Some(match problem.fault.at.node() {
            Some(name) => Element::Membership(name.clone()),
            None => Element::Cluster,
        });

        problem.suspects = loss.cuts.iter().flat_map(Place::suspects).collect();

        let mut members = BTreeSet::new();
        if let Some(conf) = world.nodelist() {
            for partition in loss.partitions.keys() {
                let inside = partition.members.iter().filter_map(|id| name_of(conf, *id));
                let inside = BTreeSet::from_iter(inside);
                problem.explains.extend(links_across(conf, &inside));
                members.extend(inside);
            }
        }
        // Whatever took down all links between the partitions is the cause.
        if !problem.explains.is_empty() {
            problem.shows_at.clone_from(&problem.explains);
            self.leave_out_working_links(problem);
        }

        problem.resets = world.resets(world.cluster.nodes.keys());
        match loss.extent {
            // Its silent members have lost quorum too.
            LossExtent::Partition { .. } => {
                problem.resets = world.resets(loss.reporters());
                problem.nodes.extend(loss.reporters());
                members.retain(|name| !world.presence(name).reports());
                let known = world.cluster.nodes.keys();
                problem
                    .nodes
                    .extend(known.filter(|name| members.contains(*name)));
                problem
                    .explains
                    .extend(members.into_iter().map(Element::Node));
            }
            // The absence of the silent nodes is why the others have no quorum.
            LossExtent::Cluster { ref down } => {
                problem
                    .suspects
                    .extend(down.iter().cloned().map(Element::Node));
                for (_, name) in world.nodelist().into_iter().flat_map(names) {
                    if !world.presence(&name).reports() {
                        problem.explains.insert(Element::Node(name));
                    }
                }
            }
            LossExtent::Stopped { .. } => {
                problem.shows_at = loss.stopped.iter().cloned().map(Element::Node).collect();
            }
        }
    }

    /// A membership needs every pair of nodes, so some links to a lost node can still work.
    fn leave_out_working_links(&self, problem: &mut Consequences<'_>) {
        let links = &mut problem.shows_at;
        if links.iter().any(|link| self.state(link) == State::Broken) {
            links.retain(|link| self.state(link) != State::Working);
        }
    }

    pub(super) fn spread_watchdog(&self, fault: &WatchdogFault, problem: &mut Consequences<'_>) {
        let Some(name) = problem.fault.at.node() else {
            return;
        };
        problem.severity = Severity::Critical;
        problem.ends_with = Some(Element::Lrm(name.clone()));
        problem.resets = Vec::from_iter(fault.reset.clone().filter(|reset| reset.is_ahead));

        let mut is_fencing = false;
        match fault.stall {
            Stall::Corosync { .. } => {
                problem.ends_with = Some(Element::Membership(name.clone()));
                problem.explains = self.lost_with_nodes(&[name.clone()].into());
                // No other fault counts as its cause.
                problem.shows_at.clear();
            }
            Stall::Pmxcfs { hangs, .. } => {
                problem.ends_with = Some(Element::Pmxcfs(name.clone()));
                is_fencing = hangs || fault.reset.is_some();
                if !is_fencing {
                    problem.severity = Severity::Warning;
                }
            }
            Stall::Lrm { is_expected: true } => problem.severity = Severity::Info,
            Stall::Lrm { .. } => is_fencing = fault.reset.is_some(),
            Stall::Alarm { .. } | Stall::LostLock => {}
        }

        // The reset of a running node costs a vote that a maintenance has not given up yet, so
        // that maintenance must not suppress the alert.
        let node = self.world.node(name);
        if is_fencing && node.is_some_and(|node| !node.is_booting() && !node.is_shutting_down()) {
            problem.shows_at.insert(Element::Margin);
        }
    }
}

/// Returns the absent nodes and their links, which `pvecm expected` has written off. Empty once the
/// partition loses another vote, so that a new failure is not hidden.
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
    // could hide every dead node and link.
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

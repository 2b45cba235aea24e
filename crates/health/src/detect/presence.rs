//! The nodes that are silent, out of the cluster, or going down.

use facts::journal::Daemon;
use facts::name::{IfaceName, NodeName};
use facts::report::{Facts as _, Family};
use facts::system::power::{PowerState, ShutdownKind};

use crate::cluster::{FreshNode, Node, RememberedValue, witness};
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::{
    Absence, COROSYNC_RESTARTS_MS, CorosyncState, ExitReason, Fault, Kind, PresenceFault, Shutdown,
};
use crate::world::World;
use crate::world::membership::{
    VoteMargin, agreed_membership, has_corosync_ended, has_member, lacks_corosync, lacks_quorum,
    names,
};
use crate::world::presence::Liveness;

/// The longest time that a shutdown and a boot take. After that, the node's absence is unexpected
/// (scenario `shut-down-and-forgotten`). The number is a judgement. The price: a node that does not
/// come back from a reboot is reported this much late.
const RETURNS_WITHIN_MS: u64 = 900_000;

/// The longest ordinary pause of a shutdown. A guest has three minutes to stop, and a new HA master
/// takes two.
const PAUSE_MS: i64 = 300_000;
/// The longest pause while a task runs, such as the stop of a guest with a long timeout.
const TASK_MS: i64 = 900_000;
/// The longest pause while one guest migrates. Like `TASK_MS`, it is a judgement.
const MIGRATION_MS: i64 = 7_200_000;
/// A younger task does not count: HA repeats a migration that fails every few seconds.
const WORKS_AFTER_MS: i64 = 30_000;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    missing_members(world, faults);
    silent_agents(world, faults);
    faults.extend(world.enrolled().filter_map(|node| shutdown(world, node)));
    faults.extend(world.nodes.iter().filter_map(hung_shutdown));
}

fn missing_members(world: &World<'_>, faults: &mut Vec<Fault>) {
    let leaving = |name: &NodeName, has_corosync| {
        let kind = Kind::Presence(PresenceFault::Leaving { has_corosync });
        Fault::new(Element::Membership(name.clone()), kind)
    };

    for (id, name) in world.nodelist().into_iter().flat_map(names) {
        let (presence, own) = (world.presence(&name), world.node(&name));
        if presence.missed_by.is_empty() {
            let knows_it = own.is_some_and(|node| lacks_quorum(node) || has_corosync_ended(node));
            if presence.is_unreachable && !knows_it {
                faults.push(leaving(&name, true));
            }
            continue;
        }

        let without_corosync = own.filter(|node| lacks_corosync(node));
        let absence = Absence {
            missed_by: presence.missed_by.clone(),
            corosync: own.map(|node| match node.corosync() {
                Some(_) => CorosyncState::Answers,
                None if has_corosync_ended(node) => CorosyncState::Ended,
                None => CorosyncState::Unresponsive,
            }),
            exit_reason: without_corosync.and_then(|node| ExitReason::of(node, Daemon::Corosync)),
            has_no_margin: VoteMargin::smallest(&world.nodes).is_some_and(|it| it.margin == 0),
            has_restarted: own.is_some_and(|node| {
                let restarts = &node.node.past.corosync_restarts;
                restarts.within(COROSYNC_RESTARTS_MS, world.now) > 0
            }),
            is_disputed: witness::quorate(&world.nodes)
                .iter()
                .any(|peer| *peer.name() != name && has_member(peer, id) == Some(true)),
        };
        let kind = Kind::Presence(PresenceFault::Left(absence));
        let fault = Fault::new(Element::Node(name), kind);
        faults.push(fault.seen_by(&presence.missed_by, Family::Corosync));
    }

    // Corosync stays stopped on a node that is in no cluster.
    for node in &world.nodes {
        if has_corosync_ended(node)
            && !node.is_absent(Family::CorosyncConf)
            && world.presence(node.name()).liveness == Liveness::Running
        {
            faults.push(leaving(node.name(), false).seen_by([node.name()], Family::Corosync));
        }
    }
}

fn silent_agents(world: &World<'_>, faults: &mut Vec<Fault>) {
    let all = Vec::from_iter(world.enrolled().map(|node| &node.name));
    let is_unseen = |name: &NodeName| world.presence(name).liveness == Liveness::Unseen;
    if all.len() > 1 && all.iter().all(|name| is_unseen(name)) {
        let kind = Kind::Presence(PresenceFault::OutOfSight(all.len()));
        faults.push(Fault::new(Element::Cluster, kind).seen_by(all, Family::Agent));
        return;
    }

    if world.cluster.monitoring.is_stand_in {
        return;
    }

    for name in all {
        let is_alone = world.cluster.nodes.len() == 1 && is_unseen(name);
        if is_alone || world.presence(name).liveness == Liveness::AgentSilent {
            let kind = Kind::Presence(PresenceFault::AgentSilent {
                is_alone,
                card: agent_card_without_corosync(world, name),
            });
            faults.push(Fault::on_node(name, kind, Family::Agent));
        }
    }
}

/// Returns the card over which the agent last reported, if it carries no corosync link. Only the
/// peers' echo tests can then show its failure.
fn agent_card_without_corosync(world: &World<'_>, name: &NodeName) -> Option<IfaceName> {
    let node = world.graph.nodes.get(name)?;
    let agent = node.need(&Purpose::Collector)?.only_stack()?;

    for need in node.corosync_links() {
        if need.stacks().any(|stack| stack.shares_a_port_with(agent)) {
            return None;
        }
    }
    agent.card().cloned()
}

fn shutdown(world: &World<'_>, node: &Node) -> Option<Fault> {
    let presence = world.presence(&node.name);
    let announced = presence.shutdown.as_ref();

    let fault = match presence.power {
        PowerState::ShutdownScheduled if presence.reports() => {
            let scheduled = node.seen.power()?.scheduled.as_ref();
            PresenceFault::ShutdownScheduled(scheduled.and_then(|scheduled| scheduled.at))
        }
        PowerState::ShuttingDown => {
            let since_unix_ms = announced.map_or(world.now.unix_ms, |down| down.since_unix_ms);

            // If the node has not reported since the collector started, count from the announcement.
            let announced_ms = world.now.unix_ms.saturating_sub(since_unix_ms);
            let silent_ms = node.silent_for_ms(world.now);
            let silent_ms = silent_ms.or(u64::try_from(announced_ms).ok());
            if !presence.reports() && silent_ms >= Some(RETURNS_WITHIN_MS) {
                return None;
            }

            PresenceFault::ShuttingDown(Shutdown {
                kind: announced.map_or(ShutdownKind::Unknown, |down| down.kind),
                since_unix_ms,
                is_reporting: presence.reports(),
                already_down: down_before(world, &node.name),
            })
        }
        _ => return None,
    };

    let remembered = announced.cloned().map(RememberedValue::GoingDown);
    let fault = Fault::on_node(&node.name, Kind::Presence(fault), Family::Power);
    Some(fault.remembering(&node.name, remembered))
}

/// Returns the nodes that the quorate partition had already lost before this one's shutdown.
fn down_before(world: &World<'_>, node: &NodeName) -> Vec<NodeName> {
    let announced_ms = |name: &NodeName| {
        let shutdown = world.presence(name).shutdown.as_ref();
        shutdown.map(|down| down.since_unix_ms)
    };

    let mut down = Vec::new();
    for (id, name) in world.nodelist().into_iter().flat_map(names) {
        let went_first = announced_ms(&name) < announced_ms(node);
        if went_first && agreed_membership(&world.nodes, id) == Some(false) {
            down.push(name);
        }
    }
    down
}

/// Finds a shutdown that makes no progress. The total time says nothing: a node with many guests
/// takes long to move them (scenario `shutdown-hangs`).
fn hung_shutdown(node: &FreshNode<'_>) -> Option<Fault> {
    let since_unix_ms = node.node.past.shutdown_progress?.at_unix_ms;

    let mut allowed_ms = PAUSE_MS;
    for task in node.running_tasks() {
        if task.kind.is_harmed_by_reboot() && node.age_ms(task.started) >= WORKS_AFTER_MS {
            let is_migration = task.kind.is_migration();
            allowed_ms = allowed_ms.max(if is_migration { MIGRATION_MS } else { TASK_MS });
        }
    }
    if !node.is_shutting_down() || node.now.unix_ms.saturating_sub(since_unix_ms) < allowed_ms {
        return None;
    }

    let systemd = node.power()?.systemd.iter();
    let units = systemd.flat_map(|state| state.being_stopped());
    let kind = Kind::Presence(PresenceFault::ShutdownHangs {
        since_unix_ms,
        units: units.map(str::to_owned).collect(),
    });
    let remembered = RememberedValue::Stalled { since_unix_ms };
    Some(
        Fault::on_node(node.name(), kind, Family::Power).remembering(node.name(), Some(remembered)),
    )
}

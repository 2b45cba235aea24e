//! Quorum that is lost, split or forced, and a membership that never completes.
//!
//! A loss of quorum is the most urgent alert, because watchdogs reset nodes a minute later. But
//! nodes also report it in ordinary work: a corosync that starts is alone at first, and the nodes
//! learn of a new membership one after another. So the delay depends on what else is known: one
//! second if nothing suggests a restart, and up to two minutes after a boot.

use std::collections::{BTreeMap, BTreeSet};

use facts::journal::{Daemon, Meaning};
use facts::name::NodeName;
use facts::report::read_error::ReadErrorKind;
use facts::report::{Facts as _, Family};

use super::watchdog::may_be_restarting;
use crate::cluster::witness::has_quorum;
use crate::cluster::{ConnectionState, FreshNode, witness};
use crate::element::Element;
use crate::fault::{
    COROSYNC_RESTARTS_MS, ExitReason, Fault, Kind, LossScope, Partition, QuorumFault, QuorumLoss,
};
use crate::world::delay::Delay;
use crate::world::knet::NodePair;
use crate::world::membership::{
    corosync_failure, has_corosync_ended, is_quorate, lacks_corosync, lacks_quorum, member, names,
};
use crate::world::place::Place;
use crate::world::presence::Liveness;
use crate::world::votes::{forced_quorum, is_just_forced, listed_votes};
use crate::world::{World, qdevice};

/// Corosync tells all nodes of a new membership within this time.
const MEMBERSHIP_COMMITS: Delay = Delay::timer(1_000);
/// The time that a booted node gets to join. Spanning tree and LACP can block its corosync ports
/// (test `rebooted_node_gets_time_to_join`).
const BOOT_JOINS_MS: u64 = 120_000;
/// The time that corosync gets to form a membership after the network of all nodes has come back.
const NETWORK_RETURNS_MS: u64 = 15_000;
/// Once all nodes have been silent for this long, `cluster-out-of-sight` has sent its alert. A
/// shorter outage must not wait, because nobody has heard of it (test
/// `waits_only_for_the_end_of_an_outage_that_was_alerted`).
const ALERTED_SILENCE_MS: u64 = 25_000;

/// Completing a membership takes milliseconds, but its line can take 15 s to be reported.
const COMPLETES_WITHIN_MS: i64 = 30_000;
/// Corosync waits this long for a qdevice that does not answer (`sync_timeout`).
const QDEVICE_WAIT_MS: i64 = 30_000;

type Partitions = BTreeMap<Partition, Vec<NodeName>>;

pub(super) fn detect_loss(world: &World<'_>, faults: &mut Vec<Fault>) {
    for mut fault in losses(world) {
        if let Kind::Quorum(QuorumFault::Lost(loss)) = &mut fault.kind {
            loss.cuts = cuts(world, loss, faults);
        }
        faults.push(fault);
    }
}

/// Returns the places of the dead links to a partition. Those of a node that is off blame nothing.
fn cuts(world: &World<'_>, loss: &QuorumLoss, faults: &[Fault]) -> Vec<Place> {
    let is_cut = |pair: &NodePair| {
        world.runs_corosync(&pair.one)
            && world.runs_corosync(&pair.other)
            && loss.reporters().any(|name| pair.has(name))
    };

    let mut places = Vec::new();
    for fault in faults {
        if let Kind::Knet(knet) = &fault.kind
            && knet.trouble.is_outage()
            && knet.pairs.iter().any(is_cut)
            && !knet.place.ends.is_empty()
            && !places.contains(&knet.place)
        {
            places.push(knet.place.clone());
        }
    }
    places
}

/// Finds lost quorum. If the rest of the cluster may be quorate, each partition without quorum is
/// one fault. Otherwise there is one for the whole cluster.
fn losses(world: &World<'_>) -> Vec<Fault> {
    let partitions = partitions_without_quorum(world);
    if partitions.is_empty() {
        return Vec::from_iter(last_corosync_ended(world));
    }
    let minorities = |unknown| {
        let parts = partitions.iter();
        Vec::from_iter(parts.filter_map(|part| minority(world, part, unknown)))
    };

    let reporters = Vec::from_iter(partitions.values().flatten());
    let quorate = witness::quorate(&world.nodes);
    if quorate.iter().any(|node| !reporters.contains(&node.name())) {
        return minorities(&[]);
    }

    // The nodes whose corosync does not answer can have quorum among themselves.
    let (mut unknown, mut votes) = (Vec::new(), 0_u32);
    for node in world.nodes.iter().filter(|node| has_quorum(node).is_none()) {
        let mut entries = world.nodelist().into_iter().flat_map(|conf| &conf.nodes);
        let entry = entries.find(|entry| entry.name.as_deref() == Some(node.name().as_str()));
        votes = votes.saturating_add(entry.and_then(|entry| entry.votes).unwrap_or(1));
        unknown.push(node.name().clone());
    }
    let needed = partitions.keys().filter_map(|part| part.needed).min();
    if votes > 0 && Some(votes) >= needed {
        return minorities(&unknown);
    }

    let listed = world.nodelist().into_iter().flat_map(names);
    let mut down = Vec::from_iter(listed.map(|(_, name)| name));
    down.retain(|name| world.presence(name).liveness == Liveness::Down);

    let (scope, delay) = (
        LossScope::Cluster { down },
        cluster_delay(world, &reporters),
    );
    vec![loss(world, Element::Cluster, scope, partitions, delay)]
}

/// Returns the partitions that have no quorum or a forced one, each with the nodes that report it.
fn partitions_without_quorum(world: &World<'_>) -> Partitions {
    let is_lost = world.nodes.iter().any(lacks_quorum);

    let mut partitions = Partitions::new();
    for node in &world.nodes {
        // Forcing quorum does not end the outage. Once no node reports a loss any more, the fault of
        // the lowered votes has taken over, and a later loss is a new alarm.
        let conf = world.nodelist();
        let conf = conf.filter(|conf| is_lost || is_just_forced(node, conf));
        let needed = conf.and_then(|conf| forced_quorum(node, conf));

        if (lacks_quorum(node) || needed.is_some())
            && let Some(corosync) = node.corosync()
        {
            let partition = Partition {
                members: witness::member_ids(node).unwrap_or_default(),
                votes: corosync.total_votes,
                needed: needed.or(corosync.quorum),
            };
            let reporters = partitions.entry(partition).or_default();
            reporters.push(node.name().clone());
        }
    }
    partitions
}

/// Returns the fault of one partition. The rest of the cluster has quorum, unless some are `unknown`.
fn minority(
    world: &World<'_>,
    (partition, reporters): (&Partition, &Vec<NodeName>),
    unknown: &[NodeName],
) -> Option<Fault> {
    let mut nodes = reporters.iter().filter_map(|name| world.node(name));
    let have_booted = nodes.all(|node| node.node.past.boots.within(BOOT_JOINS_MS, world.now) > 0);

    // Wait, because a restarted corosync is alone at first, and a partition that has just gone
    // silent last reported that it was quorate.
    let delay = if have_booted && world.resets(reporters).is_empty() {
        Delay::timer(BOOT_JOINS_MS)
    } else {
        Delay::SPREAD
    };

    let at = Element::Node(reporters.first()?.clone());
    let scope = LossScope::Partition {
        unknown: unknown.to_vec(),
    };
    let partitions = Partitions::from([(partition.clone(), reporters.clone())]);
    Some(loss(world, at, scope, partitions, delay))
}

/// Returns a fault if corosync has ended on the last nodes that could report the loss of quorum.
fn last_corosync_ended(world: &World<'_>) -> Option<Fault> {
    let stopped = Vec::from_iter(world.nodes.iter().filter(|node| lacks_corosync(node)));
    if stopped.is_empty() || world.nodes.iter().any(|node| node.corosync().is_some()) {
        return None;
    }
    let is_everywhere = stopped.len() >= world.nodelist()?.nodes.len();

    // After a boot, the agent can start long before corosync.
    let had_quorum = stopped
        .iter()
        .any(|node| node.node.past.lost_quorum_ms.is_some());
    let delay = if had_quorum {
        restart_delay(&world.nodes).max(Delay::SPREAD)
    } else {
        Delay::timer(BOOT_JOINS_MS)
    };
    let at = match stopped.as_slice() {
        [only] => Element::Node(only.name().clone()),
        _ => Element::Cluster,
    };

    let scope = LossScope::Stopped { is_everywhere };
    let fault = loss(world, at, scope, Partitions::new(), delay);
    Some(fault.seen_by(stopped.iter().map(|node| node.name()), Family::Corosync))
}

fn loss(
    world: &World<'_>,
    at: Element,
    scope: LossScope,
    partitions: Partitions,
    delay: Delay,
) -> Fault {
    let reporters = Vec::from_iter(partitions.values().flatten().cloned());
    let mut forced = reporters.clone();
    forced.retain(|name| world.node(name).is_some_and(is_quorate));

    let readings = reporters
        .iter()
        .filter_map(|name| world.node(name)?.corosync());
    let devices = readings.filter_map(|corosync| corosync.qdevice.as_ref());
    let devices = devices.filter(|device| device.votes_if_cast != Some(0));
    let lacks_qdevice = devices.filter_map(|device| device.votes).max() == Some(0);

    let stopped = Vec::from_iter(world.nodes.iter().filter(|node| lacks_corosync(node)));
    let loss = QuorumLoss {
        lacks_qdevice,
        scope,
        partitions,
        forced,
        cuts: Vec::new(),
        stopped: stopped.iter().map(|node| node.name().clone()).collect(),
        exit_reason: stopped
            .iter()
            .find_map(|node| ExitReason::of(node, Daemon::Corosync)),
        delay,
    };
    Fault::new(at, Kind::Quorum(QuorumFault::Lost(loss))).seen_by(&reporters, Family::Corosync)
}

/// Returns how long to wait before reporting that the whole cluster has no quorum.
fn cluster_delay(world: &World<'_>, reporters: &[&NodeName]) -> Delay {
    // A node that still claims quorum may be right, and not have noticed a restart yet.
    let is_disputed = world
        .nodes
        .iter()
        .any(|node| is_quorate(node) && !reporters.contains(&node.name()));
    // The wait counts from the loss, not from this fault, whose element may have just changed.
    let has_waited = world.nodes.iter().any(|node| {
        let lost_ms = node.node.past.lost_quorum_ms;
        lacks_quorum(node)
            && lost_ms.is_some_and(|ms| world.now.mono_ms.saturating_sub(ms) >= Delay::SPREAD.ms())
    });

    let mut delay = restart_delay(&world.nodes);
    if is_disputed && !has_waited {
        delay = delay.max(Delay::SPREAD);
    }
    if is_network_returning(world, reporters) {
        delay = delay.max(Delay::timer(NETWORK_RETURNS_MS));
    }
    delay
}

/// Returns whether the loss dates from an outage of all nodes that was alerted and is just ending.
/// Agents can reconnect seconds before corosync has its membership back (scenario
/// `only-switch-reboots`).
fn is_network_returning(world: &World<'_>, reporters: &[&NodeName]) -> bool {
    world.cluster.nodes.values().all(|node| {
        let is_just_back = node.past.last_return.is_some_and(|back| {
            back.silent_for_ms >= ALERTED_SILENCE_MS
                && world.now.is_within(Some(back.at_ms), NETWORK_RETURNS_MS)
                && !(back.has_had_quorum && reporters.contains(&&node.name))
        });
        is_just_back || node.seen.connection != ConnectionState::Connected
    })
}

/// Returns how long to wait before reporting lost quorum. Without a spare vote, every restart of
/// corosync costs quorum for a few seconds (scenario `corosync-of-two`).
fn restart_delay(nodes: &[FreshNode<'_>]) -> Delay {
    // Corosync can fail with an unclassified error while it exits.
    let may_be_exiting = |node| corosync_failure(node) == Some(ReadErrorKind::Other);

    if nodes.iter().any(may_be_restarting) {
        // Longer than the fault of that corosync waits, so that both go out in one message.
        Delay::CONFIRM.after_timer(COROSYNC_RESTARTS_MS)
    } else if nodes.iter().any(may_be_exiting) {
        Delay::CONFIRM
    } else {
        MEMBERSHIP_COMMITS
    }
}

/// Finds the faults of a cluster whose nodes still report quorum.
pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    let (nodes, search) = (&world.nodes, &world.cluster.cache.searches.split_brain);
    faults.extend(search.run(nodes, &[Family::Corosync], (), || {
        Vec::from_iter(split_brain(nodes))
    }));
    faults.extend(stuck_membership(world));
    faults.extend(lowered_votes(world));
}

fn split_brain(nodes: &[FreshNode<'_>]) -> Option<Fault> {
    let mut parts = Vec::new();
    for node in nodes.iter().filter(|node| is_quorate(node)) {
        let members = BTreeSet::from_iter(witness::member_ids(node).unwrap_or_default());
        if !members.is_empty() {
            parts.push((node, members));
        }
    }

    // An overlap can be just an old report from before a change of membership.
    for (index, first) in parts.iter().enumerate() {
        let mut later = parts.iter().skip(index + 1);
        let Some(second) = later.find(|(_, members)| members.is_disjoint(&first.1)) else {
            continue;
        };

        let both = [first, second];
        let kind = Kind::Quorum(QuorumFault::Split {
            halves: both.map(|(node, members)| (node.name().clone(), members.len())),
            have_votes: both.iter().all(|(node, ids)| has_enough_votes(node, ids)),
        });
        let witnesses = both.map(|(node, _)| node.name());
        return Some(Fault::new(Element::Cluster, kind).seen_by(witnesses, Family::Corosync));
    }
    None
}

fn has_enough_votes(node: &FreshNode<'_>, members: &BTreeSet<u32>) -> bool {
    let mut votes = qdevice::votes(node).unwrap_or(0);
    for id in members {
        let own = member(node, *id).and_then(|member| member.votes);
        votes = votes.saturating_add(own.unwrap_or(1));
    }
    Some(votes) >= node.corosync().and_then(|corosync| corosync.quorum)
}

fn stuck_membership(world: &World<'_>) -> Option<Fault> {
    let conf = world.nodelist();
    let has_device = conf.is_some_and(|conf| conf.quorum.device.is_some());
    let limit_ms = COMPLETES_WITHIN_MS + if has_device { QDEVICE_WAIT_MS } else { 0 };

    let mut stuck = Vec::new();
    for node in &world.nodes {
        if let Some(journal) = node.journal()
            && let Some(line) = journal.failure(&Meaning::MembershipForming)
            && !has_corosync_ended(node)
            && node.age_of_line_ms(line) >= Some(limit_ms)
        {
            stuck.push((node.name().clone(), line.message.clone()));
        }
    }
    if stuck.is_empty() {
        return None;
    }

    let fault = Fault::new(
        Element::Cluster,
        Kind::Quorum(QuorumFault::Stuck(stuck.clone())),
    );
    Some(fault.seen_by(stuck.iter().map(|(name, _)| name), Family::Journal))
}

fn lowered_votes(world: &World<'_>) -> Option<Fault> {
    let conf = world.nodelist()?;
    let listed = listed_votes(conf)?;
    let (expected, node) = world
        .nodes
        .iter()
        .filter_map(|node| Some((node.corosync()?.expected_votes?, node)))
        .min_by_key(|(expected, _)| *expected)?;
    if expected >= listed {
        return None;
    }

    let kind = Kind::Quorum(QuorumFault::Lowered {
        node: node.name().clone(),
        expected,
        listed,
        is_forced: forced_quorum(node, conf).is_some(),
    });
    Some(Fault::new(Element::Cluster, kind).seen_by([node.name()], Family::Corosync))
}

//! The faults of Ceph: daemons that are down, blocked I/O, silent monitors and its own complaints.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use facts::network::active_tests::Delivery;
use facts::proxmox::ceph::{Ceph, DaemonKind, HealthStatus};
use facts::report::{Facts as _, Family};

use crate::cluster::witness;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::{CephFault, Complaint, DownDaemons, Fault, Kind};
use crate::topology::locate::{Located, Probe};
use crate::world::World;
use crate::world::ceph::{self, is_usual, osds_down, waits_for_ceph};

/// The flags with which Ceph accepts no writes.
const STOPPING_FLAGS: [&str; 2] = ["pausewr", "full"];

/// Ceph averages over 15 minutes, so the heartbeats during an outage show for that long after it
/// (test `averages_after_a_reboot_are_ignored`).
const AFTERMATH_MS: u64 = 1_200_000;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    down_daemons(world, faults);
    faults.extend(blocked_io(world).or_else(|| silent_monitors(world)));
    faults.extend(slow_heartbeats(world));
    faults.extend(complaints(world));
}

/// Finds one fault for each host.
fn down_daemons(world: &World<'_>, faults: &mut Vec<Fault>) {
    let mut hosts: BTreeMap<Element, (DownDaemons, BTreeSet<&NodeName>)> = BTreeMap::new();
    for (id, seen_by) in ceph::faults(&world.nodes, Ceph::monitors_down) {
        let host = world.ceph_host(&seen_by, &DaemonKind::Mon, &id);
        let (down, witnesses) = hosts.entry(host).or_default();
        down.monitors.insert(id);
        witnesses.extend(seen_by);
    }
    for (id, seen_by) in ceph::faults(&world.nodes, osds_down) {
        let host = world.ceph_host(&seen_by, &DaemonKind::Osd, &id.to_string());
        let (down, witnesses) = hosts.entry(host).or_default();
        down.osds.insert(id);
        witnesses.extend(seen_by);
    }

    for (host, (mut down, witnesses)) in hosts {
        if let Some(ceph) = first_report(world, &witnesses) {
            down.is_announced = ceph.flags().contains(&"noout");
        }
        let kind = Kind::Ceph(CephFault::DaemonsDown(down));
        faults.push(Fault::new(host, kind).seen_by(witnesses, Family::Ceph));
    }
}

/// Finds slow heartbeats between OSDs, unless a recent outage explains them.
fn slow_heartbeats(world: &World<'_>) -> Option<Fault> {
    let (mut probes, mut networks, mut witnesses) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for (heartbeat, seen_by) in ceph::faults(&world.nodes, |ceph| ceph.slow_heartbeats.clone()) {
        let [from, to] = heartbeat
            .osds
            .map(|id| world.ceph_host(&seen_by, &DaemonKind::Osd, &id.to_string()));
        let mut nodes = from.nodes().into_iter().chain(to.nodes());
        if nodes.any(|node| world.has_returned_to_ceph(node, AFTERMATH_MS)) {
            continue;
        }

        probes.push(Probe::new(from, to, Delivery::Lost));
        networks.insert(if heartbeat.is_back {
            Purpose::CephCluster
        } else {
            Purpose::CephPublic
        });
        witnesses.extend(seen_by);
    }
    probes.first()?;

    // Ceph lists only the slow pairs.
    let mut located = Located::default();
    located.blame_common_endpoints(&probes);
    let hosts = BTreeSet::from_iter(probes.iter().flat_map(Probe::endpoints).cloned());
    let only = hosts.first().filter(|_| hosts.len() == 1).cloned();
    let blamed = located.drops.into_keys().next().or(only);

    let kind = Kind::Ceph(CephFault::SlowHeartbeats {
        hosts,
        blamed,
        networks,
    });
    Some(Fault::new(Element::Cluster, kind).seen_by(witnesses, Family::Ceph))
}

fn blocked_io(world: &World<'_>) -> Option<Fault> {
    let witnesses = witnesses_of(world, |ceph| Some(ceph.blocked_pgs()? > 0))?;
    let ceph = first_report(world, &witnesses)?;

    let mut hosts = BTreeSet::new();
    for id in osds_down(ceph).unwrap_or_default() {
        hosts.insert(world.ceph_host(&witnesses, &DaemonKind::Osd, &id.to_string()));
    }
    let groups = ceph.blocked_pgs()?;
    Some(of_cluster(CephFault::Blocked { groups, hosts }, witnesses))
}

fn silent_monitors(world: &World<'_>) -> Option<Fault> {
    let waiting = world.nodes.iter().filter(|node| waits_for_ceph(node));
    let witnesses = BTreeSet::from_iter(waiting.map(|node| node.name()));
    let answered = world
        .nodes
        .iter()
        .filter(|node| node.ceph().is_some())
        .count();
    if !witness::is_fault(witnesses.len(), answered) {
        return None;
    }

    let kind = CephFault::Unanswered {
        nodes: witnesses.iter().copied().cloned().collect(),
        answers_others: answered > 0,
    };
    Some(of_cluster(kind, witnesses))
}

/// Returns the worst that one of the witnesses has heard.
fn complaints(world: &World<'_>) -> Option<Fault> {
    let witnesses = witnesses_of(world, |ceph| {
        ceph.health.as_ref()?;
        Some(complaints_in(ceph).is_some())
    })?;

    let heard = witnesses
        .iter()
        .filter_map(|name| complaints_in(world.node(name)?.ceph()?));
    let worst = heard.max_by_key(|kind| {
        (
            kind.stops_io(),
            matches!(kind, CephFault::Complains { is_error: true, .. }),
        )
    })?;
    Some(of_cluster(worst, witnesses))
}

fn complaints_in(ceph: &Ceph) -> Option<CephFault> {
    let health = ceph.health.as_ref()?;
    let mut is_error = health.checks.is_empty() && health.status == Some(HealthStatus::Err);
    let has_no_reason =
        is_error || (health.checks.is_empty() && health.status == Some(HealthStatus::Warn));

    let mut checks = Vec::new();
    for (name, check) in &health.checks {
        let flags = check
            .flags()
            .filter(|_| name == "OSDMAP_FLAGS")
            .unwrap_or_default();
        let stops_writes =
            name == "OSD_FULL" || flags.iter().any(|flag| STOPPING_FLAGS.contains(flag));

        // A mute does not bring the writes back.
        if stops_writes || !is_usual(name, check) {
            is_error |= check.severity == HealthStatus::Err;
            checks.push(Complaint {
                name: name.clone(),
                message: check.summary.message.clone(),
                stops_writes,
            });
        }
    }
    (has_no_reason || !checks.is_empty()).then_some(CephFault::Complains { checks, is_error })
}

/// Returns the nodes that report a fault, unless two others deny it.
fn witnesses_of<'w>(
    world: &'w World<'_>,
    has_fault: impl Fn(&Ceph) -> Option<bool>,
) -> Option<BTreeSet<&'w NodeName>> {
    let reports = ceph::faults(&world.nodes, |ceph| {
        Some(Vec::from_iter(has_fault(ceph)?.then_some(())))
    });
    reports.into_values().next()
}

fn first_report<'w>(world: &'w World<'_>, witnesses: &BTreeSet<&NodeName>) -> Option<&'w Ceph> {
    world.node(witnesses.first()?)?.ceph()
}

fn of_cluster(kind: CephFault, witnesses: BTreeSet<&NodeName>) -> Fault {
    Fault::new(Element::CephCluster, Kind::Ceph(kind)).seen_by(witnesses, Family::Ceph)
}

//! The faults of HA, which count unless two quorate nodes deny them, and a pmxcfs that has given up.

use std::collections::BTreeMap;

use facts::journal::Meaning;
use facts::proxmox::ha::ServiceState;
use facts::report::{Facts as _, Family};

use crate::cluster::witness;
use crate::element::Element;
use crate::fault::{Fault, HaFault, Kind, Stuck};
use crate::world::World;
use crate::world::ha::{fault, lacks_master, majority_view, witnesses};

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    let nodes = &world.nodes;
    let disarmed = fault(nodes, |ha| {
        ha.has_services() && (ha.is_disarmed() || ha.is_disarming())
    });
    let leaderless = fault(nodes, |ha| ha.has_services() && lacks_master(nodes, ha));
    for (kind, witness) in [
        (HaFault::Disarmed, disarmed),
        (HaFault::NoMaster, leaderless),
    ] {
        if witness.is_some() {
            faults.push(Fault::new(Element::Ha, Kind::Ha(kind)).seen_by(witness, Family::Ha));
        }
    }

    stuck_services(world, faults);
    long_maintenances(world, faults);

    for node in nodes {
        if let Some(journal) = node.journal()
            && let Some(line) = journal.failure(&Meaning::PmxcfsFailed)
        {
            let kind = Kind::Ha(HaFault::PmxcfsFailed {
                line: line.message.clone(),
            });
            let at = Element::Pmxcfs(node.name().clone());
            faults.push(Fault::new(at, kind).seen_by([node.name()], Family::Journal));
        }
    }
}

fn long_maintenances(world: &World<'_>, faults: &mut Vec<Fault>) {
    let Some(witness) = majority_view(&world.nodes).and_then(|(name, _)| world.node(name)) else {
        return;
    };

    for (name, since_ms) in &witness.node.past.maintenance_since_ms {
        let limit_s = world.thresholds.ha_maintenance_s;
        let duration_ms = world.now.mono_ms.saturating_sub(*since_ms);
        if duration_ms > u64::from(limit_s) * 1_000 {
            let kind = Kind::Ha(HaFault::LongMaintenance {
                minutes: duration_ms / 60_000,
            });
            let fault = Fault::new(Element::Node(name.clone()), kind);
            faults.push(fault.seen_by([witness.name()], Family::Ha));
        }
    }
}

fn stuck_services(world: &World<'_>, faults: &mut Vec<Fault>) {
    let mut witnesses = witnesses(&world.nodes);
    if witness::are_unanimous(&world.nodes, Family::Ha) {
        // One report stands for all.
        witnesses.truncate(1);
    }

    let mut stuck = BTreeMap::new();
    for (node, ha) in &witnesses {
        for (id, service) in ha.services() {
            let state = match service.state {
                Some(ServiceState::Freeze) => Stuck::Frozen,
                Some(ServiceState::Error) => Stuck::InError,
                Some(ServiceState::Fence) => Stuck::AwaitsFence,
                Some(ServiceState::Recovery) => Stuck::AwaitsNode,
                _ => continue,
            };
            let (_, _, count) = stuck
                .entry((id, state))
                .or_insert((node.name(), service, 0));
            *count += 1;
        }
    }

    for ((id, state), (reader, service, count)) in stuck {
        if witness::is_fault(count, witnesses.len() - count) {
            let kind = Kind::Ha(HaFault::Service {
                state,
                node: service.node.clone(),
            });
            faults
                .push(Fault::new(Element::Service(id.clone()), kind).seen_by([reader], Family::Ha));
        }
    }
}

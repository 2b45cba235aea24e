//! The consequences of the faults of a node as a machine, and of those that wait for its next boot.

use facts::report::Facts as _;

use super::Spread;
use crate::element::Element;
use crate::element::guest::{Harm, HurtGuest};
use crate::element::purpose::Purpose;
use crate::fault::{
    BlockedServer, BootFault, HostFault, RejoinFault, RejoinProblem, ReplicationFault, StartFault,
};
use crate::state::{ExplainedBy, State};
use crate::topology::{Defect, storages};
use crate::world::World;

/// Returns the elements that one fault of several hosts lowers. The cluster's state is that of its votes.
pub(super) fn marks(fault: &HostFault, state: State) -> Vec<(Element, State)> {
    match fault {
        HostFault::Unsynchronised(nodes) => nodes
            .iter()
            .map(|node| (Element::Clock(node.clone()), state))
            .collect(),
        HostFault::Unstable { all, .. } => all
            .iter()
            .map(|complaint| (Element::Node(complaint.node.clone()), state))
            .collect(),
        HostFault::Fails { .. }
        | HostFault::Expires(_)
        | HostFault::Drifted(_)
        | HostFault::Unreliable(_)
        | HostFault::Overloaded(_)
        | HostFault::Skewed { .. }
        | HostFault::CollectorSkewed { .. }
        | HostFault::Disagreement { .. } => Vec::new(),
    }
}

pub(super) fn spread<'h>(fault: &'h HostFault, spread: &mut Spread<'h>) {
    match fault {
        HostFault::Unsynchronised(nodes) => {
            spread.affect(nodes);
            spread.show_at(nodes.iter().cloned().map(Element::Clock));
        }
        HostFault::Disagreement { dissenter, topics } => {
            match dissenter {
                Some(node) => spread.affect([node]),
                None => spread.affect(topics.iter().flat_map(|(_, sides)| sides).flatten()),
            }
            spread.found.explained_by = ExplainedBy::Nothing;
        }
        HostFault::Fails { .. }
        | HostFault::Expires(_)
        | HostFault::Drifted(_)
        | HostFault::Unreliable(_)
        | HostFault::Overloaded(_)
        | HostFault::Skewed { .. }
        | HostFault::CollectorSkewed { .. }
        | HostFault::Unstable { .. } => {}
    }
}

pub(super) fn spread_boot<'h>(fault: &'h BootFault, spread: &mut Spread<'h>) {
    if let BootFault::Connections(all) = fault {
        for blocked_server in all {
            spread.affect(
                [&blocked_server.client]
                    .into_iter()
                    .chain(&blocked_server.host),
            );
        }
        let need = |it: &BlockedServer| Element::Need(it.client.clone(), it.purpose.clone());
        spread.show_at(all.iter().map(need));
    }

    // The fault of a bond or bridge that lacks a port explains this one.
    if let BootFault::Files { incomplete, .. } = fault
        && !incomplete.is_empty()
        && let Some(node) = spread.fault.at.node()
    {
        let owners = incomplete
            .iter()
            .map(|owner| Element::Iface(node.clone(), owner.clone()));
        spread.show_at(owners);
    }
}

/// A guest stays down after the repair of its cause, so no other fault stands for this one.
pub(super) fn spread_start(world: &World<'_>, fault: &StartFault, spread: &mut Spread<'_>) {
    spread.found.explained_by = ExplainedBy::Nothing;
    for (guest, _) in &fault.guests {
        if fault.is_recent {
            spread.found.news.hurt.push(HurtGuest {
                harm: Harm::Stopped,
                guest: guest.clone(),
            });
        }

        // The task's error tells of its storage that is down, unless running guests suffer from that too.
        let facts = world.cluster.last_facts(&guest.node);
        let inactive = facts
            .storage()
            .and_then(|all| all.inactive.as_deref())
            .unwrap_or_default();
        let own = facts.known_guests().filter(|own| own.id == guest.id);
        for id in own
            .flat_map(storages)
            .filter(|id| inactive.iter().any(|other| other == id))
        {
            let need = world
                .graph
                .storage(&guest.node, id)
                .filter(|need| need.guests.is_empty());
            spread.take_down(need.map(|need| need.on(&guest.node)));
        }
    }
}

pub(super) fn spread_rejoin<'h>(
    world: &World<'_>,
    fault: &'h RejoinFault,
    spread: &mut Spread<'h>,
) {
    // No outage explains a bad file, and a maintenance is when it matters most.
    spread.found.explained_by = ExplainedBy::Nothing;
    spread.affect(fault.risks.iter().map(|risk| &risk.node));

    // A link that has already lost its address is the same mistake (trial `outage-digits-swapped`).
    if let [risk] = fault.risks.as_slice()
        && let [RejoinProblem::NoAddress(link, address)] = risk.problems.as_slice()
        && let Some(need) = world.graph.need(&risk.node, &Purpose::Corosync(*link))
        && world.harmful_defect(need) == Some(&Defect::NoAddress(*address))
    {
        spread.show_at([need.on(&risk.node)]);
    }

    // The nodes of one fault share their file, so the first stands for all.
    let first = fault.risks.first();
    spread.found.ends_with = first.map(|risk| Element::NextStart(risk.node.clone()));
}

pub(super) fn spread_replication(fault: &ReplicationFault, spread: &mut Spread<'_>) {
    spread.show_at(fault.targets().into_iter().cloned().map(Element::Node));
    spread.found.ends_with = spread.fault.at.node().cloned().map(Element::Replication);
}

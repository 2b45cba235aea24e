//! Switches that are down, pass no traffic with their links up, or are the only thing that silent
//! nodes have in common.
//!
//! The evidence comes from the node ports that are plugged into the switch. Each port's switch
//! (declared, LLDP or LACP) is remembered, because a port without carrier has no neighbour. If the
//! switch is unknown, ports of several nodes that lost carrier together are assumed to share one.

use std::collections::BTreeSet;

use facts::name::{IfaceName, NodeName};
use facts::report::Family;

use crate::cluster::witness;
use crate::element::Element;
use crate::fault::{Fault, Kind, LinkFault, NetworkFault, SwitchFault, SwitchSymptom};
use crate::world::membership::lacks_quorum;
use crate::world::{Bond, PortSignal, SwitchPort, World};

/// Ports that lose carrier within this time count as one event. Without LLDP, only that shows a
/// common switch (scenario `three-switches`). This window and the next are judgements.
const TOGETHER_MS: u64 = 5_000;
/// Nodes whose last messages are this close count as going silent together.
const SILENT_TOGETHER_MS: u64 = 10_000;
/// The placeholder for an unknown switch's name.
const UNKNOWN: &str = "not known";
/// The number of nodes that must lose a port together for the switch to be blamed, even if other
/// ports of that switch are up. The number is a judgement.
const MANY: usize = 3;

/// How a switch fails, and the ports that fail with it.
type Failure<'a> = (SwitchSymptom, Vec<SwitchPort<'a>>);

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    let mut flapping = BTreeSet::new();
    for fault in faults.iter() {
        if let Kind::Link(LinkFault::Flaps { .. }) = fault.kind {
            flapping.extend(fault.at.interface());
        }
    }
    // One port never speaks against its switch.
    let ports = world.plugged_ports();
    if flapping.is_empty() && ports.filter(|port| port.signal != PortSignal::Up).count() < 2 {
        return;
    }

    let mut switches = world.switches();
    let mut unassigned = largest_joint_loss(&switches.remove(&None).unwrap_or_default());

    let (mut found, mut silent) = (Vec::new(), Vec::new());
    for (name, ports) in switches {
        let Some(name) = name else {
            continue;
        };

        // The most certain way to fail comes first.
        let failure = all_links_lost(&ports, &mut unassigned)
            .or_else(|| most_links_lost(&ports))
            .or_else(|| lacp_unanswered(&ports))
            .or_else(|| nodes_silent(world, &ports))
            .or_else(|| links_flap(&ports, &flapping))
            .or_else(|| some_links_lost(&ports));
        let Some(failure) = failure else {
            continue;
        };

        let list = match failure.0 == SwitchSymptom::NodesSilent {
            true => &mut silent,
            false => &mut found,
        };
        list.push(fault(
            world,
            name,
            failure,
            lacks_first_reports(world, &ports),
        ));
    }

    // Silence cannot tell which of several switches is at fault.
    if silent.len() == 1 {
        found.append(&mut silent);
    }
    if node_count(&unassigned) >= MANY {
        let failure = (SwitchSymptom::Unidentified, unassigned);
        found.push(fault(world, UNKNOWN.to_owned(), failure, false));
    }
    faults.extend(found);
}

/// Finds that at least two nodes lost carrier to the switch, and none has a link. The switch takes
/// the `unassigned` ports if they lost carrier at the same time.
fn all_links_lost<'a>(
    ports: &[SwitchPort<'a>],
    unassigned: &mut Vec<SwitchPort<'a>>,
) -> Option<Failure<'a>> {
    let mut lost = select(ports, SwitchPort::has_no_carrier);
    if node_count(&lost) < 2 || ports.iter().any(SwitchPort::has_link) {
        return None;
    }

    let mut combined = largest_joint_loss(&lost);
    combined.extend_from_slice(unassigned);
    if largest_joint_loss(&combined).len() == combined.len() {
        lost.append(unassigned);
    }

    lost.extend(select(ports, |port| port.signal == PortSignal::Silent));
    Some((SwitchSymptom::AllLinksLost, lost))
}

fn most_links_lost<'a>(ports: &[SwitchPort<'a>]) -> Option<Failure<'a>> {
    let lost = select(ports, SwitchPort::has_no_carrier);
    let with_link = select(ports, SwitchPort::has_link);
    if !were_lost_together(&lost) || !witness::is_fault(node_count(&lost), node_count(&with_link)) {
        return None;
    }

    Some((SwitchSymptom::MostLinksLost, lost))
}

/// Finds that the links are up, but several nodes get no LACP answer.
fn lacp_unanswered<'a>(ports: &[SwitchPort<'a>]) -> Option<Failure<'a>> {
    let mut lost = select(ports, |port| port.signal == PortSignal::NoLacp);
    let reporting = node_count(&lost);
    if reporting < 2 {
        return None;
    }

    let mut denying = select(ports, SwitchPort::has_no_carrier);
    for port in select(ports, |port| port.signal == PortSignal::Up) {
        let bond = port
            .fresh
            .and_then(|node| Bond::with_port(&node, port.iface));
        if bond.is_some_and(|bond| bond.is_lacp) {
            denying.push(port);
        } else {
            lost.push(port);
        }
    }
    witness::is_fault(reporting, node_count(&denying))
        .then_some((SwitchSymptom::LacpUnanswered, lost))
}

/// Finds that exactly the nodes on the switch went silent together, while others still report.
fn nodes_silent<'a>(world: &World<'_>, ports: &[SwitchPort<'a>]) -> Option<Failure<'a>> {
    let names = node_names(ports);
    if names.len() < 2 || ports.iter().any(|port| port.signal != PortSignal::Silent) {
        return None;
    }

    let mut heard_ms = BTreeSet::new();
    for node in world
        .enrolled()
        .filter(|node| !node.is_reporting(world.now))
    {
        heard_ms.insert(
            node.seen
                .heard_at_ms
                .filter(|_| names.contains(&node.name))?,
        );
    }

    let is_together = heard_ms.last()? - heard_ms.first()? <= SILENT_TOGETHER_MS;
    (is_together && world.enrolled().count() > names.len())
        .then(|| (SwitchSymptom::NodesSilent, ports.to_vec()))
}

fn links_flap<'a>(
    ports: &[SwitchPort<'a>],
    flapping: &BTreeSet<(&NodeName, &IfaceName)>,
) -> Option<Failure<'a>> {
    let lost = select(ports, |port| flapping.contains(&(port.node, port.iface)));
    (node_count(&lost) >= MANY).then_some((SwitchSymptom::Flaps, lost))
}

fn some_links_lost<'a>(ports: &[SwitchPort<'a>]) -> Option<Failure<'a>> {
    let lost = largest_joint_loss(ports);
    (node_count(&lost) >= MANY).then_some((SwitchSymptom::SomeLinksLost { of: ports.len() }, lost))
}

fn fault(
    world: &World<'_>,
    name: String,
    (symptom, lost): Failure<'_>,
    awaits_reports: bool,
) -> Fault {
    let has_no_quorum =
        world.nodes.iter().any(lacks_quorum) && witness::quorate(&world.nodes).is_empty();
    let kind = Kind::Network(NetworkFault::Switch(SwitchFault {
        symptom,
        ports: lost.iter().map(|port| (port.id(), port.signal)).collect(),
        has_no_quorum,
        awaits_reports,
    }));

    let mut fault = Fault::new(Element::Switch(name), kind);
    for port in &lost {
        let family = match port.signal {
            PortSignal::NoCarrier(_) | PortSignal::Up => Family::Links,
            PortSignal::NoLacp => Family::Bonds,
            PortSignal::Silent => continue,
        };
        let switch = port.past.remembered_switch(port.iface);
        fault = fault
            .seen_by([port.node], family)
            .remembering(port.node, Some(switch));
    }

    if fault.witnesses.is_empty() {
        return fault.seen_by(node_names(&lost), Family::Agent);
    }
    fault
}

/// Whether the ports were down before the collector started, and a node that may still have a link
/// has not reported yet.
fn lacks_first_reports(world: &World<'_>, ports: &[SwitchPort<'_>]) -> bool {
    let has_undated_loss = ports
        .iter()
        .any(|port| port.signal == PortSignal::NoCarrier(None));
    let has_dated_loss = ports.iter().any(|port| lost_carrier_ms(port).is_some());

    let mut nodes = world.cluster.nodes.values();
    has_undated_loss && !has_dated_loss && nodes.any(|node| node.held(Family::Links).is_none())
}

/// Whether several nodes lost these ports at once, unlike cables that fail over time. After a
/// restart of the collector the times are unknown.
fn were_lost_together(lost: &[SwitchPort<'_>]) -> bool {
    let is_undated = lost
        .iter()
        .all(|port| port.signal == PortSignal::NoCarrier(None));
    node_count(&largest_joint_loss(lost)) >= 2 || (is_undated && node_count(lost) >= 2)
}

fn lost_carrier_ms(port: &SwitchPort<'_>) -> Option<u64> {
    match port.signal {
        PortSignal::NoCarrier(since) => since,
        PortSignal::NoLacp | PortSignal::Up | PortSignal::Silent => None,
    }
}

/// Returns the ports that lost carrier at about the same time. Of several such groups, the one with
/// the most nodes wins, and then the latest.
fn largest_joint_loss<'a>(ports: &[SwitchPort<'a>]) -> Vec<SwitchPort<'a>> {
    let times: BTreeSet<u64> = ports.iter().filter_map(lost_carrier_ms).collect();

    let mut largest = Vec::new();
    for first_ms in times {
        let window = first_ms..=first_ms + TOGETHER_MS;
        let group = select(ports, |port| {
            lost_carrier_ms(port).is_some_and(|at_ms| window.contains(&at_ms))
        });
        if node_count(&group) >= node_count(&largest) {
            largest = group;
        }
    }
    largest
}

fn select<'a>(
    ports: &[SwitchPort<'a>],
    is_wanted: impl Fn(&SwitchPort<'a>) -> bool,
) -> Vec<SwitchPort<'a>> {
    ports.iter().copied().filter(is_wanted).collect()
}

fn node_names<'a>(ports: &[SwitchPort<'a>]) -> BTreeSet<&'a NodeName> {
    ports.iter().map(|port| port.node).collect()
}

fn node_count(ports: &[SwitchPort<'_>]) -> usize {
    node_names(ports).len()
}

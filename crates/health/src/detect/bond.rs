//! The faults of a bond, and those of its ports that only the bond shows.
//!
//! A bond hides the failure of a port, and its own status says little. One mistake also shows in
//! several ways: a port without an LACP partner gets another aggregator, and then churns. Only the
//! first cause is reported for each port.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::IfaceName;
use facts::network::bond::{BondPort, Churn, Duplex, is_passing};
use facts::network::signal::{Signal, lacp_states};
use facts::report::{Facts as _, Family};

use super::port::{flaps, knows_duplex, link_fault};
use crate::cluster::FreshNode;
use crate::cluster::RememberedValue;
use crate::fault::{Fault, Kind, LacpWait, LinkFault, PortCount, Rate, Than};
use crate::world::thresholds::FLAP_WINDOW_MS;
use crate::world::{Bond, World, configured};

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    for node in &world.nodes {
        for bond in Bond::all(node) {
            detect_in(world, node, &bond, faults);
        }
    }
}

fn detect_in(world: &World<'_>, node: &FreshNode<'_>, bond: &Bond, faults: &mut Vec<Fault>) {
    let mut up = Vec::from_iter(&bond.ports);
    up.retain(|port| port.is_up() && !is_down(node, port));

    let mut found = lacp_faults(node, bond, &up);
    let mut refused = Vec::from_iter(found.iter().map(|(name, _)| (*name).clone()));
    refused.retain(|name| *name != bond.name);
    let lacking = lacking_ports(node, bond, refused, faults);
    faults.extend(lacking);
    faults.extend(instability(world, node, bond));

    if bond.is_unmonitored && bond.ports.len() > 1 {
        found.push((&bond.name, LinkFault::Unmonitored));
    }
    for port in &up {
        found.extend(slower(node, bond, &up, port).map(|kind| (&port.name, kind)));
    }
    for (interface, kind) in found {
        faults.push(Fault::of_link(node.name(), interface, kind, bond.family));
    }
}

/// The bond's own status is no help: the kernel keeps it `up` for a bond that was taken down.
///
/// The ports that LACP has `refused` have their own faults. They count here if they stop the bond.
fn lacking_ports(
    node: &FreshNode<'_>,
    bond: &Bond,
    mut refused: Vec<IfaceName>,
    known: &[Fault],
) -> Option<Fault> {
    let mut down = names(bond.ports.iter().filter(|port| is_down(node, port)));
    let mut working = bond.ports.len() - down.len();
    if working >= bond.min_ports + refused.len() {
        refused.clear();
    }
    working -= refused.len();

    // Open vSwitch disables its ports for lack of a partner.
    if bond.has_lacp_partner == Some(false) {
        refused.extend(down.extract_if(.., |port| own_signal(node, port).is_up()));
    }

    let mut missing = configured::bond_ports(node, &bond.name);
    let is_configured = !missing.is_empty();
    missing.retain(|name| bond.port(name).is_none());

    let all = match node.node.past.bonds.get(&bond.name) {
        Some(past) if !is_configured => past.most_ports.max(bond.ports.len()),
        _ => bond.ports.len() + missing.len(),
    };
    let count = PortCount {
        working,
        refused,
        needed: bond.min_ports,
        all,
        down,
        missing,
    };
    if count.working == all && count.is_enough() {
        return None;
    }

    let rests_on_file = !count.missing.is_empty();
    let kind = LinkFault::LacksPorts(count);
    let ports = kind.ports();
    if !ports.is_empty()
        && ports
            .iter()
            .all(|port| is_dead_direct_cable(node, port, known))
    {
        return None;
    }

    // A collector that restarts must still know how many ports the bond had.
    let most = RememberedValue::Ports {
        bond: bond.name.clone(),
        most: all,
    };
    let mut fault = Fault::of_link(node.name(), &bond.name, kind, bond.family)
        .remembering(node.name(), Some(most));
    if rests_on_file {
        fault = fault.seen_by([node.name()], Family::Interfaces);
    }
    Some(fault)
}

/// Whether the port's own fault is about a cable to another node. That fault names both ends, so it
/// says more than one of the bond.
fn is_dead_direct_cable(node: &FreshNode<'_>, port: &IfaceName, known: &[Fault]) -> bool {
    let mut own = known
        .iter()
        .filter(|fault| fault.at.interface() == Some((node.name(), port)));
    own.any(|fault| matches!(&fault.kind, Kind::Link(LinkFault::NoLink { outage: Some(it), .. }) if it.is_direct_cable))
}

/// A bond without monitoring never notices a lost carrier, so the port's own state counts too.
fn is_down(node: &FreshNode<'_>, port: &BondPort) -> bool {
    (port.mii_status.is_some() && !port.is_up()) || own_signal(node, &port.name).is_down()
}

fn own_signal(node: &FreshNode<'_>, port: &IfaceName) -> Signal {
    node.link(port).map_or(Signal::Unknown, Signal::of)
}

/// Finds a bond that keeps losing its link or changing its port, unless one port explains that.
fn instability(world: &World<'_>, node: &FreshNode<'_>, bond: &Bond) -> Option<Fault> {
    let thresholds = world.thresholds;
    let flapping = bond
        .ports
        .iter()
        .filter(|port| flaps(node, &port.name, thresholds).is_some())
        .count();

    if let Some(changes) = flaps(node, &bond.name, thresholds)
        && (flapping == 0 || bond.ports.len() > 1)
    {
        let kind = LinkFault::Flaps {
            changes,
            ports: names(&bond.ports),
        };
        return Some(link_fault(node, &bond.name, kind, Family::Links));
    }

    let window_ms = FLAP_WINDOW_MS;
    let past = node.node.past.bonds.get(&bond.name)?;
    let times = past.active_changes.within(window_ms, node.now) as u64;
    if flapping > 0 || times < u64::from(thresholds.flaps) {
        return None;
    }

    let kind = LinkFault::FailsOver(Rate { times, window_ms });
    Some(link_fault(node, &bond.name, kind, bond.family))
}

/// Compares a port with the others that are `up`. A standby port may be slower on purpose.
fn slower(
    node: &FreshNode<'_>,
    bond: &Bond,
    up: &[&BondPort],
    port: &BondPort,
) -> Option<LinkFault> {
    let has_full_duplex = up.iter().any(|other| other.duplex == Some(Duplex::Full));
    if has_full_duplex
        && port.duplex == Some(Duplex::Half)
        && node.link(&port.name).is_none_or(knows_duplex)
    {
        return Some(LinkFault::HalfDuplex);
    }
    if bond.is_active_backup {
        return None;
    }

    let best_mbps = up.iter().filter_map(|other| other.speed_mbps).max()?;
    LinkFault::slow(port.speed_mbps?, best_mbps, Than::ItsBond)
}

/// Each of these causes the later ones at a port, so only the first counts: no partner, another
/// partner, another speed, another aggregator, churn.
fn lacp_faults<'a>(
    node: &FreshNode<'_>,
    bond: &'a Bond,
    up: &[&'a BondPort],
) -> Vec<(&'a IfaceName, LinkFault)> {
    if !bond.is_lacp {
        return Vec::new();
    }

    // Without CAP_NET_ADMIN, and with Open vSwitch, only the whole bond shows a partner.
    let is_alone =
        bond.has_lacp_partner == Some(false) && up.iter().all(|port| port.partner_mac.is_none());
    if (is_alone || up.iter().all(|port| port.is_unanswered()))
        && let Some(wait) = up.iter().map(|port| lacp_wait(node, port)).max()
    {
        let ports = names(up.iter().copied());
        return vec![(&bond.name, LinkFault::BondUnanswered { ports, wait })];
    }

    let active = active_aggregator(bond, up);
    let (mut found, mut idle, mut partners) = (Vec::new(), Vec::new(), BTreeSet::new());
    for port in up {
        if port.is_unanswered() {
            found.push((&port.name, LinkFault::PortUnanswered(lacp_wait(node, port))));
            continue;
        }
        if port.lacks_partner() {
            continue;
        }

        partners.extend(port.partner_mac.clone());
        let mut states = lacp_states(port, node.link(&port.name))
            .into_iter()
            .flatten();
        if port.aggregator_id.is_some() && port.aggregator_id != active {
            idle.push(port.name.clone());
        } else if port.has_churn(&Churn::Churned)
            // The kernel keeps `churned` after both sides have agreed.
            && let Some(port_state) = states.find(|state| !is_passing(*state))
        {
            found.push((&port.name, LinkFault::Churned { port_state }));
        }
    }

    let has_one_speed = up.iter().all(|port| slower(node, bond, up, port).is_none());
    if partners.len() > 1 || (!idle.is_empty() && has_one_speed) {
        let partners = Vec::from_iter(partners);
        found.push((&bond.name, LinkFault::LacpSplit { idle, partners }));
    }
    found
}

/// Returns the aggregator that the bond names, or else the one with most ports that have a partner.
fn active_aggregator(bond: &Bond, up: &[&BondPort]) -> Option<u32> {
    let mut sizes: BTreeMap<u32, usize> = BTreeMap::new();
    for port in up.iter().filter(|port| !port.lacks_partner()) {
        if let Some(id) = port.aggregator_id {
            *sizes.entry(id).or_default() += 1;
        }
    }

    let (id, _) = sizes
        .into_iter()
        .rev()
        .max_by_key(|(id, size)| (Some(*id) == bond.active_aggregator, *size))?;
    Some(id)
}

fn lacp_wait(node: &FreshNode<'_>, port: &BondPort) -> LacpWait {
    if port.actor_port_state.is_none() {
        return LacpWait::OneFrame;
    }

    // A link stays new until a fault of it would have been confirmed.
    let new_for_ms = LacpWait::ThreeFrames.ms() + 3_000;
    let has_booted = node.node.past.boots.within(new_for_ms, node.now) > 0;
    let past = node.port_past(&port.name);
    let has_lost_partner =
        past.lacp_partner.is_some() && !node.now.is_within(past.got_carrier_ms, new_for_ms);

    if has_lost_partner && !has_booted {
        return LacpWait::Over;
    }
    LacpWait::ThreeFrames
}

fn names<'a>(ports: impl IntoIterator<Item = &'a BondPort>) -> Vec<IfaceName> {
    ports.into_iter().map(|port| port.name.clone()).collect()
}

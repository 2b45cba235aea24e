//! The ports of a Linux bond: which are up, have an LACP partner, or differ from the rest.
//!
//! Each of these faults causes the later ones, so only the first counts: no partner, different
//! partners, different speeds, different aggregators, churn.

use std::collections::{BTreeMap, BTreeSet};

use facts::bond::{Bond, BondMode, BondPort, Churn, Duplex, MiiStatus, is_passing};
use facts::hardware_address::HardwareAddress;
use facts::name::NodeName;
use facts::report::Family;

use super::{State, Status};
use crate::cluster::FreshNode;
use crate::element::Element;
use facts::network::signal::lacp_states;

pub fn is_lacp(bond: &Bond) -> bool {
    bond.mode == Some(BondMode::Ieee8023ad)
}

/// Returns the bond's ports that are up.
pub fn up(bond: &Bond) -> impl Iterator<Item = &BondPort> {
    bond.slaves.iter().filter(|port| port.is_up())
}

/// Returns the ports that the bond reports as anything but up, with that status.
pub fn down(bond: &Bond) -> Vec<(&BondPort, &MiiStatus)> {
    bond.slaves
        .iter()
        .filter(|port| !port.is_up())
        .filter_map(|port| Some((port, port.mii_status.as_ref()?)))
        .collect()
}

/// Whether the bond has an LACP partner. `None` without LACP, or if that is unknown.
pub fn has_partner(bond: &Bond) -> Option<bool> {
    bond.partner_mac.as_ref().map(|mac| !mac.is_zero())
}

/// Whether the port's LACP state could be read, which needs `CAP_NET_ADMIN`.
pub fn is_state_known(port: &BondPort) -> bool {
    port.actor_port_state.is_some()
}

/// Whether the switch asks for an LACP frame every second. `None` for a port without a partner, which
/// shows default values.
pub fn has_fast_partner(port: &BondPort) -> Option<bool> {
    const SHORT_TIMEOUT: u32 = 2;

    let state = port.partner_port_state?;
    is_passing(state).then_some(state & SHORT_TIMEOUT != 0)
}

/// Returns the ports that are up and get no LACP answer.
pub fn unanswered(bond: &Bond) -> Vec<&BondPort> {
    if !is_lacp(bond) {
        return Vec::new();
    }

    // Without CAP_NET_ADMIN, a reader sees the bond's partner but not the partners of its ports.
    if has_partner(bond) == Some(false) && up(bond).all(|port| port.partner_mac.is_none()) {
        return up(bond).collect();
    }
    up(bond).filter(|port| port.is_unanswered()).collect()
}

/// Groups the ports that are up by their LACP partner.
pub fn partners(bond: &Bond) -> BTreeMap<&HardwareAddress, Vec<&BondPort>> {
    let mut partners: BTreeMap<&HardwareAddress, Vec<&BondPort>> = BTreeMap::new();
    for port in up(bond) {
        if let Some(partner) = port.partner_mac.as_ref().filter(|mac| !mac.is_zero()) {
            partners.entry(partner).or_default().push(port);
        }
    }
    partners
}

/// Returns the ports that are up but outside the active aggregator. Ports without a partner are
/// left out: each is expected to have its own aggregator.
pub fn outside_aggregator(bond: &Bond) -> Vec<&BondPort> {
    let mut aggregators: BTreeMap<u32, Vec<&BondPort>> = BTreeMap::new();
    for port in up(bond).filter(|port| !port.lacks_partner()) {
        if let Some(id) = port.aggregator_id {
            aggregators.entry(id).or_default().push(port);
        }
    }

    let reported = bond.lacp.as_ref().and_then(|lacp| lacp.active_aggregator);
    let largest = aggregators
        .iter()
        .rev()
        .max_by_key(|(_, ports)| ports.len());
    let active = match reported {
        Some(id) if aggregators.contains_key(&id) => Some(id),
        _ => largest.map(|(id, _)| *id),
    };

    aggregators.retain(|id, _| Some(*id) != active);
    aggregators.into_values().flatten().collect()
}

/// Returns the ports that are up and slower than another port, or half duplex next to a full-duplex
/// one. In active-backup mode a standby port can be slower, so only the duplex counts.
pub fn slower_ports(bond: &Bond) -> Vec<&BondPort> {
    let compares_speeds = bond.mode != Some(BondMode::ActiveBackup);
    let best_mbps = up(bond).filter_map(|port| port.speed_mbps).max();
    let has_full_duplex = up(bond).any(|port| port.duplex == Some(Duplex::Full));

    let mut slower_ports = Vec::new();
    for port in up(bond) {
        let is_slower = compares_speeds && port.speed_mbps.is_some() && port.speed_mbps < best_mbps;
        if is_slower || (has_full_duplex && port.duplex == Some(Duplex::Half)) {
            slower_ports.push(port);
        }
    }
    slower_ports
}

/// The side of a churned port that passes no frames, with its LACP port state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Churned {
    Own(u32),
    Partner(u32),
}

/// Returns why a port cannot agree with its partner. The churned state alone proves nothing,
/// because the kernel keeps it after both sides have agreed.
pub fn churned(node: &FreshNode<'_>, bond: &Bond, port: &BondPort) -> Option<Churned> {
    if !is_lacp(bond) || !port.has_churn(&Churn::Churned) {
        return None;
    }
    if port.lacks_partner() || port.is_unanswered() || outside_aggregator(bond).contains(&port) {
        return None;
    }

    match lacp_states(port, node.link(&port.name)) {
        [Some(state), _] if !is_passing(state) => Some(Churned::Own(state)),
        [_, Some(state)] if !is_passing(state) => Some(Churned::Partner(state)),
        _ => None,
    }
}

/// Returns the LACP or speed fault of a bond port that is up, if it has one.
pub(super) fn status(node: &FreshNode<'_>, bond: &Bond, port: &BondPort) -> Option<Status> {
    let unanswered = unanswered(bond);
    let (state, words) = if unanswered.contains(&port) {
        // A bond without any partner still uses one of its ports.
        let may_be_used = unanswered.len() == up(bond).count();
        let state = if may_be_used {
            State::Degraded
        } else {
            State::Broken
        };
        (state, "has no LACP partner")
    } else if is_lacp(bond) && outside_aggregator(bond).contains(&port) {
        (State::Degraded, "is not in the active LACP aggregator")
    } else if churned(node, bond, port).is_some() {
        (State::Broken, "cannot agree with its LACP partner")
    } else if slower_ports(bond).contains(&port) {
        (
            State::Degraded,
            "is slower than the other ports of its bond",
        )
    } else {
        return None;
    };

    let words = format!("{} {words}", port.name);
    Some(Status::seen(state, node, Family::Bonds, words))
}

/// Formats a port's aggregator as evidence: `eno1: aggregator 2`.
pub fn describe_aggregator(port: &BondPort) -> String {
    match port.aggregator_id {
        Some(id) => format!("{}: aggregator {id}", port.name),
        None => format!("{}: aggregator unknown", port.name),
    }
}

/// Lists the ports' names, sorted and separated by commas.
pub fn names(ports: &[&BondPort]) -> String {
    let names: BTreeSet<&str> = ports.iter().map(|port| port.name.as_str()).collect();
    Vec::from_iter(names).join(", ")
}

pub fn elements(node: &NodeName, ports: &[&BondPort]) -> Vec<Element> {
    ports
        .iter()
        .map(|port| Element::Iface(node.clone(), port.name.clone()))
        .collect()
}

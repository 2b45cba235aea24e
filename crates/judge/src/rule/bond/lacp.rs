//! Helpers for the bond rules: which ports are up, have an LACP partner, or differ from the rest.
//!
//! If a port has several faults, only the first of these is reported, because each causes the later
//! ones: no partner, different partners, different speeds, different aggregators, churn.

use std::collections::{BTreeMap, BTreeSet};

use facts::bond::{Bond, BondMode, BondPort, Churn, Duplex, is_timed_out};
use facts::hardware_address::HardwareAddress;
use facts::name::NodeName;
use health::element::Element;

pub(crate) fn is_lacp(bond: &Bond) -> bool {
    bond.mode == Some(BondMode::Ieee8023ad)
}

pub(crate) fn up(bond: &Bond) -> impl Iterator<Item = &BondPort> {
    bond.slaves.iter().filter(|port| port.is_up())
}

/// Returns whether the port or its partner receives no LACP frames. Without the port states, that is
/// known only after a minute, when LACP has given up looking for a partner.
pub(crate) fn is_unanswered(port: &BondPort) -> bool {
    let mut states = [port.actor_port_state, port.partner_port_state]
        .into_iter()
        .flatten();
    let is_settling = [&port.actor_churn, &port.partner_churn].contains(&&Some(Churn::Monitoring));
    states.any(is_timed_out)
        || (port.partner_mac.as_ref().is_some_and(|mac| mac.is_zero()) && !is_settling)
}

/// Groups the ports that are up by their LACP partner.
pub(crate) fn partners(bond: &Bond) -> BTreeMap<&HardwareAddress, Vec<&BondPort>> {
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
pub(crate) fn outside(bond: &Bond) -> Vec<&BondPort> {
    let answered =
        || up(bond).filter(|port| !port.partner_mac.as_ref().is_some_and(|mac| mac.is_zero()));
    let mut sizes: BTreeMap<u32, usize> = BTreeMap::new();
    for id in answered().filter_map(|port| port.aggregator_id) {
        *sizes.entry(id).or_default() += 1;
    }
    if sizes.len() < 2 {
        return Vec::new();
    }
    let active = bond.lacp.as_ref().and_then(|lacp| lacp.active_aggregator);
    let largest = || {
        sizes
            .iter()
            .rev()
            .max_by_key(|(_, ports)| **ports)
            .map(|(id, _)| *id)
    };
    let active = active.filter(|id| sizes.contains_key(id)).or_else(largest);
    answered()
        .filter(|port| port.aggregator_id.is_some() && port.aggregator_id != active)
        .collect()
}

/// Returns the ports that are up and slower than another port, or half duplex next to a full-duplex
/// one. In active-backup mode a standby port can be slower, so only the duplex counts.
pub(crate) fn lesser(bond: &Bond) -> Vec<&BondPort> {
    let speed = |port: &BondPort| {
        port.speed_mbps
            .filter(|_| bond.mode != Some(BondMode::ActiveBackup))
    };
    let best = up(bond).filter_map(speed).max();
    let is_half = |port: &BondPort| port.duplex == Some(Duplex::Half);
    let has_full = up(bond).any(|port| port.duplex == Some(Duplex::Full));
    let is_lesser = |port: &&BondPort| {
        let is_slower = speed(port).zip(best).is_some_and(|(is, best)| is < best);
        is_slower || (is_half(port) && has_full)
    };
    up(bond).filter(is_lesser).collect()
}

pub(crate) fn names(ports: &[&BondPort]) -> String {
    let names: BTreeSet<&str> = ports.iter().map(|port| port.name.as_str()).collect();
    names.into_iter().collect::<Vec<_>>().join(", ")
}

pub(crate) fn things(node: &NodeName, ports: &[&BondPort]) -> Vec<Element> {
    let thing = |port: &&BondPort| Element::Iface(node.clone(), port.name.clone());
    ports.iter().map(thing).collect()
}

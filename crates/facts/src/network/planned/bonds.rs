//! Predicts the Linux bonds.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::files::{Files, Kind};
use super::links::Links;
use super::{Change, in_order};
use crate::name::IfaceName;
use crate::network::bond::{Bond, BondMode, BondPort, Lacp, LacpRate, MiiStatus};
use crate::network::link::{BondDetails, BondPortDetails, Link};

/// Returns the bonds without the state that depends on carriers, and updates their links.
pub(super) fn plan<'a>(change: &Change<'a>, links: &mut Links<'a>) -> BTreeMap<&'a str, Bond> {
    let mut bonds = BTreeMap::new();
    for (&name, &bond) in &change.running.bonds {
        if links.get(name).is_some() && !change.next.creates(name) {
            bonds.insert(name, bond.clone());
        }
    }

    for (&name, kind) in &change.next.up {
        if *kind != Kind::Bond {
            continue;
        }
        let Some(link) = links.get(name) else {
            continue;
        };

        let details = planned_details(change, link);
        let keeps_mode = running_mode(change, name) == details.mode;
        bonds.insert(
            name,
            planned_bond(change, links, link, &details, keeps_mode),
        );

        for port in links.ports(name).to_vec() {
            if let Some(port) = links.by_name.get_mut(port)
                && (!keeps_mode || change.running.master(port.name.as_str()) != Some(name))
            {
                port.bond_port = Some(BondPortDetails::default());
            }
        }
        if let Some(link) = links.by_name.get_mut(name) {
            link.bond = Some(details);
        }
    }
    bonds
}

fn running_mode(change: &Change<'_>, name: &str) -> Option<BondMode> {
    let from_link = change
        .running
        .link(name)
        .and_then(|link| link.bond.as_ref()?.mode.clone());
    from_link.or_else(|| change.running.bonds.get(name)?.mode.clone())
}

/// Predicts a bond's mode, minimum number of links and LACP rate after the change.
fn planned_details(change: &Change<'_>, link: &Link) -> BondDetails {
    let name = link.name.as_str();
    let before = link.bond.clone().unwrap_or_default();
    let lacp = change
        .running
        .bonds
        .get(name)
        .and_then(|bond| bond.lacp.clone());
    let lacp = lacp.unwrap_or_default();

    let mode = change.strict_setting(
        name,
        |details| details.bond_mode.clone(),
        running_mode(change, name),
    );
    let mode = mode.unwrap_or(BondMode::BalanceRr);
    let min_links = change.setting(
        name,
        |details| details.min_links,
        before.min_links.or(lacp.min_links),
    );
    let rate = before.lacp_rate.clone().or(lacp.rate);
    let rate = change.setting(name, |details| details.lacp_rate.clone(), rate);

    BondDetails {
        min_links: min_links.or(Some(0)),
        // Other modes refuse the option.
        lacp_rate: match mode {
            BondMode::Ieee8023ad => rate.or(Some(LacpRate::Slow)),
            _ => before.lacp_rate,
        },
        mode: Some(mode),
    }
}

/// Predicts a bond after the change. It keeps its LACP partner and active port only if its mode and
/// at least one port stay.
fn planned_bond(
    change: &Change<'_>,
    links: &Links<'_>,
    link: &Link,
    details: &BondDetails,
    keeps_mode: bool,
) -> Bond {
    let name = link.name.as_str();
    let running = change.running.bonds.get(name).copied();
    let same = running.filter(|_| keeps_mode);
    let before: &[BondPort] = same.map_or(&[], |bond| bond.slaves.as_slice());
    let slaves = planned_ports(change, links, name, before);
    // The partner is known only through a port that stays.
    let keeps_a_port = slaves
        .iter()
        .any(|port| before.iter().any(|old| old.name == port.name));
    let same = same.filter(|_| keeps_a_port);

    let (mii_polling_ms, arp_polling_ms) = planned_polling(change, name, details, keeps_mode);
    Bond {
        name: link.name.clone(),
        mode: details.mode.clone(),
        hash_policy: same.and_then(|bond| bond.hash_policy.clone()),
        active_slave: same.and_then(|bond| bond.active_slave.clone()),
        mii_status: running.and_then(|bond| bond.mii_status.clone()),
        mii_polling_ms: Some(mii_polling_ms),
        arp_polling_ms,
        lacp: (details.mode == Some(BondMode::Ieee8023ad)).then(|| Lacp {
            rate: details.lacp_rate.clone(),
            min_links: details.min_links,
            active_aggregator: same.and_then(|bond| bond.lacp.as_ref()?.active_aggregator),
        }),
        partner_mac: same.and_then(|bond| bond.partner_mac.clone()),
        slaves,
    }
}

/// Predicts a bond's intervals of MII and ARP monitoring, in milliseconds.
fn planned_polling(
    change: &Change<'_>,
    name: &str,
    details: &BondDetails,
    keeps_mode: bool,
) -> (u32, Option<u32>) {
    let running = change.running.bonds.get(name);
    let arp = change.setting(
        name,
        |details| details.arp_polling_ms,
        running.and_then(|bond| bond.arp_polling_ms),
    );
    let mii = change.setting(
        name,
        |details| details.mii_polling_ms,
        running.and_then(|bond| bond.mii_polling_ms),
    );

    // The kernel does not run these modes without monitoring (`bond_option_mode_set` in
    // drivers/net/bonding/bond_options.c, Linux 6.12).
    let needs_mii = matches!(
        details.mode,
        Some(BondMode::Ieee8023ad | BondMode::BalanceTlb | BondMode::BalanceAlb)
    );
    let uses_arp = arp.is_some_and(|interval| interval > 0);
    let mii = match mii {
        None if needs_mii => 100,
        Some(0) if needs_mii && !keeps_mode => 100,
        Some(interval) if needs_mii || !uses_arp => interval,
        _ => 0,
    };
    (mii, arp)
}

/// Returns the ports of a bond. Those that are in `before` keep their state and their order.
fn planned_ports(
    change: &Change<'_>,
    links: &Links<'_>,
    bond: &str,
    before: &[BondPort],
) -> Vec<BondPort> {
    let known: BTreeMap<&str, &BondPort> = before
        .iter()
        .map(|port| (port.name.as_str(), port))
        .collect();

    let mut ports = BTreeMap::new();
    for &name in links.ports(bond) {
        let Some(link) = links.get(name) else {
            continue;
        };
        let port = match known.get(name) {
            Some(&port) => port.clone(),
            None => BondPort {
                speed_mbps: link.speed_mbps,
                duplex: link.duplex.clone(),
                ..BondPort::new(link.name.clone())
            },
        };
        ports.insert(name, port);
    }

    let mut order: Vec<&str> = before.iter().map(|port| port.name.as_str()).collect();
    order.extend_from_slice(change.next.ports(bond));
    in_order(ports, order.into_iter())
}

/// Sets the state of the bonds and their ports from the planned carriers.
pub(super) fn with_carriers<'a>(
    change: &Change<'_>,
    mut bonds: BTreeMap<&'a str, Bond>,
    links: &Links<'_>,
) -> BTreeMap<&'a str, Bond> {
    for bond in bonds.values_mut() {
        update_mii_status(change, links, bond.name.as_str(), &mut bond.mii_status);
        for port in &mut bond.slaves {
            update_mii_status(change, links, port.name.as_str(), &mut port.mii_status);
        }
        bond.active_slave = planned_active_port(change, bond);
    }
    bonds
}

/// Derives the MII status from the carrier, unless it is known and the link's state stays.
fn update_mii_status(
    change: &Change<'_>,
    links: &Links<'_>,
    name: &str,
    status: &mut Option<MiiStatus>,
) {
    let before = change
        .running
        .link(name)
        .map(|link| (link.admin_up, link.carrier));
    let after = links.get(name).map(|link| (link.admin_up, link.carrier));
    if status.is_none() || before != after {
        *status = links
            .carrier(name)
            .map(|up| if up { MiiStatus::Up } else { MiiStatus::Down });
    }
}

fn primary_port<'a>(files: &Files<'a>, bond: &str) -> Option<&'a str> {
    files.details(bond)?.bond_primary.as_deref()
}

/// Predicts a bond's active port, preferring one that is up, then the primary, then the current one
/// (`bond_find_best_slave` in bond_main.c). Returns `None` in modes without an active port.
fn planned_active_port(change: &Change<'_>, bond: &Bond) -> Option<IfaceName> {
    let name = bond.name.as_str();
    let primary = primary_port(&change.next, name);
    let keeps_primary = primary == primary_port(&change.current, name);
    let running = change.running.bonds.get(name);
    let is_unchanged =
        running.is_some_and(|before| before.slaves == bond.slaves && before.mode == bond.mode);
    if is_unchanged && keeps_primary {
        return bond.active_slave.clone();
    }

    let has_active_port = matches!(
        bond.mode,
        Some(BondMode::ActiveBackup | BondMode::BalanceTlb | BondMode::BalanceAlb)
    );
    if !has_active_port {
        return None;
    }

    let primary = primary.map(|primary| change.running.resolve(primary));
    bond.slaves
        .iter()
        .filter(|port| port.mii_status != Some(MiiStatus::Down))
        .min_by_key(|port| {
            let is_primary = Some(port.name.as_str()) == primary;
            let is_active = Some(&port.name) == bond.active_slave.as_ref();
            Reverse((port.is_up(), is_primary, is_active))
        })
        .map(|port| port.name.clone())
}

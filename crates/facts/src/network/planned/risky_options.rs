//! Finds the parts of a change whose effect a comparison of paths cannot show.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::files::{Files, Kind};
use super::links::Links;
use super::{Change, addresses};
use crate::name::hardware_address::HardwareAddress;
use crate::network::bond::{Bond, BondMode};
use crate::network::interfaces::ConfOption;
use crate::network::link::Link;

/// A changed option that might do harm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RiskyOption {
    pub interface: String,
    pub option: ConfOption,
    pub kind: OptionRisk,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OptionRisk {
    /// An option that is not judged is new, or has another value.
    Added,
    /// An option that is not judged is gone.
    Removed,
    SpanningTree,
    /// A bond no longer checks its ports.
    Unmonitored,
    /// A bond moves its traffic to a standby port.
    Failover,
    /// Two routes have the same destination, and the order of the start decides between them.
    RivalRoute,
}

impl RiskyOption {
    fn new(interface: &str, option: ConfOption, kind: OptionRisk) -> Self {
        Self {
            interface: interface.to_owned(),
            option,
            kind,
        }
    }

    /// Whether the interface begins or stops to send its VLANs with the service tag of 802.1ad.
    pub fn changes_tag_type(&self) -> bool {
        let ConfOption { key, value, .. } = &self.option;
        matches!(key.as_str(), "vlan-protocol" | "bridge-vlan-protocol")
            && value.eq_ignore_ascii_case("802.1ad")
    }
}

impl fmt::Display for RiskyOption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, option) = (&self.interface, &self.option);
        let effect = match self.kind {
            OptionRisk::Removed => {
                return write!(f, "removing `{option}` from {name} has an unknown effect");
            }
            OptionRisk::Added => "has an unknown effect",
            OptionRisk::SpanningTree => "can block a port or make a loop",
            OptionRisk::Unmonitored => "hides a dead port from the bond",
            OptionRisk::Failover => "moves the traffic to a standby port",
            OptionRisk::RivalRoute => "competes with another route",
        };
        write!(f, "`{option}` on {name} {effect}")
    }
}

/// Returns the changed options that might do harm although the predicted state does not show it.
pub(super) fn find(
    change: &Change<'_>,
    links: &Links<'_>,
    bonds: &BTreeMap<&str, Bond>,
) -> Vec<RiskyOption> {
    let mut risky_options = changed_options(change);
    risky_options.extend(competing_gateways(change));
    risky_options.extend(competing_networks(change, links));

    for (name, kind) in &change.next.up {
        risky_options.extend(ovs_type_change(change, name));
        if *kind == Kind::Bridge {
            risky_options.extend(spanning_tree_change(change, links, name));
        }
        if let Some(bond) = bonds.get(name) {
            risky_options.extend(lost_monitoring(change, bond));
            risky_options.extend(balancing_mode_change(change, bond));
            risky_options.extend(failover_to_new_primary(change, bond));
        }
    }
    risky_options
}

/// Returns a warning for each added, changed or removed option whose effect is not predicted. Order
/// and place in the files do not count.
fn changed_options(change: &Change<'_>) -> Vec<RiskyOption> {
    let (before, after) = (
        unjudged_options(&change.current),
        unjudged_options(&change.next),
    );
    let mut risky_options = Vec::new();

    let mut replaced = BTreeSet::new();
    for &(name, option) in &after {
        let is_new = !before.contains(&(name, option));
        if is_new {
            replaced.insert((name, &option.key));
        }

        let is_running = change
            .running
            .link(name)
            .and_then(|link| has_option(link, option));
        if is_running.map_or(is_new, |is_running| !is_running) {
            risky_options.push(RiskyOption::new(name, option.clone(), OptionRisk::Added));
        }
    }

    for &(name, option) in before.difference(&after) {
        // Options go with their interface, but a command can affect the whole node.
        let matters = change.next.up.contains_key(name) || option.is_command();
        if matters && !replaced.contains(&(name, &option.key)) {
            risky_options.push(RiskyOption::new(name, option.clone(), OptionRisk::Removed));
        }
    }
    risky_options
}

/// Returns the applied options whose effect is not predicted, each with its interface.
fn unjudged_options<'a>(files: &Files<'a>) -> BTreeSet<(&'a str, &'a ConfOption)> {
    let mut options = BTreeSet::new();
    for &(name, interface) in &files.applied {
        if let Some(details) = &interface.details {
            options.extend(details.unjudged.iter().map(|option| (name, option)));
        }
    }
    options
}

/// Whether a running link has this option. `None` if the link does not show it.
fn has_option(link: &Link, option: &ConfOption) -> Option<bool> {
    // A bond replaces the addresses of its ports.
    if option.key != "hwaddress" || link.bond_port.is_some() {
        return None;
    }

    let address: HardwareAddress = option.value.trim_start_matches("ether ").parse().ok()?;
    Some(*link.mac.as_ref()? == address)
}

/// Returns the new gateways that have the same address family and metric as another one.
fn competing_gateways(change: &Change<'_>) -> Vec<RiskyOption> {
    let before = gateways_by_family_and_metric(&change.current);
    let mut risky_options = Vec::new();

    for (slot, rivals) in gateways_by_family_and_metric(&change.next) {
        for rival in &rivals {
            let is_new = before.get(&slot).is_none_or(|old| !old.contains(rival));
            if is_new && rivals.len() > 1 {
                let option = ConfOption::new("gateway", rival.1);
                risky_options.push(RiskyOption::new(rival.0, option, OptionRisk::RivalRoute));
            }
        }
    }
    risky_options
}

/// Whether a default route is for IPv6, and its metric.
type Slot = (bool, Option<u32>);

/// Returns the gateways of the main table, each with its interface.
fn gateways_by_family_and_metric<'a>(
    files: &Files<'a>,
) -> BTreeMap<Slot, BTreeSet<(&'a str, core::net::IpAddr)>> {
    let mut slots: BTreeMap<Slot, BTreeSet<_>> = BTreeMap::new();
    for &(name, interface) in &files.applied {
        if files.masters.contains_key(name) {
            continue;
        }

        let details = interface.details.iter();
        let metrics = BTreeMap::from_iter(details.flat_map(|own| own.gateway_metrics.clone()));
        for gateway in &interface.gateways {
            let slot = (gateway.is_ipv6(), metrics.get(gateway).copied());
            slots.entry(slot).or_default().insert((name, *gateway));
        }
    }
    slots
}

/// Returns the addresses that connect an interface to a network that another interface has too.
fn competing_networks(change: &Change<'_>, links: &Links<'_>) -> Vec<RiskyOption> {
    let mut networks: BTreeMap<_, BTreeMap<&str, _>> = BTreeMap::new();
    for (&name, link) in &links.by_name {
        for address in addresses::global_addresses(link) {
            if let Some(network) = address.network() {
                let members = networks.entry(network).or_default();
                members.insert(name, address.address);
            }
        }
    }

    let mut risky_options = Vec::new();
    for (network, members) in networks {
        for (name, address) in &members {
            let running = change.running.link(name).into_iter();
            let mut before = running.flat_map(addresses::global_addresses);
            if members.len() > 1 && !before.any(|old| old.network() == Some(network)) {
                let option =
                    ConfOption::new("address", format!("{address}/{}", network.prefix_len()));
                risky_options.push(RiskyOption::new(name, option, OptionRisk::RivalRoute));
            }
        }
    }
    risky_options
}

/// Warns if an Open vSwitch port changes its type. The prediction keeps its running device.
fn ovs_type_change(change: &Change<'_>, name: &str) -> Option<RiskyOption> {
    let before = change.current.details(name)?.ovs.kind.as_ref()?;
    let after = change.next.details(name)?.ovs.kind.as_ref()?;

    let option = ConfOption::new("ovs-type", after);
    (before != after).then(|| RiskyOption::new(name, option, OptionRisk::Added))
}

/// Warns if the change turns STP on or off on a bridge that has ports.
fn spanning_tree_change(
    change: &Change<'_>,
    links: &Links<'_>,
    bridge: &str,
) -> Option<RiskyOption> {
    let before = change.running.link(bridge).is_some_and(|link| link.stp);
    let after = links.get(bridge)?.stp;
    if before == after || change.next.ports(bridge).is_empty() {
        return None;
    }

    let option = ConfOption::new("bridge-stp", if after { "on" } else { "off" });
    Some(RiskyOption::new(bridge, option, OptionRisk::SpanningTree))
}

/// Warns if the change turns off both MII and ARP monitoring of a bond.
fn lost_monitoring(change: &Change<'_>, bond: &Bond) -> Option<RiskyOption> {
    let name = bond.name.as_str();
    let running = change.running.bonds.get(name)?;
    if is_monitored(bond) || !is_monitored(running) {
        return None;
    }

    let option = ConfOption::new("bond-miimon", 0);
    Some(RiskyOption::new(name, option, OptionRisk::Unmonitored))
}

fn is_monitored(bond: &Bond) -> bool {
    bond.mii_polling_ms > Some(0) || bond.arp_polling_ms > Some(0)
}

/// Warns if a bond changes between load-balancing modes, which give the same paths but need
/// different switch settings.
fn balancing_mode_change(change: &Change<'_>, bond: &Bond) -> Option<RiskyOption> {
    let name = bond.name.as_str();
    let before = change.running.bonds.get(name)?.mode.as_ref()?;
    let after = bond.mode.as_ref()?;
    if before == after || !is_balancing(before) || !is_balancing(after) {
        return None;
    }

    let option = ConfOption::new("bond-mode", after);
    Some(RiskyOption::new(name, option, OptionRisk::Added))
}

fn is_balancing(mode: &BondMode) -> bool {
    use BondMode::{BalanceAlb, BalanceRr, BalanceTlb, BalanceXor};

    matches!(mode, BalanceRr | BalanceXor | BalanceTlb | BalanceAlb)
}

/// Warns if `bond-primary` makes another port the bond's active one.
fn failover_to_new_primary(change: &Change<'_>, bond: &Bond) -> Option<RiskyOption> {
    let name = bond.name.as_str();
    let primary = change.next.details(name)?.bond_primary.as_ref()?;
    let before = change.running.bonds.get(name)?.active_slave.as_ref()?;
    let after = bond.active_slave.as_ref()?;
    if before == after || change.running.resolve(primary) != after.as_str() {
        return None;
    }

    let option = ConfOption::new("bond-primary", primary);
    Some(RiskyOption::new(name, option, OptionRisk::Failover))
}

//! Predicts which links exist, and their masters, MTUs and carriers.

use std::collections::{BTreeMap, BTreeSet};

use super::Change;
use super::files::Kind;
use super::running::{is_ovs_device, is_uplink};
use crate::name::{IfaceName, is_guest_interface};
use crate::network::bond::BondMode;
use crate::network::link::{Link, OperState};
use crate::network::ovs::Ovs;

const DEFAULT_MTU: u32 = 1500;
/// The master of every card in Open vSwitch.
const OVS_DATAPATH: &str = "ovs-system";

#[derive(Default)]
pub(super) struct Links<'a> {
    pub(super) by_name: BTreeMap<&'a str, Link>,
    ports: BTreeMap<&'a str, Vec<&'a str>>,
}

impl<'a> Links<'a> {
    pub(super) fn get(&self, name: &str) -> Option<&Link> {
        self.by_name.get(name)
    }

    pub(super) fn ports(&self, master: &str) -> &[&'a str] {
        self.ports.get(master).map_or(&[], Vec::as_slice)
    }

    pub(super) fn carrier(&self, name: &str) -> Option<bool> {
        let link = self.get(name)?;
        if link.admin_up == Some(false) {
            return Some(false);
        }
        link.carrier
    }

    fn mtu(&self, name: &str) -> Option<u32> {
        self.get(name)?.mtu_bytes
    }

    fn set_mtu(&mut self, name: &str, mtu: Option<u32>) {
        if let Some(link) = self.by_name.get_mut(name) {
            link.mtu_bytes = mtu;
        }
    }
}

/// The names in the planned Open vSwitch configuration.
#[derive(Default)]
struct OvsNames<'a> {
    ports: BTreeSet<&'a str>,
    interfaces: BTreeSet<&'a str>,
}

impl<'a> OvsNames<'a> {
    fn new(ovs: &'a Ovs) -> Self {
        let mut names = Self::default();
        for port in ovs.bridges.iter().flat_map(|bridge| &bridge.ports) {
            names.ports.extend(port.name.as_deref());
            for interface in &port.interfaces {
                if interface.kind.is_none() || !is_ovs_device(port) {
                    names.interfaces.extend(interface.name.as_deref());
                }
            }
        }
        names
    }
}

/// Predicts which links exist after the change, with their MTUs and masters.
pub(super) fn plan<'a>(change: &Change<'a>, ovs: Option<&Ovs>) -> Links<'a> {
    let mut links = Links::default();
    for &name in &change.next.order {
        if let Some(link) = configured_link(change, name) {
            links.by_name.insert(name, link);
            let mtu = planned_mtu(change, &links, name);
            links.set_mtu(name, mtu);
            pass_mtu_to_ports(change, &mut links, name, mtu);
        }
    }

    let in_ovs = ovs.map(OvsNames::new).unwrap_or_default();
    let hooked = hooked_with_lower_links(change);
    keep_unconfigured_links(change, &mut links, &hooked, &in_ovs);
    assign_masters(change, &mut links, &hooked, &in_ovs);
    links
}

/// Returns the link of an interface that comes up. It keeps its running state, unless it has to be
/// created again.
fn configured_link(change: &Change<'_>, name: &str) -> Option<Link> {
    let running = change.running.link(name);
    let (kind, parent, vlan) = match *change.next.up.get(name)? {
        Kind::Existing => (running?.kind.as_deref(), None, None),
        Kind::Bond => (Some("bond"), None, None),
        Kind::Bridge => (Some("bridge"), None, None),
        Kind::Vlan { parent, id } => (Some("vlan"), Some(parent), Some(id)),
        Kind::Virtual { kind, peer } => (Some(kind), peer, None),
        // With the userspace datapath, the devices are taps.
        Kind::Ovs if running.is_some_and(|link| link.kind.as_deref() == Some("tun")) => {
            (Some("tun"), None, None)
        }
        Kind::Ovs => (Some("openvswitch"), None, None),
        Kind::OvsOnly => return None,
    };

    let parent = parent.and_then(|parent| IfaceName::new(parent).ok());
    let same = running.filter(|link| {
        link.kind.as_deref() == kind
            && (parent.is_none() || link.link == parent)
            && (vlan.is_none() || link.vlan == vlan)
    });
    let mut link = match same {
        Some(link) => link.clone(),
        None => Link {
            kind: kind.map(str::to_owned),
            link: parent,
            vlan,
            link_type: Some("ether".to_owned()),
            addresses: Some(Vec::new()),
            ..Link::named(IfaceName::new(name).ok()?)
        },
    };

    if change
        .next
        .details(name)
        .is_some_and(|details| details.stays_down)
    {
        set_down(&mut link);
    } else if link.admin_up != Some(true) {
        link.admin_up = Some(true);
        link.operstate = None;
    }
    Some(link)
}

fn set_down(link: &mut Link) {
    if link.admin_up != Some(false) {
        link.set_flags(false, false);
        link.operstate = Some(OperState::Down);
    }
}

/// Predicts an interface's MTU from its options and from hooks that set it.
fn planned_mtu(change: &Change<'_>, links: &Links<'_>, name: &str) -> Option<u32> {
    let running = links.mtu(name);
    let from_options = mtu_from_options(change, links, name, running);
    let Some(&from_hook) = change.next.hooked_mtus.get(name) else {
        return from_options;
    };

    // ifupdown2 overrides a `pre-up` command, but not a `post-up` command.
    let is_applied = change.current.hooked_mtus.get(name) == Some(&from_hook);
    if is_applied && running == from_options {
        return running;
    }
    Some(from_hook)
}

/// Predicts an interface's MTU without regard to hooks, like `process_mtu` in addons/address.py of
/// ifupdown2 3.9.0.
fn mtu_from_options(
    change: &Change<'_>,
    links: &Links<'_>,
    name: &str,
    running: Option<u32>,
) -> Option<u32> {
    let (stanza, details) = (change.next.stanza(name), change.next.details(name));
    if details.is_some() && stanza.is_some_and(|stanza| stanza.is_ovs) {
        let mtu = change.setting(name, |details| details.ovs.mtu_bytes, running);
        return mtu.or(Some(DEFAULT_MTU));
    }

    let declared = stanza.and_then(|stanza| stanza.mtu_bytes);
    let was_declared = change
        .current
        .stanza(name)
        .is_some_and(|stanza| stanza.mtu_bytes.is_some());
    let unchanged = running.filter(|_| !was_declared);
    let is_scripted =
        details.is_some_and(|details| details.hooks.has_unknown || details.is_dynamic_v4);

    let kept = match *change.next.up.get(name)? {
        Kind::Vlan { parent, .. } => {
            let Some(limit) = links.mtu(parent) else {
                return declared.or(running);
            };
            // An MTU above the parent's is refused (`_check_mtu_config`).
            let own = match declared {
                Some(mtu) if mtu > limit => running,
                _ => declared.or(unchanged.filter(|_| is_scripted)),
            };
            return Some(own.map_or(limit, |own| own.min(limit)));
        }
        _ if is_scripted => unchanged,
        Kind::Bond => None,
        // Some versions reset a bridge to the default, and others let it follow its ports.
        Kind::Bridge => {
            let ports = change.next.ports(name).iter();
            let lowest = ports.filter_map(|port| links.mtu(port)).min();
            unchanged.filter(|_| lowest.is_none() || lowest == running)
        }
        Kind::Existing if stanza.is_some() && links.get(name).is_some_and(is_ethernet_card) => None,
        _ => unchanged,
    };
    declared.or(kept).or(Some(DEFAULT_MTU))
}

fn is_ethernet_card(link: &Link) -> bool {
    link.kind.is_none() && link.link_type.as_deref() == Some("ether")
}

/// Gives the ports of a Linux or Open vSwitch bond the bond's MTU.
fn pass_mtu_to_ports(change: &Change<'_>, links: &mut Links<'_>, name: &str, mtu: Option<u32>) {
    let ovs_mtu = change
        .next
        .details(name)
        .and_then(|details| details.ovs.mtu_bytes);
    for port in change.next.ports(name) {
        match change.next.up.get(name) {
            Some(Kind::Bond) => {
                // A reload gives a port its own `mtu` if the bond's does not change.
                let has_own = links.mtu(port) == change.running.mtu(port)
                    && change.running.master(port) == Some(name)
                    && change.running.mtu(name) == mtu;
                if !has_own {
                    links.set_mtu(port, mtu);
                }
            }
            Some(Kind::Ovs) if ovs_mtu.is_some() => links.set_mtu(port, ovs_mtu),
            _ => {}
        }
    }
}

/// Returns the interfaces that hooks mention. For those that no stanza brings up, it adds their
/// ports and parents, recursively.
fn hooked_with_lower_links<'a>(change: &Change<'a>) -> BTreeSet<&'a str> {
    let mut queue: Vec<&str> = change.next.hooked.iter().copied().collect();
    let mut hooked = BTreeSet::new();
    while let Some(name) = queue.pop() {
        if hooked.insert(name) && !change.next.up.contains_key(name) {
            queue.extend(change.running.ports(name));
            let parent = change
                .running
                .link(name)
                .and_then(|link| link.link.as_ref());
            queue.extend(parent.map(IfaceName::as_str));
        }
    }
    hooked
}

/// Adds the running links that the files do not bring up, unless they disappear.
fn keep_unconfigured_links<'a>(
    change: &Change<'a>,
    links: &mut Links<'a>,
    hooked: &BTreeSet<&str>,
    in_ovs: &OvsNames<'_>,
) {
    let on_demand = on_demand_bridges(change, links);
    let running = change.running;
    for (&name, &link) in &running.links {
        if change.next.up.contains_key(name) || change.current.creates(name) {
            continue;
        }

        let ovs_port = running.ovs_ports.get(name);
        let stays = match link.kind.as_deref() {
            _ if ovs_port.is_some_and(|port| is_ovs_device(port)) => in_ovs.ports.contains(name),
            _ if hooked.contains(name) => true,
            None => true,
            Some("bridge") => {
                let mut ports = running
                    .ports(name)
                    .iter()
                    .filter_map(|port| running.link(port));
                on_demand.contains(name) || !(name.starts_with("vmbr") || ports.any(is_uplink))
            }
            Some("vlan") => running
                .master(name)
                .is_some_and(|master| on_demand.contains(master)),
            Some(_) => !is_uplink(link),
        };

        if stays {
            let mut link = link.clone();
            if change.current.up.contains_key(name) && name != "lo" && !hooked.contains(name) {
                set_down(&mut link);
            }
            links.by_name.insert(name, link);
        }
    }

    remove_orphans(change, links);
}

/// Removes the links whose parent or veth peer is gone, as the kernel does.
fn remove_orphans(change: &Change<'_>, links: &mut Links<'_>) {
    let mut orphans = Vec::new();
    for (&name, link) in &links.by_name {
        if let Some(parent) = &link.link
            && change.running.link(parent.as_str()).is_some()
            && links.get(parent.as_str()).is_none()
        {
            orphans.push(name);
        }
    }
    for name in orphans {
        links.by_name.remove(name);
    }
}

/// Returns the bridges such as `vmbr0v30`, which Proxmox VE creates for tagged guests
/// (`activate_bridge_vlan` in PVE/Network.pm, pve-common 9.2.15), whose base bridge and ports do
/// not change.
fn on_demand_bridges<'a>(change: &Change<'a>, links: &Links<'a>) -> BTreeSet<&'a str> {
    let mut bases: BTreeSet<&str> = change.next.order.iter().copied().collect();
    bases.retain(|name| is_unchanged_base_bridge(change, links, name));

    let mut bridges = BTreeSet::new();
    for &name in change.running.links.keys() {
        let Some((base, tag)) = name.rsplit_once('v') else {
            continue;
        };
        if bases.contains(base)
            && tag.parse::<u16>().is_ok()
            && !change.current.creates(name)
            && !change
                .running
                .ports(name)
                .iter()
                .any(|port| is_taken_or_removed(change, port))
        {
            bridges.insert(name);
        }
    }
    bridges
}

/// Whether `name` is a bridge that is not VLAN-aware, and keeps its uplinks and all MTUs.
fn is_unchanged_base_bridge(change: &Change<'_>, links: &Links<'_>, name: &str) -> bool {
    let (next, running) = (&change.next, change.running);
    if !next.is_bridge(name) || !keeps_mtu(change, links, name) {
        return false;
    }

    let was_aware = running.link(name).and_then(|link| link.vlan_filtering);
    if change.strict_setting(name, |details| details.vlan_aware, was_aware) == Some(true) {
        return false;
    }

    let loses_uplink = running.ports(name).iter().any(|&port| {
        running.link(port).is_some_and(is_uplink) && next.masters.get(port).copied() != Some(name)
    });
    let has_only_unchanged_ports = next
        .ports(name)
        .iter()
        .all(|&port| running.master(port) == Some(name) && keeps_mtu(change, links, port));
    !loses_uplink && has_only_unchanged_ports
}

fn keeps_mtu(change: &Change<'_>, links: &Links<'_>, name: &str) -> bool {
    change
        .running
        .link(name)
        .is_some_and(|link| link.mtu_bytes == links.mtu(name))
}

/// Whether the change gives the port a master, or deletes it.
fn is_taken_or_removed(change: &Change<'_>, port: &str) -> bool {
    change.next.masters.contains_key(port)
        || (change.current.creates(port) && !change.next.creates(port))
}

/// Sets each link's master after the change. A port that loses its master goes down unless it is
/// configured, and a guest's port disappears.
fn assign_masters<'a>(
    change: &Change<'a>,
    links: &mut Links<'a>,
    hooked: &BTreeSet<&str>,
    in_ovs: &OvsNames<'_>,
) {
    let names: Vec<&'a str> = links.by_name.keys().copied().collect();
    for name in names {
        let before = change.running.master(name);
        let master = match change.next.masters.get(name) {
            Some(master) => Some(*master),
            None if in_ovs.interfaces.contains(name) => {
                // The userspace datapath is not a master.
                let is_kernel = change.running.link(OVS_DATAPATH).is_some()
                    || change.running.ovs_ports.is_empty()
                    || before == Some(OVS_DATAPATH);
                is_kernel.then_some(OVS_DATAPATH)
            }
            None if before == Some(OVS_DATAPATH) && !change.running.ovs_ports.is_empty() => None,
            None => {
                before.filter(|master| keeps_running_master(change, links, hooked, name, master))
            }
        };

        let has_left = before.is_some() && master.is_none();
        if has_left && is_guest_interface(name) {
            links.by_name.remove(name);
        } else if let Some(link) = links.by_name.get_mut(name) {
            if master != before {
                (link.bond_port, link.bridge_port) = (None, None);
            }
            if has_left && !change.next.up.contains_key(name) && !hooked.contains(name) {
                set_down(link);
            }
            link.master = master.and_then(|master| IfaceName::new(master).ok());
            if let Some(master) = master {
                links.ports.entry(master).or_default().push(name);
            }
        }
    }
}

/// Whether a port stays in its running master, although the files do not list it there.
fn keeps_running_master(
    change: &Change<'_>,
    links: &Links<'_>,
    hooked: &BTreeSet<&str>,
    port: &str,
    master: &str,
) -> bool {
    if links.get(master).is_none() || change.current.masters.contains_key(port) {
        return false;
    }
    !change.next.creates(master)
        || hooked.contains(port)
        || change.next.runs_script(master)
        || !links.get(port).is_some_and(is_uplink)
}

/// Derives the carriers of virtual links from those of the links below them.
pub(super) fn derive_carriers<'a>(change: &Change<'a>, links: &mut Links<'a>) {
    // Lower links come first: the configured ones, then the other VLANs, then the other bridges.
    let mut names = change.next.order.clone();
    names.retain(|name| change.next.creates(name));
    for kind in ["vlan", "bridge"] {
        for (&name, link) in &change.running.links {
            if link.kind.as_deref() == Some(kind) && !change.next.up.contains_key(name) {
                names.push(name);
            }
        }
    }

    for name in names {
        let Some(link) = links.get(name).filter(|link| link.admin_up == Some(true)) else {
            continue;
        };
        let lower: Vec<&str> = match &link.link {
            Some(parent) if link.vlan.is_some() => vec![parent.as_str()],
            _ => links.ports(name).to_vec(),
        };
        if has_unchanged_lower_links(change, links, link, &lower) {
            continue;
        }

        let carrier = derived_carrier(links, link, &lower);
        if let Some(link) = links.by_name.get_mut(name) {
            link.carrier = carrier;
            link.operstate = carrier.map(|up| if up { OperState::Up } else { OperState::Down });
        }
    }
}

/// Whether the link runs now, on the same lower links with the same carriers.
fn has_unchanged_lower_links(
    change: &Change<'_>,
    links: &Links<'_>,
    link: &Link,
    lower: &[&str],
) -> bool {
    let (running, name) = (change.running, link.name.as_str());
    let Some(before) = running.link(name) else {
        return false;
    };
    if link.carrier.is_none() || before.bond != link.bond {
        return false;
    }

    let has_same_ports = lower.len() == running.ports(name).len()
        && lower.iter().all(|port| running.master(port) == Some(name));
    if link.vlan.is_none() && !has_same_ports {
        return false;
    }

    lower.iter().all(|below| {
        running.link(below).map(|link| link.carrier) == links.get(below).map(|link| link.carrier)
    })
}

/// Returns whether enough `lower` links have a carrier to give this virtual link one, or `None` if
/// unknown. For a bond, see `bond_set_carrier` and `bond_3ad_set_carrier` in Linux 6.12.
fn derived_carrier(links: &Links<'_>, link: &Link, lower: &[&str]) -> Option<bool> {
    let needed = match (link.kind.as_deref(), &link.bond) {
        (_, Some(bond)) if bond.mode == Some(BondMode::Ieee8023ad) => {
            bond.min_links.unwrap_or(0).max(1)
        }
        (Some("bond" | "vlan"), _) => 1,
        // A bridge that never had a port has a carrier.
        (Some("bridge"), _) if !lower.is_empty() => 1,
        _ => return Some(true),
    };
    let needed = usize::try_from(needed).ok()?;

    let (mut up, mut unknown) = (0_usize, 0_usize);
    for name in lower {
        match links.carrier(name) {
            Some(true) => up += 1,
            Some(false) => {}
            None => unknown += 1,
        }
    }

    if up >= needed {
        Some(true)
    } else if up + unknown < needed {
        Some(false)
    } else {
        None
    }
}

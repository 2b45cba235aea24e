//! The faults of network settings: missing bridges and ports, broken paths, and diverted routes.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::IfaceName;
use facts::network::bridge::Bridge;
use facts::network::interfaces::Interface;
use facts::report::{Facts as _, Family};

use crate::cluster::FreshNode;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::{Fault, InterfaceKind, Kind, LackedPorts, SettingFault};
use crate::topology::is_nic;
use crate::world::contradiction::contradictions;
use crate::world::{World, configured, uplinks};

/// The most spare cards that a fault names.
const MAX_SPARE: usize = 6;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    for node in &world.nodes {
        let mut found = missing_parts(world, node);

        // A missing part says more than the path that it breaks.
        for need in world.graph.needs_of(node.name()) {
            if let Some((at, defect)) = world.blamed_setting(node.name(), need)
                && !found
                    .iter()
                    .any(|fault| fault.at == at && !is_missing_non_bridge(fault))
            {
                let mut fault = Fault::new(at, Kind::Setting(SettingFault::Defect(defect.clone())));
                for family in [
                    Family::Links,
                    Family::Bridges,
                    Family::Guests,
                    Family::Routes,
                ] {
                    if node.is_known(family) {
                        fault = fault.seen_by([node.name()], family);
                    }
                }
                found.push(fault);
            }
        }

        faults.extend(found);
        diverted_routes(world, node, faults);
        faults.extend(stopped_tests(node));
    }

    let mut by_switch: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for conflict in contradictions(world) {
        by_switch
            .entry(conflict.switch.clone())
            .or_default()
            .push(conflict);
    }
    for (switch, conflicts) in by_switch {
        let nodes = BTreeSet::from_iter(conflicts.iter().flat_map(|it| it.seen_by.clone()));
        let kind = Kind::Setting(SettingFault::Contradicted(conflicts));
        faults.push(Fault::new(Element::Switch(switch), kind).seen_by(&nodes, Family::Lldp));
    }
}

fn is_missing_non_bridge(fault: &Fault) -> bool {
    matches!(fault.kind, Kind::Setting(SettingFault::Missing(kind)) if kind != InterfaceKind::Bridge)
}

/// Returns the kind of a configured interface, or `None` if the kernel may not list it.
fn kind_of(interface: &Interface) -> Option<InterfaceKind> {
    // The kernel does not list the bonds of Open vSwitch. Only the name tells them from its bridges.
    match (&interface.bridge, &interface.vlan) {
        _ if interface.is_ovs && interface.name.starts_with("vmbr") => Some(InterfaceKind::Bridge),
        (None, Some(_)) => Some(InterfaceKind::Vlan),
        _ if interface.is_ovs => None,
        (Some(_), _) => Some(InterfaceKind::Bridge),
        (None, None) => Some(InterfaceKind::Other),
    }
}

/// Compares the running interfaces with the configured ones.
fn missing_parts(world: &World<'_>, node: &FreshNode<'_>) -> Vec<Fault> {
    let mut faults = Vec::new();
    for kind in [
        InterfaceKind::Bridge,
        InterfaceKind::Vlan,
        InterfaceKind::Other,
    ] {
        for name in
            configured::missing_interfaces(node, |interface| kind_of(interface) == Some(kind))
        {
            let missing = Kind::Setting(SettingFault::Missing(kind));
            let fault = Fault::on_iface(node.name(), &name, missing, Family::Links);
            let mut fault = fault.seen_by([node.name()], Family::Interfaces);
            if kind != InterfaceKind::Other {
                fault = fault.seen_by([node.name()], Family::Guests);
            }
            faults.push(fault);
        }
    }

    for bridge in node.bridges().into_iter().flatten() {
        if let Some(name) = &bridge.name
            && let Some(ports) = lacked_ports(world, node, bridge)
        {
            let kind = Kind::Setting(SettingFault::LacksPorts(ports));
            let fault = Fault::on_iface(node.name(), name, kind, Family::Bridges)
                .seen_by([node.name()], Family::Links)
                .seen_by([node.name()], Family::Interfaces);
            faults.push(fault);
        }
    }
    faults
}

fn lacked_ports(world: &World<'_>, node: &FreshNode<'_>, bridge: &Bridge) -> Option<LackedPorts> {
    let (name, links) = (bridge.name.as_ref()?, node.links()?);
    let stanza = configured::interfaces(node)
        .iter()
        .find(|interface| interface.name == name.as_str() && !interface.is_ovs)?;

    let (mut names, mut exist) = (Vec::new(), false);
    for wanted in &stanza.bridge.as_ref()?.ports {
        let link = configured::find_link(links, wanted);
        let present_name = link.map_or(wanted.as_str(), |link| link.name.as_str());
        if !bridge
            .ports
            .iter()
            .any(|port| port.name.as_str() == present_name)
        {
            names.push(wanted.clone());
            exist |= link.is_some();
        }
    }
    if names.is_empty() {
        return None;
    }

    let spare = links
        .iter()
        .filter(|link| is_nic(link) && !world.is_in_use(node.node, &link.name));
    Some(LackedPorts {
        names,
        exist,
        has_uplink: !uplinks(links, bridge).is_empty(),
        spare: spare
            .take(MAX_SPARE)
            .map(|link| link.name.clone())
            .collect(),
    })
}

/// Finds routes that take corosync's traffic, such as those of a VPN.
fn diverted_routes(world: &World<'_>, node: &FreshNode<'_>, faults: &mut Vec<Fault>) {
    let mut by_interface: BTreeMap<&IfaceName, (Vec<Purpose>, BTreeSet<_>)> = BTreeMap::new();
    for need in world.graph.needs_of(node.name()) {
        for path in need.paths.iter().filter(|path| path.is_diverted) {
            if let (Purpose::Corosync(_), Some(top)) = (&need.purpose, path.stack.top()) {
                let (links, peers) = by_interface.entry(top).or_default();
                links.push(need.purpose.clone());
                peers.extend(path.next_nodes.iter().cloned());
            }
        }
    }

    let family = match node.routes() {
        Some(_) => Family::Routes,
        None => Family::Links,
    };
    for (name, (links, peers)) in by_interface {
        let kind = Kind::Setting(SettingFault::Diverted { links, peers });
        faults.push(Fault::on_iface(node.name(), name, kind, family));
    }
}

fn stopped_tests(node: &FreshNode<'_>) -> Option<Fault> {
    let frames = node.tests()?.frames.as_ref()?;
    if let Some(port) = &frames.shut_port {
        let kind = Kind::Setting(SettingFault::ShutByTest);
        return Some(Fault::on_iface(node.name(), port, kind, Family::Tests));
    }

    let kind = Kind::Setting(SettingFault::TestsStopped(frames.stopped.clone()?));
    Some(Fault::on_node(node.name(), kind, Family::Tests))
}

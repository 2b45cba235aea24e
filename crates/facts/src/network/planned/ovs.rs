//! Predicts the configuration of Open vSwitch. See `_addbridge` in addons/openvswitch.py and
//! `_addport` in addons/openvswitch_port.py, ifupdown2 3.9.0.

use std::collections::{BTreeMap, BTreeSet};

use super::{Change, in_order};
use crate::name::is_guest_interface;
use crate::network::interfaces::{ConfOvs, OvsType};
use crate::network::ovs::{
    Ovs, OvsBond, OvsBondMember, OvsBondMode, OvsBridge, OvsInterface, OvsInterfaceKind,
    OvsLacpStatus, OvsPort,
};

type Ports<'a> = BTreeMap<&'a str, OvsPort>;

/// Predicts the bridges and bonds of Open vSwitch after the change. Returns `None` if it neither
/// runs nor is configured.
pub(super) fn plan(change: &Change<'_>, running: Option<&Ovs>) -> Option<Ovs> {
    let next = &change.next;
    let mut declared = declared_bridges(change);
    if declared.is_empty() && running.is_none() {
        return None;
    }

    let mut bridges = Vec::new();
    for before in running.into_iter().flat_map(|ovs| &ovs.bridges) {
        let name = before.name.as_deref().unwrap_or_default();
        let is_foreign = next.hooked.contains(name) || !name.starts_with("vmbr");
        if let Some(ports) = declared.remove(name) {
            bridges.push(planned_bridge(change, name, ports, Some(before)));
        } else if is_foreign && !change.current.creates(name) && !next.creates(name) {
            bridges.push(before.clone());
        }
    }
    for (name, ports) in declared {
        bridges.push(planned_bridge(change, name, ports, None));
    }

    let bonds = match running {
        Some(ovs) => ovs.bonds.as_deref(),
        None => Some(&[][..]),
    };
    let bonds = bonds.map(|before| self::planned_bonds(change, &bridges, before));
    Some(Ovs {
        bridges,
        bonds,
        seen: Vec::new(),
    })
}

/// Returns the bridges in the next files, each with its ports. A bridge is a port of itself.
fn declared_bridges<'a>(change: &Change<'a>) -> BTreeMap<&'a str, Ports<'a>> {
    let next = &change.next;
    let mut bridges: BTreeMap<&'a str, Ports<'a>> = BTreeMap::new();
    for &name in &next.order {
        if next
            .details(name)
            .is_some_and(|details| details.ovs.kind == Some(OvsType::Bridge))
        {
            bridges.insert(name, Ports::new());
        }
    }

    for &name in &next.order {
        let Some(details) = next.details(name) else {
            continue;
        };
        let bridge = match details.ovs.kind {
            Some(OvsType::Bridge) => Some(name),
            Some(_) => details.ovs.bridge.as_deref(),
            None => None,
        };
        if let Some(bridge) = bridge
            && let Some(ports) = bridges.get_mut(bridge)
        {
            ports.insert(name, planned_port(change, name, &details.ovs));
        }
    }
    bridges
}

/// Predicts a bridge from its declared `ports`, and keeps the running ports of guests and scripts.
fn planned_bridge<'a>(
    change: &Change<'_>,
    name: &str,
    mut ports: Ports<'a>,
    running: Option<&'a OvsBridge>,
) -> OvsBridge {
    let mut running_order = Vec::new();
    for port in running.into_iter().flat_map(|bridge| &bridge.ports) {
        let Some(port_name) = port.name.as_deref() else {
            continue;
        };
        running_order.push(port_name);

        let is_declared = [&change.next, &change.current].iter().any(|files| {
            files.stanza(port_name).is_some_and(|stanza| stanza.is_ovs)
                || files.masters.contains_key(port_name)
        });
        let is_foreign = change.next.hooked.contains(port_name) || change.next.runs_script(name);
        if is_guest_interface(port_name) || (is_foreign && !is_declared) {
            ports.entry(port_name).or_insert_with(|| port.clone());
        }
    }

    let stp = change.setting(
        name,
        |details| details.stp,
        running.map(|bridge| bridge.stp),
    );
    OvsBridge {
        name: Some(name.to_owned()),
        ports: in_order(ports, running_order.into_iter()),
        stp: stp.unwrap_or(false),
    }
}

/// Predicts a port's interfaces and VLAN settings from its `ovs_` options.
fn planned_port(change: &Change<'_>, name: &str, conf: &ConfOvs) -> OvsPort {
    let running = change.running.ovs_ports.get(name).copied();

    let tag = change.strict_setting(
        name,
        |details| details.ovs.tag,
        running.and_then(|port| port.tag),
    );
    let trunks = change.strict_setting(
        name,
        |details| Some(details.ovs.trunks.clone()).filter(|trunks| !trunks.is_empty()),
        running.map(|port| port.trunks.clone()),
    );
    let same = running.filter(|port| port.tag == tag);
    let is_access = change.strict_setting(
        name,
        |details| details.ovs.is_access,
        same.map(|port| port.is_access),
    );

    OvsPort {
        name: Some(name.to_owned()),
        tag,
        trunks: trunks.unwrap_or_default(),
        // Without a `vlan_mode`, a tag makes an access port.
        is_access: is_access.unwrap_or(tag.is_some()),
        interfaces: planned_interfaces(change, name, conf),
    }
}

/// Predicts a port's interfaces: the members of a bond, or else one with the port's own name.
fn planned_interfaces(change: &Change<'_>, name: &str, conf: &ConfOvs) -> Vec<OvsInterface> {
    let kind = match conf.kind {
        Some(OvsType::Bridge | OvsType::IntPort) => Some(OvsInterfaceKind::Internal),
        Some(OvsType::PatchPort) => Some(OvsInterfaceKind::Patch),
        Some(OvsType::Tunnel) => conf.tunnel_type.as_deref().map(OvsInterfaceKind::from_word),
        _ => None,
    };
    let names: Vec<&str> = match conf.kind {
        Some(OvsType::Bond) => conf
            .members
            .iter()
            .map(|member| change.running.resolve(member))
            .collect(),
        _ => vec![name],
    };

    let mut interfaces = BTreeMap::new();
    for member in names {
        let interface = OvsInterface {
            name: Some(member.to_owned()),
            kind: kind.clone(),
        };
        interfaces.insert(member, interface);
    }

    let running = change.running.ovs_ports.get(name).copied();
    let running_order = running
        .into_iter()
        .flat_map(|port| &port.interfaces)
        .filter_map(|interface| interface.name.as_deref());
    in_order(interfaces, running_order)
}

fn planned_bonds(change: &Change<'_>, bridges: &[OvsBridge], running: &[OvsBond]) -> Vec<OvsBond> {
    let before: BTreeMap<&str, &OvsBond> = running
        .iter()
        .map(|bond| (bond.name.as_str(), bond))
        .collect();

    let mut bonds = BTreeMap::new();
    for port in bridges.iter().flat_map(|bridge| &bridge.ports) {
        if port.interfaces.len() > 1
            && let Some(name) = port.name.as_deref()
            && let Some(planned) = planned_bond(change, port, before.get(name).copied())
        {
            bonds.insert(name, planned);
        }
    }
    in_order(bonds, running.iter().map(|bond| bond.name.as_str()))
}

/// Predicts the state of a bond. It keeps its running state if its members and LACP setting stay.
fn planned_bond(change: &Change<'_>, port: &OvsPort, running: Option<&OvsBond>) -> Option<OvsBond> {
    let name = port.name.as_deref()?;
    let Some(details) = change.next.details(name) else {
        return running.cloned();
    };

    let before = running.and_then(|bond| bond.mode.clone());
    let mode = change.strict_setting(name, |details| details.ovs.bond_mode.clone(), before);
    let mode = mode.or(Some(OvsBondMode::ActiveBackup));

    let had_lacp = running
        .and_then(|bond| bond.lacp_status.as_ref())
        .map(|status| *status != OvsLacpStatus::Off);
    let has_lacp = change.strict_setting(
        name,
        |details| details.ovs.has_lacp.then_some(true),
        had_lacp,
    );
    let keeps_lacp = had_lacp.is_none_or(|had| had == has_lacp.unwrap_or(false));

    let members: BTreeSet<&str> = port
        .interfaces
        .iter()
        .filter_map(|interface| interface.name.as_deref())
        .collect();
    if keeps_lacp
        && let Some(running) = running
        && running.members.len() == members.len()
        && running
            .members
            .iter()
            .all(|member| members.contains(member.name.as_str()))
    {
        return Some(OvsBond {
            mode,
            ..running.clone()
        });
    }

    let members: Vec<OvsBondMember> = members
        .into_iter()
        .map(|member| new_member(change, member))
        .collect();
    let active = members.iter().find(|member| member.enabled == Some(true));
    Some(OvsBond {
        name: name.to_owned(),
        mode,
        // Whether a partner answers is not known in advance.
        lacp_status: (!details.ovs.has_lacp).then_some(OvsLacpStatus::Off),
        active_member: active.map(|member| member.name.clone()),
        members,
    })
}

fn new_member(change: &Change<'_>, name: &str) -> OvsBondMember {
    OvsBondMember {
        name: name.to_owned(),
        enabled: match change.running.link(name) {
            Some(link) => link.carrier,
            None => Some(change.next.creates(name)),
        },
    }
}

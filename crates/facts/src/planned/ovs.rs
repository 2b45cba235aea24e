//! Predicts the configuration of Open vSwitch. See ifupdown2's openvswitch.py and
//! openvswitch_port.py.

use std::collections::{BTreeMap, BTreeSet};

use super::{Change, in_order};
use crate::interfaces::{ConfOvs, OvsType};
use crate::name::is_guest_interface;
use crate::ovs::{
    Ovs, OvsBond, OvsBondMember, OvsBondMode, OvsBridge, OvsInterface, OvsInterfaceKind,
    OvsLacpStatus, OvsPort,
};

type Ports<'a> = BTreeMap<&'a str, OvsPort>;

pub(super) fn plan(change: &Change<'_>, running: Option<&Ovs>) -> Option<Ovs> {
    let next = &change.next;
    // Older agents do not report the options.
    if next
        .applied
        .iter()
        .any(|(_, it)| it.is_ovs && it.details.is_none())
    {
        return running.cloned();
    }
    let stanzas = next
        .order
        .iter()
        .filter_map(|&name| Some((name, &next.details(name)?.ovs)));
    let is_bridge = |conf: &ConfOvs| conf.kind == Some(OvsType::Bridge);
    let bridges = stanzas.clone().filter(|(_, conf)| is_bridge(conf));
    let mut declared: BTreeMap<&str, Ports<'_>> =
        bridges.map(|(name, _)| (name, Ports::new())).collect();
    if declared.is_empty() && running.is_none() {
        return None;
    }
    for (name, conf) in stanzas.filter(|(_, conf)| conf.kind.is_some()) {
        let bridge = if is_bridge(conf) {
            Some(name)
        } else {
            conf.bridge.as_deref()
        };
        if let Some(ports) = bridge.and_then(|bridge| declared.get_mut(bridge)) {
            ports.insert(name, port(change, name, conf));
        }
    }
    let mut bridges = Vec::new();
    for before in running.into_iter().flat_map(|ovs| &ovs.bridges) {
        let name = before.name.as_deref().unwrap_or_default();
        let is_foreign = next.hooked.contains(name) || !name.starts_with("vmbr");
        if let Some(ports) = declared.remove(name) {
            bridges.push(bridge(change, name, ports, Some(before)));
        } else if is_foreign && !change.current.creates(name) && !next.creates(name) {
            bridges.push(before.clone());
        }
    }
    let new = declared.into_iter();
    bridges.extend(new.map(|(name, ports)| bridge(change, name, ports, None)));
    let bonds = match running {
        Some(ovs) => ovs.bonds.as_deref(),
        None => Some(&[][..]),
    };
    let bonds = bonds.map(|before| self::bonds(change, &bridges, before));
    Some(Ovs {
        bridges,
        bonds,
        seen: Vec::new(),
    })
}

fn bridge<'a>(
    change: &Change<'_>,
    name: &str,
    mut ports: Ports<'a>,
    running: Option<&'a OvsBridge>,
) -> OvsBridge {
    let before = running.into_iter().flat_map(|it| &it.ports);
    let before = before.filter_map(|port| Some((port.name.as_deref()?, port)));
    for (port_name, port) in before.clone() {
        let is_declared = [&change.next, &change.current].iter().any(|files| {
            files.stanza(port_name).is_some_and(|it| it.is_ovs)
                || files.masters.contains_key(port_name)
        });
        let is_foreign = change.next.hooked.contains(port_name) || change.next.is_opaque(name);
        if is_guest_interface(port_name) || (is_foreign && !is_declared) {
            ports.entry(port_name).or_insert_with(|| port.clone());
        }
    }
    let stp = change.setting(name, |it| it.stp, running.map(|it| it.stp));
    OvsBridge {
        name: Some(name.to_owned()),
        ports: in_order(ports, before.map(|(name, _)| name)),
        stp: stp.unwrap_or(false),
    }
}

fn port(change: &Change<'_>, name: &str, conf: &ConfOvs) -> OvsPort {
    let running = change.running.ovs_ports.get(name).copied();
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
            .map(|it| change.running.resolve(it))
            .collect(),
        _ => vec![name],
    };
    let interface = |name: &str| OvsInterface {
        name: Some(name.to_owned()),
        kind: kind.clone(),
    };
    let interfaces = names.into_iter().map(|name| (name, interface(name)));
    let order = running.into_iter().flat_map(|port| &port.interfaces);
    let tag = change.strict_setting(name, |it| it.ovs.tag, running.and_then(|it| it.tag));
    let trunks = change.strict_setting(
        name,
        |it| Some(it.ovs.trunks.clone()).filter(|trunks| !trunks.is_empty()),
        running.map(|it| it.trunks.clone()),
    );
    let same = running.filter(|port| port.tag == tag);
    let is_access = change.strict_setting(name, |it| it.ovs.is_access, same.map(|it| it.is_access));
    OvsPort {
        name: Some(name.to_owned()),
        tag,
        trunks: trunks.unwrap_or_default(),
        // Without a `vlan_mode`, a tag makes an access port.
        is_access: is_access.unwrap_or(tag.is_some()),
        interfaces: in_order(
            interfaces.collect(),
            order.filter_map(|it| it.name.as_deref()),
        ),
    }
}

fn bonds(change: &Change<'_>, bridges: &[OvsBridge], running: &[OvsBond]) -> Vec<OvsBond> {
    let before: BTreeMap<&str, &OvsBond> =
        running.iter().map(|it| (it.name.as_str(), it)).collect();
    let ports = bridges.iter().flat_map(|bridge| &bridge.ports);
    let bonds = ports
        .filter(|port| port.interfaces.len() > 1)
        .filter_map(|port| {
            let name = port.name.as_deref()?;
            Some((name, bond(change, port, before.get(name).copied())?))
        });
    in_order(bonds.collect(), running.iter().map(|it| it.name.as_str()))
}

fn bond(change: &Change<'_>, port: &OvsPort, running: Option<&OvsBond>) -> Option<OvsBond> {
    let name = port.name.as_deref()?;
    let Some(details) = change.next.details(name) else {
        return running.cloned();
    };
    let before = running.and_then(|it| it.mode.clone());
    let mode = change.strict_setting(name, |it| it.ovs.bond_mode.clone(), before);
    let mode = mode.or(Some(OvsBondMode::ActiveBackup));
    let had_lacp = running
        .and_then(|it| it.lacp_status.as_ref())
        .map(|it| *it != OvsLacpStatus::Off);
    let has_lacp = change.strict_setting(name, |it| it.ovs.has_lacp.then_some(true), had_lacp);
    let keeps_lacp = had_lacp.is_none_or(|had| had == has_lacp.unwrap_or(false));
    let members: BTreeSet<&str> = port
        .interfaces
        .iter()
        .filter_map(|it| it.name.as_deref())
        .collect();
    if let Some(running) = running.filter(|_| keeps_lacp)
        && running.members.len() == members.len()
        && running
            .members
            .iter()
            .all(|it| members.contains(it.name.as_str()))
    {
        return Some(OvsBond {
            mode,
            ..running.clone()
        });
    }
    let member = |name: &str| OvsBondMember {
        name: name.to_owned(),
        enabled: match change.running.link(name) {
            Some(link) => link.carrier,
            None => Some(change.next.creates(name)),
        },
    };
    let members: Vec<OvsBondMember> = members.into_iter().map(member).collect();
    let active = members.iter().find(|it| it.enabled == Some(true));
    Some(OvsBond {
        name: name.to_owned(),
        mode,
        // Whether a partner answers is not known in advance.
        lacp_status: (!details.ovs.has_lacp).then_some(OvsLacpStatus::Off),
        active_member: active.map(|it| it.name.clone()),
        members,
    })
}

//! The running state by name.

use std::collections::{BTreeMap, BTreeSet};

use super::Running;
use crate::bond::Bond;
use crate::bridge::{Bridge, BridgePort};
use crate::link::Link;
use crate::name::{IfaceName, is_guest_interface};
use crate::ovs::{OvsInterfaceKind, OvsPort};
use crate::routes::RouteOrigin;

#[derive(Default)]
pub(super) struct Index<'a> {
    pub(super) links: BTreeMap<&'a str, &'a Link>,
    pub(super) bonds: BTreeMap<&'a str, &'a Bond>,
    pub(super) bridges: BTreeMap<&'a str, &'a Bridge>,
    pub(super) bridge_ports: BTreeMap<&'a str, &'a BridgePort>,
    pub(super) ovs_ports: BTreeMap<&'a str, &'a OvsPort>,
    /// The interfaces that a routing daemon uses.
    pub(super) routed: BTreeSet<&'a str>,
    altnames: BTreeMap<&'a str, &'a str>,
    ports: BTreeMap<&'a str, Vec<&'a str>>,
}

impl<'a> Index<'a> {
    pub(super) fn new(running: &Running<'a>) -> Self {
        let mut index = Self::default();
        for link in running.links {
            let name = link.name.as_str();
            index.links.insert(name, link);
            let altnames = link.altnames.iter().map(|altname| (altname.as_str(), name));
            index.altnames.extend(altnames);
            if let Some(master) = &link.master {
                index.ports.entry(master.as_str()).or_default().push(name);
            }
        }
        let bonds = running.bonds.iter().map(|bond| (bond.name.as_str(), bond));
        index.bonds.extend(bonds);
        for bridge in running.bridges {
            if let Some(name) = &bridge.name {
                index.bridges.insert(name.as_str(), bridge);
                let ports = bridge.ports.iter().map(|port| (port.name.as_str(), port));
                index.bridge_ports.extend(ports);
            }
        }
        let ovs_bridges = running.ovs.into_iter().flat_map(|ovs| &ovs.bridges);
        let ovs_ports = ovs_bridges.flat_map(|bridge| &bridge.ports);
        let ovs_ports = ovs_ports.filter_map(|port| Some((port.name.as_deref()?, port)));
        index.ovs_ports.extend(ovs_ports);
        let table = running.routes.into_iter().flat_map(|routes| &routes.table);
        let learnt = table.filter(|route| route.origin == RouteOrigin::Daemon);
        let hops = learnt.flat_map(|route| &route.next_hops);
        index.routed.extend(hops.map(|hop| hop.interface.as_str()));
        index
    }

    pub(super) fn link(&self, name: &str) -> Option<&'a Link> {
        self.links.get(name).copied()
    }

    pub(super) fn master(&self, name: &str) -> Option<&'a str> {
        self.link(name)?.master.as_ref().map(IfaceName::as_str)
    }

    pub(super) fn ports(&self, master: &str) -> &[&'a str] {
        self.ports.get(master).map_or(&[], Vec::as_slice)
    }

    /// Returns the kernel's name for an alias (`eth0:1`), an altname, or a VLAN of an altname.
    pub(super) fn resolve(&self, name: &'a str) -> &'a str {
        let name = name.split_once(':').map_or(name, |(name, _)| name);
        if self.links.contains_key(name) {
            return name;
        }
        let vlan = || {
            let (parent, id) = name.split_once('.')?;
            let link = self.link(&format!("{}.{id}", self.altnames.get(parent)?))?;
            Some(link.name.as_str())
        };
        let altname = self.altnames.get(name).copied();
        altname.or_else(vlan).unwrap_or(name)
    }
}

/// Whether Open vSwitch creates a device with the name of the port.
pub(super) fn is_ovs_device(port: &OvsPort) -> bool {
    match port.interfaces.as_slice() {
        [only] => only.kind == Some(OvsInterfaceKind::Internal),
        _ => true,
    }
}

/// Whether the link is of a kind that Proxmox VE configures as a port in the files.
pub(super) fn is_uplink(link: &Link) -> bool {
    let name = link.name.as_str();
    match link.kind.as_deref() {
        None => !is_guest_interface(name),
        Some("bond" | "vlan") => true,
        Some("vxlan") => name.starts_with("vxlan_") || name.starts_with("vrfvx_"),
        Some("veth") => name.starts_with("ln_") || name.starts_with("pr_"),
        Some(_) => false,
    }
}

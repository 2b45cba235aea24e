//! The running state by name.

use std::collections::{BTreeMap, BTreeSet};

use super::Running;
use crate::name::{IfaceName, is_guest_interface};
use crate::network::bond::Bond;
use crate::network::bridge::{Bridge, BridgePort};
use crate::network::link::Link;
use crate::network::ovs::{OvsInterfaceKind, OvsPort};
use crate::network::routes::RouteOrigin;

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

        for bond in running.bonds {
            index.bonds.insert(bond.name.as_str(), bond);
        }

        for bridge in running.bridges {
            if let Some(name) = &bridge.name {
                index.bridges.insert(name.as_str(), bridge);
                let ports = bridge.ports.iter().map(|port| (port.name.as_str(), port));
                index.bridge_ports.extend(ports);
            }
        }

        for bridge in running.ovs.into_iter().flat_map(|ovs| &ovs.bridges) {
            for port in &bridge.ports {
                if let Some(name) = port.name.as_deref() {
                    index.ovs_ports.insert(name, port);
                }
            }
        }

        for route in running.routes.into_iter().flat_map(|routes| &routes.table) {
            if route.origin == RouteOrigin::Daemon {
                let interfaces = route.next_hops.iter().map(|hop| hop.interface.as_str());
                index.routed.extend(interfaces);
            }
        }
        index
    }

    pub(super) fn link(&self, name: &str) -> Option<&'a Link> {
        self.links.get(name).copied()
    }

    pub(super) fn master(&self, name: &str) -> Option<&'a str> {
        self.link(name)?.master.as_ref().map(IfaceName::as_str)
    }

    pub(super) fn mtu(&self, name: &str) -> Option<u32> {
        self.link(name)?.mtu_bytes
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
        if let Some(kernel_name) = self.altnames.get(name).copied() {
            return kernel_name;
        }
        self.vlan_of_altname(name).unwrap_or(name)
    }

    /// Returns the kernel's name of the running VLAN interface that is written as `ALTNAME.ID`.
    fn vlan_of_altname(&self, name: &str) -> Option<&'a str> {
        let (parent, id) = name.split_once('.')?;
        let link = self.link(&format!("{}.{id}", self.altnames.get(parent)?))?;
        Some(link.name.as_str())
    }
}

/// Whether Open vSwitch creates a device with the name of the port.
pub(super) fn is_ovs_device(port: &OvsPort) -> bool {
    match port.interfaces.as_slice() {
        [only] => only.kind == Some(OvsInterfaceKind::Internal),
        _ => true,
    }
}

/// Whether the link is of a kind that Proxmox VE configures as a port in the files. The prefixes
/// are those of the SDN's zones (PVE/Network/SDN/Zones, pve-network 1.6.15).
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

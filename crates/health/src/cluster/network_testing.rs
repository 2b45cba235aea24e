//! Simulated sites that are built from the text of `/etc/network/interfaces`. `{n}` is the node's number.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "tests may panic"
)]

use core::net::IpAddr;

pub use crate::cluster::testing::{ClusterFixture, iface, known, mac, value};
use crate::topology::DeclaredSwitch;
use facts::name::NodeName;
use facts::name::VlanId;
use facts::network::interfaces::Configuration;
use facts::network::link::Link;
use facts::network::lldp::{Chassis, Neighbour};
use facts::network::routes::{Lookup, NeighbourEntry, NextHop};
use facts::proxmox::guests::GuestNet;
use facts::proxmox::ha::{HaService, ServiceState};
use facts::proxmox::ha_config::HaResource;
use facts::proxmox::ha_config::{Datacenter, ShutdownPolicy};
use facts::proxmox::storage::StorageConfig;
pub use facts::report::NodeReport;

pub const GATEWAY: &str = "10.10.0.254";
pub const NAS: &str = "10.40.0.200";
/// The hardware address of a machine outside the cluster.
pub const OUTSIDE: &str = "52:54:00:12:34:56";

pub const STOCK: &str = "
auto vmbr0
iface vmbr0 inet static
 address 10.10.0.{n}/24
 gateway 10.10.0.254
 bridge-ports nic0
";

pub const SEPARATE: &str = "
auto nic1
iface nic1 inet static
 address 10.20.0.{n}/24
auto nic2
iface nic2 inet static
 address 10.40.0.{n}/24
 mtu 9000
auto vmbr1
iface vmbr1 inet manual
 bridge-ports nic3
";

pub const VXLAN: &str = "
auto nic2
iface nic2 inet static
 address 10.40.0.{n}/24
 mtu 9000
auto vxlan_net
iface vxlan_net
 vxlan-id 10
 vxlan_remoteip 10.40.0.1
 vxlan_remoteip 10.40.0.2
 vxlan_remoteip 10.40.0.3
 mtu 1500
auto net
iface net
 bridge_ports vxlan_net
 mtu 1500
";

pub const TRUNK: &str = "
auto bond0
iface bond0 inet manual
 bond-slaves nic0 nic1
 bond-miimon 100
 {mode}
 mtu 9000
auto vmbr0
iface vmbr0 inet static
 address 10.10.0.{n}/24
 gateway 10.10.0.254
 bridge-ports bond0
 bridge-vlan-aware yes
 bridge-vids 20 30 31
 mtu 1500
auto bond0.20
iface bond0.20 inet static
 address 10.20.0.{n}/24
 mtu 1500
auto bond0.40
iface bond0.40 inet static
 address 10.40.0.{n}/24
 mtu 9000
";
pub const LACP: &str = "bond-mode 802.3ad\n bond-lacp-rate 1";
pub const ACTIVE_BACKUP: &str = "bond-mode active-backup\n bond-primary nic0";

pub const OPEN_VSWITCH: &str = "
auto bond0
iface bond0 inet manual
 ovs_bonds nic0 nic1
 ovs_type OVSBond
 ovs_bridge vmbr0
 ovs_options bond_mode=active-backup
auto vlan20
iface vlan20 inet static
 address 10.20.0.{n}/24
 ovs_type OVSIntPort
 ovs_bridge vmbr0
 ovs_options tag=20
auto vmbr0
iface vmbr0 inet static
 address 10.10.0.{n}/24
 gateway 10.10.0.254
 ovs_type OVSBridge
 ovs_ports bond0 vlan20
";

pub fn stock(nodes: u32) -> ClusterFixture {
    layout(nodes, STOCK, &["10.10.0"], &[])
}

/// One card and one switch each for management, corosync, storage and guests.
pub fn separate() -> ClusterFixture {
    let switches = ["sw-m", "sw-c", "sw-s", "sw-g"];
    let text = format!("{STOCK}{SEPARATE}");
    let site = description(3, &text, &["10.20.0", "10.10.0"], &switches);
    ClusterFixture::of_site(&(site + "guests.web.bridge = 'vmbr1'"))
}

/// One bond over two switches carries everything.
pub fn trunk(mode: &str) -> ClusterFixture {
    let mut site = bonded(&TRUNK.replace("{mode}", mode));
    site += "hosts.nas.addresses = [[40, '10.40.0.200/24']]\n";
    if mode == LACP {
        site += "mlag = ['sw-a', 'sw-b']";
    }
    let mut fixture = ClusterFixture::of_site(&site);
    crate::cluster::testing::token(&mut fixture, 7_000, 8_400);
    fixture
}

pub fn open_vswitch() -> ClusterFixture {
    ClusterFixture::of_site(&bonded(OPEN_VSWITCH))
}

fn bonded(text: &str) -> String {
    let mut site = description(3, text, &["10.20.0"], &["sw-a", "sw-b"]);
    for card in ["nic0", "nic1"] {
        site += &format!("cards.{card}.bond = 'bond0'\ncards.{card}.vlans = [20, 30, 31, 40]\n");
    }
    site + "guests.web.tag = 30\n"
}

/// Builds the site `simulated/four-cards` with this interfaces file. `rings` are the networks of
/// corosync's links, and `switches` the LLDP neighbours of the first cards.
pub fn layout(nodes: u32, text: &str, rings: &[&str], switches: &[&str]) -> ClusterFixture {
    ClusterFixture::of_site(&description(nodes, text, rings, switches))
}

fn description(nodes: u32, text: &str, rings: &[&str], switches: &[&str]) -> String {
    let rings = Vec::from_iter(rings.iter().map(|network| format!("{network}.{{n}}")));
    let mut site = format!(
        "extends = 'simulated/four-cards'\nnodes = {nodes}\nrings = {rings:?}\n\
         files.'/etc/network/interfaces' = '''{text}'''\n"
    );

    // The other cards and the hosts are at a switch without LLDP, which has a cable to each of these.
    let links = Vec::from_iter(switches.iter().map(|switch| ["unmanaged", switch]));
    site += &format!("lldp = true\nswitch_links = {links:?}\n");
    for (number, switch) in switches.iter().enumerate() {
        site += &format!("cards.nic{number}.switches = ['{switch}']\n");
    }
    site
}

/// Declares the servers of a switch that LLDP names.
pub fn declare_servers(fixture: &mut ClusterFixture, switch: &str, servers: &[&str]) {
    fixture.site.switches.push(DeclaredSwitch {
        name: switch.to_owned(),
        ports: Vec::new(),
        servers: servers.iter().map(ToString::to_string).collect(),
    });
}

pub fn number_of(node: &NodeName) -> u32 {
    node.as_str().strip_prefix("pve-").unwrap().parse().unwrap()
}

pub fn configuration(text: &str, number: u32) -> Configuration {
    let text = text
        .replace("{n}", &number.to_string())
        .replace("{next}", &(number % 3 + 1).to_string())
        .replace("{previous}", &((number + 1) % 3 + 1).to_string());
    facts::parse::interfaces::parse("etc/network/interfaces", &text)
        .unwrap()
        .value
}

pub fn lldp(port: &str, device: &str) -> Neighbour {
    let chassis = Chassis {
        id: Some(format!("id-{device}")),
        name: Some(device.to_owned()),
        is_switch: true,
    };
    Neighbour {
        interface: Some(iface(port)),
        chassis,
        ..Neighbour::default()
    }
}

/// Puts all guests under HA, with `shutdown_policy` migrate.
pub fn migrate_by_ha(fixture: &mut ClusterFixture) {
    crate::cluster::ha_testing::with_ha(fixture);
    let nodes = Vec::from_iter(fixture.cluster.nodes.keys().cloned());
    let id = |node: &NodeName| format!("vm:{}", 100 + number_of(node));
    fixture.edit_all(|_, report| {
        let ha = value(&mut report.ha);
        let service = |node: &NodeName| {
            let (on, state) = (Some(node.clone()), Some(ServiceState::Started));
            (
                id(node),
                HaService {
                    node: on,
                    state,
                    ..HaService::default()
                },
            )
        };
        ha.manager.as_mut().unwrap().service_status = Some(nodes.iter().map(service).collect());
        let resource = |node| HaResource {
            id: id(node),
            group: None,
            state: None,
            unknown: Vec::new(),
        };
        ha.config.resources = Some(nodes.iter().map(resource).collect());
        ha.config.datacenter = Some(Datacenter {
            shutdown_policy: Some(ShutdownPolicy::Migrate),
            ..Datacenter::default()
        });
    });
}

pub fn link<'a>(report: &'a mut NodeReport, name: &str) -> &'a mut Link {
    let mut links = value(&mut report.links).iter_mut();
    links.find(|link| link.name.as_str() == name).unwrap()
}

pub fn storage_config<'a>(report: &'a mut NodeReport, id: &str) -> &'a mut StorageConfig {
    let mut storages = value(&mut report.storage).configured.iter_mut().flatten();
    storages.find(|storage| storage.id == id).unwrap()
}

/// Replaces the kernel's answer for a destination.
pub fn set_lookup(report: &mut NodeReport, destination: &str, next_hop: NextHop) {
    let destination = ip(destination);
    let lookups = &mut value(&mut report.routes).lookups;
    for lookup in &mut *lookups {
        lookup.destinations.retain(|other| *other != destination);
    }
    lookups.push(Lookup {
        destinations: vec![destination],
        next_hop: Some(next_hop),
    });
}

/// Returns the card of the node's guest.
pub fn card(report: &mut NodeReport) -> &mut GuestNet {
    &mut value(&mut report.guests).here[0]
        .config
        .as_mut()
        .unwrap()
        .nets[0]
}

pub fn pull(fixture: &mut ClusterFixture, node: &str, port: &str) {
    fixture.edit(node, |report| {
        link(report, port).carrier = Some(false);
        value(&mut report.lldp).retain(|it| it.interface != Some(iface(port)));
        if report.bonds.known().is_none() {
            return;
        }

        let slaves = value(&mut report.bonds)
            .iter_mut()
            .flat_map(|bond| &mut bond.slaves);
        for slave in slaves.filter(|slave| slave.name.as_str() == port) {
            slave.mii_status = Some(facts::network::bond::MiiStatus::Down);
        }
    });
}

/// Disconnects the pairs of node ids that `is_cut` accepts, on one corosync link.
pub fn disconnect(fixture: &mut ClusterFixture, link: usize, is_cut: impl Fn(u32, u32) -> bool) {
    fixture.edit_all(|node, report| {
        let links = value(&mut report.corosync).links.as_mut().unwrap();
        for peer in links[link].peers.as_mut().unwrap() {
            if is_cut(number_of(node), peer.node_id) {
                peer.connected = Some(false);
            }
        }
    });
}

pub fn set_inactive(fixture: &mut ClusterFixture, node: &str, storage: &str) {
    fixture.edit(node, |report| {
        value(&mut report.storage)
            .inactive
            .get_or_insert_default()
            .push(storage.to_owned());
    });
}

pub fn neighbour(address: &str, interface: &str, answer: &str) -> NeighbourEntry {
    NeighbourEntry {
        address: ip(address),
        interface: iface(interface),
        mac: Some(mac(answer)),
        has_failed: false,
        rivals: Vec::new(),
        bridge_port: None,
    }
}

pub fn hop(interface: &str, gateway: Option<&str>) -> NextHop {
    NextHop {
        interface: iface(interface),
        gateway: gateway.map(ip),
    }
}

pub fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

pub fn vlan(id: u64) -> VlanId {
    VlanId::new(id).unwrap()
}

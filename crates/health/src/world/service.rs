//! Determines which node hosts the qdevice's server (qnetd) and the collector, by declaration or by
//! detection.
//!
//! A qnetd is found by its address, which belongs to a node or to a guest; the guest's node checks
//! for that (`Guests::with_qnetd`). The collector is found by its boot id, which equals a node's if
//! it runs on that node or in one of its containers, or by a guest's hardware address. A service
//! that is not found can be anywhere. A qnetd counts as external only if it, or the router to it,
//! answers with the hardware address of no node and no guest.

use core::net::IpAddr;

use crate::cluster::FreshNode;
use crate::cluster::witness::running_conf;
use crate::element::purpose::Purpose;
use crate::topology::{
    CollectorMachine, GraphNode, Need, Path, ServicePlace, SharedService, cards, running_guests,
};
use crate::world::World;
use facts::name::NodeName;
use facts::name::hardware_address::HardwareAddress;
use facts::proxmox::guests::Guest;
use facts::report::Facts as _;
use ipnet::IpNet;

/// Returns the node that hosts the service, `External`, or `None` if that is unknown.
pub fn place(world: &World<'_>, service: SharedService) -> Option<ServicePlace> {
    let site = world.site;
    if let Some(place @ (ServicePlace::External | ServicePlace::Node(_))) = site.place_of(service) {
        return Some(place.clone());
    }

    // If several nodes appear to host it, the place is unknown: the guest is migrating, or was
    // cloned.
    match claims(world, service).as_slice() {
        [node] => Some(ServicePlace::Node(node.clone())),
        [] if service == SharedService::Qdevice && site.place_of(service).is_none() => {
            is_qnetd_outside(world).then_some(ServicePlace::External)
        }
        _ => None,
    }
}

/// Returns the nodes that appear to host the service. It can be on any of them.
pub fn claims(world: &World<'_>, service: SharedService) -> Vec<NodeName> {
    match (world.site.place_of(service), service) {
        (Some(ServicePlace::External), _) => Vec::new(),
        (Some(ServicePlace::Node(node)), _) => vec![node.clone()],
        (Some(ServicePlace::Guest(id)), _) => nodes_where(world, |node| {
            node.known_guests().any(|guest| guest.id == *id)
        }),
        (None, SharedService::Qdevice) => hosts_of_qnetd(world),
        (None, SharedService::Collector) => hosts_of_collector(world),
    }
}

fn nodes_where(world: &World<'_>, predicate: impl Fn(&FreshNode<'_>) -> bool) -> Vec<NodeName> {
    let nodes = world.nodes.iter().filter(|node| predicate(node));
    nodes.map(|node| node.name().clone()).collect()
}

/// Returns the nodes that are the collector's machine or run it as a guest.
fn hosts_of_collector(world: &World<'_>) -> Vec<NodeName> {
    let machine = &world.site.machine;
    if *machine == CollectorMachine::default() {
        return Vec::new();
    }

    nodes_where(world, |node| {
        let boot_id = node.power().and_then(|power| power.boot_id.as_ref());
        let is_itself = boot_id.is_some() && boot_id == machine.boot_id.as_ref();
        let mut cards = node.known_guests().flat_map(Guest::hardware_addresses);
        is_itself || cards.any(|card| machine.hardware_addresses.contains(card))
    })
}

/// Returns the nodes whose address, name or guest matches the qnetd host in corosync.conf.
fn hosts_of_qnetd(world: &World<'_>) -> Vec<NodeName> {
    let conf = running_conf(&world.nodes);
    let device = conf.as_ref().and_then(|conf| conf.quorum.device.as_ref());
    let Some(host) = device.and_then(|device| device.host.as_ref()) else {
        return Vec::new();
    };
    let address: Option<IpAddr> = host.parse().ok();

    let (routed, direct): (Vec<&Path>, Vec<&Path>) = world
        .graph
        .current()
        .filter_map(|(_, node)| node.need(&Purpose::Qdevice))
        .flat_map(|need| &need.paths)
        .partition(|path| path.gateway.is_some());

    nodes_where(world, |node| {
        let mut links = node.known_links().iter();
        let mut traced_hosts = direct.iter().flat_map(|path| &path.hosts);
        node.name().as_str() == host.as_str()
            || address.is_some_and(|address| links.any(|link| link.has_address(address)))
            || node
                .guests()
                .is_some_and(|guests| guests.with_qnetd.is_some())
            || traced_hosts.any(|traced| traced.node == *node.name())
            || (direct.is_empty() && has_guest_at_destination(node, &routed))
    })
}

/// Whether a running guest of the node is configured with the destination address of one of these
/// paths. Behind a router, no hardware address can show that.
fn has_guest_at_destination(node: &FreshNode<'_>, paths: &[&Path]) -> bool {
    running_guests(node)
        .flat_map(cards)
        .flat_map(|(card, _)| &card.addresses)
        .any(|address| paths.iter().any(|path| path.destination == Some(*address)))
}

/// Returns whether every node sends to qnetd through a neighbour whose hardware address belongs to
/// no node and no guest. If that is a router, it must not be able to lead back to a guest.
fn is_qnetd_outside(world: &World<'_>) -> bool {
    let names = world.nodelist().and_then(facts::corosync::conf::node_names);
    let Some(names) = names else {
        return false;
    };

    names
        .into_iter()
        .all(|name| sees_qnetd_outside(world, &name) == Some(true))
}

/// Returns whether all of one node's active paths to qnetd leave the cluster. `None` if unknown.
fn sees_qnetd_outside(world: &World<'_>, name: &NodeName) -> Option<bool> {
    let node = world.graph.nodes.get(name)?;
    if !node.is_current || !node.is_complete {
        return None;
    }
    let routes = world.node(name)?.routes()?;
    let paths = &node.need(&Purpose::Qdevice)?.paths;

    for path in paths.iter().filter(|path| !path.is_backup) {
        let mac = path.neighbour(routes)?.mac.as_ref()?;
        if is_mac_of_node(&world.nodes, mac) || !path.hosts.is_empty() {
            return Some(false);
        }
        if path.gateway.is_some() && can_route_to_guest(world, path.destination) {
            return Some(false);
        }
    }
    Some(paths.iter().any(|path| !path.is_backup))
}

fn is_mac_of_node(nodes: &[FreshNode<'_>], mac: &HardwareAddress) -> bool {
    nodes
        .iter()
        .flat_map(|node| node.known_links())
        .any(|link| link.mac.as_ref() == Some(mac))
}

/// Returns whether a router can lead the packets for qnetd back to a guest of the cluster.
fn can_route_to_guest(world: &World<'_>, qnetd: Option<IpAddr>) -> bool {
    world.graph.nodes.values().any(has_guests_behind_router)
        || world
            .nodes
            .iter()
            .any(|node| running_guests(node).any(|guest| hints_at_qnetd(guest, qnetd)))
}

/// Returns whether a running guest is in a network that the node itself is not in, such as another
/// VLAN. A VM's address is unknown, so any routed address can be that guest's.
fn has_guests_behind_router(node: &GraphNode) -> bool {
    let (of_guests, of_node): (Vec<&Need>, Vec<&Need>) = node
        .needs
        .iter()
        .partition(|need| matches!(need.purpose, Purpose::Guests { .. }));

    for need in of_guests.iter().filter(|need| !need.guests.is_empty()) {
        for stack in need.stacks() {
            let mut own_stacks = of_node.iter().flat_map(|need| need.stacks());
            if !own_stacks.any(|own| own.vlans == stack.vlans && own.shares_a_port_with(stack)) {
                return true;
            }
        }
    }
    false
}

/// Returns whether a guest is named after qnetd, or has an address next to qnetd's. The latter shows
/// that qnetd's subnet reaches the guests' bridges, even without a VLAN of its own.
fn hints_at_qnetd(guest: &Guest, qnetd: Option<IpAddr>) -> bool {
    let name = guest
        .config
        .as_ref()
        .and_then(|config| config.name.as_deref());
    let name = name.unwrap_or_default().to_ascii_lowercase();
    if ["qnet", "qdev", "quorum"]
        .iter()
        .any(|word| name.contains(*word))
    {
        return true;
    }

    let Some(qnetd) = qnetd else {
        return false;
    };
    cards(guest)
        .flat_map(|(card, _)| &card.addresses)
        .any(|address| are_in_one_subnet(*address, qnetd))
}

/// Whether two addresses share a /24 or a /64, the usual prefix lengths.
fn are_in_one_subnet(a: IpAddr, b: IpAddr) -> bool {
    let prefix_len = if a.is_ipv4() { 24 } else { 64 };
    IpNet::new(a, prefix_len).is_ok_and(|subnet| subnet.contains(&b))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::{ClusterFixture, known, name, value};
    use crate::topology::{Dependency, Site};
    use facts::corosync::conf::DeviceSection;
    use facts::parse::guests::config;
    use facts::proxmox::guests::{Guest, GuestKind, Guests};
    use facts::system::power::Power;
    use std::collections::BTreeSet;

    fn qnetd_at(fixture: &mut ClusterFixture, host: &str) {
        fixture.edit_all(|_, report| {
            let conf = value(&mut report.corosync_conf).local.as_mut().unwrap();
            conf.quorum.device = Some(DeviceSection {
                host: Some(host.to_owned()),
                ..DeviceSection::default()
            });
        });
    }

    fn world<'a>(fixture: &'a ClusterFixture, site: &'a Site) -> World<'a> {
        World::new(&fixture.cluster, fixture.now, &fixture.thresholds, site)
    }

    fn found(fixture: &ClusterFixture, site: &Site) -> Option<ServicePlace> {
        place(&world(fixture, site), SharedService::Qdevice)
    }

    #[test]
    fn finds_qnetd_by_node_address_or_name() {
        let mut fixture = ClusterFixture::healthy();
        let nothing = Site::default();
        assert_eq!(found(&fixture, &nothing), None);
        qnetd_at(&mut fixture, "192.0.2.7");
        assert_eq!(found(&fixture, &nothing), None);
        for host in ["10.0.0.3", "pve-03"] {
            qnetd_at(&mut fixture, host);
            assert_eq!(
                found(&fixture, &nothing),
                Some(ServicePlace::Node(name("pve-03"))),
                "{host}"
            );
        }
    }

    /// Builds a guest whose network card has the MAC address `card`.
    fn guest(id: u32, card: &str) -> Guest {
        let net = format!("net0: virtio={card},bridge=vmbr0\n");
        Guest {
            id,
            kind: GuestKind::Machine,
            running: Some(true),
            config: Some(config::parse(&GuestKind::Machine, &net).value),
        }
    }

    fn has(fixture: &mut ClusterFixture, node: &str, guest: Guest, with_qnetd: Option<u32>) {
        fixture.edit(node, |report| {
            report.guests = known(Guests {
                here: vec![guest],
                with_qnetd,
                ..Guests::default()
            });
        });
    }

    const CARD: &str = "02:00:00:00:00:07";

    #[test]
    fn declared_guest_is_located_unless_two_nodes_report_it() {
        let mut fixture = ClusterFixture::healthy();
        let site = Site {
            dependencies: vec![Dependency {
                service: SharedService::Qdevice,
                on: ServicePlace::Guest(105),
            }],
            ..Site::default()
        };
        assert_eq!(found(&fixture, &site), None);
        has(&mut fixture, "pve-02", guest(105, CARD), None);
        assert_eq!(
            found(&fixture, &site),
            Some(ServicePlace::Node(name("pve-02")))
        );
        has(&mut fixture, "pve-05", guest(105, CARD), None);
        assert_eq!(found(&fixture, &site), None);
    }

    #[test]
    fn qnetd_guest_is_located_unless_two_nodes_report_it() {
        let mut fixture = ClusterFixture::healthy();
        qnetd_at(&mut fixture, "192.0.2.7");
        has(&mut fixture, "pve-02", guest(105, CARD), Some(105));
        let nothing = Site::default();
        assert_eq!(
            found(&fixture, &nothing),
            Some(ServicePlace::Node(name("pve-02")))
        );
        has(&mut fixture, "pve-05", guest(105, CARD), Some(105));
        assert_eq!(found(&fixture, &nothing), None);
    }

    #[test]
    fn finds_collector_by_boot_id_or_mac() {
        let mut fixture = ClusterFixture::healthy();
        let machine = |boot_id: &str, card: &str| Site {
            machine: CollectorMachine {
                boot_id: Some(boot_id.to_owned()),
                hardware_addresses: BTreeSet::from([card.parse().unwrap()]),
            },
            ..Site::default()
        };
        let found = |fixture: &ClusterFixture, site: &Site| {
            place(&world(fixture, site), SharedService::Collector)
        };
        has(&mut fixture, "pve-04", guest(105, CARD), None);
        let in_guest = machine("its own", CARD);
        assert_eq!(
            found(&fixture, &in_guest),
            Some(ServicePlace::Node(name("pve-04")))
        );
        let elsewhere = machine("its own", "02:00:00:00:00:08");
        assert_eq!(found(&fixture, &elsewhere), None);
        fixture.edit("pve-03", |report| {
            report.power = known(Power {
                boot_id: Some("its own".to_owned()),
                ..Power::default()
            });
        });
        assert_eq!(
            found(&fixture, &elsewhere),
            Some(ServicePlace::Node(name("pve-03")))
        );
        // Cloned guests share a hardware address.
        assert_eq!(found(&fixture, &in_guest), None);
    }
}

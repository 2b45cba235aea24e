//! Determines which node hosts the qdevice's server (qnetd) and the collector, by declaration or by
//! detection.
//!
//! A qnetd is found by its address, which belongs to a node or to a guest; the guest's node checks
//! for that (`Guests::with_qnetd`). The collector is found by its boot id, which equals a node's if
//! it runs on that node or in one of its containers, or by a guest's hardware address. A service
//! that is not found can be anywhere. A qnetd counts as external only if it, or the router to it,
//! answers with the hardware address of no node and no guest.

use core::net::IpAddr;

use super::directory::cards;
use super::{CollectorMachine, GraphNode, Need, Path, ServicePlace, SharedService, Site, Stack};
use crate::cluster::witness::{nodelist, running_conf};
use crate::cluster::{Cluster, FreshNode, Now};
use crate::purpose::Purpose;
use facts::guests::Guest;
use facts::hardware_address::HardwareAddress;
use facts::name::NodeName;
use facts::report::Facts as _;

/// Returns the node that hosts the service, `External`, or `None` if that is unknown.
pub fn place(
    cluster: &Cluster,
    now: Now,
    site: &Site,
    service: SharedService,
) -> Option<ServicePlace> {
    if let Some(place @ (ServicePlace::External | ServicePlace::Node(_))) = site.place_of(service) {
        return Some(place.clone());
    }
    // If several nodes appear to host it, the place is unknown: the guest is migrating, or was
    // cloned.
    match claims(cluster, now, site, service).as_slice() {
        [one] => Some(ServicePlace::Node(one.clone())),
        [] if service == SharedService::Qdevice && site.place_of(service).is_none() => {
            is_qnetd_outside(cluster, now).then_some(ServicePlace::External)
        }
        _ => None,
    }
}

/// Returns the nodes that appear to host the service. It can be on any of them.
pub fn claims(cluster: &Cluster, now: Now, site: &Site, service: SharedService) -> Vec<NodeName> {
    match (site.place_of(service), service) {
        (Some(ServicePlace::External), _) => Vec::new(),
        (Some(ServicePlace::Node(node)), _) => vec![node.clone()],
        (Some(ServicePlace::Guest(id)), _) => {
            let runs_it = |fresh: &FreshNode<'_>| {
                let mut guests = fresh.guests().into_iter().flat_map(|guests| &guests.here);
                guests.any(|guest| guest.id == *id)
            };
            those(cluster, now, runs_it)
        }
        (None, SharedService::Qdevice) => hosts_of_qnetd(cluster, now),
        (None, SharedService::Collector) => hosts_of(cluster, now, &site.machine),
    }
}

fn those(cluster: &Cluster, now: Now, is_one: impl Fn(&FreshNode<'_>) -> bool) -> Vec<NodeName> {
    let those = cluster.fresh(now).filter(is_one);
    those.map(|fresh| fresh.name().clone()).collect()
}

/// Returns the nodes that are the collector's `machine` or run it as a guest.
fn hosts_of(cluster: &Cluster, now: Now, machine: &CollectorMachine) -> Vec<NodeName> {
    if *machine == CollectorMachine::default() {
        return Vec::new();
    }
    let is_it = |fresh: &FreshNode<'_>| {
        let boot_id = fresh.power().and_then(|power| power.boot_id.as_ref());
        let is_itself = boot_id.is_some() && boot_id == machine.boot_id.as_ref();
        let guests = fresh.guests().into_iter().flat_map(|guests| &guests.here);
        let mut cards = guests.flat_map(Guest::hardware_addresses);
        is_itself || cards.any(|card| machine.hardware_addresses.contains(card))
    };
    those(cluster, now, is_it)
}

/// Returns the nodes whose address, name or guest matches the qnetd host in corosync.conf.
fn hosts_of_qnetd(cluster: &Cluster, now: Now) -> Vec<NodeName> {
    let nodes: Vec<FreshNode<'_>> = cluster.fresh(now).collect();
    let conf = running_conf(&nodes);
    let device = conf.as_ref().and_then(|conf| conf.quorum.device.as_ref());
    let Some(host) = device.and_then(|device| device.host.as_ref()) else {
        return Vec::new();
    };
    let address: Option<IpAddr> = host.parse().ok();
    let graph = cluster.graph(now);
    let needs = graph
        .current()
        .filter_map(|(_, it)| it.need(&Purpose::Qdevice));
    let paths = needs.flat_map(|need| &need.paths);
    let (routed, direct): (Vec<_>, Vec<_>) = paths.partition(|it| it.gateway.is_some());
    let hosts = Vec::from_iter(
        direct
            .iter()
            .flat_map(|path| &path.hosts)
            .map(|host| &host.node),
    );
    let has_it = |fresh: &FreshNode<'_>| {
        let links = fresh.links().into_iter().flatten();
        let mut own = links.flat_map(|link| link.addresses.iter().flatten());
        let is_own = own.any(|one| Some(one.address) == address);
        let is_in_guest = fresh.guests().is_some_and(|it| it.with_qnetd.is_some());
        // No node sees the hardware address behind a router, but a guest's file can have its address.
        let guests = fresh.guests().into_iter().flat_map(|it| &it.here);
        let running = guests.filter(|it| it.running != Some(false));
        let mut addresses = running
            .flat_map(cards)
            .flat_map(|(card, _)| &card.addresses);
        let is_behind_router = direct.is_empty()
            && addresses.any(|it| routed.iter().any(|path| path.destination == Some(*it)));
        is_own
            || is_in_guest
            || is_behind_router
            || hosts.contains(&fresh.name())
            || fresh.name().as_str() == host.as_str()
    };
    those(cluster, now, has_it)
}

/// Returns whether every node sends to qnetd through a neighbour whose hardware address belongs to
/// no node and no guest. If that is a router, it must not be able to lead back to a guest.
fn is_qnetd_outside(cluster: &Cluster, now: Now) -> bool {
    let graph = cluster.graph(now);
    let nodes: Vec<FreshNode<'_>> = cluster.fresh(now).collect();
    let is_of_node = |mac: &HardwareAddress| {
        let mut links = nodes
            .iter()
            .flat_map(|node| node.links().into_iter().flatten());
        links.any(|link| link.mac.as_ref() == Some(mac))
    };
    let can_lead_to_guest = |path: &Path| {
        let reports = nodes.iter().filter_map(|node| node.guests());
        let guests = reports.flat_map(|it| &it.here);
        let mut running = guests.filter(|it| it.running != Some(false));
        graph.nodes.values().any(has_guests_behind_router)
            || running.any(|guest| hints_at_qnetd(guest, path.destination))
    };
    let sees_it_outside = |name: NodeName| {
        let node = graph
            .nodes
            .get(&name)
            .filter(|it| it.is_current && it.is_complete)?;
        let routes = nodes.iter().find(|node| *node.name() == name)?.routes()?;
        let leads_outside = |path: &&Path| {
            let mac = path.neighbour(routes).and_then(|it| it.mac.as_ref());
            mac.is_some_and(|mac| !is_of_node(mac))
                && path.hosts.is_empty()
                && (path.gateway.is_none() || !can_lead_to_guest(path))
        };
        let paths = node.need(&Purpose::Qdevice)?.paths.iter();
        let active = Vec::from_iter(paths.filter(|it| !it.is_backup));
        Some(!active.is_empty() && active.iter().all(leads_outside))
    };
    let names = nodelist(&nodes).and_then(|(_, conf)| facts::corosync_conf::node_names(conf));
    names.is_some_and(|names| {
        names
            .into_iter()
            .all(|name| sees_it_outside(name) == Some(true))
    })
}

/// Returns whether a running guest is in a network that the node itself is not in, such as another
/// VLAN. A VM's address is unknown, so any routed address can be that guest's.
fn has_guests_behind_router(node: &GraphNode) -> bool {
    let is_of_guests = |need: &&Need| matches!(need.purpose, Purpose::Guests { .. });
    let is_own = |stack: &Stack| {
        let own = node.needs.iter().filter(|it| !is_of_guests(it));
        let mut own = own.flat_map(Need::stacks);
        own.any(|it| it.vlans == stack.vlans && it.shares_a_port_with(stack))
    };
    let mut networks = node.needs.iter().filter(is_of_guests);
    networks.any(|need| !need.guests.is_empty() && !need.stacks().all(is_own))
}

/// Returns whether a guest is named after qnetd, or has an address next to qnetd's. The latter shows
/// that qnetd's subnet reaches the guests' bridges, even without a VLAN of its own.
fn hints_at_qnetd(guest: &Guest, qnetd: Option<IpAddr>) -> bool {
    let name = guest.config.as_ref().and_then(|it| it.name.as_deref());
    let name = name.unwrap_or_default().to_ascii_lowercase();
    let is_near = |address: &IpAddr| match (*address, qnetd) {
        (IpAddr::V4(one), Some(IpAddr::V4(other))) => one.to_bits() >> 8 == other.to_bits() >> 8,
        (IpAddr::V6(one), Some(IpAddr::V6(other))) => one.to_bits() >> 64 == other.to_bits() >> 64,
        _ => false,
    };
    ["qnet", "qdev", "quorum"]
        .iter()
        .any(|it| name.contains(*it))
        || cards(guest).any(|(card, _)| card.addresses.iter().any(is_near))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::{ClusterFixture, known, name, value};
    use crate::topology::Dependency;
    use facts::corosync_conf::DeviceSection;
    use facts::guests::{Guest, GuestKind, Guests};
    use facts::parse::guests::config;
    use facts::power::Power;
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

    fn found(fixture: &ClusterFixture, site: &Site) -> Option<ServicePlace> {
        place(&fixture.cluster, fixture.now, site, SharedService::Qdevice)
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
            place(
                &fixture.cluster,
                fixture.now,
                site,
                SharedService::Collector,
            )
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

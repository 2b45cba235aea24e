//! Lists the needs of one node, and traces their paths.
//!
//! No file says which port carries a storage or a corosync link. That follows from the address, the
//! route to it, and the VLANs, bridges and bonds below. The kernel's present route is not always
//! the answer: an interface that has lost its address leaves its traffic to the default route. The
//! need then keeps the path that was meant, so that the fault shows there.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use super::directory::{Directory, HaGuest, PeerNetwork, cards, storages, trunk_networks};
use super::graph::Reporter;
use super::{Basis, Defect, Host, Need, Path, Stack};
use crate::element::purpose::Purpose;
use crate::topology::autostart::starts_at_boot;
use facts::name::{IfaceName, NodeName, VlanId};
use facts::network::routes::{NextHop, RoutedZone};
use facts::network::stack::{is_loopback, is_vlan_unaware_bridge};
use facts::network::view::{NodeView, RouteChoice, covers};
use facts::proxmox::guests::{Guest, GuestNet};
use facts::proxmox::storage::{StorageConfig, StorageKind};
use facts::proxmox::tasks::Tasks;
use facts::report::Facts;

/// The maximum number of paths of one need.
const MAX_PATHS: usize = 64;
/// The maximum number of guest networks, and of storages, that are traced on one node.
const MAX_NEEDS: usize = 1_024;

pub(super) struct Tracer<'t, 'a> {
    pub(super) node: &'t Reporter<'a>,
    pub(super) view: &'t NodeView<'t>,
    pub(super) directory: &'t Directory,
    /// Those of Ceph's networks that the node takes part in.
    pub(super) ceph: &'t [Purpose],
    /// The result of [`storage_users`].
    pub(super) storages: &'t [Need],
}

impl Tracer<'_, '_> {
    /// Lists everything that the node needs the network for, with its paths, ordered by purpose.
    pub(super) fn needs(&self) -> Vec<Need> {
        let mut needs: Vec<Need> = Vec::new();
        for network in &self.directory.networks {
            needs.extend(self.need_between_nodes(network));
        }
        for purpose in self.ceph {
            if !self.is_in_confirmed_network(purpose) {
                needs.push(self.need_with_unknown_path(purpose.clone()));
            }
        }

        if let Some(host) = &self.directory.qdevice {
            needs.push(self.need_to_hosts(Purpose::Qdevice, host.as_deref()));
        }
        if let Some(collector) = self.view.routes.and_then(|routes| routes.collector) {
            needs.push(Need::new(Purpose::Collector, self.paths_to(collector)));
        }
        if let Some(paths) = self
            .gateway_paths(true)
            .or_else(|| self.gateway_paths(false))
        {
            needs.push(Need::new(Purpose::Gateway, paths));
        }
        self.add_storages(&mut needs);

        let guest_networks = self.guest_network_needs();
        let zones = self
            .view
            .routes
            .into_iter()
            .flat_map(|routes| &routes.zones);
        for zone in zones.take(MAX_NEEDS) {
            needs.extend(self.zone_exit_need(zone, &guest_networks));
        }
        needs.extend(guest_networks);

        needs.sort_by(|a, b| a.purpose.cmp(&b.purpose));
        needs
    }

    /// Whether the node is in a network for this purpose that a second node confirms.
    fn is_in_confirmed_network(&self, purpose: &Purpose) -> bool {
        self.directory.networks.iter().any(|network| {
            network.purpose == *purpose
                && network.is_confirmed
                && network.members.contains_key(self.node.name())
        })
    }

    /// Returns the paths to the default gateway of IPv4 or of IPv6. A gateway that the files declare
    /// is needed even if its route is gone.
    fn gateway_paths(&self, is_ipv4: bool) -> Option<Vec<Path>> {
        let paths = self.paths_via_hops(self.view.default_route(is_ipv4), None);
        if !paths.is_empty() {
            return Some(paths);
        }

        let link = self.view.link(self.view.gateway_interface(is_ipv4)?);
        let defect = link.and_then(|link| Stack::below(self.view, &link.name).defect);
        let stack = Stack::defective(defect.unwrap_or(Defect::NoRoute));
        Some(vec![stack.into()])
    }

    /// Returns the stopped guests that the next boot starts.
    fn onboot_guests(&self) -> impl Iterator<Item = &Guest> {
        let guests = self.node.known_guests();
        guests.filter(move |guest| guest.running == Some(false) && starts_at_boot(self.node, guest))
    }

    /// Returns the HA guests of other nodes that use `purpose` and are allowed here.
    fn arriving_guests(&self, purpose: &Purpose) -> impl Iterator<Item = &HaGuest> {
        let name = self.node.name();
        let applies_trunks = self.applies_trunks(purpose);
        let guests = self
            .directory
            .guests
            .managed
            .get(purpose)
            .into_iter()
            .flatten();
        guests.filter(move |guest| {
            guest.node != *name
                && (applies_trunks || !guest.is_in_trunk)
                && guest
                    .allowed
                    .as_ref()
                    .is_none_or(|nodes| nodes.contains(name))
        })
    }

    /// Creates a need whose destination is unknown, with one possible path for each of the node's
    /// addresses.
    fn need_with_unknown_path(&self, purpose: Purpose) -> Need {
        let homes = self.view.addresses().map(|(link, _)| &link.name);
        let stacks = homes
            .take(MAX_PATHS)
            .map(|name| Stack::below(self.view, name));
        let stacks = stacks.filter(|stack| !stack.ports.is_empty());
        Need {
            basis: Basis::AnyAddress,
            ..Need::new(purpose, stacks.map(Path::from).collect())
        }
    }

    /// Creates a need with the paths to these host names or addresses.
    fn need_to_hosts<'h>(
        &self,
        purpose: Purpose,
        hosts: impl IntoIterator<Item = &'h str>,
    ) -> Need {
        let addresses = hosts.into_iter().filter_map(|host| self.view.resolve(host));
        self.need_to_addresses(purpose, addresses)
    }

    /// Creates a need with the paths to a storage's servers, or to all portals of its iSCSI target.
    fn need_to_storage(&self, purpose: Purpose, storage: &StorageConfig) -> Need {
        // The server of an unknown plugin can be just the address at which it is managed.
        if matches!(storage.kind, StorageKind::Other(_)) {
            return self.need_with_unknown_path(purpose);
        }

        if let Some(portal) = storage.hosts().find_map(|host| self.view.resolve(host))
            && let Some(report) = self.node.storage()
            && let Some(portals) = report.portals_of(storage, portal)
        {
            return self.need_to_addresses(purpose, portals.iter().copied());
        }

        self.need_to_hosts(purpose, storage.hosts())
    }

    /// Creates a need with the paths to these addresses, or with possible paths if none is known.
    fn need_to_addresses(&self, purpose: Purpose, addresses: impl Iterator<Item = IpAddr>) -> Need {
        let paths = addresses
            .take(MAX_PATHS)
            .flat_map(|address| self.paths_to(address));
        let paths: Vec<Path> = paths.take(MAX_PATHS).collect();
        match paths.is_empty() {
            true => self.need_with_unknown_path(purpose),
            false => Need::new(purpose, paths),
        }
    }

    /// Returns the paths to a server. Empty if the routes are unknown.
    fn paths_to(&self, server: IpAddr) -> Vec<Path> {
        if server.is_loopback() || self.view.interfaces_with(server).next().is_some() {
            return vec![Stack::internal().into()];
        }

        // The kernel takes the default route instead, but that is not the path that is meant.
        if let Some(stack) = self.stack_without_address(server)
            && !self.is_answered_by(server)
        {
            return vec![Path {
                destination: Some(server),
                ..stack.into()
            }];
        }

        let mut paths = self.paths_via_hops(self.view.route_to(server, None), Some(server));
        if paths.is_empty() && self.view.routes.is_some() {
            paths.push(Stack::defective(Defect::NoRoute).into());
        }
        paths
    }

    /// Returns the stack of the interface that should lead to `other`, if it has lost its address.
    fn stack_without_address(&self, other: IpAddr) -> Option<Stack> {
        let (name, address) = self.view.lost_address_towards(other)?;
        let Some(link) = self.view.link(name) else {
            return Some(Stack::defective(Defect::Missing(
                IfaceName::new(name).ok()?,
            )));
        };

        let mut stack = Stack::below(self.view, &link.name);
        stack.defect.get_or_insert(Defect::NoAddress(address));
        Some(stack)
    }

    /// Whether the server answers echo tests from an address that the node still has.
    fn is_answered_by(&self, server: IpAddr) -> bool {
        let mut echoes = self.node.known_echoes();
        echoes.any(|echo| {
            echo.destination == server
                && echo.is_answered()
                && self.view.interfaces_with(echo.source).next().is_some()
        })
    }

    /// Returns a path for each next hop. Without a `server`, the paths end at their gateways.
    fn paths_via_hops(&self, choice: RouteChoice, server: Option<IpAddr>) -> Vec<Path> {
        next_hops(choice)
            .take(MAX_PATHS)
            .map(|(hop, is_backup)| self.path_via(&hop, server, is_backup))
            .collect()
    }

    /// Traces the path through one next hop, and notes whether its router and its server run inside
    /// the cluster.
    fn path_via(&self, hop: &NextHop, server: Option<IpAddr>, is_backup: bool) -> Path {
        let (mut hosts, mut servers) = (Vec::new(), Vec::new());
        for address in hop.gateway.into_iter().chain(server) {
            match self.host_of(address, hop) {
                Some(host) => hosts.push(host),
                None => servers.push(address),
            }
        }

        let mut stack = Stack::below(self.view, &hop.interface);
        if let Some(first_hop) = hop.gateway.or(server)
            && let Some(host) = self.host_of(first_hop, hop)
            && host.node == *self.node.name()
            && stack.defect.is_none()
        {
            stack = Stack::internal();
        }

        Path {
            gateway: hop.gateway,
            destination: server.or(hop.gateway),
            hosts,
            servers,
            is_backup,
            ..stack.into()
        }
    }

    /// Returns the node or guest that has an address behind this next hop.
    fn host_of(&self, address: IpAddr, hop: &NextHop) -> Option<Host> {
        let entry = self.view.neighbour(address, &hop.interface);
        self.directory.host_of(address, self.node.name(), entry)
    }

    /// Traces the node's paths to the other members of a network. `None` if the node is no member.
    fn need_between_nodes(&self, network: &PeerNetwork) -> Option<Need> {
        let purpose = network.purpose.clone();
        let Some(own) = *network.members.get(self.node.name())? else {
            return Some(self.need_with_unknown_path(purpose));
        };
        let mut need = Need {
            address: Some(own),
            ..Need::new(purpose, Vec::new())
        };

        let Some((home, _)) = self.view.interfaces_with(own).next() else {
            let are_all_read = self.view.links.iter().all(|link| link.addresses.is_some());
            let defect = are_all_read.then_some(Defect::NoAddress(own));
            let stack = self
                .stack_without_address(own)
                .or(defect.map(Stack::defective));
            need.paths.push(stack.unwrap_or_default().into());
            return Some(need);
        };

        let is_shared = self.view.interfaces_with(own).nth(1).is_some();
        let is_routed = is_shared || is_loopback(home);
        if is_routed && self.view.routes.is_none() {
            need.basis = Basis::Untraced;
            return Some(need);
        }

        for (peer, address) in &network.members {
            if peer == self.node.name() {
                continue;
            }

            if let Some(address) = *address
                && let Some(choice) = self.route_to_peer(own, address, is_routed)
            {
                self.add_paths_to_peer(&mut need, network, (peer, address), choice);
            } else if !is_routed {
                let hop = NextHop {
                    interface: home.name.clone(),
                    gateway: None,
                };
                if let Some(path) = self.get_or_add_path(&mut need, &hop, false) {
                    path.next_nodes.insert(peer.clone());
                }
            }
        }

        if need.paths.is_empty() {
            need.paths.push(match is_routed {
                true => Stack::defective(Defect::NoRoute).into(),
                false => Stack::below(self.view, &home.name).into(),
            });
        }
        let is_bridged = need.stacks().any(Stack::is_bridged);
        need.forwards |= is_bridged;
        Some(need)
    }

    /// Returns the next hops from the node's `own` address to that of a peer, if there are any.
    fn route_to_peer(&self, own: IpAddr, peer: IpAddr, is_routed: bool) -> Option<RouteChoice> {
        let choice = self.view.route_to(peer, Some(own));

        // A mesh that has no route to a node falls back to the default route, which leads nowhere.
        let is_fallback = is_routed && choice.is_default && !choice.is_dynamic;
        let is_usable = choice
            .active
            .iter()
            .any(|hop| !is_fallback || self.view.has_address(&hop.interface, own));
        is_usable.then_some(choice)
    }

    /// Adds the next hops towards one peer to the need's paths, and notes the nodes that relay for
    /// it.
    fn add_paths_to_peer(
        &self,
        need: &mut Need,
        network: &PeerNetwork,
        (peer, address): (&NodeName, IpAddr),
        choice: RouteChoice,
    ) {
        let can_forward = self.view.routes.and_then(|routes| routes.forwards) == Some(true);
        need.forwards |= choice.is_dynamic && can_forward;

        let Some(own) = need.address else {
            return;
        };
        let is_on_link = self
            .view
            .interfaces_with(own)
            .any(|(link, subnet)| link.name.as_str() != "lo" && covers(subnet, address));

        for (hop, is_backup) in next_hops(choice) {
            let Some(path) = self.get_or_add_path(need, &hop, is_backup) else {
                continue;
            };

            let router = hop
                .gateway
                .and_then(|gateway| self.directory.node_with(gateway));
            if let Some(router) = router.filter(|name| network.members.contains_key(*name)) {
                path.next_nodes.insert(router.clone());
                if router != peer {
                    path.relays.insert(router.clone());
                }
            } else {
                path.next_nodes.insert(peer.clone());
                path.gateway = path.gateway.or(hop.gateway);
                path.is_diverted |=
                    is_on_link && !is_backup && !self.view.has_address(&hop.interface, own);
            }
        }
    }

    /// Returns the need's path that leaves by this interface, and adds it if it is new.
    fn get_or_add_path<'n>(
        &self,
        need: &'n mut Need,
        hop: &NextHop,
        is_backup: bool,
    ) -> Option<&'n mut Path> {
        let mut paths = need.paths.iter();
        let known = paths.position(|path| path.stack.top() == Some(&hop.interface));
        if known.is_none() && need.paths.len() < MAX_PATHS {
            let stack = Stack::below(self.view, &hop.interface);
            need.paths.push(Path {
                is_backup,
                ..stack.into()
            });
        }

        let index = known.unwrap_or(need.paths.len().saturating_sub(1));
        let path = need.paths.get_mut(index)?;
        path.is_backup &= is_backup;
        Some(path)
    }

    /// Adds a need for each storage that may use the network. The guests on the cluster's own Ceph
    /// are added to the need for its public network.
    fn add_storages(&self, needs: &mut Vec<Need>) {
        let own = Vec::from_iter(own_storages(self.node));
        for (storage, users) in own.iter().zip(self.storages) {
            let purpose = users.purpose.clone();
            // A storage without a server of its own uses that of its base storage.
            let remote = if storage.server.is_some() {
                Some(storage)
            } else {
                own.iter()
                    .find(|other| Some(&other.id) == storage.base.as_ref())
            };

            let need = match (remote, &storage.kind) {
                (Some(remote), _) => self.need_to_storage(purpose, remote),
                (None, StorageKind::Rbd | StorageKind::Cephfs) => {
                    add_ceph_clients(needs, &users.guests);
                    continue;
                }
                // A mount or a SAN that was set up by hand. It may not use this network at all.
                _ if storage.is_shared() != Some(false) => self.need_with_unknown_path(purpose),
                _ => continue,
            };

            let arriving_guest = self
                .arriving_guests(&need.purpose)
                .next()
                .map(|guest| guest.id);
            needs.push(Need {
                paths: need.paths,
                basis: need.basis,
                arriving_guest,
                ..users.clone()
            });
        }
    }

    /// Returns the need for the exit nodes of an EVPN zone, if running guests use the zone. The
    /// guests' own `networks` stand for the way there.
    fn zone_exit_need(&self, zone: &RoutedZone, networks: &[Need]) -> Option<Need> {
        let mut guests: BTreeSet<u32> = BTreeSet::new();
        for need in networks {
            if let Purpose::Guests { bridge, .. } = &need.purpose
                && zone.vnets.contains(bridge)
            {
                guests.extend(&need.guests);
            }
        }

        // A zone can still list a node that has left the cluster.
        let exits = zone.exit_nodes.iter().filter(|name| {
            let mut networks = self.directory.networks.iter();
            networks.any(|network| network.members.contains_key(*name))
        });
        let mut paths = Vec::new();
        for node in exits.take(MAX_PATHS) {
            let host = Host {
                node: node.clone(),
                guest: None,
            };
            paths.push(Path {
                hosts: vec![host],
                ..Stack::internal().into()
            });
        }

        if guests.is_empty() || paths.is_empty() {
            return None;
        }
        Some(Need {
            guests: Vec::from_iter(guests),
            ..Need::new(Purpose::ZoneExit(zone.id.clone()), paths)
        })
    }

    /// Returns a need for each network of the guests that run here, that HA can move here, or that
    /// start at boot.
    fn guest_network_needs(&self) -> Vec<Need> {
        let mut needs: BTreeMap<Purpose, Need> = BTreeMap::new();
        let trace = |purpose: &Purpose| guest_network(self.view, purpose);

        for guest in running_guests(self.node) {
            for (card, purpose) in self.networks_of(guest) {
                if needs.len() < MAX_NEEDS || needs.contains_key(&purpose) {
                    let need = needs.entry(purpose).or_insert_with_key(trace);
                    add_once(&mut need.guests, guest.id);
                    raise_guest_mtu(need, card.mtu_bytes, guest.id);
                }
            }
        }

        let wanted = self.directory.guests.managed.keys();
        let wanted = wanted.filter(|purpose| matches!(purpose, Purpose::Guests { .. }));
        for purpose in wanted.take(MAX_NEEDS) {
            if let Some(first) = self.arriving_guests(purpose).next() {
                let need = needs.entry(purpose.clone()).or_insert_with_key(trace);
                need.arriving_guest = Some(first.id);
                for guest in self.arriving_guests(purpose) {
                    raise_guest_mtu(need, guest.mtu_bytes, guest.id);
                }
            }
        }

        // These needs list no guest, so they are not vital.
        for (_, purpose) in self.onboot_guests().flat_map(cards) {
            if needs.len() < MAX_NEEDS {
                needs.entry(purpose).or_insert_with_key(trace);
            }
        }
        needs.into_values().collect()
    }

    /// Returns the networks of a guest's cards, and the VLANs that their trunks name.
    fn networks_of<'g>(&self, guest: &'g Guest) -> Vec<(&'g GuestNet, Purpose)> {
        let mut networks = Vec::new();
        for (card, purpose) in cards(guest) {
            let applies_trunks = self.applies_trunks(&purpose);
            networks.push((card, purpose));
            if applies_trunks {
                networks.extend(trunk_networks(card).map(|network| (card, network)));
            }
        }
        networks
    }

    /// Whether the node has the bridge of this guest network, and filters a card's `trunks` there. A
    /// Linux bridge that is not VLAN-aware ignores them, and passes all tags.
    fn applies_trunks(&self, network: &Purpose) -> bool {
        let Purpose::Guests { bridge, .. } = network else {
            return false;
        };
        let link = self.view.link(bridge.as_str());
        link.is_some_and(|link| !is_vlan_unaware_bridge(link))
    }
}

/// Records the MTU of a guest's card in the need, if it is the largest so far.
fn raise_guest_mtu(need: &mut Need, mtu_bytes: Option<u32>, guest: u32) {
    if let Some(mtu_bytes) = mtu_bytes {
        need.guest_mtu = need.guest_mtu.max(Some((mtu_bytes, guest)));
    }
}

/// Adds these guests to the needs for Ceph's public network.
fn add_ceph_clients(needs: &mut [Need], guests: &[u32]) {
    for need in needs {
        if need.purpose == Purpose::CephPublic {
            need.guests.extend(guests);
            need.guests.sort_unstable();
            need.guests.dedup();
        }
    }
}

pub(crate) fn running_guests(node: &impl Facts) -> impl Iterator<Item = &Guest> {
    let guests = node.known_guests();
    guests.filter(|guest| guest.running != Some(false))
}

fn own_storages<'r>(node: &'r Reporter<'_>) -> impl Iterator<Item = &'r StorageConfig> {
    let name: &'r NodeName = node.name();
    let all = node.known_storages().iter().take(MAX_NEEDS);
    all.filter(move |storage| storage.is_for(name))
}

/// Returns a need without paths for each storage of the node, with its users on that node.
pub(super) fn storage_users(node: &Reporter<'_>, directory: &Directory) -> Vec<Need> {
    let mut users: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
    for guest in running_guests(node) {
        for storage in storages(guest) {
            add_once(users.entry(storage).or_default(), guest.id);
        }
    }

    let mut awaited = BTreeSet::new();
    for guest in node.known_guests() {
        let has_failed = node
            .tasks()
            .is_some_and(|tasks| tasks.start_error(guest.id).is_some());
        if has_failed && starts_at_boot(node, guest) {
            awaited.extend(storages(guest));
        }
    }

    let mut needs = Vec::new();
    for storage in own_storages(node) {
        let purpose = Purpose::Storage(storage.id.clone());
        let guests = users.remove(storage.id.as_str()).unwrap_or_default();
        let mut managed = directory.guests.managed.get(&purpose).into_iter().flatten();
        let has_waiting_guest = awaited.contains(storage.id.as_str())
            || managed.any(|guest| guest.node == *node.name() && !guests.contains(&guest.id));
        let mut written = node.tasks().into_iter().flat_map(Tasks::written_storages);
        needs.push(Need {
            has_job: written.any(|id| id == storage.id),
            has_waiting_guest,
            guests,
            ..Need::new(purpose, Vec::new())
        });
    }
    needs
}

/// Creates the need for one guest network, traced from its bridge down to the ports.
pub(super) fn guest_network(view: &NodeView<'_>, purpose: &Purpose) -> Need {
    let stack = match purpose {
        Purpose::Guests { bridge, vlan } => {
            let tag = vlan.and_then(|id| VlanId::new(id.into()).ok());
            Stack::of_guest(view, bridge, tag)
        }
        _ => Stack::default(),
    };
    Need::new(purpose.clone(), vec![stack.into()])
}

/// Returns each next hop, and whether it is a backup.
fn next_hops(choice: RouteChoice) -> impl Iterator<Item = (NextHop, bool)> {
    let active = choice.active.into_iter().map(|hop| (hop, false));
    active.chain(choice.backups.into_iter().map(|hop| (hop, true)))
}

/// Adds a guest to a list that is filled one guest after the other.
fn add_once(guests: &mut Vec<u32>, id: u32) {
    if guests.last() != Some(&id) {
        guests.push(id);
    }
}

//! The cluster-wide knowledge that tracing one node needs: who has which address, which networks
//! join the nodes, and which guests HA can move.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ipnet::IpNet;

use super::Host;
use super::graph::Reporter;
use crate::cluster::{FreshNode, witness};
use crate::element::guest::guest_id;
use crate::element::purpose::Purpose;
use crate::topology::ha_rules::HaRules;
use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, LinkNumber, NodeName, guest_of_interface};
use facts::network::routes::NeighbourEntry;
use facts::network::view::NodeView;
use facts::proxmox::ceph::{CephNetworks, DaemonKind};
use facts::proxmox::guests::{Guest, GuestNet};
use facts::proxmox::ha_config::RequestedState;
use facts::report::{Facts as _, Family};

/// The maximum number of networks between nodes. A node can report any number of them.
const MAX_NETWORKS: usize = 32;

/// A network that joins nodes, with the address of each. It is `None` if the node is a member but
/// its address is unknown.
#[derive(PartialEq, Eq)]
pub(super) struct PeerNetwork {
    pub(super) purpose: Purpose,
    pub(super) members: BTreeMap<NodeName, Option<IpAddr>>,
    /// Whether a second node confirms that this is the network for the purpose.
    pub(super) is_confirmed: bool,
}

/// A guest that HA keeps running.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct HaGuest {
    pub(super) node: NodeName,
    pub(super) id: u32,
    /// The only nodes that it can run on. `None` means all.
    pub(super) allowed: Option<Vec<NodeName>>,
    pub(super) mtu_bytes: Option<u32>,
    /// Whether the guest uses the network only through the `trunks` of a card.
    pub(super) is_in_trunk: bool,
}

/// The guests of all nodes.
#[derive(Default, PartialEq, Eq)]
pub(super) struct GuestIndex {
    by_address: BTreeMap<IpAddr, Host>,
    by_mac: BTreeMap<HardwareAddress, Host>,
    pub(super) ids_by_mac: Arc<BTreeMap<HardwareAddress, u32>>,
    /// The HA guests, by the networks and storages that they use.
    pub(super) managed: BTreeMap<Purpose, Vec<HaGuest>>,
}

#[derive(PartialEq, Eq)]
pub(super) struct Directory {
    /// The node that has an address. `None` if several have it, as with a container engine's bridge.
    nodes_by_address: BTreeMap<IpAddr, Option<NodeName>>,
    pub(super) guests: Arc<GuestIndex>,
    pub(super) networks: Vec<PeerNetwork>,
    pub(super) qdevice: Option<Option<String>>,
}

impl GuestIndex {
    /// The kinds of facts that the index is built from.
    pub(super) const INPUTS: [Family; 2] = [Family::Guests, Family::Ha];

    pub(super) fn new(nodes: &[Reporter<'_>]) -> Self {
        let mut index = Self::default();
        // A silent node's guests may run elsewhere by now, so the reporting nodes come last.
        for is_reporting in [false, true] {
            for node in nodes
                .iter()
                .filter(|node| node.fresh.is_some() == is_reporting)
            {
                index.add_guests_of(node, nodes);
            }
        }

        let cards = index.by_mac.iter();
        let ids = cards.filter_map(|(mac, host)| Some((mac.clone(), host.guest.as_ref()?.0)));
        index.ids_by_mac = Arc::new(BTreeMap::from_iter(ids));
        index
    }

    /// Indexes the cards of a node's running guests, and the networks and storages of its HA
    /// guests.
    fn add_guests_of(&mut self, node: &Reporter<'_>, all: &[Reporter<'_>]) {
        let rules = node.ha().map(HaRules::new).unwrap_or_default();
        let started = started_services(node);

        for guest in node.known_guests() {
            if guest.running != Some(false) {
                self.add_cards(node.name(), guest);
            }

            let Some(service) = started.get(&guest.id) else {
                continue;
            };
            let managed = HaGuest {
                node: node.name().clone(),
                id: guest.id,
                allowed: allowed_nodes(&rules, service, all),
                mtu_bytes: None,
                is_in_trunk: false,
            };
            self.add_managed(guest, &managed);
        }
    }

    /// Indexes an HA guest by each network and storage that it uses.
    fn add_managed(&mut self, guest: &Guest, managed: &HaGuest) {
        for (card, network) in cards(guest) {
            let mut user = managed.clone();
            user.mtu_bytes = card.mtu_bytes;
            self.managed.entry(network).or_default().push(user.clone());

            user.is_in_trunk = true;
            for network in trunk_networks(card) {
                self.managed.entry(network).or_default().push(user.clone());
            }
        }

        for id in storages(guest) {
            let users = self.managed.entry(Purpose::Storage(id.to_owned()));
            users.or_default().push(managed.clone());
        }
    }

    /// Indexes a guest by the IP and hardware addresses of its network cards.
    fn add_cards(&mut self, node: &NodeName, guest: &Guest) {
        for (card, purpose) in cards(guest) {
            let host = Host {
                node: node.clone(),
                guest: Some((guest.id, purpose)),
            };
            for address in &card.addresses {
                self.by_address.insert(*address, host.clone());
            }
            if let Some(mac) = &card.hardware_address {
                self.by_mac.insert(mac.clone(), host);
            }
        }
    }

    /// Returns the guest of `node` on whose bridge port a neighbour was learnt.
    fn guest_behind_bridge_port(&self, node: &NodeName, entry: &NeighbourEntry) -> Option<&Host> {
        let id = guest_of_interface(entry.bridge_port.as_ref()?.as_str())?;
        self.by_mac.values().find(|host| {
            host.node == *node && host.guest.as_ref().is_some_and(|(guest, _)| *guest == id)
        })
    }
}

/// Returns the HA services that are meant to run, by the ids of their guests.
fn started_services<'r>(node: &'r Reporter<'_>) -> BTreeMap<u32, &'r str> {
    let mut started = BTreeMap::new();
    let resources = node.ha().and_then(|ha| ha.config.resources.as_ref());
    for resource in resources.into_iter().flatten() {
        if matches!(resource.state, None | Some(RequestedState::Started))
            && let Some(id) = guest_id(&resource.id)
        {
            started.insert(id, resource.id.as_str());
        }
    }
    started
}

impl Directory {
    /// Collects the nodes' addresses, the networks between them and the qdevice's host.
    pub(super) fn new(nodes: Nodes<'_, '_>, guests: Arc<GuestIndex>) -> Self {
        let fresh: Vec<FreshNode<'_>> = nodes.iter().filter_map(|(node, _)| node.fresh).collect();
        let conf = witness::nodelist(&fresh).map(|(_, conf)| conf);
        let running = witness::running_conf(&fresh);
        let device = running
            .as_ref()
            .and_then(|conf| conf.quorum.device.as_ref());

        let mut networks = corosync_networks(nodes, conf);
        networks.extend(management_network(nodes));
        networks.extend(networks_by_prefix(nodes));
        networks.truncate(MAX_NETWORKS);

        Self {
            nodes_by_address: address_owners(nodes),
            guests,
            networks,
            qdevice: device.map(|device| device.host.clone()),
        }
    }

    /// Returns the node that has this address, unless several have it.
    pub(super) fn node_with(&self, address: IpAddr) -> Option<&NodeName> {
        self.nodes_by_address.get(&address)?.as_ref()
    }

    /// Returns the node or guest that has this address. `entry` is the neighbour entry for it on
    /// the node `asking`.
    pub(super) fn host_of(
        &self,
        address: IpAddr,
        asking: &NodeName,
        entry: Option<&NeighbourEntry>,
    ) -> Option<Host> {
        if let Some(node) = self.node_with(address) {
            return Some(Host {
                node: node.clone(),
                guest: None,
            });
        }

        let mac = entry.and_then(|entry| entry.mac.as_ref());
        let by_mac = mac.and_then(|mac| self.guests.by_mac.get(mac));
        // A guest can answer with another address than its card's, as with VRRP.
        let by_port = || self.guests.guest_behind_bridge_port(asking, entry?);
        // Isolated guest networks can reuse any address, so an answer from elsewhere counts more.
        let by_address = self
            .guests
            .by_address
            .get(&address)
            .filter(|_| mac.is_none());
        by_mac.or_else(by_port).or(by_address).cloned()
    }
}

/// Returns the guest's plugged-in cards, each with its network.
pub(crate) fn cards(guest: &Guest) -> impl Iterator<Item = (&GuestNet, Purpose)> {
    guest
        .plugged_cards()
        .filter_map(|card| Some((card, network_of(card)?)))
}

/// Returns the bridge and the VLAN tag of a guest's card, as a purpose.
pub fn network_of(card: &GuestNet) -> Option<Purpose> {
    let bridge = IfaceName::new(card.bridge.clone()?).ok()?;
    Some(Purpose::guests(&bridge, card.vlan))
}

/// Returns the card's bridge with each of its [`GuestNet::trunk_vlans`].
pub(super) fn trunk_networks(card: &GuestNet) -> impl Iterator<Item = Purpose> {
    card.trunk_vlans().filter_map(|vlan| {
        let bridge = IfaceName::new(card.bridge.clone()?).ok()?;
        Some(Purpose::guests(&bridge, Some(vlan)))
    })
}

/// Returns the storages of the disks that the guest runs from.
pub fn storages(guest: &Guest) -> impl Iterator<Item = &str> {
    let disks = guest.config.iter().flat_map(|config| &config.disks);
    let used = disks.filter(|disk| !disk.cdrom && disk.is_attached());
    used.filter_map(|disk| disk.storage.as_deref())
}

/// Returns the nodes to which a strict node affinity rule limits a service, or `None` without one.
fn allowed_nodes<'a>(
    rules: &HaRules<'a>,
    service: &'a str,
    all: &[Reporter<'_>],
) -> Option<Vec<NodeName>> {
    let rule = rules.node_rule(service).filter(|rule| rule.is_strict)?;

    let names = all.iter().map(Reporter::name);
    let allowed = names.filter(|name| rule.priority(name).is_some());
    Some(allowed.cloned().collect())
}

type Nodes<'a, 'b> = &'b [(Reporter<'a>, Option<NodeView<'a>>)];

/// Maps each address to the node that has it, or to `None` if several do.
fn address_owners(nodes: Nodes<'_, '_>) -> BTreeMap<IpAddr, Option<NodeName>> {
    let mut owners: BTreeMap<IpAddr, Option<NodeName>> = BTreeMap::new();
    for (node, view) in nodes {
        let Some(view) = view else {
            continue;
        };

        for own in view
            .links
            .iter()
            .flat_map(|link| link.addresses.iter().flatten())
        {
            let owner = owners
                .entry(own.address)
                .or_insert_with(|| Some(node.name().clone()));
            if owner.as_ref() != Some(node.name()) {
                *owner = None;
            }
        }
    }
    owners
}

/// Returns one network per corosync link. Each address comes from the node's running corosync, or
/// else from the agreed nodelist.
fn corosync_networks(
    nodes: Nodes<'_, '_>,
    conf: Option<&facts::corosync::conf::CorosyncConf>,
) -> Vec<PeerNetwork> {
    let mut links: BTreeMap<LinkNumber, BTreeMap<NodeName, Option<IpAddr>>> = BTreeMap::new();
    for entry in conf.into_iter().flat_map(|conf| &conf.nodes) {
        let Some(name) = entry.name.clone().and_then(|name| NodeName::new(name).ok()) else {
            continue;
        };
        for (link, host) in &entry.addresses {
            let members = links.entry(*link).or_default();
            members.insert(name.clone(), resolve(nodes, host));
        }
    }

    for (node, _) in nodes {
        let running = node
            .corosync()
            .and_then(|corosync| corosync.links.as_deref())
            .unwrap_or_default();
        if running.is_empty() {
            continue;
        }

        for (link, members) in &mut links {
            if running.iter().all(|status| status.link != *link) {
                members.remove(node.name());
            }
        }
        for status in running {
            let members = links.entry(status.link).or_default();
            let address = members.entry(node.name().clone()).or_default();
            if let Some(host) = &status.address
                && let Some(reported) = resolve(nodes, host)
            {
                *address = Some(reported);
            }
        }
    }

    links
        .into_iter()
        .map(|(link, members)| PeerNetwork {
            purpose: Purpose::Corosync(link),
            members,
            is_confirmed: true,
        })
        .collect()
}

/// Parses an address, or looks up the address that any node found for a host name.
fn resolve(nodes: Nodes<'_, '_>, host: &str) -> Option<IpAddr> {
    host.parse().ok().or_else(|| {
        nodes
            .iter()
            .find_map(|(_, view)| view.as_ref()?.resolve(host))
    })
}

/// Returns the network of the nodes' addresses in `/etc/pve/.members`, if at least two have theirs.
fn management_network(nodes: Nodes<'_, '_>) -> Option<PeerNetwork> {
    let mut members = BTreeMap::new();
    for (node, view) in nodes {
        // Behind NAT, the name can resolve to an address that is not on the node.
        if let Some(view) = view
            && let Some(address) = management_address(node)
            && view.intended_addresses().any(|own| own == address)
        {
            members.insert(node.name().clone(), Some(address));
        }
    }

    (members.len() > 1).then_some(PeerNetwork {
        purpose: Purpose::Management,
        members,
        is_confirmed: true,
    })
}

fn management_address(node: &Reporter<'_>) -> Option<IpAddr> {
    let mut members = node.members()?.nodes.iter();
    members.find(|member| member.name == *node.name())?.ip
}

/// Returns the networks of Ceph and of migrations. Every node's report counts, so that one node
/// cannot hide a network.
fn networks_by_prefix(nodes: Nodes<'_, '_>) -> Vec<PeerNetwork> {
    let mut witnesses: BTreeMap<(Purpose, IpNet), usize> = BTreeMap::new();
    for (node, _) in nodes {
        for prefix in configured_prefixes(node) {
            *witnesses.entry(prefix).or_default() += 1;
        }
    }
    let mut prefixes = Vec::from_iter(witnesses);
    prefixes.sort_by_key(|(_, witnesses)| std::cmp::Reverse(*witnesses));

    let with_ceph = nodes.iter().filter(|(node, _)| node.ceph().is_some());
    let needed = with_ceph.count().clamp(1, witness::NEEDED);

    let mut networks = Vec::new();
    for ((purpose, prefix), witnesses) in prefixes.into_iter().take(MAX_NETWORKS) {
        let mut members = BTreeMap::new();
        for (node, view) in nodes {
            if let Some(view) = view
                && let Some(address) = view.intended_addresses().find(|own| prefix.contains(own))
                && uses(nodes, node, &purpose)
            {
                members.insert(node.name().clone(), Some(address));
            }
        }
        networks.push(PeerNetwork {
            purpose,
            members,
            is_confirmed: witnesses >= needed,
        });
    }
    networks
}

/// Returns the prefixes that a node's files give to Ceph and to migrations, each once.
fn configured_prefixes(node: &Reporter<'_>) -> Vec<(Purpose, IpNet)> {
    let mut prefixes = Vec::new();
    let ceph = node.ceph().and_then(|ceph| ceph.networks.as_ref());
    if let Some(CephNetworks { public, cluster }) = ceph {
        for (purpose, listed) in [
            (Purpose::CephPublic, public),
            (Purpose::CephCluster, cluster),
        ] {
            let unique: BTreeSet<IpNet> = listed.iter().map(IpNet::trunc).collect();
            for prefix in unique.into_iter().take(MAX_NETWORKS) {
                prefixes.push((purpose.clone(), prefix));
            }
        }
    }

    if let Some(datacenter) = node.ha().and_then(|ha| ha.config.datacenter.as_ref())
        && let Some(network) = &datacenter.migration_network
        && let Ok(prefix) = network.parse::<IpNet>()
    {
        prefixes.push((Purpose::Migration, prefix.trunc()));
    }
    prefixes
}

/// Whether the node takes part in one of Ceph's networks, or in migrations.
pub(super) fn uses(nodes: Nodes<'_, '_>, node: &Reporter<'_>, purpose: &Purpose) -> bool {
    let mut daemons = nodes
        .iter()
        .filter_map(|(witness, _)| witness.ceph()?.daemons.as_ref())
        .flatten()
        .filter(|daemon| daemon.is_on(node.name()));

    match purpose {
        Purpose::CephPublic => node.ceph().is_some() || daemons.next().is_some(),
        Purpose::CephCluster => {
            daemons.any(|daemon| daemon.kind == DaemonKind::Osd) && !has_only_public_network(nodes)
        }
        _ => true,
    }
}

/// Whether all nodes agree that ceph.conf has no cluster network. The OSDs then use the public one.
fn has_only_public_network(nodes: Nodes<'_, '_>) -> bool {
    let mut reports = nodes.iter().filter_map(|(node, _)| node.ceph());
    reports.all(|ceph| {
        let networks = ceph.networks.as_ref();
        networks.is_some_and(|networks| networks.cluster.is_empty() && !networks.public.is_empty())
    })
}

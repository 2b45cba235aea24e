//! The cluster-wide knowledge that tracing one node needs: who has which address, which networks
//! join the nodes, and which guests HA can move.

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::sync::Arc;

use ipnet::IpNet;

use super::Host;
use super::graph::Reporter;
use super::view::NodeView;
use crate::cluster::{FreshNode, witness};
use crate::ha_rules::HaRules;
use crate::purpose::Purpose;
use facts::ceph::{CephNetworks, DaemonKind};
use facts::guests::{Guest, GuestNet};
use facts::ha_config::RequestedState;
use facts::hardware_address::HardwareAddress;
use facts::name::{IfaceName, LinkNumber, NodeName, VlanId, guest_of_interface};
use facts::report::{Facts as _, Family};
use facts::routes::NeighbourEntry;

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
#[derive(PartialEq, Eq)]
pub(super) struct HaGuest {
    pub(super) node: NodeName,
    pub(super) id: u32,
    /// The only nodes that it can run on. `None` means all.
    pub(super) allowed: Option<Vec<NodeName>>,
    pub(super) mtu_bytes: Option<u32>,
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
            for node in nodes.iter().filter(|it| it.fresh.is_some() == is_reporting) {
                index.add(node, nodes);
            }
        }
        let cards = index.by_mac.iter();
        let ids = cards.filter_map(|(mac, host)| Some((mac.clone(), host.guest.as_ref()?.0)));
        index.ids_by_mac = Arc::new(BTreeMap::from_iter(ids));
        index
    }

    fn add(&mut self, node: &Reporter<'_>, all: &[Reporter<'_>]) {
        let rules = node.ha().map(HaRules::new).unwrap_or_default();
        let ha = node.ha().map(|ha| &ha.config);
        let resources = ha.into_iter().flat_map(|it| it.resources.iter().flatten());
        let started =
            resources.filter(|it| matches!(it.state, None | Some(RequestedState::Started)));
        let started: BTreeMap<u32, &str> = started
            .filter_map(|it| Some((it.id.split_once(':')?.1.parse().ok()?, it.id.as_str())))
            .collect();
        for guest in node.guests().into_iter().flat_map(|guests| &guests.here) {
            for (card, purpose) in cards(guest).filter(|_| guest.running != Some(false)) {
                let host = Host {
                    node: node.name().clone(),
                    guest: Some((guest.id, purpose)),
                };
                let addresses = card.addresses.iter().map(|it| (*it, host.clone()));
                self.by_address.extend(addresses);
                self.by_mac
                    .extend(card.hardware_address.clone().map(|mac| (mac, host)));
            }
            let Some(service) = started.get(&guest.id) else {
                continue;
            };
            let networks = cards(guest).map(|(card, purpose)| (purpose, card.mtu_bytes));
            let storages = storages(guest).map(|id| (Purpose::Storage(id.to_owned()), None));
            for (purpose, mtu_bytes) in networks.chain(storages) {
                self.managed.entry(purpose).or_default().push(HaGuest {
                    node: node.name().clone(),
                    id: guest.id,
                    allowed: allowed_nodes(&rules, service, all),
                    mtu_bytes,
                });
            }
        }
    }
}

impl Directory {
    pub(super) fn new(nodes: Nodes<'_, '_>, guests: Arc<GuestIndex>) -> Self {
        let mut nodes_by_address: BTreeMap<IpAddr, Option<NodeName>> = BTreeMap::new();
        for (node, view) in nodes {
            let links = view.iter().flat_map(|view| view.links);
            for address in links.flat_map(|link| link.addresses.iter().flatten()) {
                let owner = nodes_by_address.entry(address.address);
                let owner = owner.or_insert_with(|| Some(node.name().clone()));
                if owner.as_ref() != Some(node.name()) {
                    *owner = None;
                }
            }
        }
        let fresh: Vec<FreshNode<'_>> = nodes.iter().filter_map(|(node, _)| node.fresh).collect();
        let conf = witness::nodelist(&fresh).map(|(_, conf)| conf);
        let running = witness::running_conf(&fresh);
        let device = running.as_ref().and_then(|it| it.quorum.device.as_ref());
        let mut networks = corosync_networks(nodes, conf);
        networks.extend(management_network(nodes));
        networks.extend(networks_by_prefix(nodes));
        networks.truncate(MAX_NETWORKS);
        Self {
            nodes_by_address,
            guests,
            networks,
            qdevice: device.map(|device| device.host.clone()),
        }
    }

    pub(super) fn node_with(&self, address: IpAddr) -> Option<&NodeName> {
        self.nodes_by_address.get(&address)?.as_ref()
    }

    /// Returns the node or guest that has this address. `entry` is what `asking` knows of it.
    pub(super) fn host_of(
        &self,
        address: IpAddr,
        asking: &NodeName,
        entry: Option<&NeighbourEntry>,
    ) -> Option<Host> {
        let node = |node: &NodeName| Host {
            node: node.clone(),
            guest: None,
        };
        let by_mac = || self.guests.by_mac.get(entry?.mac.as_ref()?);
        // A guest can answer with another address than its card's, as with VRRP.
        let by_port = || {
            let id = guest_of_interface(entry?.bridge_port.as_ref()?.as_str())?;
            let mut guests = self.guests.by_mac.values();
            guests.find(|it| it.node == *asking && it.guest.as_ref().is_some_and(|it| it.0 == id))
        };
        // Isolated guest networks can reuse any address, so an answer from elsewhere counts more.
        let by_address = || {
            let is_unanswered = entry.is_none_or(|entry| entry.mac.is_none());
            self.guests
                .by_address
                .get(&address)
                .filter(|_| is_unanswered)
        };
        let guest = || by_mac().or_else(by_port).or_else(by_address).cloned();
        self.node_with(address).map(node).or_else(guest)
    }
}

/// Returns the guest's plugged-in cards, each with its network.
pub(crate) fn cards(guest: &Guest) -> impl Iterator<Item = (&GuestNet, Purpose)> {
    let cards = guest.config.iter().flat_map(|config| &config.nets);
    let plugged_in = cards.filter(|card| !card.is_unplugged);
    plugged_in.filter_map(|card| Some((card, network_of(card)?)))
}

pub fn network_of(card: &GuestNet) -> Option<Purpose> {
    let bridge = IfaceName::new(card.bridge.clone()?).ok()?;
    let vlan = card.vlan.map(VlanId::get);
    Some(Purpose::Guests { bridge, vlan })
}

/// Returns the VLANs that the card's `trunks` name one by one. A range only says what the guest may
/// use, and a bridge often carries less.
pub(crate) fn trunk_vlans(card: &GuestNet) -> impl Iterator<Item = VlanId> {
    card.trunks
        .iter()
        .filter(|range| range.start() == range.end())
        .filter_map(|range| VlanId::new((*range.start()).into()).ok())
}

/// Returns the storages of the disks that the guest runs from.
pub fn storages(guest: &Guest) -> impl Iterator<Item = &str> {
    let disks = guest.config.iter().flat_map(|config| &config.disks);
    let used = disks.filter(|disk| !disk.cdrom && disk.is_attached());
    used.filter_map(|disk| disk.storage.as_deref())
}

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

/// Takes each address from the node's running corosync, or else from the agreed nodelist.
fn corosync_networks(
    nodes: Nodes<'_, '_>,
    conf: Option<&facts::corosync_conf::CorosyncConf>,
) -> Vec<PeerNetwork> {
    let resolve = |host: &str| {
        let mut views = nodes.iter().filter_map(|(_, view)| view.as_ref());
        host.parse()
            .ok()
            .or_else(|| views.find_map(|view| view.resolve(host)))
    };
    let mut links: BTreeMap<LinkNumber, BTreeMap<NodeName, Option<IpAddr>>> = BTreeMap::new();
    for entry in conf.into_iter().flat_map(|conf| &conf.nodes) {
        let Some(name) = entry.name.clone().and_then(|it| NodeName::new(it).ok()) else {
            continue;
        };
        for (link, host) in &entry.addresses {
            links
                .entry(*link)
                .or_default()
                .insert(name.clone(), resolve(host));
        }
    }
    for (node, _) in nodes {
        let running = node
            .corosync()
            .and_then(|it| it.links.as_deref())
            .unwrap_or_default();
        for (link, members) in links.iter_mut().filter(|_| !running.is_empty()) {
            if running.iter().all(|status| status.link != *link) {
                members.remove(node.name());
            }
        }
        for status in running {
            let members = links.entry(status.link).or_default();
            let address = members.entry(node.name().clone()).or_default();
            *address = status.address.as_deref().and_then(resolve).or(*address);
        }
    }
    let network = |(link, members)| PeerNetwork {
        purpose: Purpose::Corosync(link),
        members,
        is_confirmed: true,
    };
    links.into_iter().map(network).collect()
}

fn management_network(nodes: Nodes<'_, '_>) -> Option<PeerNetwork> {
    let own_address = |(node, view): &(Reporter<'_>, Option<NodeView<'_>>)| {
        let mut members = node.members()?.nodes.iter();
        let address = members.find(|it| it.name == *node.name())?.ip?;
        // Behind NAT, the name can resolve to an address that is not on the node.
        view.as_ref()?
            .intended_addresses()
            .find(|it| *it == address)?;
        Some((node.name().clone(), Some(address)))
    };
    let members: BTreeMap<_, _> = nodes.iter().filter_map(own_address).collect();
    (members.len() > 1).then_some(PeerNetwork {
        purpose: Purpose::Management,
        members,
        is_confirmed: true,
    })
}

/// Returns the networks of Ceph and of migrations. Every node's report counts, so that one node
/// cannot hide a network.
fn networks_by_prefix(nodes: Nodes<'_, '_>) -> Vec<PeerNetwork> {
    let mut named: BTreeMap<(Purpose, IpNet), usize> = BTreeMap::new();
    let mut name = |purpose: Purpose, prefixes: &[IpNet]| {
        let unique: std::collections::BTreeSet<IpNet> = prefixes.iter().map(IpNet::trunc).collect();
        for prefix in unique.into_iter().take(MAX_NETWORKS) {
            *named.entry((purpose.clone(), prefix)).or_default() += 1;
        }
    };
    for (node, _) in nodes {
        if let Some(CephNetworks { public, cluster }) =
            node.ceph().and_then(|it| it.networks.as_ref())
        {
            name(Purpose::CephPublic, public);
            name(Purpose::CephCluster, cluster);
        }
        let datacenter = node.ha().and_then(|ha| ha.config.datacenter.as_ref());
        let migration = datacenter.and_then(|it| it.migration_network.as_ref()?.parse().ok());
        name(Purpose::Migration, migration.as_slice());
    }
    let with_ceph = nodes
        .iter()
        .filter(|(node, _)| node.ceph().is_some())
        .count();
    let mut named = Vec::from_iter(named);
    named.sort_by_key(|(_, witnesses)| std::cmp::Reverse(*witnesses));
    let network = |((purpose, prefix), witnesses): ((Purpose, IpNet), usize)| {
        let member = |(node, view): &(Reporter<'_>, Option<NodeView<'_>>)| {
            let mut addresses = view.as_ref()?.intended_addresses();
            let address = addresses.find(|address| prefix.contains(address))?;
            uses(nodes, node, &purpose).then(|| (node.name().clone(), Some(address)))
        };
        PeerNetwork {
            members: nodes.iter().filter_map(member).collect(),
            is_confirmed: witnesses >= with_ceph.clamp(1, witness::NEEDED),
            purpose,
        }
    };
    named.into_iter().take(MAX_NETWORKS).map(network).collect()
}

/// Whether the node takes part in one of Ceph's networks, or in migrations.
pub(super) fn uses(nodes: Nodes<'_, '_>, node: &Reporter<'_>, purpose: &Purpose) -> bool {
    let lists = nodes
        .iter()
        .filter_map(|(it, _)| it.ceph()?.daemons.as_ref());
    let mut daemons = lists.flatten().filter(|it| it.is_on(node.name()));
    match purpose {
        Purpose::CephPublic => node.ceph().is_some() || daemons.next().is_some(),
        Purpose::CephCluster => {
            // Without a cluster network in ceph.conf, the OSDs use the public one.
            let is_unset = |(node, _): &(Reporter<'_>, _)| {
                let networks = node.ceph().and_then(|it| it.networks.as_ref());
                networks.is_some_and(|it| it.cluster.is_empty() && !it.public.is_empty())
            };
            let mut with_ceph = nodes.iter().filter(|(it, _)| it.ceph().is_some());
            daemons.any(|daemon| daemon.kind == DaemonKind::Osd) && !with_ceph.all(is_unset)
        }
        _ => true,
    }
}

//! All networks of a cluster, and where each guest VLAN works.

use std::collections::{BTreeMap, BTreeSet};

use super::attachment::Survey;
use super::{Attachment, MeasuredNetwork, Port};
use crate::scene::Scene;
use facts::name::{IfaceName, NodeName, enumerated};
use facts::report::{Facts as _, Family};
use health::element::purpose::Purpose;
use health::state::State;
use health::topology::{Need, Reporter, network_of};
use health::world::unknown_name::UnknownName;

/// The maximum number of guest networks that are shown. Each is traced on every node.
const MAX_GUEST_VLANS: usize = 512;
/// The maximum number of bridges whose ports are shown.
const MAX_BRIDGES: usize = 64;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Overview {
    pub nodes: Vec<OverviewNode>,
    pub networks: Vec<Network>,
    pub guest_vlans: Vec<GuestVlan>,
    pub guest_vlans_omitted: usize,
    pub measured: Vec<MeasuredNetwork>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverviewNode {
    pub name: NodeName,
    pub is_current: bool,
    /// When the interfaces were read, if they are known but not current.
    pub last_read_unix_ms: Option<i64>,
    pub unused_ports: Vec<Port>,
}

/// The purposes that take the same way out of each node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Network {
    pub purposes: Vec<Purpose>,
    /// The worst state among the nodes that report.
    pub state: Option<State>,
    pub attachments: BTreeMap<NodeName, Attachment>,
}

/// The network of all guest cards with one bridge and VLAN tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestVlan {
    pub bridge: IfaceName,
    pub tag: Option<u16>,
    /// The worst state among the nodes that report.
    pub state: Option<State>,
    /// The way that a guest has or would have on each node, and the number of guests that use it.
    pub nodes: BTreeMap<NodeName, (Attachment, usize)>,
}

impl Overview {
    /// Describes all nodes.
    pub fn new(scene: &Scene<'_>) -> Self {
        Self::build(&Survey::new(scene), None)
    }

    /// Describes one node, with the guest networks of the whole cluster.
    pub fn of_node(scene: &Scene<'_>, name: &str) -> Result<Self, UnknownName> {
        let survey = Survey::new(scene);
        let names = survey.nodes.iter().map(Reporter::name);
        let node = survey.node(name);
        let node = node.ok_or_else(|| UnknownName::new("node", name, names))?;
        Ok(Self::build(&survey, Some(node)))
    }

    fn build<'a>(survey: &Survey<'a>, only: Option<&Reporter<'a>>) -> Self {
        let nodes = only.map_or(survey.nodes.as_slice(), std::slice::from_ref);
        let wanted = guest_purposes(survey);
        let guest_vlans_omitted = wanted.len().saturating_sub(MAX_GUEST_VLANS);
        let wanted = Vec::from_iter(wanted.into_iter().take(MAX_GUEST_VLANS));

        let mut networks = node_networks(survey, nodes);
        for bridge in trace_guest_vlans(survey, nodes, &untagged_networks(survey, &wanted)) {
            // An SDN vnet gets no table if it only repeats the ports of another network.
            if bridge.has_port_outside(&networks) || is_numbered_bridge(&bridge.bridge) {
                networks.push(bridge.into_network());
            }
        }

        Self {
            nodes: nodes
                .iter()
                .map(|node| overview_node(survey, node, &networks))
                .collect(),
            guest_vlans: trace_guest_vlans(survey, nodes, &wanted),
            guest_vlans_omitted,
            measured: MeasuredNetwork::collect(survey, only.map(Reporter::name)),
            networks,
        }
    }
}

impl Network {
    pub fn name(&self) -> String {
        network_name(&self.purposes, self.attachments.values())
    }

    /// Whether these attachments are the same as this network's, on all nodes that have both.
    fn has_same_attachments(&self, attachments: &BTreeMap<NodeName, Attachment>) -> bool {
        let mut has_common_node = false;
        for (node, attachment) in attachments {
            match self.attachments.get(node) {
                Some(own) if own != attachment => return false,
                Some(_) => has_common_node = true,
                None => {}
            }
        }
        has_common_node
    }
}

impl GuestVlan {
    /// Returns the tag on the cable. An SDN vnet has one although its guests have none.
    pub fn cable_vlan(&self) -> Option<u16> {
        let mut nodes = self.nodes.values();
        nodes.find_map(|(attachment, _)| attachment.vlans.last().copied())
    }

    /// Whether this network has a port, on any node, that none of the `networks` uses.
    fn has_port_outside(&self, networks: &[Network]) -> bool {
        for (node, (attachment, _)) in &self.nodes {
            for port in &attachment.ports {
                if !is_port_in_networks(networks, node, &port.name) {
                    return true;
                }
            }
        }
        false
    }

    fn into_network(self) -> Network {
        let (bridge, vlan) = (self.bridge, self.tag);
        let nodes = self.nodes.into_iter();
        Network {
            purposes: vec![Purpose::Guests { bridge, vlan }],
            state: self.state,
            attachments: nodes
                .map(|(node, (attachment, _))| (node, attachment))
                .collect(),
        }
    }
}

/// Names all purposes: `corosync link 0, management (vmbr0) and storages nas, pbs`.
pub(super) fn network_name<'a>(
    purposes: &[Purpose],
    attachments: impl Iterator<Item = &'a Attachment>,
) -> String {
    let tops = BTreeSet::from_iter(attachments.map(Attachment::top));
    let management = match tops.first() {
        Some(Some(top)) if tops.len() == 1 => format!("management ({top})"),
        _ => "management".to_owned(),
    };

    let (mut names, mut storages) = (Vec::new(), Vec::new());
    for purpose in purposes {
        match purpose {
            Purpose::Storage(id) => storages.push(id.as_str()),
            Purpose::Management => names.push(management.clone()),
            // Everybody expects these on the management network.
            Purpose::Gateway | Purpose::Collector if purposes.contains(&Purpose::Management) => {}
            other => names.push(other.to_string()),
        }
    }

    match storages.as_slice() {
        [] => {}
        [id] => names.push(format!("storage {id}")),
        several => names.push(format!("storages {}", several.join(", "))),
    }
    enumerated(names)
}

/// The place of a purpose in a list of networks.
pub(super) fn display_rank(purpose: &Purpose) -> u8 {
    match purpose {
        Purpose::Corosync(_) => 0,
        Purpose::Management | Purpose::Migration => 1,
        Purpose::CephPublic | Purpose::CephCluster => 2,
        Purpose::Qdevice | Purpose::Gateway | Purpose::Collector => 3,
        Purpose::Storage(_) => 4,
        Purpose::Guests { .. } | Purpose::ZoneExit(_) => 5,
    }
}

/// Returns the networks that the nodes themselves need.
fn node_networks(survey: &Survey<'_>, nodes: &[Reporter<'_>]) -> Vec<Network> {
    // Ceph can have several networks for one purpose, so the key also counts them.
    let mut all: BTreeMap<_, BTreeMap<NodeName, Attachment>> = BTreeMap::new();
    for node in nodes {
        let needs = survey.needs(node.name());
        for same_purpose in needs.chunk_by(|need, next| need.purpose == next.purpose) {
            for (number, need) in same_purpose.iter().enumerate() {
                if matches!(need.purpose, Purpose::Guests { .. }) {
                    continue;
                }

                let key = (display_rank(&need.purpose), &need.purpose, number);
                let attachment = survey.attachment(node, need, None);
                let attachments = all.entry(key).or_default();
                attachments.insert(node.name().clone(), attachment);
            }
        }
    }

    let mut networks: Vec<Network> = Vec::new();
    for ((_, purpose, _), attachments) in all {
        let mut known = networks.iter_mut();
        match known.find(|network| network.has_same_attachments(&attachments)) {
            Some(network) => {
                network.purposes.push(purpose.clone());
                network.attachments.extend(attachments);
            }
            None => networks.push(Network {
                purposes: vec![purpose.clone()],
                state: None,
                attachments,
            }),
        }
    }

    for network in &mut networks {
        network.state = worst_state(survey, network.attachments.iter());
    }
    networks
}

/// Returns the worst state among the attachments of nodes that report, or unknown if none reports.
fn worst_state<'a>(
    survey: &Survey<'_>,
    attachments: impl Iterator<Item = (&'a NodeName, &'a Attachment)>,
) -> Option<State> {
    attachments
        .filter(|(node, _)| survey.is_current(node))
        .map(|(_, attachment)| attachment.state)
        .max()
        .unwrap_or(Some(State::Unknown))
}

/// Returns the networks of all guests, also of stopped ones.
fn guest_purposes(survey: &Survey<'_>) -> BTreeSet<Purpose> {
    let mut purposes: BTreeSet<Purpose> = BTreeSet::new();
    for guest in survey.nodes.iter().flat_map(|node| node.known_guests()) {
        if let Some(config) = guest.config.as_ref().filter(|config| !config.template) {
            purposes.extend(config.nets.iter().filter_map(network_of));
        }
    }

    // Only the graph knows on which bridges the VLANs of a trunk count.
    for node in survey.topology.graph.nodes.values() {
        for need in &node.needs {
            if matches!(need.purpose, Purpose::Guests { .. }) {
                purposes.insert(need.purpose.clone());
            }
        }
    }
    purposes
}

/// Returns the untagged network of each bridge that guests use or can be expected to use.
fn untagged_networks(survey: &Survey<'_>, used: &[Purpose]) -> Vec<Purpose> {
    let mut names: BTreeSet<&IfaceName> = BTreeSet::new();
    for node in &survey.nodes {
        for link in node.known_links() {
            if is_numbered_bridge(&link.name) {
                names.insert(&link.name);
            }
        }
    }
    for purpose in used {
        if let Purpose::Guests { bridge, .. } = purpose {
            names.insert(bridge);
        }
    }

    let mut names = Vec::from_iter(names);
    names.sort_by_key(|name| !is_numbered_bridge(name));
    names
        .into_iter()
        .take(MAX_BRIDGES)
        .map(|bridge| Purpose::Guests {
            bridge: bridge.clone(),
            vlan: None,
        })
        .collect()
}

/// Whether the name is like `vmbr0`, and not that of a VLAN or of an on-demand bridge.
fn is_numbered_bridge(name: &IfaceName) -> bool {
    let number = name.as_str().strip_prefix("vmbr");
    number.is_some_and(|number| number.parse::<u16>().is_ok())
}

/// Traces these guest networks on each node, whether or not a guest uses them there.
fn trace_guest_vlans(
    survey: &Survey<'_>,
    nodes: &[Reporter<'_>],
    wanted: &[Purpose],
) -> Vec<GuestVlan> {
    let traced: Vec<Vec<Need>> = nodes.iter().map(|node| node.guest_needs(wanted)).collect();

    // A silent node's last report still lists the guests that HA has since moved away.
    let reported = guests_of_reporting_nodes(survey);

    let mut rows = Vec::new();
    for (index, purpose) in wanted.iter().enumerate() {
        let Purpose::Guests { bridge, vlan } = purpose else {
            continue;
        };

        let mut cells: BTreeMap<NodeName, (Attachment, usize)> = BTreeMap::new();
        for (node, needs) in nodes.iter().zip(&traced) {
            // Only the graph's need lists the guests.
            let known = survey.topology.graph.need(node.name(), purpose);
            let cell = match known.or(needs.get(index)) {
                Some(need) => {
                    let is_current = survey.is_current(node.name());
                    let guests = need
                        .guests
                        .iter()
                        .filter(|id| is_current || !reported.contains(*id));
                    (survey.attachment(node, need, None), guests.count())
                }
                None => (Attachment::unknown(), 0),
            };
            cells.insert(node.name().clone(), cell);
        }

        let attachments = cells.iter().map(|(node, (own, _))| (node, own));
        rows.push(GuestVlan {
            bridge: bridge.clone(),
            tag: *vlan,
            state: worst_state(survey, attachments),
            nodes: cells,
        });
    }
    rows
}

fn guests_of_reporting_nodes(survey: &Survey<'_>) -> BTreeSet<u32> {
    let mut ids = BTreeSet::new();
    for node in &survey.nodes {
        if survey.is_current(node.name()) {
            ids.extend(node.known_guests().map(|guest| guest.id));
        }
    }
    ids
}

fn is_port_in_networks(networks: &[Network], node: &NodeName, port: &IfaceName) -> bool {
    let mut attachments = networks
        .iter()
        .filter_map(|network| network.attachments.get(node));
    attachments.any(|attachment| attachment.has_port(port))
}

fn overview_node(survey: &Survey<'_>, node: &Reporter<'_>, networks: &[Network]) -> OverviewNode {
    let (world, name) = (&survey.health.world, node.name());
    let is_current = survey.is_current(name);

    let mut last_read_unix_ms = None;
    if !is_current
        && node.links().is_some()
        && let Some(known) = world.cluster.nodes.get(name)
        && let Some(held) = known.held(Family::Links)
    {
        // Whole seconds, because the two clocks drift and the page would be sent again each time.
        let age_ms = held.age_ms(world.now).cast_signed();
        last_read_unix_ms = Some(world.now.unix_ms.saturating_sub(age_ms) / 1_000 * 1_000);
    }

    OverviewNode {
        name: name.clone(),
        is_current,
        last_read_unix_ms,
        unused_ports: unused_ports(survey, node, networks),
    }
}

/// Returns the node's ports that none of the networks uses.
fn unused_ports(survey: &Survey<'_>, node: &Reporter<'_>, networks: &[Network]) -> Vec<Port> {
    let mut ports = Vec::new();
    let Some(traced) = survey.topology.graph.nodes.get(node.name()) else {
        return ports;
    };

    let elements = survey.health.interfaces_of(node.name());
    for name in traced.ports.keys() {
        if is_port_in_networks(networks, node.name(), name) {
            continue;
        }

        // A spare card without a cable is no element, so it is not broken.
        let mut port = Port::new(survey, node, name);
        if port.is_broken() && !elements.contains(name) {
            port.state = None;
        }
        ports.push(port);
    }
    ports
}

//! All networks of a cluster, and where each guest VLAN works.

use std::collections::{BTreeMap, BTreeSet};

use super::attachment::{Attachment, Survey};
use super::measured::group_echoes;
use super::port::port_message;
use crate::convert::state::state_to_proto;
use crate::convert::{messages, saturating_u32};
use facts::name::{IfaceName, NodeName, enumerated};
use facts::report::{Facts as _, Family};
use health::element::purpose::Purpose;
use health::state::State;
use health::topology::{Reporter, network_of};
use health::world::unknown_name::UnknownName;
use judge::scene::Scene;
use proto::v1;

/// The maximum number of guest networks that are shown. Each is traced on every node.
const MAX_GUEST_VLANS: usize = 512;
/// The maximum number of bridges whose ports are shown.
const MAX_BRIDGES: usize = 64;

/// The purposes that take the same way out of each node.
struct Network {
    purposes: Vec<Purpose>,
    attachments: BTreeMap<NodeName, Attachment>,
}

/// Describes the networks of all nodes.
pub fn networks(scene: &Scene<'_>) -> v1::GetNetworkResponse {
    describe(&Survey::new(scene), None)
}

/// Describes the networks of one node, with the guest networks of the whole cluster.
pub fn networks_of_node(
    scene: &Scene<'_>,
    name: &str,
) -> Result<v1::GetNetworkResponse, UnknownName> {
    let survey = Survey::new(scene);
    let names = survey.nodes.iter().map(Reporter::name);
    let node = survey.node(name);
    let node = node.ok_or_else(|| UnknownName::new("node", name, names))?;
    Ok(describe(&survey, Some(node)))
}

fn describe<'a>(survey: &Survey<'a>, only: Option<&Reporter<'a>>) -> v1::GetNetworkResponse {
    let nodes = only.map_or(survey.nodes.as_slice(), std::slice::from_ref);
    let wanted = guest_purposes(survey);
    let omitted = wanted.len().saturating_sub(MAX_GUEST_VLANS);
    let wanted = Vec::from_iter(wanted.into_iter().take(MAX_GUEST_VLANS));

    let mut networks = node_networks(survey, nodes);
    for network in trace_guest_networks(survey, nodes, &untagged_networks(survey, &wanted)) {
        // An SDN vnet gets no table if it only repeats the ports of another network.
        if network.has_port_outside(&networks) || network.is_numbered_bridge() {
            networks.push(network);
        }
    }

    v1::GetNetworkResponse {
        nodes: nodes
            .iter()
            .map(|node| node_message(survey, node, &networks))
            .collect(),
        networks: networks
            .into_iter()
            .map(|network| network.into_message(survey))
            .collect(),
        guest_vlans: guest_vlans(survey, nodes, &wanted),
        guest_vlans_omitted: saturating_u32(omitted),
        measured: group_echoes(survey, only.map(Reporter::name)),
    }
}

impl Network {
    fn into_message(self, survey: &Survey<'_>) -> v1::Network {
        v1::Network {
            name: network_name(&self.purposes, self.attachments.values()),
            purposes: messages(&self.purposes),
            state: state_to_proto(self.worst_state(survey)),
            attachments: self
                .attachments
                .into_values()
                .map(|it| it.message)
                .collect(),
        }
    }

    /// Returns the worst state among the nodes that report, or unknown if none reports.
    fn worst_state(&self, survey: &Survey<'_>) -> Option<State> {
        self.attachments
            .iter()
            .filter(|(node, _)| survey.is_current(node))
            .map(|(_, attachment)| attachment.state)
            .max()
            .unwrap_or(Some(State::Unknown))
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

    /// Whether this network has a port, on any node, that none of the `networks` uses.
    fn has_port_outside(&self, networks: &[Network]) -> bool {
        for (node, attachment) in &self.attachments {
            for port in &attachment.port_names {
                if !is_port_in_networks(networks, node, port) {
                    return true;
                }
            }
        }
        false
    }

    fn is_numbered_bridge(&self) -> bool {
        matches!(self.purposes.as_slice(), [Purpose::Guests { bridge, .. }] if is_numbered_bridge(bridge))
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
                attachments,
            }),
        }
    }
    networks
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
fn trace_guest_networks(
    survey: &Survey<'_>,
    nodes: &[Reporter<'_>],
    wanted: &[Purpose],
) -> Vec<Network> {
    let traced = Vec::from_iter(nodes.iter().map(|node| node.guest_needs(wanted)));

    let mut networks = Vec::new();
    for (index, purpose) in wanted.iter().enumerate() {
        let mut attachments = BTreeMap::new();
        for (node, needs) in nodes.iter().zip(&traced) {
            let known = survey.topology.graph.need(node.name(), purpose);
            let attachment = match known.or(needs.get(index)) {
                Some(need) => survey.attachment(node, need, None),
                None => Attachment::new(node.name(), Some(State::Unknown)),
            };
            attachments.insert(node.name().clone(), attachment);
        }
        networks.push(Network {
            purposes: vec![purpose.clone()],
            attachments,
        });
    }
    networks
}

/// Describes how each of these guest networks works on each node, and how many guests use it there.
fn guest_vlans(
    survey: &Survey<'_>,
    nodes: &[Reporter<'_>],
    wanted: &[Purpose],
) -> Vec<v1::GuestVlan> {
    // A silent node's last report still lists the guests that HA has since moved away.
    let reported = guests_of_reporting_nodes(survey);

    let mut rows = Vec::new();
    for network in trace_guest_networks(survey, nodes, wanted) {
        let [purpose @ Purpose::Guests { bridge, vlan }] = network.purposes.as_slice() else {
            continue;
        };

        let mut cells = Vec::new();
        for (node, attachment) in &network.attachments {
            // Only the graph's need lists the guests.
            let need = survey.topology.graph.need(node, purpose);
            let listed = need.into_iter().flat_map(|need| &need.guests);
            let guests = listed.filter(|id| survey.is_current(node) || !reported.contains(*id));
            cells.push(v1::GuestVlanNode {
                node: node.to_string(),
                state: attachment.message.state,
                guests: saturating_u32(guests.count()),
                problems: attachment.message.problems.clone(),
            });
        }

        let mut attachments = network.attachments.values();
        rows.push(v1::GuestVlan {
            bridge: bridge.to_string(),
            tag: vlan.map(u32::from),
            cable_vlan: attachments.find_map(|it| it.message.vlans.last().copied()),
            state: state_to_proto(network.worst_state(survey)),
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
    attachments.any(|attachment| attachment.port_names.contains(port))
}

fn node_message(survey: &Survey<'_>, node: &Reporter<'_>, networks: &[Network]) -> v1::NetworkNode {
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

    v1::NetworkNode {
        node: name.to_string(),
        is_current,
        last_read_unix_ms,
        unused_ports: unused_ports(survey, node, networks),
    }
}

/// Returns the node's ports that none of the networks uses.
fn unused_ports(
    survey: &Survey<'_>,
    node: &Reporter<'_>,
    networks: &[Network],
) -> Vec<v1::NetworkPort> {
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
        let mut port = port_message(survey, node, name);
        if port.state() == v1::State::Broken && !elements.contains(name) {
            port.set_state(v1::State::Absent);
        }
        ports.push(port);
    }
    ports
}

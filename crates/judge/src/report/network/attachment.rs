//! The way from one node into one network, with its state.

use std::sync::Arc;

use core::net::IpAddr;

use ipnet::IpNet;

use super::measured::subnet_of;
use super::port::Port;
use crate::scene::Scene;
use facts::name::{IfaceName, NodeName};
use facts::report::Facts as _;
use health::element::purpose::Purpose;
use health::state::{Health, State};
use health::topology::{Basis, Need, Path, Reporter, Topology};
use health::world::Bond;

/// All paths of one need, side by side.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Attachment {
    pub state: Option<State>,
    pub address: Option<IpAddr>,
    pub subnet: Option<IpNet>,
    /// The interfaces above the ports, from the top down, each with its MTU.
    pub interfaces: Vec<(IfaceName, Option<u32>)>,
    /// The VLAN tags on the cable.
    pub vlans: Vec<u16>,
    /// For a guests' bridge that filters VLANs: the first and last id of each range on its uplink.
    pub allowed_vlans: Vec<(u16, u16)>,
    /// The interface with the smallest MTU, and that MTU.
    pub narrowest: Option<(IfaceName, u32)>,
    pub bond: Option<Bond>,
    pub ports: Vec<Port>,
    pub is_internal: bool,
    /// The reasons for the state.
    pub problems: Vec<String>,
}

impl Attachment {
    /// Returns the attachment of a node whose interfaces are unknown.
    pub(super) fn unknown() -> Self {
        Self {
            state: Some(State::Unknown),
            ..Self::default()
        }
    }

    /// Returns the topmost interface, or else the first port.
    pub(super) fn top(&self) -> Option<&IfaceName> {
        match self.interfaces.first() {
            Some((name, _)) => Some(name),
            None => Some(&self.ports.first()?.name),
        }
    }

    /// Whether the interface is one of this attachment's ports, or lies above them.
    pub(super) fn uses(&self, name: &IfaceName) -> bool {
        self.interfaces
            .iter()
            .any(|(interface, _)| interface == name)
            || self.has_port(name)
    }

    pub(super) fn has_port(&self, name: &IfaceName) -> bool {
        self.ports.iter().any(|port| port.name == *name)
    }
}

/// Everything that attachments are built from.
#[derive(Debug)]
pub struct Survey<'a> {
    pub health: Arc<Health<'a>>,
    pub topology: Arc<Topology>,
    /// Sorted by name.
    pub(super) nodes: Vec<Reporter<'a>>,
}

impl<'a> Survey<'a> {
    pub fn new(scene: &Scene<'a>) -> Self {
        let health = Arc::clone(scene.health());
        let nodes = health.world.enrolled();

        Self {
            topology: Arc::clone(health.world.topology()),
            nodes: nodes
                .map(|node| Reporter::new(scene.cluster, node, scene.now))
                .collect(),
            health,
        }
    }

    pub fn node(&self, name: &str) -> Option<&Reporter<'a>> {
        self.nodes.iter().find(|node| node.name().as_str() == name)
    }

    pub(super) fn needs(&self, name: &NodeName) -> &[Need] {
        self.topology.graph.needs_of(name)
    }

    pub(super) fn is_current(&self, name: &NodeName) -> bool {
        self.topology.graph.is_current(name)
    }

    /// Describes a need of the node. With a `peer`, the direct paths to other nodes are left out.
    pub fn attachment(
        &self,
        node: &Reporter<'_>,
        need: &Need,
        peer: Option<&NodeName>,
    ) -> Attachment {
        let mut attachment = self.attachment_from_paths(node, need, &shown_paths(need, peer));
        let status = self.health.traced_need_status(node.name(), need);
        attachment.state = status.state_if_present();

        // The views say once that a node does not report, and not for each of its networks.
        if !self.is_current(node.name()) {
            return attachment;
        }
        attachment.problems = status.reasons().into_iter().map(str::to_owned).collect();

        attachment
    }

    /// Collects the interfaces, ports, VLANs and address of these paths, without their state.
    fn attachment_from_paths(
        &self,
        node: &Reporter<'_>,
        need: &Need,
        paths: &[&Path],
    ) -> Attachment {
        let mut attachment = Attachment::default();
        for path in paths {
            self.add_path(&mut attachment, node, path);
        }

        let stacks = Vec::from_iter(paths.iter().map(|path| &path.stack));
        attachment.narrowest = stacks
            .iter()
            .filter_map(|stack| stack.narrowest.clone())
            .min_by_key(|(_, mtu)| *mtu);
        attachment.is_internal = !stacks.is_empty() && stacks.iter().all(|stack| stack.is_internal);
        attachment.bond = stacks
            .iter()
            .flat_map(|stack| &stack.through)
            .find_map(|name| Bond::find(node, name));

        if matches!(need.purpose, Purpose::Guests { .. }) {
            attachment.allowed_vlans = allowed_vlans(node, &attachment);
        } else {
            let top = stacks.iter().find_map(|stack| stack.top());
            attachment.address = need.address.or_else(|| global_address(node, top?));
            attachment.subnet = attachment.address.and_then(|own| subnet_of(node, own));
        }

        attachment
    }

    fn add_path(&self, attachment: &mut Attachment, node: &Reporter<'_>, path: &Path) {
        for name in &path.stack.through {
            if !attachment.uses(name) {
                let mtu = node.link(name).and_then(|link| link.mtu_bytes);
                attachment.interfaces.push((name.clone(), mtu));
            }
        }

        for port in &path.stack.ports {
            if !attachment.has_port(&port.name) {
                attachment.ports.push(Port {
                    is_standby: port.is_standby || path.is_backup,
                    ..Port::new(self, node, &port.name)
                });
            }
        }

        for vlan in &path.stack.vlans {
            add_once(&mut attachment.vlans, vlan.get());
        }
    }
}

/// Returns the traced paths. If some of them lead directly to `peer`, it returns only those.
fn shown_paths<'a>(need: &'a Need, peer: Option<&NodeName>) -> Vec<&'a Path> {
    if need.basis != Basis::Traced {
        return Vec::new();
    }

    let mut paths = Vec::from_iter(&need.paths);
    if let Some(peer) = peer
        && paths.iter().any(|path| path.next_nodes.contains(peer))
    {
        paths.retain(|path| path.next_nodes.contains(peer));
    }
    paths
}

fn global_address(node: &Reporter<'_>, interface: &IfaceName) -> Option<IpAddr> {
    Some(node.link(interface)?.global_addresses().next()?.address)
}

/// Returns the VLANs of the first uplink that is limited to a list of them.
fn allowed_vlans(node: &Reporter<'_>, attachment: &Attachment) -> Vec<(u16, u16)> {
    for bridge in node.bridges().into_iter().flatten() {
        for port in &bridge.ports {
            if bridge.vlan_filtering == Some(true)
                && attachment.uses(&port.name)
                && let Some(ranges) = &port.vlans
            {
                return ranges
                    .iter()
                    .map(|range| (range.first.get(), range.last.get()))
                    .collect();
            }
        }
    }

    for bridge in node.ovs().into_iter().flat_map(|ovs| &ovs.bridges) {
        for port in &bridge.ports {
            if !port.trunks.is_empty()
                && let Some(name) = &port.name
                && IfaceName::new(name).is_ok_and(|name| attachment.uses(&name))
            {
                return port.trunks.iter().map(|id| (*id, *id)).collect();
            }
        }
    }
    Vec::new()
}

pub(super) fn add_once<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

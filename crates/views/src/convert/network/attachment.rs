//! The way from one node into one network, with its state.

use std::sync::Arc;

use core::net::IpAddr;

use super::measured::subnet_of;
use super::port::port_message;
use crate::convert::state::state_to_proto;
use facts::name::{IfaceName, NodeName};
use facts::report::Facts as _;
use health::element::purpose::Purpose;
use health::state::{Health, State};
use health::topology::{Basis, Need, Path, Reporter, Topology};
use health::world::Bond;
use judge::scene::Scene;
use proto::v1;

/// All paths of one need, side by side: the message, and the values that others compute with.
#[derive(Debug, Clone, Default, PartialEq)]
pub(in crate::convert) struct Attachment {
    pub message: v1::Attachment,
    pub state: Option<State>,
    /// The names of the message's ports, in their order.
    pub port_names: Vec<IfaceName>,
    /// The interface with the smallest MTU, and that MTU.
    pub narrowest: Option<(IfaceName, u32)>,
}

impl Attachment {
    /// Returns an attachment without interfaces.
    pub(super) fn new(node: &NodeName, state: Option<State>) -> Self {
        Self {
            message: v1::Attachment {
                node: node.to_string(),
                state: state_to_proto(state),
                ..v1::Attachment::default()
            },
            state,
            ..Self::default()
        }
    }

    /// Returns the topmost interface, or else the first port.
    pub(super) fn top(&self) -> Option<&str> {
        match self.message.interfaces.first() {
            Some(interface) => Some(&interface.name),
            None => Some(self.port_names.first()?.as_str()),
        }
    }

    pub(super) fn ports(&self) -> impl Iterator<Item = (&IfaceName, &v1::NetworkPort)> {
        self.port_names.iter().zip(&self.message.ports)
    }

    /// Whether the interface is one of this attachment's ports, or lies above them.
    fn uses(&self, name: &IfaceName) -> bool {
        let mut interfaces = self.message.interfaces.iter();
        interfaces.any(|interface| interface.name == name.as_str())
            || self.port_names.contains(name)
    }
}

/// Everything that attachments are built from.
#[derive(Debug)]
pub(in crate::convert) struct Survey<'a> {
    pub health: Arc<Health<'a>>,
    pub topology: Arc<Topology>,
    /// Sorted by name.
    pub(super) nodes: Vec<Reporter<'a>>,
}

impl<'a> Survey<'a> {
    pub(in crate::convert) fn new(scene: &Scene<'a>) -> Self {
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

    pub(in crate::convert) fn node(&self, name: &str) -> Option<&Reporter<'a>> {
        self.nodes.iter().find(|node| node.name().as_str() == name)
    }

    pub(super) fn needs(&self, name: &NodeName) -> &[Need] {
        self.topology.graph.needs_of(name)
    }

    pub(super) fn is_current(&self, name: &NodeName) -> bool {
        self.topology.graph.is_current(name)
    }

    /// Describes a need of the node. With a `peer`, the direct paths to other nodes are left out.
    pub(in crate::convert) fn attachment(
        &self,
        node: &Reporter<'_>,
        need: &Need,
        peer: Option<&NodeName>,
    ) -> Attachment {
        let status = self.health.traced_need_status(node.name(), need);
        let mut attachment = Attachment::new(node.name(), status.state_if_present());

        // The views say once that a node does not report, and not for each of its networks.
        if self.is_current(node.name()) {
            attachment.message.problems = status.reasons().into_iter().map(str::to_owned).collect();
        }

        let paths = shown_paths(need, peer);
        for path in &paths {
            self.add_path(&mut attachment, node, path);
        }

        let stacks = Vec::from_iter(paths.iter().map(|path| &path.stack));
        attachment.narrowest = stacks
            .iter()
            .filter_map(|stack| stack.narrowest.clone())
            .min_by_key(|(_, mtu)| *mtu);
        attachment.message.mtu_bytes = attachment.narrowest.as_ref().map(|(_, mtu)| *mtu);
        attachment.message.is_internal =
            !stacks.is_empty() && stacks.iter().all(|stack| stack.is_internal);
        attachment.message.bond = stacks
            .iter()
            .flat_map(|stack| &stack.through)
            .find_map(|name| Bond::find(node, name))
            .map(bond_message);

        if matches!(need.purpose, Purpose::Guests { .. }) {
            attachment.message.allowed_vlans = allowed_vlans(node, &attachment);
        } else {
            let top = stacks.iter().find_map(|stack| stack.top());
            let address = need.address.or_else(|| global_address(node, top?));
            let subnet = address.and_then(|own| subnet_of(node, own));
            attachment.message.address = address.map(|address| address.to_string());
            attachment.message.subnet = subnet.map(|subnet| subnet.to_string());
        }

        attachment
    }

    fn add_path(&self, attachment: &mut Attachment, node: &Reporter<'_>, path: &Path) {
        for name in &path.stack.through {
            if !attachment.uses(name) {
                attachment.message.interfaces.push(v1::AttachedInterface {
                    name: name.to_string(),
                    mtu_bytes: node.link(name).and_then(|link| link.mtu_bytes),
                });
            }
        }

        for port in &path.stack.ports {
            if !attachment.port_names.contains(&port.name) {
                attachment.port_names.push(port.name.clone());
                attachment.message.ports.push(v1::NetworkPort {
                    is_standby: port.is_standby || path.is_backup,
                    ..port_message(self, node, &port.name)
                });
            }
        }

        for vlan in &path.stack.vlans {
            add_once(&mut attachment.message.vlans, vlan.get().into());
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

fn bond_message(bond: Bond) -> v1::AttachedBond {
    v1::AttachedBond {
        name: bond.name.to_string(),
        mode: bond.mode,
        lacp_rate: bond.lacp_rate.as_ref().map(ToString::to_string),
        has_lacp_partner: bond.has_lacp_partner,
    }
}

fn global_address(node: &Reporter<'_>, interface: &IfaceName) -> Option<IpAddr> {
    Some(node.link(interface)?.global_addresses().next()?.address)
}

/// Returns the VLANs of the first uplink that is limited to a list of them.
fn allowed_vlans(node: &Reporter<'_>, attachment: &Attachment) -> Vec<v1::VlanRange> {
    let between = |first: u16, last: u16| v1::VlanRange {
        first: first.into(),
        last: last.into(),
    };

    for bridge in node.bridges().into_iter().flatten() {
        for port in &bridge.ports {
            if bridge.vlan_filtering == Some(true)
                && attachment.uses(&port.name)
                && let Some(ranges) = &port.vlans
            {
                return ranges
                    .iter()
                    .map(|range| between(range.first.get(), range.last.get()))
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
                return port.trunks.iter().map(|id| between(*id, *id)).collect();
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

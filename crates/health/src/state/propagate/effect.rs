//! The elements whose state a fault lowers.

use facts::proxmox::ceph::DaemonKind;

use super::host;
use super::network;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::*;
use crate::state::State;
use crate::topology::Defect;
use crate::world::World;
use crate::world::ceph::{self, daemon_element};

impl Effect {
    pub(super) fn state(self) -> State {
        match self {
            Self::Harmless | Self::Latent => State::Working,
            Self::Minor | Self::Impairs | Self::Drops | Self::Interrupts => State::Degraded,
            Self::Breaks | Self::Cuts(_) => State::Broken,
        }
    }

    /// Whether it is worth a warning, if the element is in use.
    pub(super) fn matters(self) -> bool {
        !matches!(self, Self::Harmless | Self::Minor)
    }
}

/// Returns each reporting node's needs for storages on the cluster's own Ceph.
pub(super) fn ceph_storages(world: &World<'_>) -> impl Iterator<Item = Element> {
    world.nodes.iter().flat_map(|node| {
        let storages = ceph::storages(node).cloned().map(Purpose::Storage);
        storages.map(|storage| Element::Need(node.name().clone(), storage))
    })
}

/// Returns the elements whose state a fault lowers, and to which. Whatever rests on them follows.
pub(super) fn marks(world: &World<'_>, fault: &Fault) -> Vec<(Element, State)> {
    let state = fault.profile().effect.state();
    if state == State::Working {
        return Vec::new();
    }

    let mut marks = vec![(fault.at.clone(), state)];
    match (&fault.kind, &fault.at) {
        (Kind::Link(kind), Element::Iface(node, _)) => {
            for port in kind.ports() {
                marks.push((Element::Iface(node.clone(), port.clone()), state));
            }
        }
        // The paths with the defect are broken. The rest of the interface or the node can work.
        (
            Kind::Setting(SettingFault::Defect(Defect::NoAddress(_) | Defect::NoRoute)),
            Element::Iface(..),
        ) => marks = vec![(fault.at.clone(), State::Degraded)],
        (Kind::Setting(SettingFault::Defect(_)), _) => marks.clear(),
        (Kind::Setting(SettingFault::Diverted { links, .. }), Element::Iface(node, _)) => {
            for link in links {
                marks.push((Element::Need(node.clone(), link.clone()), state));
            }
        }
        (Kind::Setting(SettingFault::LacksPorts(_)), Element::Iface(node, bridge)) => {
            for need in world.graph.needs_through(node, bridge) {
                marks.push((need.on(node), state));
            }
        }
        (Kind::Network(kind), at) => marks.extend(network::marks(world, at, kind, state)),
        (Kind::Card(fault), at) => return super::card::marks(at, fault),
        (Kind::Host(fault), Element::Cluster) => return host::marks(fault, state),
        (Kind::Path(_) | Kind::Knet(_) | Kind::Loop(_), _) => {
            return path_marks(world, fault, state);
        }
        // Other nodes can still reach the storage.
        (Kind::Storage(storage), Element::Storage(id)) => {
            marks.clear();
            for outage in &storage.outages {
                let storage = Purpose::Storage(id.clone());
                marks.push((Element::Need(outage.node.clone(), storage), state));
            }
        }
        (Kind::Presence(_) | Kind::Quorum(_) | Kind::Watchdog(_), _) => {
            marks = super::presence::marks(world, fault);
        }
        (Kind::Ceph(CephFault::DaemonsDown(down)), _) => {
            marks.push((Element::CephCluster, state));
            for id in &down.monitors {
                marks.push((daemon_element(&DaemonKind::Mon, id), State::Broken));
            }
            for id in &down.osds {
                let osd = daemon_element(&DaemonKind::Osd, &id.to_string());
                marks.push((osd, State::Broken));
            }
        }
        (Kind::Ceph(CephFault::SlowHeartbeats { .. }), _) => {
            marks = vec![(Element::CephCluster, state)]
        }
        (Kind::Ceph(fault), _) if fault.stops_io() => {
            marks.extend(ceph_storages(world).map(|storage| (storage, state)));
        }
        _ => {}
    }
    marks
}

fn path_marks(world: &World<'_>, fault: &Fault, state: State) -> Vec<(Element, State)> {
    let mut marks = match &fault.at {
        // The state of the cluster is that of its votes.
        Element::Cluster => Vec::new(),
        // A switch that boots has its links long before it forwards.
        at @ Element::Switch(_) if super::path::passes_nothing(&fault.kind) => {
            vec![(at.clone(), State::Broken)]
        }
        at => vec![(at.clone(), state)],
    };
    for element in super::path::sufferers(world, &fault.kind) {
        marks.push((element, state));
    }
    if let Kind::Path(path) = &fault.kind {
        for (node, purpose) in path.cut_off.iter().cloned() {
            marks.push((Element::Need(node, purpose), State::Broken));
        }
    }
    marks
}

//! The elements whose state a fault lowers.

use std::collections::BTreeSet;

use facts::proxmox::ceph::DaemonKind;

use super::{host, network, path, presence};
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::*;
use crate::state::State;
use crate::topology::Defect;
use crate::world::World;
use crate::world::ceph::{self, daemon_element};

/// Elements, each with the state that a fault leaves it in.
pub(super) type Marks = Vec<(Element, State)>;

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
pub(super) fn marks(world: &World<'_>, fault: &Fault) -> Marks {
    let effect = fault.properties().effect;
    let state = effect.state();
    if state == State::Working {
        return Vec::new();
    }

    let mut marks = vec![(fault.at.clone(), state)];
    match &fault.kind {
        Kind::Link(kind) => {
            if let Element::Iface(node, _) = &fault.at {
                for port in kind.ports() {
                    marks.push((Element::Iface(node.clone(), port.clone()), state));
                }
            }
        }
        Kind::Setting(kind) => return setting_marks(world, &fault.at, kind, state),
        Kind::Network(kind) => marks.extend(network::marks(world, &fault.at, kind, state)),
        Kind::Card(kind) => return super::card::marks(&fault.at, kind),
        Kind::Host(kind) if fault.at == Element::Cluster => return host::marks(kind, state),
        Kind::Path(kind) => {
            let sufferers = path::path_sufferers(world, kind);
            marks = path_marks(&fault.at, kind.trouble == Trouble::Mute, sufferers);
            for (node, purpose) in kind.cut_off.iter().cloned() {
                marks.push((Element::Need(node, purpose), State::Broken));
            }
        }
        Kind::Knet(kind) => {
            let is_down = matches!(kind.trouble, KnetTrouble::Down { .. });
            return path_marks(&fault.at, is_down, path::knet_sufferers(kind));
        }
        Kind::Loop(kind) => return path_marks(&fault.at, false, path::flooded(world, kind)),
        // Other nodes can still reach the storage.
        Kind::Storage(storage) if let Element::Storage(id) = &fault.at => {
            marks.clear();
            for outage in &storage.outages {
                let storage = Purpose::Storage(id.clone());
                marks.push((Element::Need(outage.node.clone(), storage), state));
            }
        }
        Kind::Presence(_) => return presence::marks(world, &fault.at, effect),
        Kind::Quorum(kind) => return presence::quorum_marks(world, &fault.at, kind),
        Kind::Watchdog(kind) => return presence::watchdog_marks(world, &fault.at, kind),
        Kind::Ceph(CephFault::DaemonsDown(down)) => {
            marks.push((Element::CephCluster, state));
            for id in &down.monitors {
                marks.push((daemon_element(&DaemonKind::Mon, id), State::Broken));
            }
            for id in &down.osds {
                let osd = daemon_element(&DaemonKind::Osd, &id.to_string());
                marks.push((osd, State::Broken));
            }
        }
        Kind::Ceph(CephFault::SlowHeartbeats { .. }) => return vec![(Element::CephCluster, state)],
        Kind::Ceph(kind) if kind.stops_io() => {
            marks.extend(ceph_storages(world).map(|storage| (storage, state)));
        }
        Kind::Storage(_)
        | Kind::Ceph(_)
        | Kind::Ha(_)
        | Kind::Qdevice(_)
        | Kind::Host(_)
        | Kind::Boot(_)
        | Kind::Start(_)
        | Kind::Rejoin(_)
        | Kind::Replication(_)
        | Kind::Own(_)
        | Kind::Unexplained => {}
    }
    marks
}

fn setting_marks(world: &World<'_>, at: &Element, fault: &SettingFault, state: State) -> Marks {
    let mut marks = vec![(at.clone(), state)];
    match fault {
        // The paths with the defect are broken. The rest of the interface or the node can work.
        SettingFault::Defect(Defect::NoAddress(_) | Defect::NoRoute)
            if let Element::Iface(..) = at =>
        {
            return vec![(at.clone(), State::Degraded)];
        }
        SettingFault::Defect(_) => marks.clear(),
        SettingFault::Diverted { links, .. } if let Element::Iface(node, _) = at => {
            for link in links {
                marks.push((Element::Need(node.clone(), link.clone()), state));
            }
        }
        SettingFault::LacksPorts(_) if let Element::Iface(node, bridge) = at => {
            for need in world.graph.needs_through(node, bridge) {
                marks.push((need.on(node), state));
            }
        }
        SettingFault::Missing(_)
        | SettingFault::LacksPorts(_)
        | SettingFault::Diverted { .. }
        | SettingFault::Contradicted(_)
        | SettingFault::ShutByTest
        | SettingFault::TestsStopped(_) => {}
    }
    marks
}

fn path_marks(at: &Element, passes_nothing: bool, sufferers: BTreeSet<Element>) -> Marks {
    let mut marks = Vec::new();
    if passes_nothing && matches!(at, Element::Switch(_)) {
        // A switch that boots has its links long before it forwards.
        marks.push((at.clone(), State::Broken));
    } else if *at != Element::Cluster {
        // The state of the cluster is that of its votes.
        marks.push((at.clone(), State::Degraded));
    }
    marks.extend(sufferers.into_iter().map(|it| (it, State::Degraded)));
    marks
}

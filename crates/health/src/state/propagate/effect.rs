//! What each kind of fault does to its own element.

use facts::ceph::DaemonKind;

use super::host;
use super::network;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::*;
use crate::state::State;
use crate::topology::PortFailure;
use crate::world::World;
use crate::world::ceph::{self, daemon_element};

/// The time that everything on top of a card needs to recover after its reset.
const RETURNS_MS: i64 = 60_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    Harmless,
    /// The element is not as it should be, but needs nobody yet.
    Minor,
    /// Nothing yet, but it would spoil a failover or other work.
    Latent,
    Impairs,
    /// The interface passes traffic now, but has lately been cut.
    Interrupts,
    /// The element does not do its job. For a port, its bond has taken it out of use.
    Breaks,
    /// The interface passes nothing.
    Cuts(PortFailure),
}

impl Effect {
    pub(super) fn of(kind: &Kind) -> Self {
        match kind {
            Kind::Link(fault) => Self::of_link(fault),

            Kind::Setting(fault) => match fault {
                SettingFault::TestsStopped(_) => Self::Harmless,
                SettingFault::LacksPorts(ports) if ports.has_uplink => Self::Impairs,
                SettingFault::LacksPorts(_) => Self::Cuts(PortFailure::NoCarrier),
                SettingFault::Missing(_) | SettingFault::Defect(_) => Self::Breaks,
                SettingFault::Diverted { .. } | SettingFault::Contradicted(_) => Self::Impairs,
                SettingFault::ShutByTest => Self::Interrupts,
            },
            Kind::Network(fault) => network::effect(fault),
            Kind::Path(fault) if !fault.is_needed => Self::Harmless,
            Kind::Loop(fault) if !fault.does_harm() => Self::Harmless,
            // A failed probe shows that a place loses something, not that all of it is broken. The
            // needs that it breaks have their own evidence.
            Kind::Path(_) | Kind::Card(_) | Kind::Knet(_) | Kind::Loop(_) => Self::Impairs,
            Kind::Storage(_) => Self::Breaks,

            Kind::Ceph(fault) if fault.stops_io() => Self::Breaks,
            Kind::Ceph(CephFault::Complains {
                is_error: false, ..
            }) => Self::Minor,
            Kind::Ceph(_) => Self::Impairs,

            Kind::Ha(HaFault::Service {
                state: Stuck::Frozen,
                ..
            }) => Self::Minor,
            Kind::Ha(HaFault::LongMaintenance { .. } | HaFault::Migration(_)) => Self::Latent,
            Kind::Ha(HaFault::SeenStalled { .. }) => Self::Harmless,
            Kind::Ha(HaFault::Disarmed) => Self::Impairs,
            Kind::Ha(_) => Self::Breaks,
            Kind::Qdevice(fault) if fault.votes_for_others => Self::Impairs,
            Kind::Qdevice(_) => Self::Breaks,
            Kind::Presence(fault) => Self::of_presence(fault),
            Kind::Quorum(_) | Kind::Watchdog(_) => Self::Breaks,

            Kind::Host(fault) => Self::of_host(fault),
            Kind::Boot(_) | Kind::Rejoin(_) | Kind::Replication(_) => Self::Latent,
            // The node works, and a stopped guest has its state already.
            Kind::Start(_) => Self::Latent,
            Kind::Own(fault) => match fault {
                OwnFault::Agent(_)
                | OwnFault::Departed
                | OwnFault::Outdated(_)
                | OwnFault::Renewals(_) => Self::Minor,
                OwnFault::KeyCopied => Self::Impairs,
                _ => Self::Breaks,
            },

            Kind::Unexplained => Self::Breaks,
        }
    }

    fn of_link(fault: &LinkFault) -> Self {
        match fault {
            LinkFault::Errors(errors) if errors.are_rare => Self::Harmless,
            LinkFault::Unmonitored => Self::Latent,
            LinkFault::Flaps { .. } => Self::Interrupts,
            LinkFault::Hung(hang) => match hang.reset_ago_ms {
                None => Self::Cuts(PortFailure::NoTraffic),
                Some(..RETURNS_MS) => Self::Interrupts,
                Some(_) => Self::Impairs,
            },
            LinkFault::LacksPorts(count) if count.is_enough() => Self::Impairs,
            LinkFault::PortUnanswered(_) | LinkFault::Churned { .. } => Self::Breaks,
            LinkFault::NoLink { .. } | LinkFault::LacksPorts(_) => {
                Self::Cuts(PortFailure::NoCarrier)
            }
            LinkFault::HalfDuplex
            | LinkFault::Errors(_)
            | LinkFault::Overflows { .. }
            | LinkFault::Slow { .. }
            | LinkFault::FailsOver(_)
            | LinkFault::BondUnanswered { .. }
            | LinkFault::LacpSplit { .. } => Self::Impairs,
        }
    }

    pub(super) fn state(self) -> State {
        match self {
            Self::Harmless | Self::Latent => State::Working,
            Self::Minor | Self::Impairs | Self::Interrupts => State::Degraded,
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
    let state = Effect::of(&fault.kind).state();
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
        // The paths with the defect are broken. The rest of the node or the interface can work.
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
        (kind @ (Kind::Path(_) | Kind::Knet(_) | Kind::Loop(_)), at) => {
            // The state of the cluster is that of its votes.
            marks.retain(|_| *at != Element::Cluster);
            // A switch that boots has its links long before it forwards.
            if matches!(at, Element::Switch(_)) && super::path::passes_nothing(kind) {
                marks = vec![(at.clone(), State::Broken)];
            }
            marks.extend(
                super::path::sufferers(world, kind)
                    .into_iter()
                    .map(|element| (element, state)),
            );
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

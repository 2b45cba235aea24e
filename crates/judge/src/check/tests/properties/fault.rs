//! Faults, and their effect on the nodes' reports.

use super::super::{guest, task};
use super::situation::{Situation, guest_of};
use crate::testing::set_token;
use crate::testing::{known, node_name, value};
use facts::network::bond::MiiStatus;
use facts::proxmox::guests::{GuestLock, Passthrough};
use facts::proxmox::ha::{
    Ha, HaService, LrmMode, LrmState, LrmStatus, ManagerStatus, ServiceState,
};
use facts::proxmox::ha_config::{Datacenter, HaConfig};
use facts::proxmox::tasks::TaskKind;
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use facts::report::{Family, NodeReport};
use facts::system::boot::FileSystem;
use facts::system::power::PowerState;

#[derive(Debug, Clone)]
pub(super) enum Injury {
    Power {
        on: u32,
        state: PowerState,
    },
    /// One port of the node's bond is down.
    PortDown(u32),
    /// The node's second corosync link is down.
    LinkDown(u32),
    /// The first link between these two nodes is down.
    PairCut(u32, u32),
    Task {
        on: u32,
        kind: TaskKind,
        alive: Option<bool>,
    },
    /// The node's guest is locked.
    Held(u32),
    MoreGuests(u32),
    /// The node's guest is an HA service.
    Service {
        on: u32,
        state: ServiceState,
        /// The guest uses a device of the host.
        is_tied: bool,
    },
    DiskFull(u32),
    /// The node reports no quorum, while the other members report quorum.
    SaysNoQuorum(u32),
    /// Corosync needs half a minute to form a new membership after a failure.
    SlowToken,
    OldBackups(u32),
    Lost {
        on: u32,
        family: Family,
        is_failed: bool,
    },
}

impl Injury {
    /// The node that reports the fault, if only one does.
    pub(super) fn on(&self) -> Option<u32> {
        match self {
            Self::Power { on, .. }
            | Self::PortDown(on)
            | Self::Task { on, .. }
            | Self::Held(on)
            | Self::MoreGuests(on)
            | Self::Service { on, .. }
            | Self::DiskFull(on)
            | Self::SaysNoQuorum(on)
            | Self::OldBackups(on)
            | Self::Lost { on, .. } => Some(*on),
            Self::LinkDown(_) | Self::PairCut(..) | Self::SlowToken => None,
        }
    }

    /// Applies the fault to the report of node `id`.
    pub(super) fn apply_to(&self, situation: &Situation, id: u32, report: &mut NodeReport) {
        match self {
            Self::LinkDown(on) => link_down(*on, id, report),
            Self::PairCut(one, other) if id == *one => cut(report, 0, Some(*other)),
            Self::PairCut(one, other) if id == *other => cut(report, 0, Some(*one)),
            Self::Service { on, state, is_tied } => {
                service(situation, *on, state, report);
                if *is_tied && id == *on {
                    tie(report);
                }
            }
            Self::SlowToken => set_token(report, 15_000, 18_000),
            _ if self.on() == Some(id) => self.apply_to_own_report(report),
            _ => {}
        }
    }

    fn apply_to_own_report(&self, report: &mut NodeReport) {
        match self {
            Self::Power { state, .. } => {
                if let Some(power) = known_mut(&mut report.power) {
                    power.state = *state;
                }
            }
            Self::PortDown(_) => port_down(report),
            Self::Task { kind, alive, .. } => {
                if let Some(tasks) = known_mut(&mut report.tasks) {
                    tasks.running.push(task(kind.clone(), *alive));
                }
            }
            Self::Held(_) => {
                let guest = known_mut(&mut report.guests).and_then(|it| it.here.first_mut());
                if let Some(config) = guest.and_then(|guest| guest.config.as_mut()) {
                    config.lock = Some(GuestLock::Migrate);
                }
            }
            Self::MoreGuests(on) => {
                if let Some(guests) = known_mut(&mut report.guests) {
                    let more = (1..=3).map(|nth| guest(guest_of(*on) + nth * 100));
                    guests.here.extend(more);
                }
            }
            Self::DiskFull(_) => {
                if let Some(boot) = known_mut(&mut report.boot) {
                    boot.file_systems = Some(vec![FileSystem {
                        mount_point: "/".to_owned(),
                        used_percent: Some(100),
                        ..FileSystem::default()
                    }]);
                }
            }
            Self::SaysNoQuorum(_) => {
                if let Some(corosync) = known_mut(&mut report.corosync) {
                    corosync.quorate = Some(false);
                }
            }
            Self::OldBackups(_) => {
                if let Some(tasks) = known_mut(&mut report.tasks) {
                    tasks.backups = None;
                }
            }
            Self::Lost {
                family, is_failed, ..
            } => {
                report.replace(if *is_failed {
                    family.failed(ReadError::other("it could not be read"))
                } else {
                    family.never_heard()
                });
            }
            Self::LinkDown(_) | Self::PairCut(..) | Self::Service { .. } | Self::SlowToken => {}
        }
    }
}

/// The value of a known reading. A reading that another fault removed stays missing.
pub(super) fn known_mut<T>(reading: &mut Reading<T>) -> Option<&mut T> {
    matches!(reading, Reading::Known { .. }).then(|| value(reading))
}

fn port_down(report: &mut NodeReport) {
    if let Some(links) = known_mut(&mut report.links) {
        links[0].carrier = Some(false);
    }
    if let Some(bonds) = known_mut(&mut report.bonds) {
        bonds[0].slaves[0].mii_status = Some(MiiStatus::Down);
    }
}

fn link_down(on: u32, id: u32, report: &mut NodeReport) {
    if id != on {
        cut(report, 1, Some(on));
        return;
    }
    cut(report, 1, None);
    if let Some(links) = known_mut(&mut report.links) {
        links[2].carrier = Some(false);
    }
}

/// Disconnects `peer` on this link, or all peers if it is `None`.
fn cut(report: &mut NodeReport, link: usize, peer: Option<u32>) {
    let links = known_mut(&mut report.corosync).and_then(|it| it.links.as_mut());
    let link = links.and_then(|links| links.get_mut(link));
    let peers = link.and_then(|link| link.peers.as_mut());
    for row in peers.into_iter().flatten() {
        if peer.is_none_or(|peer| peer == row.node_id) {
            row.connected = Some(false);
        }
    }
}

fn tie(report: &mut NodeReport) {
    let guest = known_mut(&mut report.guests).and_then(|it| it.here.first_mut());
    if let Some(config) = guest.and_then(|guest| guest.config.as_mut()) {
        config.passthrough = vec![Passthrough {
            slot: "hostpci0".to_owned(),
            mapping: None,
            device: Some("0000:01:00.0".to_owned()),
        }];
    }
}

/// Adds an HA service. All nodes read the same HA files.
fn service(situation: &Situation, on: u32, state: &ServiceState, report: &mut NodeReport) {
    if report.ha.known().is_some_and(|ha| ha.manager.is_none()) {
        report.ha = known(without_services(situation));
    }
    let Some(ha) = known_mut(&mut report.ha) else {
        return;
    };
    let service = HaService {
        node: Some(node_name(on)),
        state: Some(state.clone()),
        ..HaService::default()
    };
    let services = ha
        .manager
        .as_mut()
        .and_then(|it| it.service_status.as_mut());
    services
        .unwrap()
        .insert(format!("vm:{}", guest_of(on)), service);
    ha.lrm.get_mut(&node_name(on)).unwrap().state = Some(LrmState::Active);
}

fn without_services(situation: &Situation) -> Ha {
    let lrm = |id: u32| {
        let status = LrmStatus {
            mode: Some(LrmMode::Active),
            state: Some(LrmState::WaitForAgentLock),
            timestamp: Some(jiff::Timestamp::UNIX_EPOCH),
            ..LrmStatus::default()
        };
        (node_name(id), status)
    };
    Ha {
        lrm: (1..=situation.nodes).map(lrm).collect(),
        manager: Some(ManagerStatus {
            service_status: Some([].into()),
            node_status: (1..=situation.nodes)
                .map(|id| (node_name(id), facts::proxmox::ha::HaNodeState::Online))
                .collect(),
            ..ManagerStatus::default()
        }),
        config: HaConfig {
            datacenter: Some(Datacenter {
                shutdown_policy: situation.policy.clone(),
                ..Datacenter::default()
            }),
            ..HaConfig::default()
        },
        ..Ha::default()
    }
}

//! The facts from Proxmox VE: guests, HA, storages, Ceph, tasks and certificates.

use std::collections::BTreeMap;

use anyhow::Result;
use facts::parse;
use facts::proxmox::ceph::{
    Ceph, CephHealth, CephNetworks, Daemon, DaemonKind, DownOsd, HealthCheck, HealthStatus,
    HealthSummary, LocalCeph, MgrMap, Mon, MonMap, OsdMap, PgMap, PgState,
};
use facts::proxmox::certificate::Certificate;
use facts::proxmox::guests::{Guest, GuestKind, Guests};
use facts::proxmox::ha::{
    self, Ha, HaNodeState, HaService, LrmMode, LrmState, LrmStatus, ManagerStatus, ServiceState,
};
use facts::proxmox::ha_config::{HaResource, RequestedState};
use facts::proxmox::logins::{Login, Logins};
use facts::proxmox::storage::{Storage, StorageConfig, StorageKind, StorageSeen};
use facts::proxmox::tasks::{Backups, Tasks};
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use ipnet::IpNet;
use jiff::Timestamp;

use super::{Sources, node_name};
use crate::description::{Node, without_prefix};

const DAY_MS: i64 = 86_400_000;
const YEAR_MS: i64 = 365 * DAY_MS;
const PLACEMENT_GROUPS: u64 = 128;

impl Sources<'_> {
    pub(super) fn guests(&self) -> Result<Guests> {
        let mut guests = Guests::default();
        for guest in self.simulator.ha.guests_on(self.node) {
            let id = u32::try_from(guest.id)?;
            let kind = match guest.group.vm {
                true => GuestKind::Machine,
                false => GuestKind::Container,
            };
            // The processes of a container are visible on its node.
            let runs_qnetd = self.site.qnetd.as_deref() == Some(without_prefix(&guest.address));
            if runs_qnetd && guest.is_running && !guest.group.vm {
                guests.with_qnetd = Some(id);
            }

            guests.here.push(Guest {
                id,
                running: Some(guest.is_running),
                config: Some(parse::guests::config::parse(&kind, &guest.config()).value),
                kind,
            });
        }
        Ok(guests)
    }

    /// Returns the time of a file in the node's copy of `/etc/pve`, whose writer may have stopped.
    fn written(&self, stopped_ms: Option<u64>) -> Option<Timestamp> {
        let clock = &self.simulator.clock;
        let own = self.simulator.ha.lrms.get(&self.node)?;
        let last_ms = stopped_ms.into_iter().chain(own.alone_since_ms).min();
        Some(clock.timestamp(last_ms.unwrap_or(clock.now_ms).cast_signed()))
    }

    pub(super) fn ha(&self) -> Result<Ha> {
        let now = self.simulator.clock.now();
        let mut ha = Ha::default();
        ha.config.datacenter = Some(self.simulator.files.datacenter.clone());
        for (node, lrm) in &self.simulator.ha.lrms {
            let timestamp = self.written(lrm.stopped_ms);
            let status = LrmStatus {
                mode: Some(LrmMode::Active),
                state: Some(match lrm.says_active {
                    true => LrmState::Active,
                    false => LrmState::WaitForAgentLock,
                }),
                timestamp,
                is_old: ha::is_old(timestamp, now),
            };
            ha.lrm.insert(node_name(*node)?, status);
        }

        let (mut resources, mut services) = (Vec::new(), BTreeMap::new());
        for guest in self.simulator.ha.guests().filter(|guest| guest.group.ha) {
            let id = format!("{}:{}", if guest.group.vm { "vm" } else { "ct" }, guest.id);
            let (requested, state) = match guest.group.stopped {
                true => (RequestedState::Stopped, ServiceState::Stopped),
                false => (RequestedState::Started, ServiceState::Started),
            };
            let service = HaService {
                maintenance_node: None,
                node: Some(node_name(guest.node)?),
                state: Some(state),
                running: Some(!guest.group.stopped),
                target: None,
            };
            services.insert(id.clone(), service);
            resources.push(HaResource {
                id,
                group: None,
                state: Some(requested),
                unknown: Vec::new(),
            });
        }
        if !resources.is_empty() {
            resources.sort_by(|one, other| one.id.cmp(&other.id));
            ha.config.resources = Some(resources);
            ha.manager = Some(self.manager_status(services)?);
        }
        Ok(ha)
    }

    fn manager_status(&self, services: BTreeMap<String, HaService>) -> Result<ManagerStatus> {
        let simulator = self.simulator;
        let mut node_status = BTreeMap::new();
        for node in self.site.nodes() {
            // Without quorum, the node still has the status from before.
            let state = match simulator.is_quorate(node) || !simulator.is_quorate(self.node) {
                true => HaNodeState::Online,
                false => HaNodeState::Unknown,
            };
            node_status.insert(node_name(node)?, state);
        }

        let timestamp = self.written(None);
        Ok(ManagerStatus {
            master_node: Some(node_name(simulator.ha.master)?),
            timestamp,
            is_old: ha::is_old(timestamp, simulator.clock.now()),
            node_status,
            service_status: Some(services),
            disarm: None,
        })
    }

    pub(super) fn storage(&self) -> Result<Storage> {
        let (mut seen, mut inactive) = (Vec::new(), Vec::new());
        for (node, lrm) in &self.simulator.ha.lrms {
            for storage in &self.simulator.files.storages {
                if self.is_active(storage, *node)? {
                    seen.push(StorageSeen {
                        node: node_name(*node)?,
                        storage: storage.id.clone(),
                        at: self.written(lrm.alone_since_ms),
                    });
                } else if *node == self.node {
                    inactive.push(storage.id.clone());
                }
            }
        }

        Ok(Storage {
            configured: Some(self.simulator.files.storages.clone()),
            seen: Some(seen),
            inactive: Some(inactive),
            replication: Some(Vec::new()),
            iscsi_portals: Vec::new(),
            local_ceph: self.local_ceph()?.map(Box::new),
        })
    }

    fn is_active(&self, storage: &StorageConfig, node: Node) -> Result<bool> {
        if storage.kind == StorageKind::Rbd {
            return Ok(self.ceph_quorum(node)?.is_some());
        }
        let Some(server) = &storage.server else {
            return Ok(true);
        };
        Ok(self.simulator.paths.noticed_bytes(node, server.parse()?) != Some(0))
    }

    fn local_ceph(&self) -> Result<Option<LocalCeph>> {
        let Some(networks) = self.ceph_networks()? else {
            return Ok(None);
        };
        let mut running = BTreeMap::new();
        for daemon in ceph_daemons(self.node) {
            running.insert(daemon.kind, vec![daemon.id]);
        }
        Ok(Some(LocalCeph {
            running,
            lacks_conf: false,
            networks,
        }))
    }

    fn ceph_networks(&self) -> Result<Option<CephNetworks>> {
        let Some(pattern) = &self.site.ceph else {
            return Ok(None);
        };
        let own = self.address(pattern, self.node)?;
        let network = IpNet::new(own, if own.is_ipv4() { 24 } else { 64 })?;
        Ok(Some(CephNetworks {
            public: vec![network.trunc()],
            cluster: Vec::new(),
        }))
    }

    /// Returns the nodes whose Ceph daemons `node` reaches, if their monitors are a majority.
    fn ceph_quorum(&self, node: Node) -> Result<Option<Vec<Node>>> {
        let Some(pattern) = &self.site.ceph else {
            return Ok(None);
        };
        let mut reached = Vec::new();
        for other in self.site.nodes() {
            let address = self.address(pattern, other)?;
            if self.simulator.paths.noticed_bytes(node, address) != Some(0) {
                reached.push(other);
            }
        }
        Ok((reached.len() > self.site.nodes / 2).then_some(reached))
    }

    pub(super) fn ceph(&self) -> Result<Reading<Ceph>> {
        if self.site.ceph.is_none() {
            return Ok(Reading::Absent);
        }
        let Some(up) = self.ceph_quorum(self.node)? else {
            let error = ReadError::timeout("Ceph's monitors do not answer");
            return Ok(Reading::Failed(error));
        };

        let mut osds_down = Vec::new();
        for node in self.site.nodes().filter(|node| !up.contains(node)) {
            let id = u32::try_from(node.0 - 1)?;
            osds_down.push(DownOsd { id, is_out: false });
        }
        let state_name = match osds_down.is_empty() {
            true => "active+clean",
            false => "active+undersized+degraded",
        };
        let monitors = self.site.nodes().map(|node| Mon {
            name: node.to_string(),
        });
        Ok(self.known(Ceph {
            quorum_names: Some(up.iter().map(Node::to_string).collect()),
            monmap: Some(MonMap {
                mons: Some(monitors.collect()),
            }),
            health: Some(ceph_health(osds_down.len())),
            osdmap: Some(OsdMap {
                num_osds: Some(self.site.nodes as u64),
                num_up_osds: Some(up.len() as u64),
            }),
            pgmap: Some(PgMap {
                num_pgs: Some(PLACEMENT_GROUPS),
                pgs_by_state: vec![PgState {
                    state_name: state_name.to_owned(),
                    count: PLACEMENT_GROUPS,
                }],
            }),
            fsmap: Some(facts::proxmox::ceph::FsMap {
                by_rank: Some(Vec::new()),
                standbys: 0,
            }),
            mgrmap: Some(MgrMap {
                available: Some(true),
            }),
            daemons: Some(self.site.nodes().flat_map(ceph_daemons).collect()),
            networks: self.ceph_networks()?,
            osds_down: Some(osds_down),
            slow_heartbeats: Some(Vec::new()),
            pools: Some(vec![facts::proxmox::ceph::Pool {
                pool_name: "rbd".to_owned(),
                min_size: 2,
            }]),
        }))
    }

    /// A site with a backup server backs up each guest every night.
    pub(super) fn tasks(&self) -> Result<Tasks> {
        let mut backups = Backups::default();
        if self.site.storages.values().any(|storage| storage.backup) {
            let clock = &self.simulator.clock;
            let day_ms = clock.now_ms.cast_signed() / DAY_MS * DAY_MS;
            for guest in self.simulator.ha.guests_on(self.node) {
                let last_night = clock.timestamp(day_ms - DAY_MS / 4);
                backups
                    .newest_of_guest
                    .insert(u32::try_from(guest.id)?, last_night);
            }
        }
        Ok(Tasks {
            backups: Some(backups),
            ..Tasks::default()
        })
    }

    /// No event breaks ssh itself, so each login works as if a verdict had just asked.
    pub(super) fn logins(&self) -> Result<Logins> {
        self.peers()
            .map(|peer| Ok((node_name(peer)?, Login::Works)))
            .collect()
    }

    pub(super) fn certificates(&self) -> Vec<Certificate> {
        let clock = &self.simulator.clock;
        let authority = Certificate {
            name: "pve-root-ca.pem".to_owned(),
            subject: Some("O=PVE Cluster Manager CA,CN=Proxmox Virtual Environment".to_owned()),
            unit: None,
            expires: Some(clock.timestamp(9 * YEAR_MS)),
        };
        let own = Certificate {
            name: "pve-ssl.pem".to_owned(),
            subject: Some(format!("CN={},OU=PVE Cluster Node", self.node)),
            unit: Some("PVE Cluster Node".to_owned()),
            expires: Some(clock.timestamp(YEAR_MS)),
        };
        vec![authority, own]
    }
}

/// Each node has one monitor, one manager and one OSD.
fn ceph_daemons(node: Node) -> [Daemon; 3] {
    let ids = [
        (DaemonKind::Mon, node.to_string()),
        (DaemonKind::Mgr, node.to_string()),
        (DaemonKind::Osd, (node.0 - 1).to_string()),
    ];
    ids.map(|(kind, id)| Daemon {
        kind,
        id,
        host: node.to_string(),
    })
}

fn ceph_health(nodes_down: usize) -> CephHealth {
    let mut health = CephHealth {
        status: Some(HealthStatus::Ok),
        checks: BTreeMap::new(),
    };
    if nodes_down == 0 {
        return health;
    }

    health.status = Some(HealthStatus::Warn);
    for (name, daemons) in [("MON_DOWN", "mons"), ("OSD_DOWN", "osds")] {
        let check = HealthCheck {
            severity: HealthStatus::Warn,
            summary: HealthSummary {
                count: None,
                message: format!("{nodes_down} {daemons} down"),
            },
            muted: false,
        };
        health.checks.insert(name.to_owned(), check);
    }
    health
}

//! The status of the HA managers: each node's `lrm_status` and the cluster's `manager_status`.
//!
//! Without quorum these files are not updated, but reading them still succeeds. Check their
//! timestamps.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::name::NodeName;
use crate::proxmox::ha_config::HaConfig;
use crate::text::word::words;

/// The age in seconds of its status file at which Proxmox VE considers an HA manager dead
/// (`$timestamp_to_status` in PVE/API2/HA/Status.pm, pve-ha-manager 5.2.8).
const DEAD_AFTER_S: i64 = 30;

/// Whether a manager's status was stale when it was read. The timestamp itself is sent with a
/// delay, but a change of this flag is sent at once.
pub fn is_old(written: Option<Timestamp>, read_at: Timestamp) -> Option<bool> {
    Some(read_at.as_second() - written?.as_second() >= DEAD_AFTER_S)
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ha {
    /// The `lrm_status` of each node's local resource manager (LRM). A node is missing if its file
    /// is absent or unreadable; its watchdog state is then [`Armed::Unknown`].
    pub lrm: BTreeMap<NodeName, LrmStatus>,
    /// `/etc/pve/ha/manager_status`; `None` where HA was never used.
    pub manager: Option<ManagerStatus>,
    pub config: HaConfig,
    /// Commands that no master has processed yet: `migrate vm:100 pve2`, `disarm-ha freeze`. The
    /// master polls every 10 s.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<String>,
}

impl Ha {
    /// Whether the node's local resource manager (LRM) holds a watchdog, which resets the node when
    /// it loses quorum. Based on the LRM's last status.
    pub fn armed(&self, node: &NodeName) -> Armed {
        let Some(lrm) = self.lrm.get(node) else {
            return Armed::Unknown;
        };

        // Counting the services is slow in a large cluster, and matters only in maintenance.
        let armed = lrm.armed(None);
        if armed != Armed::Unknown {
            return armed;
        }

        let services = self
            .manager
            .as_ref()
            .and_then(|manager| manager.active_services(node));
        match lrm.armed(services) {
            // The LRM wrote its status while releasing its watchdog. The cluster's manager reports
            // `disarmed` only after all LRMs have released theirs.
            Armed::Unknown if lrm.mode == Some(LrmMode::Disarm) && self.is_disarmed() => Armed::No,
            armed => armed,
        }
    }

    /// Whether the node's LRM was asked to stop, and all its services are frozen. It then releases
    /// its watchdog and exits, but its last status still says `active`.
    pub fn is_frozen_for_lrm_stop(&self, node: &NodeName) -> bool {
        let (Some(lrm), Some(manager)) = (self.lrm.get(node), &self.manager) else {
            return false;
        };

        lrm.mode == Some(LrmMode::Restart)
            && lrm.state == Some(LrmState::Active)
            && manager.active_services(node) == Some(0)
    }

    /// Whether HA manages any service.
    pub fn has_services(&self) -> bool {
        self.services().next().is_some()
    }

    /// Returns all HA services with their ids, such as `vm:100` or `ct:101`.
    pub fn services(&self) -> impl Iterator<Item = (&String, &HaService)> {
        let managers = self.manager.iter();
        managers
            .filter_map(|manager| manager.service_status.as_ref())
            .flatten()
    }

    pub fn service(&self, id: &str) -> Option<&HaService> {
        self.manager.as_ref()?.service_status.as_ref()?.get(id)
    }

    /// Returns the nodes that the manager knows, in whatever state.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        self.manager
            .iter()
            .flat_map(|manager| manager.node_status.keys())
    }

    pub fn node_state(&self, node: &NodeName) -> Option<&HaNodeState> {
        self.manager.as_ref()?.node_status.get(node)
    }

    /// Returns the node that last wrote the manager's status.
    pub fn master(&self) -> Option<&NodeName> {
        self.manager.as_ref()?.master_node.as_ref()
    }

    /// Whether the cluster has a live master. `None` if unknown.
    pub fn has_master(&self) -> Option<bool> {
        Some(!self.manager.as_ref()?.is_old?)
    }

    /// Whether the manager reports that no node of the cluster would reset itself.
    pub fn is_disarmed(&self) -> bool {
        self.fencing_state() == Some(&FencingState::Disarmed)
    }

    /// Whether the LRMs are releasing their watchdogs. Services are already frozen.
    pub fn is_disarming(&self) -> bool {
        self.fencing_state() == Some(&FencingState::Disarming)
    }

    pub fn fencing_state(&self) -> Option<&FencingState> {
        self.manager.as_ref()?.disarm.as_ref()?.state.as_ref()
    }
}

/// Would a node reset itself when it loses quorum?
#[must_use]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Armed {
    Yes,
    No,
    /// Not known, which has to be treated as armed.
    Unknown,
}

/// The status of one node's local resource manager: `/etc/pve/nodes/NODE/lrm_status`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LrmStatus {
    pub mode: Option<LrmMode>,
    pub state: Option<LrmState>,
    /// The time of writing. Updated about every 10 s while the node is quorate.
    pub timestamp: Option<Timestamp>,
    /// Whether the status was stale when it was read; see [`is_old`]. `None` if the time of reading
    /// is unknown, as for a saved copy of a node's files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_old: Option<bool>,
}

impl LrmStatus {
    /// Whether the LRM held its watchdog when it wrote this status. The caller must check the age.
    ///
    /// The LRM holds the watchdog exactly as long as its lock (`work` in PVE/HA/LRM.pm,
    /// pve-ha-manager 5.2.8), so the state decides. A mode (`shutdown`, `restart`) only states an
    /// intent. In mode `disarm`, an active LRM may or may not have released the watchdog yet. In
    /// maintenance it holds both until the last active service has left. `active_services` is this
    /// node's count, or `None` if unknown.
    pub fn armed(&self, active_services: Option<usize>) -> Armed {
        let in_maintenance =
            self.mode == Some(LrmMode::Maintenance) || self.state == Some(LrmState::Maintenance);
        match &self.state {
            Some(LrmState::Active) if self.mode == Some(LrmMode::Disarm) => Armed::Unknown,
            Some(LrmState::Active | LrmState::LostAgentLock) => Armed::Yes,
            Some(LrmState::WaitForAgentLock | LrmState::Maintenance) if in_maintenance => {
                match active_services {
                    Some(0) => Armed::No,
                    Some(_) => Armed::Yes,
                    None => Armed::Unknown,
                }
            }
            Some(LrmState::WaitForAgentLock) => Armed::No,
            Some(LrmState::Maintenance | LrmState::Other(_)) | None => Armed::Unknown,
        }
    }
}

/// The cluster-wide HA status that the master writes to `/etc/pve/ha/manager_status`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagerStatus {
    pub master_node: Option<NodeName>,
    pub timestamp: Option<Timestamp>,
    /// Whether the status was stale when it was read; see [`is_old`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_old: Option<bool>,
    pub node_status: BTreeMap<NodeName, HaNodeState>,
    /// The HA services by id, such as `vm:100`. `None` if the file has none, or none that can be
    /// read.
    pub service_status: Option<BTreeMap<String, HaService>>,
    /// Set while HA fencing is being turned off, or is off, in the whole cluster. Exists since HA
    /// manager 5.2.
    pub disarm: Option<Disarm>,
}

impl ManagerStatus {
    /// Counts the services that keep the node's LRM active, or returns `None` if unknown. Like the
    /// LRM, it skips services that are stopped, frozen or in error. A service with an unreadable
    /// state counts as active, and one with an unreadable node counts on every node.
    ///
    /// `count_active_services` in PVE/HA/Tools.pm (pve-ha-manager 5.2.8) also counts a service at
    /// the target of its migration, and skips `request_start`. A verdict refuses during a migration
    /// anyway, and `request_start` ends within one round.
    pub fn active_services(&self, node: &NodeName) -> Option<usize> {
        let services = self.service_status.as_ref()?.values();
        let active = services.filter(|service| {
            let here = service.node.as_ref().is_none_or(|at| at == node);
            let idle = matches!(
                service.state,
                Some(ServiceState::Stopped | ServiceState::Freeze | ServiceState::Error)
            );
            here && !idle
        });
        Some(active.count())
    }
}

/// The state of turning off HA fencing cluster-wide: `{"mode": "freeze", "state": "disarmed"}`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disarm {
    /// How services are treated while disarmed: `freeze` or `ignore`.
    pub mode: Option<String>,
    pub state: Option<FencingState>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HaService {
    pub node: Option<NodeName>,
    pub state: Option<ServiceState>,
    pub running: Option<bool>,
    /// The target of a migration or relocation.
    pub target: Option<NodeName>,
    /// The node that the service left for a maintenance, until it returns there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance_node: Option<NodeName>,
}

words! {
    pub enum LrmMode {
        Active = "active",
        Restart = "restart",
        Shutdown = "shutdown",
        Maintenance = "maintenance",
        Disarm = "disarm",
    }
}

words! {
    pub enum LrmState {
        Active = "active",
        WaitForAgentLock = "wait_for_agent_lock",
        LostAgentLock = "lost_agent_lock",
        /// The node is in maintenance. Its LRM holds lock and watchdog until the last active
        /// service has left.
        Maintenance = "maintenance",
    }
}

words! {
    pub enum FencingState {
        Armed = "armed",
        /// No master is active.
        Standby = "standby",
        Disarming = "disarming",
        Disarmed = "disarmed",
    }
}

words! {
    /// A node's state according to the HA cluster resource manager (CRM).
    pub enum HaNodeState {
        Online = "online",
        Maintenance = "maintenance",
        /// Gone from the membership, not yet fenced.
        Unknown = "unknown",
        Fence = "fence",
        Gone = "gone",
    }
}

words! {
    /// The state of an HA service, as the cluster resource manager (CRM) reports it.
    pub enum ServiceState {
        Started = "started",
        Stopped = "stopped",
        RequestStart = "request_start",
        RequestStartBalance = "request_start_balance",
        RequestStop = "request_stop",
        Migrate = "migrate",
        Relocate = "relocate",
        Freeze = "freeze",
        Fence = "fence",
        Recovery = "recovery",
        Error = "error",
    }
}

//! Ceph's status: health, monitors, OSDs, placement groups, and whether daemons are safe to stop.
//!
//! Except for [`LocalCeph`], these facts describe the Ceph cluster, not the node that queried it. A
//! part is `None` if no response contains it.

use std::collections::BTreeMap;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::name::NodeName;
use crate::text::word::words;

/// The output of `ceph` on one node, with Ceph's own field names. Unused fields are omitted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ceph {
    /// The monitors in the quorum.
    pub quorum_names: Option<Vec<String>>,
    /// All configured monitors.
    pub monmap: Option<MonMap>,
    pub health: Option<CephHealth>,
    pub osdmap: Option<OsdMap>,
    pub pgmap: Option<PgMap>,
    pub fsmap: Option<FsMap>,
    pub mgrmap: Option<MgrMap>,
    /// All daemons of the cluster with their hosts; `None` where no answer lists them.
    pub daemons: Option<Vec<Daemon>>,
    /// The networks configured in ceph.conf. `None` if that file was not read.
    pub networks: Option<CephNetworks>,
    /// The OSDs that should run and do not. One that an operator has taken out is not listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub osds_down: Option<Vec<DownOsd>>,
    /// The slowest of the heartbeats that Ceph warns of. Empty if the warning is muted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slow_heartbeats: Option<Vec<SlowHeartbeat>>,
    /// `None` also if there are no pools.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pools: Option<Vec<Pool>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pool {
    pub pool_name: String,
    /// The number of copies below which the pool stops.
    pub min_size: u32,
}

impl Ceph {
    /// Fills each field that is `None` with the value from `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            quorum_names: self.quorum_names.or(other.quorum_names),
            monmap: self.monmap.or(other.monmap),
            health: self.health.or(other.health),
            osdmap: self.osdmap.or(other.osdmap),
            pgmap: self.pgmap.or(other.pgmap),
            fsmap: self.fsmap.or(other.fsmap),
            mgrmap: self.mgrmap.or(other.mgrmap),
            daemons: self.daemons.or(other.daemons),
            networks: self.networks.or(other.networks),
            osds_down: self.osds_down.or(other.osds_down),
            slow_heartbeats: self.slow_heartbeats.or(other.slow_heartbeats),
            pools: self.pools.or(other.pools),
        }
    }

    /// Returns the monitors that are not in the quorum.
    pub fn monitors_down(&self) -> Option<Vec<String>> {
        let quorum = self.quorum_names.as_ref()?;
        let all = self.monmap.as_ref()?.mons.as_ref()?.iter();
        let down = all.filter(|mon| !quorum.contains(&mon.name));
        Some(down.map(|mon| mon.name.clone()).collect())
    }

    /// Returns the number of placement groups that lack the OSDs to serve I/O. Those that are only
    /// peering, or unknown to a new manager, do not count. A group whose OSDs are all down has none
    /// to report it, and keeps its last state: `stale+active+clean`.
    pub fn blocked_pgs(&self) -> Option<u64> {
        let mut blocked = 0_u64;
        for group in &self.pgmap.as_ref()?.pgs_by_state {
            let mut states = group.state_name.split('+');
            if states.any(|state| matches!(state, "peered" | "down" | "incomplete" | "stale")) {
                blocked = blocked.saturating_add(group.count);
            }
        }
        Some(blocked)
    }

    /// Counts the placement groups that are not `active+clean`. One that is being scrubbed is clean.
    pub fn unclean_pgs(&self) -> Option<u64> {
        let pgs = self.pgmap.as_ref()?;
        let mut unclean = pgs.num_pgs?;
        for group in &pgs.pgs_by_state {
            if group.state_name.starts_with("active+clean") {
                unclean = unclean.saturating_sub(group.count);
            }
        }
        Some(unclean)
    }

    /// Returns the cluster-wide flags that Ceph warns of, such as `noout`.
    pub fn flags(&self) -> Vec<&str> {
        let checks = self.health.as_ref().map(|health| &health.checks);
        let flags = checks.and_then(|checks| checks.get("OSDMAP_FLAGS")?.flags());
        flags.unwrap_or_default()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DownOsd {
    pub id: u32,
    /// Whether Ceph has given up waiting and moves its data elsewhere. Ceph's health then no longer
    /// mentions the OSD.
    pub is_out: bool,
}

/// Two OSDs whose heartbeats took more than a second on average, within the last 15 minutes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SlowHeartbeat {
    /// The OSDs, the lower id first.
    pub osds: [u32; 2],
    /// Whether this is on the cluster network, and not on the public one.
    pub is_back: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonMap {
    /// The configured monitors. `None` in the output of `ceph status`, which only counts them.
    pub mons: Option<Vec<Mon>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mon {
    pub name: String,
}

/// `ceph health detail`: the overall status and the checks behind it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CephHealth {
    /// The overall health. `None` means unknown and must never be treated as `HEALTH_OK`.
    pub status: Option<HealthStatus>,
    /// The failing checks, such as `MON_DOWN` or `OSD_NEARFULL`.
    #[serde(default)]
    pub checks: BTreeMap<String, HealthCheck>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    pub severity: HealthStatus,
    pub summary: HealthSummary,
    /// Whether an operator muted the check.
    #[serde(default)]
    pub muted: bool,
}

impl HealthCheck {
    /// Returns the flags in a summary such as `noout,norebalance flag(s) set` (src/osd/OSDMap.cc,
    /// Ceph 19.2.9).
    pub fn flags(&self) -> Option<Vec<&str>> {
        let flags = self.summary.message.strip_suffix(" flag(s) set")?;
        Some(flags.split(',').collect())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthSummary {
    pub message: String,
    /// How many daemons, pools or objects the check is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<i64>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OsdMap {
    pub num_osds: Option<u64>,
    pub num_up_osds: Option<u64>,
}

/// The number of Ceph placement groups, in total and by state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PgMap {
    pub num_pgs: Option<u64>,
    #[serde(default)]
    pub pgs_by_state: Vec<PgState>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PgState {
    /// The state of the placement groups, such as `active+clean` or `active+undersized+degraded`.
    pub state_name: String,
    pub count: u64,
}

/// The metadata servers (MDS) of all CephFS file systems.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FsMap {
    /// The MDS that serve a file system, or follow one that does. Empty without CephFS.
    pub by_rank: Option<Vec<RankedMds>>,
    /// The number of standby metadata servers. Old Ceph releases omit the key when it is zero.
    #[serde(default, rename = "up:standby")]
    pub standbys: u64,
}

impl FsMap {
    /// The number of MDS that run, standbys included.
    pub fn num_daemons(&self) -> Option<u64> {
        let ranked = u64::try_from(self.by_rank.as_ref()?.len()).ok()?;
        ranked.checked_add(self.standbys)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RankedMds {
    pub name: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MgrMap {
    /// Whether a manager is active.
    pub available: Option<bool>,
}

/// A daemon that the monitors know. Monitors and OSDs are listed once they have run; MDS and
/// managers only while they run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Daemon {
    pub kind: DaemonKind,
    /// The daemon's id without its kind: `3` for osd.3, `pve-01` for mon.pve-01.
    pub id: String,
    /// The kernel host name where the daemon last ran. On Proxmox VE this is the node name.
    pub host: String,
}

impl Daemon {
    /// Whether the daemon runs on this node. Ceph uses the kernel's host name, which can include the
    /// domain.
    pub fn is_on(&self, node: &NodeName) -> bool {
        let short_host = self.host.split('.').next().unwrap_or_default();
        self.host.eq_ignore_ascii_case(node.as_str())
            || short_host.eq_ignore_ascii_case(node.as_str())
    }
}

/// The networks that the daemons use, from ceph.conf.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CephNetworks {
    /// `public_network`: used by monitors and clients.
    pub public: Vec<IpNet>,
    /// `cluster_network`: used between OSDs. If empty, they use the public network or one that only
    /// the monitors know.
    pub cluster: Vec<IpNet>,
}

/// What a node knows about its own monitor and OSDs without asking Ceph, which notices a stopped
/// daemon only seconds later.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalCeph {
    /// The ids of the daemons that systemd runs. A kind is left out if that cannot be told.
    pub running: BTreeMap<DaemonKind, Vec<String>>,
    /// Whether `/etc/ceph/ceph.conf` is known to be missing.
    pub lacks_conf: bool,
    /// The networks that an OSD looks for when it starts.
    pub networks: CephNetworks,
}

impl LocalCeph {
    /// Whether this daemon of the node is known not to run.
    pub fn is_stopped(&self, daemon: &Daemon) -> bool {
        let running = self.running.get(&daemon.kind);
        running.is_some_and(|ids| !ids.contains(&daemon.id))
    }

    /// Whether at least one daemon of this kind is known to run on the node.
    pub fn runs(&self, kind: &DaemonKind) -> bool {
        self.running.get(kind).is_some_and(|ids| !ids.is_empty())
    }
}

/// Ceph's answer to `ok-to-stop`, valid at the time of the query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OkToStop {
    pub what: DaemonKind,
    /// The daemons that the answer names.
    pub ids: Vec<String>,
    /// Whether the daemons are safe to stop. `None` if Ceph could not decide or contradicted
    /// itself. Ceph says yes even for monitors that do not exist.
    pub ok: Option<bool>,
    /// Ceph's message.
    pub text: String,
    /// The ids of the placement groups that are or would become inactive.
    pub inactive_pgs: Vec<String>,
}

words! {
    pub enum HealthStatus {
        Ok = "HEALTH_OK",
        Warn = "HEALTH_WARN",
        Err = "HEALTH_ERR",
    }
}

words! {
    pub enum DaemonKind { Osd = "osd", Mon = "mon", Mds = "mds", Mgr = "mgr" }
}

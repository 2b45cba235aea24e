//! What ceph says of itself: health, monitors, OSDs, placement groups, and whether daemons may be stopped.
//!
//! These are facts of the ceph cluster, not of one node; the node is only the one that asked. A part is `None` where no
//! answer speaks of it.

use std::collections::BTreeMap;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::word::words;

/// What `ceph` answers on one node, under the names that it uses itself; what nothing reads is left out.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ceph {
    /// The monitors in the quorum.
    pub quorum_names: Option<Vec<String>>,
    /// All monitors that there should be.
    pub monmap: Option<MonMap>,
    pub health: Option<CephHealth>,
    pub osdmap: Option<OsdMap>,
    pub pgmap: Option<PgMap>,
    pub fsmap: Option<FsMap>,
    pub mgrmap: Option<MgrMap>,
    /// All daemons of the cluster with their hosts; `None` where no answer lists them.
    pub daemons: Option<Vec<Daemon>>,
    /// `None` where no ceph.conf was read.
    pub networks: Option<CephNetworks>,
}

impl Ceph {
    /// Fills the parts that this answer lacks from another one.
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
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonMap {
    /// `None` in `ceph status`, which only counts them.
    pub mons: Option<Vec<Mon>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mon {
    pub name: String,
}

/// `ceph health detail`: one word, and what it stands on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CephHealth {
    /// `None` is never to be taken for `HEALTH_OK`.
    pub status: Option<HealthStatus>,
    /// What Ceph complains of: `MON_DOWN`, `OSD_NEARFULL`.
    #[serde(default)]
    pub checks: BTreeMap<String, HealthCheck>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    pub severity: HealthStatus,
    pub summary: HealthSummary,
    /// Somebody does not want to hear of it.
    #[serde(default)]
    pub muted: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthSummary {
    pub message: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OsdMap {
    pub num_osds: Option<u64>,
    pub num_up_osds: Option<u64>,
}

/// The placement groups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PgMap {
    pub num_pgs: Option<u64>,
    #[serde(default)]
    pub pgs_by_state: Vec<PgState>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PgState {
    /// `active+clean`, `active+undersized+degraded`
    pub state_name: String,
    pub count: u64,
}

/// The metadata servers (MDS) of all CephFS file systems.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FsMap {
    /// Those that serve a file system, or follow one that does. Empty without CephFS.
    pub by_rank: Option<Vec<RankedMds>>,
    /// Old releases omit it when it is zero.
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

/// A daemon that the monitors know. Monitors and OSDs are listed once they have run; MDS and managers only while they run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Daemon {
    pub kind: DaemonKind,
    /// `3` of osd.3, `pve-01` of mon.pve-01.
    pub id: String,
    /// The name of the host's kernel, where it ran last: on Proxmox VE that of the node.
    pub host: String,
}

/// Over which networks the daemons speak, as ceph.conf names them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CephNetworks {
    /// `public_network`: monitors, and everybody who reads and writes data.
    pub public: Vec<IpNet>,
    /// `cluster_network`: OSDs among each other. Empty: the public one, or one that only the monitors know of.
    pub cluster: Vec<IpNet>,
}

/// Ceph's answer to "may these daemons be stopped?", as of the moment it was asked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OkToStop {
    pub what: DaemonKind,
    /// The daemons that the answer names.
    pub ids: Vec<String>,
    /// `None`: ceph could not say, or contradicts itself. It says yes even for monitors that it does not know.
    pub ok: Option<bool>,
    /// Ceph's own words.
    pub text: String,
    /// Placement groups that would become inactive, or are: by id.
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

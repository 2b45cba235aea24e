//! Ceph's state, as the nodes with the newest readings report it.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use facts::proxmox::ceph::{Ceph, Daemon, DaemonKind, HealthCheck, HealthStatus};
use facts::proxmox::storage::{StorageConfig, StorageKind};
use facts::report::read_error::ReadErrorKind;
use facts::report::{Facts as _, Family};

use super::World;
use super::ha::pmxcfs_failure;
use crate::cluster::{FreshNode, witness};
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::topology::Need;

/// Health checks that often last for months and cost no redundancy
/// (doc/rados/operations/health-checks.rst in Ceph 19.2.9). They include all that Proxmox VE
/// ignores in its own rolling restart (`%BENIGN_HEALTH_CHECKS` in PVE/Ceph/Services.pm,
/// pve-manager 9.3.1). It ignores them at any severity, and we only while they are warnings.
const USUAL: &[&str] = &[
    "BLUEFS_SPILLOVER",
    "BLUESTORE_BLUEFS_OVERSIZED",
    "BLUESTORE_DISK_SIZE_MISMATCH",
    "BLUESTORE_NO_PER_PG_OMAP",
    "BLUESTORE_NO_PER_POOL_OMAP",
    "BLUESTORE_SLOW_OP_ALERT",
    "LARGE_OMAP_OBJECTS",
    "MON_CLOCK_SKEW",
    "MON_MSGR2_NOT_ENABLED",
    "OSD_UPGRADE_FINISHED",
    "PG_NOT_DEEP_SCRUBBED",
    "PG_NOT_SCRUBBED",
    "POOL_APP_NOT_ENABLED",
    "POOL_TOO_FEW_PGS",
    "POOL_TOO_MANY_PGS",
    "RECENT_CRASH",
    "RECENT_MGR_MODULE_CRASH",
    "TELEMETRY_CHANGED",
    "TOO_FEW_PGS",
];

/// The checks about weak cephx keys. Each cluster that is upgraded to Ceph 19.2.6 or 20.2.4 raises
/// some, two of them as errors, until its keys are replaced. They cost no availability.
const WEAK_KEYS_PREFIX: &str = "AUTH_INSECURE_";

/// Flags that are set before a maintenance, or that only pause background work. They are those of
/// `%BENIGN_OSDMAP_FLAGS` in the same file that Ceph warns of, and `norebalance`, which many admins
/// set together with `noout`.
const USUAL_FLAGS: &[&str] = &[
    "noout",
    "norebalance",
    "noscrub",
    "nodeep-scrub",
    "nosnaptrim",
    "notieragent",
];

/// The time that Ceph's daemons get to return after a boot or a network outage.
pub const RETURNS_MS: u64 = 300_000;

/// Returns the Ceph faults that `read` extracts from the newest reports, each with the nodes that
/// report it. A fault that two nodes deny is left out.
pub fn faults<'a, T: Ord>(
    nodes: &'a [FreshNode<'_>],
    read: impl Fn(&Ceph) -> Option<Vec<T>>,
) -> BTreeMap<T, BTreeSet<&'a NodeName>> {
    let witnesses = witness::of_ceph(nodes, |ceph| read(ceph).is_some());

    let mut faults: BTreeMap<T, BTreeSet<&NodeName>> = BTreeMap::new();
    for node in &witnesses {
        for fault in node.ceph().and_then(&read).unwrap_or_default() {
            faults.entry(fault).or_default().insert(node.name());
        }
    }

    faults.retain(|_, by| witness::is_fault(by.len(), witnesses.len().saturating_sub(by.len())));
    faults
}

/// Returns the ids of the OSDs that are down.
pub fn osds_down(ceph: &Ceph) -> Option<Vec<u32>> {
    Some(ceph.osds_down.as_ref()?.iter().map(|osd| osd.id).collect())
}

/// Counts the OSDs that are not up. Unlike [`osds_down`], this includes those that were taken out.
pub fn count_osds_not_up(ceph: &Ceph) -> Option<u64> {
    let map = ceph.osdmap.as_ref()?;
    Some(map.num_osds?.saturating_sub(map.num_up_osds?))
}

pub fn is_in_quorum(ceph: &Ceph, monitor: &str) -> Option<bool> {
    Some(
        ceph.quorum_names
            .as_ref()?
            .iter()
            .any(|name| name == monitor),
    )
}

/// Whether Ceph timed out on a node that has a storage on it. A ceph.conf alone can be left over.
pub fn waits_for_ceph(node: &FreshNode<'_>) -> bool {
    let error = node.read_error(Family::Ceph);
    if error.is_none_or(|error| error.kind != ReadErrorKind::Timeout) {
        return false;
    }

    // ceph.conf and the key are in /etc/pve.
    if pmxcfs_failure(node).is_some() {
        return false;
    }

    storages(node).next().is_some()
}

/// Whether a storage is on the cluster's own Ceph.
fn is_on_own_ceph(storage: &StorageConfig) -> bool {
    matches!(storage.kind, StorageKind::Rbd | StorageKind::Cephfs)
        && storage.server.is_none()
        && !storage.disabled
}

/// Returns the ids of the node's storages on the cluster's own Ceph.
pub(crate) fn storages<'a>(node: &'a FreshNode<'_>) -> impl Iterator<Item = &'a String> {
    let own = node.known_storages().iter().filter(|it| is_on_own_ceph(it));
    own.map(|storage| &storage.id)
}

/// Whether a raised health check is muted, or usual and harmless.
pub fn is_usual(name: &str, check: &HealthCheck) -> bool {
    let has_usual_flags = name == "OSDMAP_FLAGS"
        && check
            .flags()
            .is_some_and(|flags| flags.iter().all(|flag| USUAL_FLAGS.contains(flag)));
    check.muted
        || name.starts_with(WEAK_KEYS_PREFIX)
        || (check.severity == HealthStatus::Warn && (has_usual_flags || USUAL.contains(&name)))
}

/// Returns the daemons that a `witness` lists for the node `name`.
pub fn daemons_on<'a>(witness: &'a FreshNode<'_>, name: &NodeName) -> Vec<&'a Daemon> {
    let daemons = witness.ceph().and_then(|ceph| ceph.daemons.as_ref());
    let daemons = daemons.into_iter().flatten();
    daemons.filter(|daemon| daemon.is_on(name)).collect()
}

pub(crate) fn daemon_element(kind: &DaemonKind, id: &str) -> Element {
    Element::Ceph(format!("{kind}.{id}"))
}

/// Returns the host's need for this Ceph network, so that a fault of the node or the network
/// explains the failure of its daemons. A host outside the cluster stands for itself.
pub fn need_of_host(host: &Element, network: Purpose) -> Element {
    match host {
        Element::Node(node) => Element::Need(node.clone(), network),
        other => other.clone(),
    }
}

impl World<'_> {
    /// Returns the node of a daemon, by the first of these witnesses that lists the daemons. For one
    /// outside the cluster it returns its host or its own name.
    pub fn ceph_host(
        &self,
        witnesses: &BTreeSet<&NodeName>,
        kind: &DaemonKind,
        id: &str,
    ) -> Element {
        let daemons = witnesses
            .iter()
            .find_map(|name| self.node(name)?.ceph()?.daemons.as_ref());
        let mut daemons = daemons.into_iter().flatten();
        let Some(daemon) = daemons.find(|daemon| daemon.kind == *kind && daemon.id == id) else {
            return daemon_element(kind, id);
        };

        match self.cluster.nodes.keys().find(|node| daemon.is_on(node)) {
            Some(node) => Element::Node(node.clone()),
            None => Element::Ceph(format!("host {}", daemon.host)),
        }
    }

    /// Whether a node has booted, or got its quorum or a port of Ceph back, within `window_ms`. Ceph
    /// recovers more slowly than that outage's problem ends.
    pub fn has_returned_to_ceph(&self, name: &NodeName, window_ms: u64) -> bool {
        let (past, now) = (self.cluster.past(name), self.now);
        if past.boots.within(window_ms, now) > 0
            || now.is_within(past.regained_quorum_ms, window_ms)
        {
            return true;
        }

        for purpose in [Purpose::CephPublic, Purpose::CephCluster] {
            let need = self.graph.need(name, &purpose);
            for port in need.into_iter().flat_map(Need::ports) {
                if now.is_within(past.port(&port.name).got_carrier_ms, window_ms) {
                    return true;
                }
            }
        }
        false
    }
}

//! Ceph's state, as the nodes with the newest readings report it.

use std::collections::{BTreeMap, BTreeSet};

use facts::ceph::Ceph;
use facts::name::NodeName;
use facts::read_error::ReadErrorKind;
use facts::report::{Facts as _, Family};
use facts::storage::StorageKind;

use super::ha::pmxcfs_failure;
use crate::cluster::{FreshNode, witness};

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

/// Whether Ceph has stopped waiting for an OSD that is down.
pub fn is_marked_out(ceph: &Ceph, id: &str) -> bool {
    ceph.osds_down
        .iter()
        .flatten()
        .any(|osd| osd.is_out && id.parse() == Ok(osd.id))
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

    let storages = node
        .storage()
        .and_then(|storage| storage.configured.as_ref());
    storages.into_iter().flatten().any(|storage| {
        matches!(storage.kind, StorageKind::Rbd | StorageKind::Cephfs)
            && storage.server.is_none()
            && !storage.disabled
    })
}

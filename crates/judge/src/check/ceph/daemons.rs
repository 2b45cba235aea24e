//! Maps Ceph daemons to nodes. The monitors know this (`ceph node ls`), and every Ceph node reports
//! their list. The daemons of a silent node are therefore known too.

use std::collections::BTreeSet;

use crate::check::case::Case;
use crate::scene::{CephDaemons, CephQuestion};
use facts::name::NodeName;
use facts::proxmox::ceph::{Ceph, Daemon, DaemonKind, FsMap, Mon};
use facts::report::{Facts as _, Family};

/// The union of the daemon lists of all reporting nodes.
#[derive(Debug, Default)]
pub(super) struct DaemonList<'a> {
    daemons: Vec<&'a Daemon>,
    /// The number of nodes whose own list agrees with Ceph's maps, or 0 if any node's maps count a
    /// daemon that is in no list. The union is complete unless this is 0.
    pub(super) whole_lists: usize,
    /// The reason why the list is incomplete, from the first node by name that has a gap.
    pub(super) gap: Option<String>,
}

impl<'a> DaemonList<'a> {
    pub(super) fn from_case(case: &'a Case<'_>) -> Self {
        let mut listing = Self::default();
        for node in case.fresh_nodes {
            let Some(ceph) = node.ceph() else { continue };
            listing.daemons.extend(ceph.daemons.iter().flatten());

            let gap = if node.is_fully_read(Family::Ceph) {
                why_list_is_incomplete(ceph)
            } else {
                Some("a part of Ceph's state could not be read".to_owned())
            };
            match gap {
                None => listing.whole_lists += 1,
                Some(gap) if listing.gap.is_none() => {
                    listing.gap = Some(format!("{gap}, reports {}", node.name()));
                }
                Some(_) => {}
            }
        }

        if let Some(gap) = listing.why_union_is_incomplete(case) {
            listing.whole_lists = 0;
            listing.gap = Some(gap);
        }
        listing
    }

    /// The list of one node.
    pub(super) fn of(ceph: &'a Ceph) -> Self {
        Self {
            daemons: ceph.daemons.iter().flatten().collect(),
            ..Self::default()
        }
    }

    /// Explains why the union of all nodes' daemon lists is incomplete, if it is. Another node's
    /// maps can count more daemons, and a daemon on an unknown host could be on a target.
    fn why_union_is_incomplete(&self, case: &Case<'_>) -> Option<String> {
        let (mut osds, mut mds) = (0_u64, 0_u64);
        let mut monitors: Vec<&Mon> = Vec::new();
        for ceph in case.fresh_nodes.iter().filter_map(|node| node.ceph()) {
            osds = osds.max(count_osds(ceph).unwrap_or(0));
            mds = mds.max(count_mds(ceph).unwrap_or(0));
            monitors.extend(monitors_of(ceph).unwrap_or_default());
        }

        self.describe_unlisted_daemons(DaemonKind::Osd, osds, "OSDs")
            .or_else(|| self.describe_unlisted_monitor(monitors))
            .or_else(|| self.describe_unlisted_daemons(DaemonKind::Mds, mds, "MDS"))
            .or_else(|| self.describe_unplaced_daemon(case))
    }

    /// Returns an explanation if fewer daemons of a kind are listed than the `total` that exist.
    fn describe_unlisted_daemons(
        &self,
        kind: DaemonKind,
        total: u64,
        noun: &str,
    ) -> Option<String> {
        let listed = self.ids(kind).len();
        let is_few = u64::try_from(listed).is_ok_and(|listed| listed < total);
        is_few.then(|| format!("the monitors know the nodes of only {listed} of {total} {noun}"))
    }

    /// Returns an explanation if one of these monitors is not listed.
    fn describe_unlisted_monitor<'m>(
        &self,
        monitors: impl IntoIterator<Item = &'m Mon>,
    ) -> Option<String> {
        let listed = self.ids(DaemonKind::Mon);
        let unlisted = monitors
            .into_iter()
            .find(|mon| !listed.contains(mon.name.as_str()))?;
        Some(format!("the node of monitor {} is unknown", unlisted.name))
    }

    /// Returns an explanation if a daemon is on an unknown host, and a target with Ceph has none.
    fn describe_unplaced_daemon(&self, case: &Case<'_>) -> Option<String> {
        let unplaced = self
            .daemons
            .iter()
            .find(|daemon| !case.names.iter().any(|(_, name)| daemon.is_on(name)))?;
        let bare = case
            .targets()
            .find(|node| node.ceph().is_some() && !self.has_daemons(node.name()))?;

        Some(format!(
            "no daemon is listed on {}, and {} on {:?}, which is not a node of the cluster",
            bare.name(),
            unplaced.id,
            unplaced.host
        ))
    }

    /// Builds one question per kind for all daemons on these nodes. Daemons that can each stop
    /// alone might not be able to stop together.
    pub(super) fn questions(&self, nodes: &BTreeSet<NodeName>) -> Vec<CephQuestion> {
        let mut questions = Vec::new();
        for what in CephDaemons::ALL {
            let ids: BTreeSet<String> = self
                .of_kind(what.kind())
                .filter(|daemon| nodes.iter().any(|node| daemon.is_on(node)))
                .map(|daemon| daemon.id.clone())
                .collect();
            if !ids.is_empty() {
                questions.push(CephQuestion { what, ids });
            }
        }
        questions
    }

    pub(super) fn has_daemons(&self, node: &NodeName) -> bool {
        self.daemons.iter().any(|daemon| daemon.is_on(node))
    }

    /// Whether there are managers and all of them are on `nodes`.
    pub(super) fn are_all_managers_on(&self, nodes: &BTreeSet<NodeName>) -> bool {
        let mut managers = self.of_kind(DaemonKind::Mgr).peekable();
        managers.peek().is_some()
            && managers.all(|manager| nodes.iter().any(|node| manager.is_on(node)))
    }

    fn ids(&self, kind: DaemonKind) -> BTreeSet<&'a str> {
        self.of_kind(kind)
            .map(|daemon| daemon.id.as_str())
            .collect()
    }

    pub(super) fn of_kind(&self, kind: DaemonKind) -> impl Iterator<Item = &'a Daemon> {
        let daemons = self.daemons.iter().copied();
        daemons.filter(move |daemon| daemon.kind == kind)
    }
}

/// Why one node's list is incomplete: a daemon is in Ceph's maps but not in the list, or a map is missing.
fn why_list_is_incomplete(ceph: &Ceph) -> Option<String> {
    if ceph.daemons.is_none() {
        return Some("Ceph's list of daemons is missing".to_owned());
    }
    let list = DaemonList::of(ceph);

    let Some(osds) = count_osds(ceph) else {
        return Some("the number of OSDs is unknown".to_owned());
    };
    if let Some(gap) = list.describe_unlisted_daemons(DaemonKind::Osd, osds, "OSDs") {
        return Some(gap);
    }

    let Some(monitors) = monitors_of(ceph) else {
        return Some("the list of monitors is unknown".to_owned());
    };
    if let Some(gap) = list.describe_unlisted_monitor(monitors) {
        return Some(gap);
    }

    let Some(mds) = count_mds(ceph) else {
        return Some("the number of MDS is unknown".to_owned());
    };
    // One listed manager is enough: an unlisted second one can only cause a needless warning.
    let has_manager = ceph.mgrmap.as_ref().and_then(|map| map.available);
    if has_manager != Some(false) && list.ids(DaemonKind::Mgr).is_empty() {
        return Some("the node of the manager is unknown".to_owned());
    }
    list.describe_unlisted_daemons(DaemonKind::Mds, mds, "MDS")
}

fn count_osds(ceph: &Ceph) -> Option<u64> {
    ceph.osdmap.as_ref()?.num_osds
}

fn count_mds(ceph: &Ceph) -> Option<u64> {
    ceph.fsmap.as_ref().and_then(FsMap::num_daemons)
}

pub(super) fn monitors_of(ceph: &Ceph) -> Option<&[Mon]> {
    ceph.monmap.as_ref()?.mons.as_deref()
}

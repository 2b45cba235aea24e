//! Maps Ceph daemons to nodes. The monitors know this (`ceph node ls`), and every Ceph node reports
//! their list. The daemons of a silent node are therefore known too.

use std::collections::BTreeSet;

use crate::gate::case::Case;
use crate::scene::{CephDaemons, CephQuestion};
use facts::ceph::{Ceph, Daemon, DaemonKind, FsMap};
use facts::name::NodeName;
use facts::report::{Facts as _, Family};

/// The union of the daemon lists of all reporting nodes.
#[derive(Debug, Default)]
pub(super) struct DaemonList<'a> {
    daemons: Vec<&'a Daemon>,
    /// Whether the list is complete: at least one node's list agrees with Ceph's maps, and no
    /// node's maps count a daemon that is in no list.
    pub(super) is_whole: bool,
    /// The number of nodes whose own list agrees with Ceph's maps.
    pub(super) whole_lists: usize,
    /// The reason why the list is incomplete, from the first node by name that has a gap.
    pub(super) gap: Option<String>,
}

impl<'a> DaemonList<'a> {
    pub(super) fn from_case(case: &'a Case<'_>) -> Self {
        let mut listing = Self::default();
        for node in &case.fresh_nodes {
            let Some(ceph) = node.ceph() else { continue };
            listing.daemons.extend(ceph.daemons.iter().flatten());

            let gap = if case.is_fully_read(node, Family::Ceph) {
                why_list_is_incomplete(ceph)
            } else {
                Some("a part of Ceph's state could not be read".to_owned())
            };
            match gap {
                None => {
                    listing.is_whole = true;
                    listing.whole_lists += 1;
                }
                Some(gap) if listing.gap.is_none() => {
                    listing.gap = Some(format!("{gap}, reports {}", node.name()));
                }
                Some(_) => {}
            }
        }

        if let Some(gap) = listing.why_union_is_incomplete(case) {
            listing.is_whole = false;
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
        let ids = |kind| self.of_kind(kind).map(|daemon| daemon.id.as_str());
        let reports = || case.fresh_nodes.iter().filter_map(|node| node.ceph());

        let osds = reports().filter_map(|ceph| ceph.osdmap.as_ref()?.num_osds);
        let short =
            describe_unlisted_daemons(ids(DaemonKind::Osd), osds.max().unwrap_or(0), "OSDs");
        if short.is_some() {
            return short;
        }

        let mons: BTreeSet<&str> = ids(DaemonKind::Mon).collect();
        let maps = reports().filter_map(|ceph| ceph.monmap.as_ref()?.mons.as_ref());
        let mut names = maps.flatten().map(|mon| mon.name.as_str());
        if let Some(name) = names.find(|name| !mons.contains(name)) {
            return Some(describe_unlisted_monitor(name));
        }

        let mds = reports().filter_map(|ceph| ceph.fsmap.as_ref()?.num_daemons());
        let short = describe_unlisted_daemons(ids(DaemonKind::Mds), mds.max().unwrap_or(0), "MDS");
        if short.is_some() {
            return short;
        }

        let names = &case.names;
        let is_placed = |daemon: &Daemon| names.iter().any(|(_, name)| daemon.is_on(name));
        let unplaced = self.daemons.iter().find(|daemon| !is_placed(daemon))?;
        let mut targets = case.targets().filter(|node| node.ceph().is_some());
        let bare = targets.find(|node| !self.has_daemons(node.name()))?;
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
        let stays = |daemon: &Daemon| !nodes.iter().any(|node| daemon.is_on(node));
        let mut managers = self.of_kind(DaemonKind::Mgr).peekable();
        managers.peek().is_some() && !managers.any(stays)
    }

    pub(super) fn of_kind(&self, kind: DaemonKind) -> impl Iterator<Item = &'a Daemon> {
        let daemons = self.daemons.iter().copied();
        daemons.filter(move |daemon| daemon.kind == kind)
    }
}

/// Why one node's list is incomplete: a daemon is in Ceph's maps but not in the list, or a map is missing.
fn why_list_is_incomplete(ceph: &Ceph) -> Option<String> {
    let Some(daemons) = &ceph.daemons else {
        return Some("Ceph's list of daemons is missing".to_owned());
    };
    let of_kind = |kind: DaemonKind| {
        let of_kind = daemons.iter().filter(move |daemon| daemon.kind == kind);
        of_kind.map(|daemon| daemon.id.as_str())
    };

    let Some(total) = ceph.osdmap.as_ref().and_then(|osds| osds.num_osds) else {
        return Some("the number of OSDs is unknown".to_owned());
    };
    let short = describe_unlisted_daemons(of_kind(DaemonKind::Osd), total, "OSDs");
    if short.is_some() {
        return short;
    }

    let Some(mons) = ceph.monmap.as_ref().and_then(|map| map.mons.as_ref()) else {
        return Some("the list of monitors is unknown".to_owned());
    };
    let listed: BTreeSet<&str> = of_kind(DaemonKind::Mon).collect();
    let mut names = mons.iter().map(|mon| mon.name.as_str());
    if let Some(name) = names.find(|name| !listed.contains(name)) {
        return Some(describe_unlisted_monitor(name));
    }

    let Some(total) = ceph.fsmap.as_ref().and_then(FsMap::num_daemons) else {
        return Some("the number of MDS is unknown".to_owned());
    };
    // One listed manager is enough: an unlisted second one can only cause a needless warning.
    let has_manager = ceph.mgrmap.as_ref().and_then(|map| map.available);
    if has_manager != Some(false) && of_kind(DaemonKind::Mgr).next().is_none() {
        return Some("the node of the manager is unknown".to_owned());
    }
    describe_unlisted_daemons(of_kind(DaemonKind::Mds), total, "MDS")
}

/// Returns an explanation if fewer daemons of a kind are listed than the `total` that exist.
fn describe_unlisted_daemons<'a>(
    listed: impl Iterator<Item = &'a str>,
    total: u64,
    kind: &str,
) -> Option<String> {
    let listed = listed.collect::<BTreeSet<&str>>().len();
    let is_few = u64::try_from(listed).is_ok_and(|listed| listed < total);
    is_few.then(|| format!("the monitors know the nodes of only {listed} of {total} {kind}"))
}

fn describe_unlisted_monitor(monitor: &str) -> String {
    format!("the node of monitor {monitor} is unknown")
}

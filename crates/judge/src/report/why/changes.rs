//! What had changed before an outage: packages, the kernel, running tasks and corosync's links.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use facts::journal::past::{Boot, Detail, NodePast, PackageChange, Past};
use facts::name::NodeName;
use facts::name::list::listed;
use facts::parse::past::detail;
use facts::proxmox::tasks::TaskKind;
use facts::text::counted;

use super::clock::{DAY, HOUR, MINUTE, Ms};
use super::outage::Outage;
use super::timeline::{Timeline, What};

/// How far back changes of packages and of the kernel count.
pub(super) const RECENT_DAYS: Ms = 7;
/// The packages that are named first, by the start of their names.
const VITAL_PACKAGES: [&str; 11] = [
    "proxmox-kernel",
    "pve-kernel",
    "corosync",
    "libknet",
    "pve-cluster",
    "pve-ha-manager",
    "pve-firmware",
    "ifupdown2",
    "openvswitch",
    "zfs",
    "systemd",
];
const MAX_NAMED_PACKAGES: usize = 4;

/// Returns what had changed before the outage, such as packages or the kernel, each with its time,
/// oldest first.
pub(super) fn changes_before(
    past: &Past,
    timeline: &Timeline,
    outage: &Outage,
) -> Vec<(Ms, String)> {
    let affected = outage.nodes();
    let mut by_text: BTreeMap<String, (Ms, Vec<&NodeName>)> = BTreeMap::new();
    for (name, node) in &past.nodes {
        let mut found = running_tasks(node, outage);
        if affected.contains(name) {
            found.extend(package_changes(
                node,
                outage.at - RECENT_DAYS * DAY,
                outage.at,
            ));
            found.extend(kernel_changes(node, outage));
        } else if !outage.is_planned() {
            // An upgrade restarts daemons, which the other nodes can feel.
            found.extend(package_changes(node, outage.at - HOUR, outage.at));
        }

        for (at, text) in found {
            let (_, nodes) = by_text.entry(text).or_insert((at, Vec::new()));
            if !nodes.contains(&name) {
                nodes.push(name);
            }
        }
    }

    let mut changes = links_already_down(timeline, outage);
    for (text, (at, nodes)) in by_text {
        changes.push((at, format!("{}: {text}", listed(nodes))));
    }
    changes.sort();
    changes
}

/// Names the most important packages that changed in this period, and counts the others.
fn package_changes(node: &NodePast, from: Ms, to: Ms) -> Vec<(Ms, String)> {
    let mut recent = Vec::from_iter(&node.packages);
    recent.retain(|change| (from..=to).contains(&change.at.as_millisecond()));
    recent.sort_by_key(|change| {
        let mut vital = VITAL_PACKAGES.iter();
        let rank = vital.position(|name| change.package.starts_with(name));
        (rank.unwrap_or(usize::MAX), Reverse(change.at))
    });

    let mut found = Vec::new();
    for change in recent.iter().take(MAX_NAMED_PACKAGES) {
        found.push((change.at.as_millisecond(), describe_package(change)));
    }
    let others = recent.iter().skip(MAX_NAMED_PACKAGES);
    if let Some(last) = others.clone().map(|change| change.at).max() {
        let more = counted(others.count(), "more package");
        found.push((last.as_millisecond(), format!("{more} had changed")));
    }
    found
}

fn describe_package(change: &PackageChange) -> String {
    let name = &change.package;
    match (&change.from, &change.to) {
        (Some(from), Some(to)) => format!("{name} {from} -> {to}"),
        (None, Some(_)) => format!("{name} installed"),
        (_, None) => format!("{name} removed"),
    }
}

/// Describes the boots into another kernel in the days before the outage, or during it.
fn kernel_changes(node: &NodePast, outage: &Outage) -> Vec<(Ms, String)> {
    let mut found = Vec::new();
    for (boot, next) in node.boots.iter().zip(node.boots.iter().skip(1)) {
        let at = next.first.as_millisecond();
        if let (Some(old), Some(new)) = (kernel_release(boot), kernel_release(next))
            && old != new
            && (outage.at - RECENT_DAYS * DAY..=outage.until()).contains(&at)
        {
            let afterwards = if at > outage.at { "afterwards " } else { "" };
            found.push((
                at,
                format!("{afterwards}booted kernel {new} instead of {old}"),
            ));
        }
    }
    found
}

fn kernel_release(boot: &Boot) -> Option<&str> {
    boot.lines.iter().find_map(|line| match detail(line)? {
        Detail::Kernel { release } => Some(release),
        _ => None,
    })
}

/// Describes the backups and migrations that ran on the node when the outage began.
fn running_tasks(node: &NodePast, outage: &Outage) -> Vec<(Ms, String)> {
    let mut found = Vec::new();
    for entry in &node.tasks {
        let kind = match &entry.task.kind {
            TaskKind::Backup => "backup",
            TaskKind::MigrateVm | TaskKind::MigrateContainer => "migration",
            _ => continue,
        };

        // No task outlives its boot.
        let next_boot = node
            .boots
            .iter()
            .find(|boot| boot.first > entry.task.started);
        let started = entry.task.started.as_millisecond();
        let ended = match (entry.ended, next_boot) {
            (Some(ended), _) => ended.as_millisecond(),
            (None, Some(boot)) => boot.first.as_millisecond(),
            (None, None) => started + DAY,
        };

        if started <= outage.at && ended >= outage.at {
            let guest = entry.task.guest().map(|id| format!(" of guest {id}"));
            let guest = guest.unwrap_or_default();
            found.push((
                started,
                format!("a {kind}{guest} began, and was still running"),
            ));
        }
    }
    found
}

/// Finds links that had failed earlier, while another one kept the nodes in contact.
fn links_already_down(timeline: &Timeline, outage: &Outage) -> Vec<(Ms, String)> {
    let mut down = BTreeMap::new();
    for moment in timeline.between(Ms::MIN, outage.at - 2 * MINUTE) {
        let (node, peer) = (&moment.node, moment.peer.as_ref());
        match moment.what {
            What::LinkDown(link) => drop(down.insert((node, peer, link), moment.at)),
            What::LinkUp(link) => drop(down.remove(&(node, peer, link))),
            What::Lost => down.retain(|(from, to, _), _| (*from, *to) != (node, peer)),
            What::Booted | What::Left => down.retain(|(from, ..), _| *from != node),
            _ => {}
        }
    }

    let affected = outage.nodes();
    let mut by_link: BTreeMap<u32, (Ms, BTreeSet<&NodeName>)> = BTreeMap::new();
    for ((_, peer, link), at) in down {
        if let Some(peer) = peer.filter(|peer| affected.contains(peer)) {
            let (_, peers) = by_link.entry(link).or_insert((at, BTreeSet::new()));
            peers.insert(peer);
        }
    }

    let mut found = Vec::new();
    for (link, (at, peers)) in by_link {
        let peers = listed(peers);
        found.push((
            at,
            format!("corosync link {link} to {peers} failed, and stayed down"),
        ));
    }
    found
}

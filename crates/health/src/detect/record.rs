//! Finds nodes to which the same kind of mishap happened more than once in 30 days.

use facts::journal::{Mishap, RECORD_DAYS, Record, RecordEntry};
use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use jiff::{SignedDuration, Timestamp};

use crate::cluster::FreshNode;
use crate::fault::{Fault, HostFault};
use crate::world::World;

/// Nodes notice one event this far apart: a fence follows the loss of quorum by a minute.
const SAME_EVENT: SignedDuration = SignedDuration::from_mins(3);

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    for node in &world.nodes {
        let mishaps = Vec::from_iter(repeated_mishaps(world, node).into_iter().cloned());
        if !mishaps.is_empty() {
            let kind = HostFault::Unreliable(mishaps);
            faults.push(Fault::of_host(node.name(), kind, Family::Journal));
        }
    }
}

/// Returns the node's own mishaps of the last 30 days, oldest first, if their kind came more than
/// once. All ways of leaving the cluster are one kind.
fn repeated_mishaps<'n>(world: &World<'_>, node: &'n FreshNode<'_>) -> Vec<&'n RecordEntry> {
    let Some(journal) = node.journal() else {
        return Vec::new();
    };

    let mut own = Vec::new();
    for entry in &journal.record.entries {
        let is_recent = node.age_ms(entry.at) < RECORD_DAYS * 86_400_000;
        if is_recent && is_caused_by_node(world, node.name(), entry) {
            own.push(entry);
        }
    }

    let mut repeated = own.clone();
    repeated.retain(|entry| own.iter().any(|other| is_recurrence(entry, other)));
    repeated
}

/// Whether the node itself caused a recorded mishap, rather than planned work, its peers or a
/// power cut of the site.
fn is_caused_by_node(world: &World<'_>, name: &NodeName, entry: &RecordEntry) -> bool {
    match entry.mishap {
        Mishap::Planned => false,
        Mishap::KernelCrash | Mishap::DaemonCrash(_) | Mishap::CardHang(_) => true,
        // A node also loses quorum when its peers leave. So half of the nodes must have carried on.
        Mishap::DropOut | Mishap::Fenced => {
            let peers = peer_records(world, name);
            let carried_on = peers
                .filter(|record| was_in_cluster(record, entry.at))
                .count();
            let nodes = world.node_names().len();
            nodes == 1 || 2 * carried_on >= nodes
        }
        // If most nodes end at once, the site lost its power.
        Mishap::NoTrace => {
            let peers = peer_records(world, name);
            let with_it = peers
                .filter(|record| went_down_at_same_time(record, entry))
                .count();
            with_it == 0 || 2 * (with_it + 1) <= world.node_names().len()
        }
    }
}

/// Returns the 30-day records of mishaps of the other reporting nodes.
fn peer_records<'w>(world: &'w World<'_>, name: &NodeName) -> impl Iterator<Item = &'w Record> {
    let peers = world.nodes.iter().filter(move |peer| peer.name() != name);
    peers.filter_map(|peer| Some(&peer.journal()?.record))
}

/// Whether two entries are separate occasions of one kind. A crash of one daemon often takes others
/// with it.
fn is_recurrence(entry: &RecordEntry, other: &RecordEntry) -> bool {
    let is_same_kind = match (&entry.mishap, &other.mishap) {
        (Mishap::DaemonCrash(_), Mishap::DaemonCrash(_))
        | (Mishap::CardHang(_), Mishap::CardHang(_)) => true,
        (first, second) => first.is_absence() && second.is_absence(),
    };
    is_same_kind && entry.at.duration_since(other.at).abs() > SAME_EVENT
}

/// Whether a node's record covers `time`, and shows no absence from the cluster around then.
fn was_in_cluster(record: &Record, time: Timestamp) -> bool {
    let mut absences = record
        .entries
        .iter()
        .filter(|entry| entry.mishap.is_absence());
    record.since.is_some_and(|since| since <= time)
        && !absences.any(|absence| overlaps(absence, time, Some(time)))
}

/// Whether `record` shows its node going down together with `end`: without a trace too, or in a
/// shutdown that a UPS may have started.
fn went_down_at_same_time(record: &Record, end: &RecordEntry) -> bool {
    record.entries.iter().any(|entry| {
        let began_together = entry.at.duration_since(end.at).abs() <= SAME_EVENT;
        match entry.mishap {
            Mishap::NoTrace => overlaps(entry, end.at, end.until),
            Mishap::Planned => began_together,
            _ => false,
        }
    })
}

/// Whether the entry overlaps the period from `from` to `until`, give or take [`SAME_EVENT`].
fn overlaps(entry: &RecordEntry, from: Timestamp, until: Option<Timestamp>) -> bool {
    until.is_none_or(|until| entry.at.duration_since(until) <= SAME_EVENT)
        && entry
            .until
            .is_none_or(|ended| from.duration_since(ended) <= SAME_EVENT)
}

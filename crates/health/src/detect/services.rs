//! Finds corosync, pmxcfs or an HA manager that stalls or crashes while its node still votes. The
//! next change of the membership can then take longer than the watchdog allows.

use facts::journal::{DISTRESS_MINUTES, Meaning};
use facts::report::{Facts as _, Family};

use crate::cluster::FreshNode;
use crate::element::Element;
use crate::fault::{Distress, Fault, HostFault, Kind};
use crate::world::World;

/// A complaint persists if it was logged in [`DISTRESS_MINUTES`] different minutes of this window.
const WINDOW_MS: u64 = 600_000;

/// Each complaint, and how long a single line of it counts. A stall that does not repeat is over, but
/// a crash can come again.
static COMPLAINTS: [(Meaning, u64); 6] = [
    (Meaning::DaemonCrashed, WINDOW_MS),
    (Meaning::LoopbackFailed, 120_000),
    (Meaning::CorosyncPaused, 120_000),
    (Meaning::PmxcfsRetries, 120_000),
    // One such line is part of a restart of corosync.
    (Meaning::PmxcfsWriteLost, 0),
    (Meaning::HaLoopSlow, 120_000),
];

/// Finds one fault for the complaints of all nodes.
pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    let all = Vec::from_iter(world.nodes.iter().filter_map(worst_complaint));
    let Some(worst) = all.iter().min_by_key(|complaint| !complaint.persists) else {
        return;
    };

    let at = match all.len() {
        1 => Element::Node(worst.node.clone()),
        _ => Element::Cluster,
    };
    let kind = Kind::Host(HostFault::Unstable {
        worst: worst.clone(),
        all: all.clone(),
    });
    let nodes = all.iter().map(|complaint| &complaint.node);
    faults.push(Fault::new(at, kind).seen_by(nodes, Family::Journal));
}

/// Returns the node's most serious complaint.
fn worst_complaint(node: &FreshNode<'_>) -> Option<Distress> {
    let journal = node.journal()?;
    // `pmxcfs-failed` reports the cause.
    if journal.failure(&Meaning::PmxcfsFailed).is_some() {
        return None;
    }

    let lines = journal.distress();
    let mut current = Vec::new();
    for (meaning, once_ms) in &COMPLAINTS {
        let mut recent = Vec::from_iter(lines.iter().copied());
        recent.retain(|it| {
            it.meaning.as_ref() == Some(meaning) && node.is_line_within(it, WINDOW_MS)
        });
        let Some(&newest) = recent.last() else {
            continue;
        };

        let persists = recent.len() >= DISTRESS_MINUTES;
        if persists || node.is_line_within(newest, *once_ms) {
            current.push(Distress {
                node: node.name().clone(),
                meaning: meaning.clone(),
                line: newest.message.clone(),
                persists,
            });
        }
    }
    current
        .into_iter()
        .min_by_key(|complaint| !complaint.persists)
}

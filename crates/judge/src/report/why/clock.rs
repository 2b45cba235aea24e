//! Puts the journals of all nodes on one clock.
//!
//! All members log a new membership at the same moment, which shows how their clocks differed at that
//! time. For a boot without such a line, the present difference counts.

use std::collections::BTreeMap;

use facts::journal::past::{Boot, Detail, NodePast, Past};
use facts::name::NodeName;
use facts::parse::past::detail;
use jiff::Timestamp;

/// Milliseconds since 1970, or a difference of two such times.
pub(super) type Ms = i64;
pub(super) const SECOND: Ms = 1_000;
pub(super) const MINUTE: Ms = 60 * SECOND;
pub(super) const HOUR: Ms = 60 * MINUTE;
pub(super) const DAY: Ms = 24 * HOUR;

/// A smaller difference can be a delay in logging, and is not corrected.
const MIN_OFFSET: Ms = 2 * SECOND;

pub(super) fn timestamp(at: Ms) -> Timestamp {
    Timestamp::from_millisecond(at).unwrap_or_default()
}

/// How far a node's clock was ahead at a time of its own.
#[derive(Debug, Clone, Copy)]
struct Offset {
    at: Ms,
    ahead: Ms,
}

/// Corrects all times in `past`, and returns the largest error of each clock that was wrong.
pub(super) fn align(past: &mut Past) -> BTreeMap<NodeName, Ms> {
    let mut errors = BTreeMap::new();
    let Some((reference_skew, reference)) = reference_clock(past) else {
        return errors;
    };
    let boots = past.nodes.get(&reference).map(|node| &node.boots);
    let rings = BTreeMap::from_iter(boots.into_iter().flatten().flat_map(memberships));

    for (name, node) in past
        .nodes
        .iter_mut()
        .filter(|(name, _)| **name != reference)
    {
        let offsets = correct_node_times(node, &rings, reference_skew);
        if let Some(error @ 1..) = offsets.iter().map(|offset| offset.ahead.abs()).max() {
            errors.insert(name.clone(), error);
        }
    }
    errors
}

/// Corrects all times of a node, and returns its offsets, oldest first. `rings` has the time of each
/// membership by the reference clock.
fn correct_node_times(
    node: &mut NodePast,
    rings: &BTreeMap<String, Ms>,
    reference_skew: Ms,
) -> Vec<Offset> {
    let mut all = Vec::new();
    for boot in &mut node.boots {
        let offsets = clock_offsets(boot, rings, node.skew_ms - reference_skew);
        for time in boot.lines.iter_mut().filter_map(|line| line.time.as_mut()) {
            correct_timestamp(time, &offsets);
        }
        correct_timestamp(&mut boot.first, &offsets);
        correct_timestamp(&mut boot.last, &offsets);
        all.extend(offsets);
    }
    all.sort_by_key(|offset| offset.at);

    for change in &mut node.packages {
        correct_timestamp(&mut change.at, &all);
    }
    for entry in &mut node.tasks {
        correct_timestamp(&mut entry.task.started, &all);
        if let Some(time) = &mut entry.ended {
            correct_timestamp(time, &all);
        }
    }
    if let Some(time) = &mut node.volatile_since {
        correct_timestamp(time, &all);
    }
    all
}

/// Chooses the clock that is closest to ours. Among equal ones, the longest journal shares the most
/// memberships.
fn reference_clock(past: &Past) -> Option<(Ms, NodeName)> {
    let with_journal = past.nodes.iter().filter(|(_, node)| !node.boots.is_empty());
    let (name, node) = with_journal.min_by_key(|(_, node)| {
        let begins = node.boots.first().map(|boot| boot.first);
        (node.skew_ms.abs() / MIN_OFFSET, begins)
    })?;
    Some((node.skew_ms, name.clone()))
}

/// Returns the ring id and the time of each membership that a node joined.
fn memberships(boot: &Boot) -> Vec<(String, Ms)> {
    let mut found = Vec::new();
    for line in &boot.lines {
        if let (Some(Detail::Membership { ring, .. }), Some(time)) = (detail(line), line.time) {
            found.push((ring.to_owned(), time.as_millisecond()));
        }
    }
    found
}

/// Measures how far a node's clock was ahead during one boot, from the memberships that the
/// reference node also logged. Without any, it assumes the `present` difference.
fn clock_offsets(boot: &Boot, rings: &BTreeMap<String, Ms>, present: Ms) -> Vec<Offset> {
    let mut offsets = Vec::new();
    for (ring, at) in memberships(boot) {
        // Ring ids start again if corosync's state is deleted.
        let ahead = rings.get(&ring).map(|reference| at - reference);
        if let Some(ahead) = ahead.filter(|ahead| (ahead - present).abs() < DAY) {
            offsets.push(Offset { at, ahead });
        }
    }
    if offsets.is_empty() {
        let at = boot.last.as_millisecond();
        offsets.push(Offset { at, ahead: present });
    }

    for offset in &mut offsets {
        if offset.ahead.abs() < MIN_OFFSET {
            offset.ahead = 0;
        }
    }
    offsets.sort_by_key(|offset| offset.at);
    offsets
}

/// Subtracts the nearest of the sorted offsets.
fn correct_timestamp(time: &mut Timestamp, offsets: &[Offset]) {
    let at = time.as_millisecond();
    let next = offsets.partition_point(|offset| offset.at < at);
    let around = offsets.iter().skip(next.saturating_sub(1)).take(2);
    if let Some(offset) = around.min_by_key(|offset| offset.at.abs_diff(at)) {
        *time = timestamp(at - offset.ahead);
    }
}

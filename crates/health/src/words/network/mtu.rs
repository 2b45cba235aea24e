//! The words for MTUs that do not fit together.

use std::collections::BTreeMap;

use facts::name::NodeName;
use facts::name::list::listed;
use facts::report::Family;
use facts::shell;

use crate::fault::{InterfaceMtu, MtuMismatch, Segment};
use crate::words::PING_HEADERS_BYTES;
use crate::words::Words;
use crate::words::path::drops_frames;

const APPLY: &str = "Check the file with `ifreload -a -s`, then run `ifreload -a`.";

/// Describes the first mismatch. Each further one adds a clause and its readings.
pub(super) fn describe(mismatches: &[MtuMismatch]) -> Words {
    let mut all = mismatches.iter().map(describe_one);
    let mut words = all.next().unwrap_or_default();
    for other in all {
        words.details.extend(other.details.iter().cloned());
    }

    for mismatch in mismatches {
        let mut readings = match mismatch {
            MtuMismatch::Stacked { mtu, upper } => vec![mtu, upper],
            MtuMismatch::Guest { mtu, .. } | MtuMismatch::Odd { mtu, .. } => vec![mtu],
            MtuMismatch::Tie(_) => Vec::new(),
        };
        readings.extend(
            mismatch
                .segment()
                .into_iter()
                .flat_map(|segment| &segment.peers),
        );

        for mtu in readings.into_iter().filter(|mtu| mtu.is_live) {
            let reading = (
                mtu.node.clone(),
                Family::Links,
                format!("{}: mtu {}", mtu.name, mtu.bytes),
            );
            if !words.readings.contains(&reading) {
                words.readings.push(reading);
            }
        }
    }
    words
}

fn describe_one(mismatch: &MtuMismatch) -> Words {
    match mismatch {
        MtuMismatch::Stacked { mtu, upper } => {
            let (lower, bytes, wanted) = (&mtu.name, mtu.bytes, upper.bytes);
            let upper = &upper.name;
            Words::new(headline(mtu, wanted), format!("MTU {bytes}, but {upper} above it has {wanted}"))
                .fix(format!(
                    "In /etc/network/interfaces give {lower} and {upper} the same `mtu`; the switch must pass it too. \
                     Without jumbo frames on the switch: {bytes} on both."
                ))
                .fix(APPLY)
        }
        MtuMismatch::Guest { mtu, wanted_bytes, guest, is_arriving, purpose } => {
            let aside = if *is_arriving { ", which HA could move there," } else { "" };
            Words::new(
                headline(mtu, *wanted_bytes),
                format!("MTU {}, but guest {guest}{aside} sends {wanted_bytes} in {purpose}", mtu.bytes),
            )
            .fix(format!(
                "Give {} and its switch ports an MTU of {wanted_bytes}, or lower the MTU of the guest's card.",
                mtu.name
            ))
            .fix("If you have changed /etc/network/interfaces, check it with `ifreload -a -s`, then run `ifreload -a`.")
        }
        MtuMismatch::Odd { mtu, top, usual_bytes, segment } => Words::new(
            headline(mtu, *usual_bytes),
            format!("MTU {}, but the other nodes use {usual_bytes} for {}", mtu.bytes, segment.purpose),
        )
        .fix(format!(
            "Give {top} and any ports that it runs on `mtu {usual_bytes}` in /etc/network/interfaces of {}.",
            mtu.node
        ))
        .fix(APPLY)
        .fix(format!(
            "Test with `{}` to a peer.",
            shell!("ping -M do -s {} ADDRESS", usual_bytes.saturating_sub(PING_HEADERS_BYTES))
        )),
        MtuMismatch::Tie(segment) => tie(segment),
    }
}

/// Returns the headline for an interface that should have an MTU of `wanted` bytes.
fn headline(mtu: &InterfaceMtu, wanted: u32) -> String {
    let place = format!("{} {}", mtu.node, mtu.name);
    if mtu.bytes > wanted {
        return format!("{place} sends frames that the others drop");
    }
    drops_frames(&place, wanted)
}

fn tie(segment: &Segment) -> Words {
    let mut nodes_by_mtu: BTreeMap<u32, Vec<&NodeName>> = BTreeMap::new();
    for peer in &segment.peers {
        nodes_by_mtu.entry(peer.bytes).or_default().push(&peer.node);
    }
    let mut sides = Vec::new();
    for (bytes, nodes) in nodes_by_mtu {
        sides.push(format!("{bytes} on {}", listed(nodes)));
    }

    let detail = format!("MTU {} for {}", sides.join(", but "), segment.purpose);
    Words::new("nodes drop each other's large frames", detail)
        .fix("Find out which MTU the switch passes, and set it as `mtu` in /etc/network/interfaces of all these nodes.")
        .fix(APPLY)
        .fix("Test with `ping -M do -s SIZE ADDRESS` (SIZE is the MTU minus 28).")
}

//! The words for MTUs that do not fit together.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::list::listed;
use facts::name::{IfaceName, NodeName};
use facts::report::{Facts as _, Family};

use crate::fault::{InterfaceMtu, MtuMismatch, Segment};
use crate::topology::{DEFAULT_MTU, Need};
use crate::words::{Step, Words};
use crate::world::{World, configured};

/// Describes the first mismatch, with the readings of all.
pub(super) fn describe(world: &World<'_>, mismatches: &[MtuMismatch]) -> Words {
    let first = mismatches.first().map(|first| describe_one(world, first));
    let mut words = first.unwrap_or_default();

    for mtu in mismatches.iter().flat_map(MtuMismatch::readings) {
        let text = format!("{}: mtu {}", mtu.name, mtu.bytes);
        let reading = (mtu.node.clone(), Family::Links, text);
        if !words.readings.contains(&reading) {
            words.readings.push(reading);
        }
    }
    words
}

fn describe_one(world: &World<'_>, mismatch: &MtuMismatch) -> Words {
    let (mtu, top, wanted, reason) = match mismatch {
        MtuMismatch::Stacked { mtu, upper } => {
            let reason = format!("{} above it has", upper.name);
            (mtu, &mtu.name, upper.bytes, reason)
        }
        MtuMismatch::Guest {
            mtu,
            wanted_bytes,
            guest,
            ..
        } => (
            mtu,
            &mtu.name,
            *wanted_bytes,
            format!("guest {guest} sends"),
        ),
        MtuMismatch::Odd {
            mtu,
            top,
            usual_bytes,
            ..
        } => (mtu, top, *usual_bytes, "the other nodes use".to_owned()),
        MtuMismatch::Tie(segment) => return tie(segment),
    };

    let (node, name, bytes) = (&mtu.node, &mtu.name, mtu.bytes);
    let cause = format!("{node} {name} has MTU {bytes}, but {reason} {wanted}");
    restoring(world, Words::new(cause), mtu, top, wanted)
}

/// Adds the step that gives `top`, and what it runs on, an MTU of `wanted` bytes.
fn restoring(
    world: &World<'_>,
    words: Words,
    mtu: &InterfaceMtu,
    top: &IfaceName,
    wanted: u32,
) -> Words {
    let Some(node) = world.node(&mtu.node) else {
        return words;
    };

    let stacks = world
        .graph
        .needs_through(&mtu.node, top)
        .flat_map(Need::stacks);
    let below = stacks.flat_map(|stack| stack.interfaces().skip_while(|name| *name != top));
    let mut wrong = BTreeSet::from([top, &mtu.name]);
    wrong.extend(below.filter(|name| {
        node.link(name)
            .is_some_and(|it| it.mtu_bytes < Some(wanted))
    }));

    // A bond passes its MTU on to its ports.
    let mut interfaces = Vec::new();
    for stanza in configured::interfaces(node) {
        let is_usual = stanza.mtu_bytes.unwrap_or(DEFAULT_MTU) == wanted;
        if let Some(&name) = wrong.iter().find(|name| name.as_str() == stanza.name)
            && !is_usual
        {
            let master = node
                .link(name)
                .and_then(|it| node.link(it.master.as_ref()?));
            if master.is_none_or(|master| master.is_bridge()) {
                interfaces.push(name.clone());
            }
        }
    }

    let words = words.step(match interfaces.is_empty() {
        true => Step::reload_or_look(world, &mtu.node, None, format!("the MTU of {top}")),
        false => Step::Set {
            node: mtu.node.to_string(),
            interfaces,
            line: format!("mtu {wanted}"),
        },
    });
    // Many drivers take the link down for a new MTU.
    match wrong
        .iter()
        .any(|name| world.carries_all_corosync(&mtu.node, name))
    {
        true => words.caution("That interrupts corosync, so move its HA guests away first."),
        false => words,
    }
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

    let cause = format!(
        "the MTU for {} is {}",
        segment.purpose,
        sides.join(", but ")
    );
    Words::new(cause).look("Find out which MTU the switch passes, and give it to all these nodes.")
}

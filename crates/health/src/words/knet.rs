//! The words for corosync's connections.

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::name::list::listed;
use facts::report::Family;

use super::{Loss, Words, by_number, name_port, path};
use crate::world::World;

use crate::fault::{KnetFault, KnetTrouble};
use crate::world::place::FaultyPart;
use crate::world::transfer::Transfer;

pub(super) fn describe(
    world: &World<'_>,
    fault: &KnetFault,
    witnesses: &[(NodeName, Family)],
) -> Words {
    let reading = match &fault.trouble {
        KnetTrouble::Down { .. } => "peers are disconnected".to_owned(),
        KnetTrouble::OneWay(_) => "the two ends disagree".to_owned(),
        KnetTrouble::Flaps(rate) => format!("a link changed {rate}"),
        KnetTrouble::Slow { us } => format!("{}.{} ms on average", us / 1_000, us % 1_000 / 100),
        KnetTrouble::Lossy { permille } => {
            format!("about {} % of the pings are lost", (permille + 5) / 10)
        }
        KnetTrouble::Narrow { passes, allowed } => {
            format!("corosync measures {passes} bytes, though the interfaces have MTU {allowed}")
        }
        KnetTrouble::Retransmits(counts) => {
            let counts = counts.iter().map(|(node, count)| format!("{node} {count}"));
            format!("retransmits: {}", listed(counts))
        }
    };

    let mut words = match &fault.transfer {
        Some(transfer) => {
            let wait =
                "It ends with that task. Limit its bandwidth, or give corosync a card of its own.";
            Words::new(describe_transfer(transfer))
                .harm(Loss::Redundancy, headline(fault))
                .wait(wait)
                .in_short(headline(fault))
        }
        None => path::at(&fault.place, headline(fault))
            .loses(Loss::Redundancy)
            .look(step(world, fault)),
    };
    for (node, family) in witnesses {
        words = words.seen_on(node, *family, &reading);
    }
    words
}

/// Returns `corosync link 1 of pve-03 is down`.
fn headline(fault: &KnetFault) -> String {
    let links = fault.links();
    let (one, several) = match fault.trouble {
        KnetTrouble::Down { .. } => ("is down", "are down"),
        KnetTrouble::OneWay(_) => ("is one-way", "are one-way"),
        KnetTrouble::Flaps(_) => ("flaps", "flap"),
        KnetTrouble::Slow { .. } => ("is slow", "are slow"),
        KnetTrouble::Lossy { .. } => ("loses packets", "lose packets"),
        KnetTrouble::Narrow { .. } => ("drops large frames", "drop large frames"),
        KnetTrouble::Retransmits(_) => {
            return "corosync retransmitted messages within the last 10 minutes".to_owned();
        }
    };
    let noun = by_number(links.len(), "link", "links");
    let subject = format!("corosync {noun} {}", listed(&links));
    let verb = by_number(links.len(), one, several);

    let blamed = BTreeSet::from_iter(fault.place.ends.keys().map(|end| &end.node));
    match (&fault.place.part, Vec::from_iter(&fault.pairs).as_slice()) {
        _ if fault.is_whole_network => format!("{subject} {verb} between all nodes"),
        (FaultyPart::Node(node), _) => format!("{subject} of {node} {verb}"),
        _ if fault.place.is_at_ends => format!("{subject} of {} {verb}", listed(blamed)),
        (_, [pair]) => format!("{subject} between {} and {} {verb}", pair.one, pair.other),
        (_, pairs) => format!("{subject} {verb} between {} pairs of nodes", pairs.len()),
    }
}

fn describe_transfer(transfer: &Transfer) -> String {
    let Transfer {
        task,
        source,
        port: (node, port),
        ..
    } = transfer;
    let guest = match task.task.guest() {
        Some(id) => format!(" of guest {id}"),
        None => String::new(),
    };
    let what = match &task.storage {
        Some(storage) => format!("backup{guest} to {storage}"),
        None => format!("migration{guest} from {source}"),
    };

    let verb = if transfer.fills_port {
        "fills"
    } else {
        "probably fills"
    };
    format!("the {what} {verb} {port} of {node}")
}

fn step(world: &World<'_>, fault: &KnetFault) -> String {
    let place = match &fault.place.part {
        FaultyPart::Port(cabled) => name_port(world, &cabled.id.0, &cabled.id.1),
        _ => path::where_to_look(&fault.place),
    };
    match &fault.trouble {
        KnetTrouble::Down { .. } => {
            format!("Check the cable, VLAN and firewall at {place}.")
        }
        KnetTrouble::OneWay(ways) => {
            let deaf = BTreeSet::from_iter(ways.iter().map(|[deaf, _]| deaf));
            format!(
                "Check the firewall of {} (UDP 5405 and up), then the cable.",
                listed(deaf)
            )
        }
        KnetTrouble::Flaps(_) | KnetTrouble::Lossy { .. } => {
            format!("Check the cable and the error counters at {place}.")
        }
        KnetTrouble::Slow { .. } => format!("Look for traffic that fills {place}."),
        KnetTrouble::Retransmits(_) => {
            "Check the errors and the load of corosync's ports.".to_owned()
        }
        KnetTrouble::Narrow { allowed, .. } => {
            format!("Allow frames of {allowed} bytes at {place}.")
        }
    }
}

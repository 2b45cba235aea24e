//! The words for corosync's connections.

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::name::list::listed;
use facts::report::Family;
use facts::shell;
use facts::text::counted;

use super::PING_HEADERS_BYTES;
use super::{Words, path};
use crate::fault::{KnetFault, KnetTrouble};
use crate::world::place::Extent;
use crate::world::transfer::Transfer;

pub(super) fn describe(fault: &KnetFault, witnesses: &[(NodeName, Family)]) -> Words {
    let (detail, reading) = match &fault.trouble {
        KnetTrouble::Down { networks_left } if fault.is_whole_network => {
            let left = match networks_left {
                0 => "no link is left".to_owned(),
                1 => "one link is left".to_owned(),
                left => format!("{left} links are left"),
            };
            (left, "all peers are disconnected")
        }
        KnetTrouble::Down { .. } => (String::new(), "peers are disconnected"),
        KnetTrouble::OneWay(ways) => (describe_directions(ways), "the two ends disagree"),
        KnetTrouble::Flaps(rate) => (
            format!(
                "it changed {} times within {} min",
                rate.times,
                rate.window_ms / 60_000
            ),
            "the state of its links",
        ),
        KnetTrouble::Slow { us } => (
            format!("{}.{} ms on average", us / 1_000, us % 1_000 / 100),
            "the latency of its links",
        ),
        KnetTrouble::Lossy { permille } => (
            format!("about {} % of the pings", (permille + 5) / 10),
            "unanswered pings on its links",
        ),
        KnetTrouble::Narrow { passes, allowed } => (
            format!("corosync measures {passes} bytes, though the interfaces have MTU {allowed}"),
            "the MTU of its links",
        ),
        KnetTrouble::Retransmits(counts) => (
            listed(counts.iter().map(|(node, count)| format!("{node} {count}"))),
            "stats.srp.mcast_retx rose",
        ),
    };

    let mut words = Words::new(headline(fault), detail)
        .and_all(&describe_place(fault))
        .fix(fix(&fault.trouble));
    for (node, family) in witnesses {
        words = words.seen_on(node, *family, reading);
    }
    if let Some(transfer) = &fault.transfer {
        words = words.and(&describe_transfer(transfer));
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
    let (subject, verb) = match links.len() {
        1 => (format!("corosync link {}", listed(links)), one),
        _ => (format!("corosync links {}", listed(links)), several),
    };

    let blamed = BTreeSet::from_iter(fault.place.ends.keys().map(|end| &end.node));
    match (&fault.place.extent, Vec::from_iter(&fault.pairs).as_slice()) {
        _ if fault.is_whole_network => format!("{subject} {verb} between all nodes"),
        (Extent::Node(node), _) => format!("{subject} of {node} {verb}"),
        _ if fault.place.is_at_ends => format!("{subject} of {} {verb}", listed(blamed)),
        (_, [pair]) => format!("{subject} between {} and {} {verb}", pair.one, pair.other),
        (_, pairs) => format!("{subject} {verb} between {} pairs of nodes", pairs.len()),
    }
}

fn describe_place(fault: &KnetFault) -> Vec<String> {
    let place = &fault.place;
    match &place.extent {
        Extent::Node(_) => Vec::new(),
        Extent::Port(plug) if plug.switch.is_none() && plug.peer.is_none() => {
            vec![format!("it fails at {} or its switch port", plug.id.1)]
        }
        Extent::Between if fault.is_whole_network => vec![path::alternatives(place)],
        Extent::Between => path::suspects(place),
        _ => vec![
            format!("it fails at {}", path::name(place)),
            path::alternatives(place),
        ],
    }
}

fn describe_directions(ways: &[[NodeName; 2]]) -> String {
    match ways {
        [[deaf, heard]] => format!("{heard} hears {deaf}, and {deaf} does not hear {heard}"),
        _ => {
            let deaf = BTreeSet::from_iter(ways.iter().map(|[deaf, _]| deaf));
            let unheard = BTreeSet::from_iter(ways.iter().map(|[_, unheard]| unheard));
            format!(
                "on {}, nothing from {} arrives at {}",
                counted(ways.len(), "connection"),
                listed(unheard),
                listed(deaf)
            )
        }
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

fn fix(trouble: &KnetTrouble) -> String {
    match trouble {
        KnetTrouble::Down { .. } => "Ping between the nodes over this link; `corosync-cfgtool -n` shows the addresses. Then check cables, \
             switch ports, VLANs and the firewall (UDP 5405 and up).",
        KnetTrouble::OneWay(_) => "Packets get through in one direction only. Check the firewall (UDP 5405 and up) on the node that does not \
             hear, then VLANs and cables. `corosync-cfgtool -s` shows the link.",
        KnetTrouble::Flaps(_) => "Check the ports under it (`ethtool -S`, carrier changes) and the switch's log. Look for two machines with \
             one address. Do not restart corosync for it.",
        KnetTrouble::Slow { .. } => "Look for load on that network (backup, storage, migration), for a slow or full uplink between switches, \
             and at `ping -I OWN PEER`. Corosync needs less than 2 ms.",
        KnetTrouble::Lossy { .. } => "Check the error and drop counters of the ports under that link (`ethtool -S`) and of their switch \
             ports. Then check the cable, and look for traffic that fills the port.",
        KnetTrouble::Retransmits(_) => "Something loses or delays packets. Check the errors and the load of the ports under corosync's addresses, \
             the latency (`corosync-cmapctl -m stats | grep latency`), and whether backup, storage or migration shares the network.",
        KnetTrouble::Narrow { allowed, .. } => {
            let ping = shell!("ping -M do -s {} ADDRESS", allowed.saturating_sub(PING_HEADERS_BYTES));
            return format!("Allow frames of {allowed} bytes on every switch port of this network, or set the interfaces to \
                 1500. `{ping}` between two nodes shows whether it passes.");
        }
    }
    .to_owned()
}

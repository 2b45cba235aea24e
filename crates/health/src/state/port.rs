//! The health of a port: its link, its place in a bond, and its recent history.

use std::collections::BTreeMap;

use facts::journal::{JournalEvent, Meaning};
use facts::link::Link;
use facts::name::IfaceName;
use facts::report::{Facts as _, Family};

use super::{State, Status, lacp};
use crate::cluster::FreshNode;
use crate::thresholds::NodeThresholds;
use crate::topology::is_nic;
pub use crate::topology::signal::{Signal, bond_of};

/// The time over which a port's errors are counted.
const ERROR_WINDOW_MS: u64 = 600_000;

/// If the port flaps, returns the number of its recent carrier changes. The kernel's counter is used
/// too, because a port can flap faster than the agent reports.
pub fn flaps(node: &FreshNode<'_>, port: &IfaceName, tuned: &NodeThresholds<'_>) -> Option<u64> {
    let tuned = tuned.interface(port);
    let past = node.node.past.ports.get(port)?;
    let window_ms = u64::from(tuned.flap_window_s()) * 1_000;

    let observed = u64::try_from(past.carrier.within(window_ms, node.now)).unwrap_or(u64::MAX);
    let changes = observed.max(past.carrier_changes.rose_within(window_ms, node.now));
    (changes >= u64::from(tuned.flaps())).then_some(changes)
}

/// Describes the port's errors of the last ten minutes, if there are too many.
///
/// `rx_dropped` is ignored, because frames of unknown protocols raise it on healthy ports.
pub fn errors(
    node: &FreshNode<'_>,
    port: &IfaceName,
    tuned: &NodeThresholds<'_>,
) -> Option<String> {
    let past = node.node.past.ports.get(port)?;
    let limit = u64::from(tuned.interface(port).port_errors());

    let mut clauses = Vec::new();
    for (counter, words) in [
        (&past.damaged, "frames arrived damaged"),
        (&past.tx_errors, "frames could not be sent"),
    ] {
        let count = counter.rose_within(ERROR_WINDOW_MS, node.now);
        if count >= limit {
            clauses.push(format!("{count} {words}"));
        }
    }

    (!clauses.is_empty()).then(|| clauses.join(" and "))
}

/// If the card runs slower than it did before, returns its present and its best speed, in Mbit/s.
pub fn slowdown(node: &FreshNode<'_>, link: &Link) -> Option<(u32, u32)> {
    // A bond's speed is the sum of its ports', and a bridge has none of its own.
    if link.kind.is_some() || !Signal::of(link).is_up() {
        return None;
    }

    let mbps = link.speed_mbps?;
    let best_mbps = node.node.past.ports.get(&link.name)?.best_speed_mbps?;
    (mbps < best_mbps).then_some((mbps, best_mbps))
}

/// The recent hangs of one card. Its link stays up, so only the kernel's log shows them.
#[derive(Debug)]
pub struct Hang<'a> {
    pub times: u32,
    pub last: &'a JournalEvent,
    /// How long ago the card was reset or got its link back. `None` if it still hangs.
    pub recovered_ago_ms: Option<i64>,
}

pub fn hangs<'a>(
    node: &'a FreshNode<'_>,
    tuned: &NodeThresholds<'_>,
) -> BTreeMap<&'a IfaceName, Hang<'a>> {
    let mut hangs: BTreeMap<&IfaceName, Hang<'_>> = BTreeMap::new();
    let Some(journal) = node.journal() else {
        return hangs;
    };

    let has_hang = journal
        .events
        .iter()
        .any(|event| event.meaning == Some(Meaning::CardHung));
    if !has_hang {
        return hangs;
    }

    // The journal uses the node's clock, for which the newest entry is a lower bound.
    let newest_ms = journal.events.iter().filter_map(time_ms).max();
    let skew_ms = node.node.seen.skew_ms;
    let clock_ms = skew_ms.map(|ahead| node.now.unix_ms.saturating_add(ahead));
    let Some(now_ms) = newest_ms.max(clock_ms) else {
        return hangs;
    };

    for event in &journal.events {
        let (Some(card), Some(at_ms)) = (event.of_hanging_card(), time_ms(event)) else {
            continue;
        };
        let age_ms = now_ms.saturating_sub(at_ms);
        if age_ms > i64::from(tuned.nic_hang_window_s()) * 1_000 {
            continue;
        }

        if event.meaning == Some(Meaning::CardHung) {
            let earlier = hangs.get(card).map_or(0, |hang| hang.times);
            let hang = Hang {
                times: earlier.saturating_add(1),
                last: event,
                recovered_ago_ms: None,
            };
            hangs.insert(card, hang);
        } else if let Some(hang) = hangs.get_mut(card) {
            hang.recovered_ago_ms = Some(age_ms);
        }
    }

    hangs
}

fn time_ms(event: &JournalEvent) -> Option<i64> {
    Some(event.time?.as_millisecond())
}

pub(super) fn status(node: &FreshNode<'_>, link: &Link, tuned: &NodeThresholds<'_>) -> Status {
    let name = &link.name;
    let bonds = node.bonds().map_or(&[][..], Vec::as_slice);
    let past = node.node.past.ports.get(name);

    let (state, words) = match Signal::combined(link, bonds, node.ovs()) {
        Signal::Up => (State::Working, "is up"),
        Signal::Disabled => (State::Broken, "is disabled"),
        Signal::NoCarrier | Signal::UnusedByBond => (State::Broken, "is down"),
        Signal::Unknown => (State::Unknown, "does not report its link"),
    };
    let status = Status::seen(state, node, Family::Links, format!("{name} {words}"));
    if state != State::Working {
        return status.since(past.and_then(|past| past.lost_carrier_ms));
    }

    let mut status = status.since(past.and_then(|past| past.got_carrier_ms));
    if let Some((bond, port)) = bond_of(bonds, name) {
        if let Some(fault) = lacp::status(node, bond, port) {
            status.include(fault);
        }
    } else if node.bonds().is_none() && is_in_bond(node, link) {
        status.include(Status::unread(node, Family::Bonds));
    }

    if status.state == State::Working
        && let Some((mbps, best_mbps)) = slowdown(node, link)
    {
        status.add(
            State::Degraded,
            format!("{name} runs at {mbps} of {best_mbps} Mbps"),
        );
    }

    if let Some(hang) = hangs(node, tuned).get(name) {
        let (state, words) = match hang.recovered_ago_ms {
            Some(_) => (State::Degraded, format!("{name} hung and was reset")),
            None => (State::Broken, format!("{name} hangs")),
        };
        status.include(Status::seen(state, node, Family::Journal, words));
    }
    if is_nic(link) {
        if flaps(node, name, tuned).is_some() {
            status.add(State::Degraded, format!("{name} flaps"));
        } else if let Some(errors) = errors(node, name, tuned) {
            status.add(State::Degraded, format!("{errors} on {name}"));
        }
    }

    status.read_from(node.name(), Family::Links)
}

fn is_in_bond(node: &FreshNode<'_>, port: &Link) -> bool {
    let master = port.master.as_ref().and_then(|name| node.link(name));
    master.is_some_and(|master| master.kind.as_deref() == Some("bond"))
}

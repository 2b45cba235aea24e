//! The faults of one port: no link, hangs, flaps, lost frames, and less speed than before.

use std::collections::BTreeMap;

use facts::journal::Meaning;
use facts::name::IfaceName;
use facts::network::bond::Duplex;
use facts::network::link::Link;
use facts::network::signal::Signal;
use facts::report::{Facts as _, Family};

use super::cable;
use crate::cluster::FreshNode;
use crate::cluster::RememberedValue;
use crate::fault::{Errors, Fault, Hang, LinkFault, Rate, Than};
use crate::topology::{is_nic, is_port};
use crate::world::thresholds::{FLAP_WINDOW_MS, Thresholds};
use crate::world::{World, linux_bond_of};

/// How long a hang of a card that the kernel logged stays reported. This was the default of a retired
/// key; no recording fixes it.
const HANG_WINDOW_MS: u64 = 1_800_000;
/// The time over which a port's errors are counted.
const ERROR_WINDOW_MS: u64 = 600_000;
/// Their share is also taken over this time, so that earlier traffic does not hide a new fault.
const NEW_ERRORS_MS: u64 = 120_000;
/// Errors are rare if there are more frames than this for each. A busy port reaches any fixed count
/// without harm, so rare errors are only shown (test `errors_count_as_a_share_of_the_traffic`). The
/// share is a judgement.
const FRAMES_PER_ERROR: u64 = 10_000;
/// Short outages are counted over this many flap windows, which is an hour by default (test
/// `reports_a_short_outage_every_few_minutes`). Long ones do not count: a switch can be rebooted
/// several times in an hour (test `ignores_reboots_of_the_switch`).
const SLOW_FLAP_WINDOWS: u64 = 6;
/// The number of reports with an overflow that is more than a burst. They are about a minute apart
/// (test `ignores_drops_in_a_burst_or_on_a_fast_card`).
const LASTING_OVERFLOWS: u64 = 3;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    for node in &world.nodes {
        detect_on(world, node, faults);
    }
    cable::mark_needed_ports(world, faults);
}

fn detect_on(world: &World<'_>, node: &FreshNode<'_>, faults: &mut Vec<Fault>) {
    for (card, hang) in hangs(node) {
        faults.push(Fault::of_link(
            node.name(),
            card,
            LinkFault::Hung(hang),
            Family::Journal,
        ));
    }

    // A bond can have other bonds or VLANs as its ports.
    let links = node.known_links();
    for link in links
        .iter()
        .filter(|link| is_port(link) || linux_bond_of(links, link).is_some())
    {
        let kinds = [
            no_link(node, link),
            frame_loss(node, link, world.thresholds),
            slowdown(node, link),
        ];
        for kind in kinds.into_iter().flatten() {
            faults.push(link_fault(node, &link.name, kind, Family::Links));
        }
    }
}

/// Creates the fault of an interface, with what it takes from the past: the time of the latest event
/// that it counts, or the speed that a collector must remember to find it again after a restart.
pub(super) fn link_fault(
    node: &FreshNode<'_>,
    name: &IfaceName,
    kind: LinkFault,
    seen_in: Family,
) -> Fault {
    let (port, mut speed) = (node.port_past(name), None);
    let last_event_ms = match kind {
        LinkFault::FailsOver(_) => {
            let bond = node.node.past.bonds.get(name);
            bond.and_then(|bond| bond.active_changes.latest_ms())
        }
        LinkFault::Flaps { .. } => {
            let counted_ms = port.carrier_changes.rose_at_ms();
            port.carrier.latest_ms().max(Some(counted_ms))
        }
        LinkFault::Errors(_) => Some(port.damaged.rose_at_ms().max(port.tx_errors.rose_at_ms())),
        LinkFault::Overflows { .. } => port.overflows.back().map(|sample| sample.at_ms),
        LinkFault::Slow {
            usual_mbps, than, ..
        } => {
            speed = (than == Than::Before).then(|| RememberedValue::Speed {
                port: name.clone(),
                best_mbps: usual_mbps,
            });
            None
        }
        LinkFault::NoLink { .. }
        | LinkFault::Hung(_)
        | LinkFault::HalfDuplex
        | LinkFault::LacksPorts(_)
        | LinkFault::Unmonitored
        | LinkFault::PortUnanswered(_)
        | LinkFault::BondUnanswered { .. }
        | LinkFault::LacpSplit { .. }
        | LinkFault::Churned { .. } => None,
    };

    Fault {
        last_event_ms,
        ..Fault::of_link(node.name(), name, kind, seen_in).remembering(node.name(), speed)
    }
}

fn no_link(node: &FreshNode<'_>, link: &Link) -> Option<LinkFault> {
    let signal = node.signal(link);
    if !signal.is_down() {
        return None;
    }

    let error = node
        .symptoms()
        .find(|symptom| symptom.card.as_ref() == Some(&link.name));
    Some(LinkFault::NoLink {
        is_disabled: signal == Signal::Disabled,
        driver_error: error.map(|symptom| symptom.quote.clone()),
        outage: None,
    })
}

/// Returns why a card loses frames. Each of these causes the later ones, so only the first counts.
fn frame_loss(node: &FreshNode<'_>, link: &Link, thresholds: &Thresholds) -> Option<LinkFault> {
    if !is_nic(link) {
        return None;
    }
    if let Some(changes) = flaps(node, &link.name, thresholds) {
        return Some(LinkFault::Flaps {
            changes,
            ports: Vec::new(),
        });
    }
    if link.duplex == Some(Duplex::Half) && Signal::of(link).is_up() && knows_duplex(link) {
        return Some(LinkFault::HalfDuplex);
    }

    let past = node.node.past.ports.get(&link.name)?;
    let limit = u64::from(thresholds.port_errors);
    let mut are_rare = true;
    for (errors, frames) in [
        (&past.damaged, &past.received),
        (&past.tx_errors, &past.sent),
    ] {
        for window_ms in [NEW_ERRORS_MS, ERROR_WINDOW_MS] {
            let allowed = frames.rose_within(window_ms, node.now) / FRAMES_PER_ERROR;
            are_rare &= errors.rose_within(window_ms, node.now) < limit.max(allowed);
        }
    }

    let (mut reports, mut dropped) = (0, 0_u64);
    for sample in &past.overflows {
        if node.now.is_within(Some(sample.at_ms), ERROR_WINDOW_MS) {
            reports += 1;
            dropped = dropped.saturating_add(sample.count);
        }
    }
    if are_rare && reports >= LASTING_OVERFLOWS {
        return Some(LinkFault::Overflows {
            per_minute: dropped / reports,
        });
    }

    let damaged = past.damaged.rose_within(ERROR_WINDOW_MS, node.now);
    let unsent = past.tx_errors.rose_within(ERROR_WINDOW_MS, node.now);
    (damaged.max(unsent) >= limit).then_some(LinkFault::Errors(Errors {
        damaged,
        unsent,
        are_rare,
    }))
}

/// Returns the recent changes of an interface's carrier, if they are too many.
pub(super) fn flaps(
    node: &FreshNode<'_>,
    name: &IfaceName,
    thresholds: &Thresholds,
) -> Option<Rate> {
    let past = node.node.past.ports.get(name)?;
    let window_ms = FLAP_WINDOW_MS;
    let limit = u64::from(thresholds.flaps);

    let times = past.link_changes_within(window_ms, node.now);
    if times >= limit {
        return Some(Rate { times, window_ms });
    }

    // A port that fails every few minutes never reaches the limit within one window.
    let goes_on = past.short_outages.within(window_ms, node.now) > 0;
    let window_ms = window_ms * SLOW_FLAP_WINDOWS;
    let times = 2 * past.short_outages.within(window_ms, node.now) as u64;
    (goes_on && times > limit).then_some(Rate { times, window_ms })
}

/// The generic USB drivers cannot read the duplex mode, and report half.
pub(super) fn knows_duplex(link: &Link) -> bool {
    let driver = link.driver.as_deref().unwrap_or_default();
    !driver.starts_with("cdc_") && driver != "rndis_host"
}

fn slowdown(node: &FreshNode<'_>, link: &Link) -> Option<LinkFault> {
    if link.kind.is_some() || !Signal::of(link).is_up() {
        return None;
    }

    let usual_mbps = node.port_past(&link.name).best_speed_mbps?;
    LinkFault::slow(link.speed_mbps?, usual_mbps, Than::Before)
}

fn hangs<'a>(node: &'a FreshNode<'_>) -> BTreeMap<&'a IfaceName, Hang> {
    let events = node.journal().map_or(&[][..], |journal| &journal.events);

    // The journal uses the node's clock, for which the newest entry is a lower bound.
    let newest = events.iter().filter_map(|event| event.time).max();
    let clock_ms = node
        .node
        .seen
        .skew_ms
        .map(|ahead| node.now.unix_ms.saturating_add(ahead));
    let now_ms = clock_ms.max(newest.map(|time| time.as_millisecond()));

    let mut hangs: BTreeMap<&IfaceName, Hang> = BTreeMap::new();
    for event in events {
        let (Some(card), Some(time), Some(now_ms)) = (event.of_hanging_card(), event.time, now_ms)
        else {
            continue;
        };
        let age_ms = now_ms.saturating_sub(time.as_millisecond());
        if age_ms.unsigned_abs() > HANG_WINDOW_MS {
            continue;
        }

        if event.meaning == Some(Meaning::CardHung) {
            let times = 1 + hangs.get(card).map_or(0, |hang| hang.rate.times);
            let hang = Hang {
                rate: Rate {
                    times,
                    window_ms: HANG_WINDOW_MS,
                },
                last_line: event.message.clone(),
                reset_ago_ms: None,
            };
            hangs.insert(card, hang);
        } else if let Some(hang) = hangs.get_mut(card) {
            hang.reset_ago_ms = Some(age_ms);
        }
    }
    hangs
}

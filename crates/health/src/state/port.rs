//! The health of a port: its link, its place in a bond, and its recent history.

use std::collections::{BTreeMap, BTreeSet};

use facts::bond::Duplex;
use facts::journal::{JournalEvent, Meaning};
use facts::link::Link;
use facts::name::IfaceName;
use facts::report::{Facts as _, Family};

use super::{State, Status, lacp};
use crate::cluster::{Cluster, FreshNode, Node, Now};
use crate::purpose::Purpose;
use crate::thresholds::NodeThresholds;
use crate::topology::{Need, PortId, is_nic};
pub use facts::network::signal::{Signal, bond_of};

/// The time over which a port's errors are counted.
const ERROR_WINDOW_MS: u64 = 600_000;
/// Short outages are counted over this many flap windows.
const SLOW_FLAP_WINDOWS: u64 = 6;
/// The number of reports with an overflow that is more than a burst. They are about a minute apart.
const LASTING_OVERFLOWS: u64 = 3;
/// The share of its speed from which a port counts as full, and how long that measurement is valid.
const FULL_PERCENT: u64 = 70;
const LOAD_VALID_MS: u64 = 180_000;

/// The recent carrier changes of a port that flaps.
#[derive(Debug, Clone, Copy)]
pub struct Flaps {
    pub changes: u64,
    pub within_minutes: u64,
}

/// Returns the port's recent carrier changes, if it flaps. The kernel's counter is used too, because
/// a port can flap faster than the agent reports.
pub fn flaps(
    node: &FreshNode<'_>,
    port: &IfaceName,
    thresholds: &NodeThresholds<'_>,
) -> Option<Flaps> {
    let thresholds = thresholds.interface(port);
    let past = node.node.past.ports.get(port)?;
    let window_ms = u64::from(thresholds.flap_window_s()) * 1_000;
    let limit = u64::from(thresholds.flaps());

    let observed = past.carrier.within(window_ms, node.now) as u64;
    let changes = observed.max(past.carrier_changes.rose_within(window_ms, node.now));
    if changes >= limit {
        return Some(Flaps {
            changes,
            within_minutes: window_ms / 60_000,
        });
    }

    // A port that fails every few minutes never reaches the limit within one window.
    let goes_on = past.short_outages.within(window_ms, node.now) > 0;
    let window_ms = window_ms * SLOW_FLAP_WINDOWS;
    let changes = 2 * past.short_outages.within(window_ms, node.now) as u64;
    (goes_on && changes > limit).then_some(Flaps {
        changes,
        within_minutes: window_ms / 60_000,
    })
}

/// A reason why a port loses frames while its link is up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FrameLoss {
    HalfDuplex,
    /// The description of the errors of the last ten minutes.
    Errors(String),
    /// The card's buffers are full, so it drops frames.
    Overflow {
        per_minute: u64,
    },
}

/// Returns why the port loses frames, if it does. Half duplex comes first, because it causes errors.
pub fn frame_loss(
    node: &FreshNode<'_>,
    link: &Link,
    thresholds: &NodeThresholds<'_>,
) -> Option<FrameLoss> {
    if is_half_duplex(link) && is_needed(node, &link.name) {
        return Some(FrameLoss::HalfDuplex);
    }
    if let Some(errors) = describe_errors(node, &link.name, thresholds) {
        return Some(FrameLoss::Errors(errors));
    }

    let per_minute = overflow_drops_per_minute(node, &link.name)?;
    is_needed(node, &link.name).then_some(FrameLoss::Overflow { per_minute })
}

fn is_half_duplex(link: &Link) -> bool {
    // The generic USB drivers cannot read the duplex mode, and report half.
    let driver = link.driver.as_deref().unwrap_or_default();
    let is_made_up = driver.starts_with("cdc_") || driver == "rndis_host";

    link.duplex == Some(Duplex::Half) && Signal::of(link).is_up() && !is_made_up
}

/// Whether the path of any of the node's needs uses this port.
fn is_needed(node: &FreshNode<'_>, port: &IfaceName) -> bool {
    let graph = node.cluster.graph(node.now);
    let traced = graph.nodes.get(node.name());
    traced.is_some_and(|traced| traced.needs_on(port).next().is_some())
}

/// Returns the mean number of frames dropped per minute, if the port keeps overflowing.
fn overflow_drops_per_minute(node: &FreshNode<'_>, port: &IfaceName) -> Option<u64> {
    let (mut reports, mut sum) = (0, 0_u64);
    for sample in &node.node.past.ports.get(port)?.overflows {
        if node.now.mono_ms.saturating_sub(sample.at_ms) <= ERROR_WINDOW_MS {
            reports += 1;
            sum = sum.saturating_add(sample.count);
        }
    }

    sum.checked_div(reports)
        .filter(|_| reports >= LASTING_OVERFLOWS)
}

/// Returns the node's ports that receive a flood, each with its frames per second.
fn flooded_ports(node: &Node, now: Now) -> BTreeMap<&IfaceName, u64> {
    let mut flooded = BTreeMap::new();
    for (port, past) in &node.past.ports {
        flooded.extend(past.surplus.flood(now).map(|rate| (port, rate)));
    }
    flooded
}

/// Returns the frames per second at each port of a flooded network. A broadcast reaches everybody, so
/// a network is flooded only if all its nodes are, and two at least. It must be sudden for half of them:
/// the others may have started during it.
///
/// A flood can cut agents off. A silent node counts if its last report showed the flood, and is left
/// out otherwise. If several are left out, one flooded node is enough.
pub fn floods(cluster: &Cluster, now: Now) -> BTreeMap<PortId, u64> {
    let mut floods = BTreeMap::new();
    let mut nodes = cluster.nodes.values();
    if nodes.all(|node| flooded_ports(node, now).is_empty()) {
        return floods;
    }

    let graph = cluster.graph(now);
    let mut networks: BTreeMap<&Purpose, FloodWitnesses> = BTreeMap::new();
    for (name, node) in &cluster.nodes {
        let sudden = flooded_ports(node, now);
        for need in graph.needs_of(name) {
            let witnesses = networks.entry(&need.purpose).or_default();
            let mut ports = need.stacks().flat_map(|stack| &stack.ports);

            if let Some((port, rate)) = ports.find_map(|port| sudden.get_key_value(&port.name)) {
                witnesses
                    .sudden
                    .insert((name.clone(), (*port).clone()), *rate);
            } else if !node.is_reporting(now) {
                witnesses.left_out += 1;
            } else if let Some((port, rate)) = port_with_high_surplus(node, need) {
                witnesses.steady.insert((name.clone(), port.clone()), rate);
            } else {
                witnesses.has_quiet_node = true;
            }
        }
    }

    for witnesses in networks.into_values().filter(FloodWitnesses::agree) {
        floods.extend(witnesses.sudden);
        floods.extend(witnesses.steady);
    }
    floods
}

/// What the nodes of one network see of a flood. The ports have their frames per second.
#[derive(Default)]
struct FloodWitnesses {
    sudden: BTreeMap<PortId, u64>,
    steady: BTreeMap<PortId, u64>,
    left_out: usize,
    has_quiet_node: bool,
}

impl FloodWitnesses {
    fn agree(&self) -> bool {
        let ports = self.sudden.keys().chain(self.steady.keys());
        let nodes = BTreeSet::from_iter(ports.map(|(node, _)| node));

        let is_shared = nodes.len() > 1 || self.left_out > 1;
        is_shared && !self.has_quiet_node && self.sudden.len() >= self.steady.len()
    }
}

fn port_with_high_surplus<'a>(node: &Node, need: &'a Need) -> Option<(&'a IfaceName, u64)> {
    let mut ports = need.stacks().flat_map(|stack| &stack.ports);
    ports.find_map(|port| Some((&port.name, node.past.ports.get(&port.name)?.surplus.high?)))
}

/// Whether the byte counters show that the port runs close to its speed.
pub fn is_full(node: &FreshNode<'_>, port: &IfaceName) -> bool {
    let load = node
        .node
        .past
        .ports
        .get(port)
        .and_then(|past| past.load_mbps);
    let speed_mbps = node.link(port).and_then(|link| link.speed_mbps);
    let (Some(load), Some(speed_mbps)) = (load, speed_mbps) else {
        return false;
    };

    node.now.mono_ms.saturating_sub(load.at_ms) <= LOAD_VALID_MS
        && load.count.saturating_mul(100) >= u64::from(speed_mbps) * FULL_PERCENT
}

/// Describes the port's errors of the last ten minutes, if there are too many.
fn describe_errors(
    node: &FreshNode<'_>,
    port: &IfaceName,
    thresholds: &NodeThresholds<'_>,
) -> Option<String> {
    let past = node.node.past.ports.get(port)?;
    let limit = u64::from(thresholds.interface(port).port_errors());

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

/// Returns the node's cards that hung recently according to its journal, and whether each has
/// recovered.
pub fn hangs<'a>(
    node: &'a FreshNode<'_>,
    thresholds: &NodeThresholds<'_>,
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
        if age_ms > i64::from(thresholds.nic_hang_window_s()) * 1_000 {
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

/// Judges one port by its link, its bond, its speed, and its recent hangs, flaps and errors.
pub(super) fn status(node: &FreshNode<'_>, link: &Link, thresholds: &NodeThresholds<'_>) -> Status {
    let name = &link.name;
    let bonds = node.bonds().map_or(&[][..], Vec::as_slice);
    let past = node.node.past.ports.get(name);

    let (state, words) = match Signal::combined(link, bonds, node.ovs()) {
        Signal::Up => (State::Working, "is up"),
        Signal::Disabled => (State::Broken, "is disabled"),
        Signal::NoCarrier | Signal::UnusedByBond => (State::Broken, "is down"),
        Signal::Unknown => (State::Unknown, "does not report its link"),
    };
    let mut status = Status::seen(state, node, Family::Links, format!("{name} {words}"));
    if state != State::Working {
        let mut symptoms = super::host::symptoms(node);
        if let Some(error) = symptoms.find(|symptom| symptom.card.as_ref() == Some(name)) {
            status.include(Status::seen(state, node, Family::Journal, &error.quote));
        }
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

    if let Some(hang) = hangs(node, thresholds).get(name) {
        let (state, words) = match hang.recovered_ago_ms {
            Some(_) => (State::Degraded, format!("{name} hung and was reset")),
            None => (State::Broken, format!("{name} hangs")),
        };
        status.include(Status::seen(state, node, Family::Journal, words));
    }
    if is_nic(link) {
        if flaps(node, name, thresholds).is_some() {
            status.add(State::Degraded, format!("{name} flaps"));
        } else if let Some(loss) = frame_loss(node, link, thresholds) {
            let words = match loss {
                FrameLoss::HalfDuplex => format!("{name} runs at half duplex"),
                FrameLoss::Errors(errors) => format!("{errors} on {name}"),
                FrameLoss::Overflow { .. } => format!("{name} is full and drops frames"),
            };
            status.add(State::Degraded, words);
        }
    }

    status.read_from(node.name(), Family::Links)
}

fn is_in_bond(node: &FreshNode<'_>, port: &Link) -> bool {
    let master = port.master.as_ref().and_then(|name| node.link(name));
    master.is_some_and(|master| master.kind.as_deref() == Some("bond"))
}

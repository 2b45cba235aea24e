//! The faults of corosync's connections. knet's pings are probes like any other, whether they show a
//! link that is down, one-way, unstable, slow, lossy or narrow.
//!
//! knet measures each pair of nodes, so one bad port of eight nodes shows as seven bad connections,
//! and a bad switch as up to 28. They must become one fault at that port or switch. But the nodes
//! report one after another, and loss hits the pairs by chance, so the first reports often point to
//! the wrong place. Backups and migrations also raise latency and loss on a healthy network.
//! [`Survey::places`] finds the place, and [`Survey::delay`] says how long to wait for better
//! evidence.

mod measure;

use std::collections::{BTreeMap, BTreeSet};

use facts::name::{LinkNumber, NodeName};
use facts::network::active_tests::Delivery;
use facts::report::{Facts as _, Family};

use super::path::faulty_ports;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::{Fault, Kind, KnetFault, KnetTrouble, Rate};
use crate::topology::PortId;
use crate::topology::locate::{Located, Loss, Probe, Sample, Split, locate};
use crate::topology::tested::End;
use crate::world::World;
use crate::world::delay::Delay;
use crate::world::knet::{NodePair, configured_links};
use crate::world::membership::regrouping_ms;
use crate::world::place::{Blame, FaultyPart, Place};
use crate::world::port;
use crate::world::thresholds::FLAP_WINDOW_MS;
use crate::world::transfer::{self, Transfer};
use measure::Measures;

/// The share of lost pings from which a connection is lossy. The number is a judgement.
const LOSSY_PERMILLE: u64 = 10;
/// The time over which an agent counts lost pings: `MAX_INTERVALS` in its `pings/loss.rs`.
const LOSS_WINDOW_MS: u64 = 180_000;
/// Ordinary traffic fills a switch's queue for some milliseconds. Latency from this value has
/// another cause. A harmless transfer causes 5 ms (trial `transfer-on-spare-link`), and must not be
/// an alarm. The price: a link that is really slow, but below this value, is reported after
/// [`Delay::TREND`].
const QUEUE_US: u64 = 10_000;
/// TCP slows down when a queue overflows, so a transfer causes less loss than this. The one in
/// trial `seed-77027-stock` costs about 4 % of the test packets.
const OVERFLOW_PERMILLE: u64 = 100;
/// The time that the threshold `retransmits` refers to. The counter adds up for as long as corosync
/// runs, so only its rise counts (test `reports_rising_counter_but_not_a_high_one`).
const RETRANSMIT_WINDOW_MS: u64 = 600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Down,
    OneWay,
    Flaps,
    Slow,
    Lossy,
    Narrow,
}

/// One node in one corosync network.
type NodeLink<'a> = (&'a NodeName, LinkNumber);

/// One kind of measurement, of all connections.
struct Survey<'s, 'a> {
    world: &'s World<'a>,
    mode: Mode,
    measures: &'s Measures<'a>,
    /// The value from which a connection is bad.
    limit: u64,
    /// The ports and bonds with a fault that their node can read.
    faulty: &'s BTreeSet<PortId>,
}

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    let latency_us = u64::from(world.thresholds.latency_warning_us);
    let disconnections = measure::disconnections(world);
    let surveys = [
        (Mode::Down, &disconnections, 1),
        (Mode::OneWay, &disconnections, 1),
        (Mode::Flaps, &measure::flaps(world), 1),
        (
            Mode::Slow,
            &measure::latencies(world, latency_us),
            latency_us,
        ),
        (
            Mode::Lossy,
            &measure::losses(world, LOSSY_PERMILLE),
            LOSSY_PERMILLE,
        ),
        (Mode::Narrow, &measure::missing_bytes(world), 1),
    ];

    let faulty = faulty_ports(world, faults);
    for (mode, measures, limit) in surveys {
        let survey = Survey {
            world,
            mode,
            measures,
            limit,
            faulty: &faulty,
        };
        for (place, pairs) in survey.places() {
            faults.push(survey.fault(place, pairs));
        }
    }
    faults.extend(retransmits(world));
}

impl<'s> Survey<'s, '_> {
    /// Returns the value of a connection, or `None` if its ends do not tell.
    fn value(&self, pair: &NodePair) -> Option<u64> {
        let ends = self.measures.get(pair)?;
        let values = ends.values().copied();
        match self.mode {
            // A link that one end still has is one-way, and not down (test `ignores_one_way_link`).
            Mode::Down => values.min(),
            Mode::OneWay => (ends.len() == 2).then(|| u64::from(values.sum::<u64>() == 1)),
            Mode::Flaps | Mode::Slow | Mode::Lossy | Mode::Narrow => values.max(),
        }
    }

    fn is_bad(&self, pair: &NodePair) -> bool {
        self.value(pair) >= Some(self.limit)
    }

    fn probes(&self) -> Vec<Probe<NodeLink<'s>>> {
        let mut probes = Vec::new();
        for pair in self.measures.keys() {
            let Some(value) = self.value(pair) else {
                continue;
            };

            // A loss below the limit is no fault, but it helps to place one (test
            // `small_loss_to_another_peer_shows_the_port`).
            let has_failed = value >= self.limit || (self.mode == Mode::Lossy && value > 0);
            let delivery = if has_failed {
                Delivery::Lost
            } else {
                Delivery::Passed
            };
            let (one, other) = ((&pair.one, pair.link), (&pair.other, pair.link));
            for mut probe in [
                Probe::new(one, other, delivery),
                Probe::new(other, one, delivery),
            ] {
                if self.mode == Mode::Lossy {
                    probe.figures.sample =
                        Sample::of_permille(u32::try_from(value).unwrap_or(u32::MAX));
                }
                probes.push(probe);
            }
        }
        probes
    }

    /// Returns the places to blame, each with the bad connections that it explains.
    fn places(&self) -> Vec<(Place, BTreeSet<NodePair>)> {
        let mut open = BTreeSet::from_iter(self.measures.keys().filter(|pair| self.is_bad(pair)));
        if open.is_empty() {
            return Vec::new();
        }

        let probes = self.probes();
        let mut located = locate(&probes, |_| true);
        located.blame_common_endpoints(&probes);

        let mut found: Vec<(Place, BTreeSet<NodePair>)> = Vec::new();
        for name in self.blamed_nodes(&located) {
            let pairs = open.extract_if(.., |pair| {
                pair.has(name) && located.drops.contains_key(&(name, pair.link))
            });

            // Its ports are suspects only while its corosync runs.
            let runs = self.world.runs_corosync(name);
            let ends = self.blamed_ends(&located, |(node, _)| *node == name && runs);
            let place = Place::new(FaultyPart::Node(name.clone()), ends);
            found.push((place, pairs.cloned().collect()));
        }

        // Links that share a card are one place, so all blamed ends are placed together.
        let sound = located.sound.iter().filter_map(|it| self.end(*it, None));
        let blame = Blame {
            drops: self.blamed_ends(&located, |it| open.iter().any(|pair| pair.has_end(it))),
            sound: sound.map(|end| end.port_id()).collect(),
            faulty: self.faulty.clone(),
            ..Blame::default()
        };
        for place in self.world.places(blame) {
            let is_here = |endpoint: &NodeLink<'_>| {
                self.end(*endpoint, None)
                    .is_some_and(|end| place.ends.contains_key(&end))
            };
            let here = Vec::from_iter(located.drops.keys().filter(|endpoint| is_here(endpoint)));
            let pairs = open
                .extract_if(.., |pair| {
                    here.iter().any(|endpoint| pair.has_end(endpoint))
                })
                .cloned()
                .collect();
            found.push((place, pairs));
        }

        if self.mode == Mode::Lossy {
            for (_, pairs) in &found {
                open.retain(|pair| !self.is_side_effect(pair, pairs));
            }
        }

        for link in BTreeSet::from_iter(open.iter().map(|pair| pair.link)) {
            let pairs = BTreeSet::from_iter(open.extract_if(.., |pair| pair.link == link).cloned());
            found.push((self.place_between(&pairs, &located), pairs));
        }
        found.retain(|(_, pairs)| !pairs.is_empty());
        found
    }

    /// Whether a connection loses far less than the `explained` ones of its link. Pings to healthy
    /// peers get lost too while a node struggles, and would be a second fault (test
    /// `names_the_node_despite_a_clean_link_and_a_stray_loss`). The factor is a judgement.
    fn is_side_effect(&self, pair: &NodePair, explained: &BTreeSet<NodePair>) -> bool {
        let worst = explained.iter().filter_map(|pair| self.value(pair)).max();
        explained.iter().any(|other| other.link == pair.link)
            && self.value(pair) <= worst.map(|lost| lost / 3)
    }

    /// Returns the ends of those blamed endpoints that `is_selected` accepts.
    fn blamed_ends(
        &self,
        located: &Located<NodeLink<'s>>,
        is_selected: impl Fn(&NodeLink<'s>) -> bool,
    ) -> BTreeMap<End, Loss> {
        let blamed = located.drops.keys().filter(|it| is_selected(it));
        let ends = blamed.filter_map(|endpoint| self.end(*endpoint, None));
        ends.map(|end| (end, Loss::All)).collect()
    }

    /// Returns the blamed nodes on which no single card is to blame: their links are on several, or
    /// on unknown ones, or they have none left.
    fn blamed_nodes(&self, located: &Located<NodeLink<'s>>) -> Vec<&'s NodeName> {
        let mut nodes = Vec::new();
        for name in BTreeSet::from_iter(located.drops.keys().map(|(name, _)| *name)) {
            let blamed = located.drops.keys().filter(|(node, _)| *node == name);
            let ports = BTreeSet::from_iter(
                blamed.map(|endpoint| self.end(*endpoint, None).map(|end| end.port)),
            );

            let is_cut_off = self.mode == Mode::Down && self.has_only_bad_connections(name);
            if is_cut_off || ports.len() > 1 || ports.contains(&None) {
                nodes.push(name);
            }
        }
        nodes
    }

    /// Returns the place of the connections of one link that no blamed end explains.
    fn place_between(&self, pairs: &BTreeSet<NodePair>, located: &Located<NodeLink<'s>>) -> Place {
        let loss = if matches!(self.mode, Mode::Down | Mode::OneWay) {
            Loss::All
        } else {
            Loss::Some
        };
        let mut blame = Blame {
            faulty: self.faulty.clone(),
            ..Blame::default()
        };
        for split in &located.splits {
            let [left, right] = &split.sides;
            let has_side_of = |pair: &NodePair, side: &BTreeSet<NodeLink<'_>>| {
                side.iter().any(|endpoint| pair.has_end(endpoint))
            };
            if !pairs
                .iter()
                .any(|pair| has_side_of(pair, left) && has_side_of(pair, right))
            {
                continue;
            }

            let ends = |own: &BTreeSet<NodeLink<'_>>, far: &BTreeSet<NodeLink<'_>>| {
                let peer = far.first().map(|(name, _)| *name);
                own.iter()
                    .filter_map(|endpoint| self.end(*endpoint, peer))
                    .collect()
            };
            blame.splits.push(Split {
                loss,
                sides: [ends(left, right), ends(right, left)],
            });
        }

        let mut places = self.world.places(blame);
        match (places.pop(), places.is_empty()) {
            (Some(only), true) => only,
            _ => Place::new(FaultyPart::Between, BTreeMap::new()),
        }
    }

    /// Returns where a node's corosync link leaves it: towards `peer`, or else towards all nodes.
    fn end(&self, (node, link): NodeLink<'_>, peer: Option<&NodeName>) -> Option<End> {
        let need = self.world.graph.need(node, &Purpose::Corosync(link))?;
        let mut paths = need.paths.iter().filter(|path| !path.is_backup);
        let towards = paths.find(|path| peer.is_some_and(|peer| path.next_nodes.contains(peer)));
        let stack = need.only_stack().or(towards.map(|path| &path.stack))?;
        End::of_stack(node, stack)
    }

    fn fault(&self, place: Place, pairs: BTreeSet<NodePair>) -> Fault {
        let links = BTreeSet::from_iter(pairs.iter().map(|pair| pair.link));
        let known = Vec::from_iter(
            self.measures
                .keys()
                .filter(|pair| links.contains(&pair.link) && self.value(pair).is_some()),
        );
        // One port can account for one or two pairs, so they do not show that a network has failed.
        let is_whole_network = !place.is_at_ends && known.len() >= 3 && known.len() == pairs.len();

        let at = match (&place.part, pairs.first()) {
            (_, Some(pair)) if is_whole_network => Element::Network(pair.link),
            (FaultyPart::Between | FaultyPart::Cable(_), Some(pair)) if pairs.len() == 1 => {
                pair.element()
            }
            (FaultyPart::Between, Some(pair)) => Element::Network(pair.link),
            _ => place.element(),
        };

        let trouble = self.trouble(&pairs);
        let mut fault = KnetFault {
            trouble,
            place,
            pairs,
            is_whole_network,
            transfer: None,
            delay: Delay::CONFIRM,
        };

        let (mut witnesses, mut suspects) = (BTreeSet::new(), BTreeSet::new());
        for pair in &fault.pairs {
            let ends = self.measures.get(pair).into_iter().flatten();
            witnesses.extend(ends.map(|(name, _)| *name));
            for name in fault.suspects_in(pair) {
                suspects.insert((name, pair.link));
            }
        }
        if matches!(self.mode, Mode::Slow | Mode::Lossy) {
            fault.transfer = competing_transfer(self.world, suspects);
        }
        fault.delay = self.delay(&fault);

        let family = match self.mode {
            Mode::Flaps | Mode::Slow | Mode::Lossy => Family::Cmap,
            Mode::Down | Mode::OneWay | Mode::Narrow => Family::Corosync,
        };
        // A loss can be as old as the window in which the agents count it.
        let window_start_ms = self.world.now.mono_ms.saturating_sub(LOSS_WINDOW_MS);
        let mut last_event_ms = (self.mode == Mode::Lossy).then_some(window_start_ms);
        if self.mode == Mode::Flaps {
            let nodes = witnesses.iter().filter_map(|name| self.world.node(name));
            last_event_ms = nodes
                .flat_map(|node| node.node.past.knet.values())
                .filter_map(|times| times.latest_ms())
                .max();
        }
        Fault {
            last_event_ms,
            ..Fault::new(at, Kind::Knet(fault)).seen_by(witnesses, family)
        }
    }

    fn trouble(&self, pairs: &BTreeSet<NodePair>) -> KnetTrouble {
        let values = pairs.iter().filter_map(|pair| self.value(pair));
        let worst = values.clone().max().unwrap_or_default();
        match self.mode {
            Mode::Down => {
                let working = self
                    .measures
                    .keys()
                    .filter(|pair| self.value(pair) == Some(0));
                KnetTrouble::Down {
                    networks_left: BTreeSet::from_iter(working.map(|pair| pair.link)).len(),
                }
            }
            Mode::OneWay => {
                let mut ways = Vec::new();
                for pair in pairs {
                    // The node that reports the disconnection comes first.
                    let mut way = [pair.one.clone(), pair.other.clone()];
                    if self.measures.get(pair).and_then(|ends| ends.get(&pair.one)) != Some(&1) {
                        way.reverse();
                    }
                    ways.push(way);
                }
                KnetTrouble::OneWay(ways)
            }
            Mode::Flaps => KnetTrouble::Flaps(Rate {
                times: worst,
                window_ms: FLAP_WINDOW_MS,
            }),
            Mode::Slow => KnetTrouble::Slow { us: worst },
            Mode::Lossy => KnetTrouble::Lossy {
                permille: values.map(|lost| lost.min(1_000)).sum::<u64>()
                    / pairs.len().max(1) as u64,
            },
            Mode::Narrow => {
                let narrowest = pairs.iter().find(|pair| self.value(pair) == Some(worst));
                let allowed = narrowest
                    .and_then(|pair| measure::allowed_mtu(self.world, pair))
                    .unwrap_or_default();
                let passes = allowed.saturating_sub(u32::try_from(worst).unwrap_or(allowed));
                KnetTrouble::Narrow { passes, allowed }
            }
        }
    }

    /// Returns how long the fault must last. It waits while ordinary work can be the cause, or
    /// while further reports can move it to another place.
    fn delay(&self, fault: &KnetFault) -> Delay {
        let world = self.world;
        let all = fault.pairs.iter().filter_map(|it| self.measures.get(it));
        let bad = all.flatten().filter(|(_, value)| **value >= self.limit);
        let reports = Vec::from_iter(bad.map(|(name, _)| *name));
        // Two nodes have no further pair that could report.
        let has_more_pairs = world.nodelist().is_none_or(|conf| conf.nodes.len() > 2);

        let is_cut_off = matches!(&fault.place.part, FaultyPart::Node(name) if self.has_only_bad_connections(name));

        match fault.trouble {
            // A node without any link is about to leave the membership, which is the news. Its
            // links then open as an effect of that (scenario `node-loses-power`).
            KnetTrouble::Down { .. } if is_cut_off => {
                Delay::PINGS_NOTICE.after_timer(regrouping_ms(&world.nodes))
            }
            KnetTrouble::Down { .. } => Delay::PINGS_NOTICE,
            // The two ends of a link notice a change at different times, so each link that fails or
            // returns is one-way for a moment.
            KnetTrouble::OneWay(_) => Delay::SPREAD,
            // A transfer fills queues until it ends. Not every transfer is a task of Proxmox, so a
            // low latency waits without one too (trial `transfer-on-spare-link`).
            KnetTrouble::Slow { us }
                if us < QUEUE_US
                    || (fault.transfer.is_some()
                        && us < u64::from(world.thresholds.latency_critical_us)) =>
            {
                Delay::TREND
            }
            // Some ends have not reported it. Their next reading shows the extent (test
            // `waits_longer_while_only_one_end_reports_it`).
            KnetTrouble::Slow { .. } if reports.len() < 2 * fault.pairs.len() => Delay::LASTING,
            KnetTrouble::Slow { .. } => Delay::SPREAD,
            // A transfer overflows the queue of a full port until it ends. The price: a bad cable
            // at such a port is reported as late.
            KnetTrouble::Lossy { permille }
                if permille < OVERFLOW_PERMILLE && port::has_congestion(world, &fault.place) =>
            {
                Delay::TREND
            }
            // Either node of a single pair can be at fault. Loss between other pairs would show
            // which (test `waits_for_other_pairs_only_if_there_are_any`).
            KnetTrouble::Lossy { .. } if fault.pairs.len() < 2 && has_more_pairs => Delay::LASTING,
            // The node at fault is known, and only a second witness is missing (test
            // `waits_less_if_one_node_reports_several_peers`).
            KnetTrouble::Lossy { .. } if BTreeSet::from_iter(reports).len() < 2 => Delay::SPREAD,
            KnetTrouble::Narrow { .. } => KnetFault::NARROW_DELAY,
            KnetTrouble::Lossy { .. } | KnetTrouble::Flaps(_) | KnetTrouble::Retransmits(_) => {
                Delay::CONFIRM
            }
        }
    }

    fn has_only_bad_connections(&self, name: &NodeName) -> bool {
        let mut own = self.measures.keys().filter(|pair| pair.has(name));
        own.all(|pair| self.is_bad(pair))
    }
}

/// Returns a backup or migration that shares a port with one of these links. One that fills the port
/// comes first.
fn competing_transfer(world: &World<'_>, endpoints: BTreeSet<NodeLink<'_>>) -> Option<Transfer> {
    endpoints
        .into_iter()
        .filter_map(|(name, link)| transfer::on_link(world, name, link))
        .flatten()
        .min_by_key(|transfer| !transfer.fills_port)
}

/// Finds totem retransmits. They can be harmless for months, and then break a membership.
fn retransmits(world: &World<'_>) -> Option<Fault> {
    let (mut counts, mut last_event_ms) = (BTreeMap::new(), None);
    for node in &world.nodes {
        let counter = &node.node.past.retransmits;
        let rose = counter.rose_within(RETRANSMIT_WINDOW_MS, world.now);
        // The history counts only while the node reports the counter.
        if rose >= u64::from(world.thresholds.retransmits)
            && node
                .cmap()
                .is_some_and(|cmap| cmap.count("stats.srp.mcast_retx").is_some())
        {
            counts.insert(node.name().clone(), rose);
            last_event_ms = last_event_ms.max(Some(counter.rose_at_ms()));
        }
    }
    if counts.is_empty() {
        return None;
    }

    // The first link normally carries all messages.
    let first = world
        .nodelist()
        .and_then(|conf| configured_links(conf).pop_first());
    let endpoints = world
        .nodes
        .iter()
        .filter_map(|node| Some((node.name(), first?)));
    let fault = KnetFault {
        trouble: KnetTrouble::Retransmits(counts.clone()),
        place: Place::new(FaultyPart::Between, BTreeMap::new()),
        pairs: BTreeSet::new(),
        is_whole_network: false,
        transfer: competing_transfer(world, endpoints.collect()),
        delay: Delay::CONFIRM,
    };
    Some(Fault {
        last_event_ms,
        ..Fault::new(Element::Cluster, Kind::Knet(fault)).seen_by(counts.keys(), Family::Cmap)
    })
}

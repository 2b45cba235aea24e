//! The unanswered pings of one node's corosync, as `agent/src/source/corosync/library/pings` counts them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use fastrand::Rng;

use crate::description::Node;
use crate::simulator::Simulator;

/// The time between two readings of the counters: usually, and after a lost ping.
pub(super) const READ_MS: u64 = 30_000;
const READ_AFTER_LOSS_MS: u64 = 10_000;
const PINGS_PER_TOKEN: u64 = 4;
const MAX_INTERVALS: usize = 18;
/// An interval is an outage if it loses this many pings, and at least half of them.
const OUTAGE_PINGS: u64 = 3;
/// The number of intervals with a lost ping that make a loss sustained.
const SUSTAINED_INTERVALS: usize = 4;

#[derive(Debug, Clone, Default)]
pub(super) struct Pings {
    pub(super) next_ms: u64,
    pause_ms: u64,
    /// The history of each peer and link.
    links: BTreeMap<(Node, usize), History>,
}

#[derive(Debug, Clone, Default)]
struct History {
    /// The intervals since the last outage, newest last.
    intervals: VecDeque<Interval>,
    was_out: bool,
}

#[derive(Debug, Clone, Copy)]
struct Interval {
    end_ms: u64,
    pings: u64,
    lost: u64,
}

impl Pings {
    pub(super) fn new(next_ms: u64) -> Self {
        Self {
            next_ms,
            ..Self::default()
        }
    }

    /// Counts the pings since the last reading. Returns whether a sustained loss began or ended.
    pub(super) fn read(&mut self, simulator: &Simulator, node: Node, random: &mut Rng) -> bool {
        let (ring, end_ms) = (&simulator.ring, simulator.clock.now_ms);
        let pings = self.pause_ms * PINGS_PER_TOKEN / ring.token_ms;
        let members = ring.members.get(&node);
        let lossy_before = self.lossy_links();

        for (direction, knet) in &ring.links {
            if direction.from != node {
                continue;
            }
            let share = simulator.paths.share(node, knet.address);
            let lost = (0..pings).filter(|_| random.f64() >= share).count() as u64;

            let is_out = !knet.is_up.value
                || !members.is_some_and(|members| members.contains(&direction.to))
                || (lost >= OUTAGE_PINGS && lost * 2 >= pings);
            let history = self.links.entry((direction.to, direction.link));
            history.or_default().add(
                Interval {
                    end_ms,
                    pings,
                    lost,
                },
                is_out,
            );
        }

        let mut intervals = self.links.values().flat_map(|history| &history.intervals);
        self.pause_ms = match intervals.any(|interval| interval.lost > 0) {
            true => READ_AFTER_LOSS_MS,
            false => READ_MS,
        };
        self.next_ms = end_ms + self.pause_ms;
        self.lossy_links() != lossy_before
    }

    fn lossy_links(&self) -> Vec<(Node, usize)> {
        let mut links = Vec::from_iter(self.links.keys().copied());
        links.retain(|(peer, link)| self.loss_permille(*peer, *link).is_some());
        links
    }

    /// Returns the share of a peer's lost pings, if the loss of all peers on the link is sustained.
    pub(super) fn loss_permille(&self, peer: Node, link: usize) -> Option<u64> {
        let mut lossy_times = BTreeSet::new();
        for (_, history) in self.links.iter().filter(|((_, own), _)| *own == link) {
            let lossy = history
                .intervals
                .iter()
                .filter(|interval| interval.lost > 0);
            lossy_times.extend(lossy.map(|interval| interval.end_ms));
        }
        if lossy_times.len() < SUSTAINED_INTERVALS {
            return None;
        }

        let since_ms = *lossy_times.first()?;
        let (mut lost, mut pings) = (0_u64, 0);
        for interval in &self.links.get(&(peer, link))?.intervals {
            if interval.end_ms >= since_ms {
                lost += interval.lost;
                pings += interval.pings;
            }
        }

        // The first lost ping does not count.
        let permille = (lost.saturating_sub(1) * 1_000).checked_div(pings)?;
        (permille > 0).then_some(permille)
    }
}

impl History {
    /// Adds an interval. An outage clears the history instead, and so does the interval after it.
    fn add(&mut self, interval: Interval, is_out: bool) {
        if std::mem::replace(&mut self.was_out, is_out) || is_out {
            self.intervals.clear();
            return;
        }

        if self.intervals.len() == MAX_INTERVALS {
            self.intervals.pop_front();
        }
        self.intervals.push_back(interval);
    }
}

//! The recent packets on one path, and what their answers show. It has no I/O and no clock.
//!
//! A fault must show in several rounds. So a failover does not count, and neither do the answers that
//! a busy node sends late.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use facts::network::active_tests::EchoRound;

const MAX_ROUNDS: usize = 24;
/// The fewest and the most packets over which loss is measured.
const MIN_PACKETS: u32 = 12;
const LOSS_WINDOW: u32 = 500;
/// The number of answers in a row that end a loss. A server gets far fewer packets than a node.
/// Both numbers are judgements: with fewer, a light loss would end by chance, and with more, a
/// repair would show later.
const RECOVERY_PACKETS: u32 = 150;
const RECOVERY_PACKETS_OF_SERVER: u32 = 48;
/// Loss is a fault from this share, if it has hit this many packets and rounds. TCP slows down a
/// lot above it.
const LASTING_PERMILLE: u32 = 20;
/// A server gets so few packets that some stray losses exceed that share (test
/// `few_lost_packets_to_a_server_are_no_fault`).
const LASTING_PACKETS: u32 = 5;
const LASTING_ROUNDS: usize = 3;
/// The number of full-size packets that must get lost in a row, and the minimum of rounds for that.
const LARGE_PACKETS: usize = 6;
const LARGE_ROUNDS: usize = 2;
/// The number of sizes that one step of the search tries.
const SEARCH_SIZES: u32 = 20;

#[derive(Debug, Clone)]
pub(super) struct Packet {
    pub(super) id: u64,
    /// Packets of one flow take the same ports.
    pub(super) flow: usize,
    pub(super) bytes: u32,
    pub(super) sent_at: Instant,
    pub(super) round_trip: Option<Duration>,
    /// False if the packet may be too large, so that its loss says nothing about others.
    pub(super) shows_loss: bool,
}

impl Packet {
    fn is_answered(&self) -> bool {
        self.round_trip.is_some()
    }
}

type Round = Vec<Packet>;

/// A flow that passes small packets, but no full-size ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct MtuBottleneck {
    pub(super) flow: usize,
    /// The largest size that was answered, and the next one that was not.
    passes: u32,
    fails: u32,
}

impl MtuBottleneck {
    /// Returns the largest size that passes, once the search has found it.
    pub(super) fn limit_bytes(self) -> Option<u32> {
        (self.passes + 1 == self.fails).then_some(self.passes)
    }

    /// Returns the sizes to try next, the largest first: a server answers only the first few.
    pub(super) fn next_sizes(self) -> Vec<u32> {
        let mut sizes = BTreeSet::from([self.passes, self.fails]);
        for step in 1..SEARCH_SIZES {
            sizes.insert(self.passes + (self.fails - self.passes) * step / SEARCH_SIZES);
        }
        sizes.into_iter().rev().collect()
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Loss {
    /// `None` until enough packets were counted.
    pub(super) permille: Option<u32>,
    /// The numbers of lost packets, and of the rounds that lost them.
    pub(super) packets: u32,
    rounds: usize,
}

impl Loss {
    fn is_repeated(self) -> bool {
        self.packets >= LASTING_PACKETS && self.rounds >= LASTING_ROUNDS
    }

    /// Returns whether the loss is repeated and high enough to be a fault.
    pub(super) fn is_lasting(self) -> bool {
        self.is_repeated() && self.permille >= Some(LASTING_PERMILLE)
    }

    /// Returns whether packets were lost, but too few to tell a fault from chance.
    pub(super) fn is_undecided(self) -> bool {
        self.packets > 0 && !self.is_repeated()
    }
}

#[derive(Debug, Default)]
pub(super) struct History {
    /// The newest round is first.
    rounds: VecDeque<Round>,
    pub(super) full_bytes: u32,
    /// Whether the far end limits its answers, as kernels do with ICMP.
    is_rate_limited: bool,
}

impl History {
    pub(super) fn new(is_rate_limited: bool) -> Self {
        Self {
            is_rate_limited,
            ..Self::default()
        }
    }

    /// Starts a new round. If the full packet size has changed, earlier rounds are forgotten.
    pub(super) fn begin_round(&mut self, full_bytes: u32) {
        if std::mem::replace(&mut self.full_bytes, full_bytes) != full_bytes {
            self.rounds.clear();
        }
        self.rounds.truncate(MAX_ROUNDS - 1);
        self.rounds.push_front(Round::new());
    }

    pub(super) fn add(&mut self, packet: Packet) {
        if let Some(round) = self.rounds.front_mut() {
            round.push(packet);
        }
    }

    /// Records an answer, also a late one.
    pub(super) fn record_answer(&mut self, id: u64, at: Instant) {
        let mut packets = self.rounds.iter_mut().flatten();
        if let Some(packet) = packets.find(|packet| packet.id == id) {
            let round_trip = at.saturating_duration_since(packet.sent_at);
            packet.round_trip.get_or_insert(round_trip);
        }
    }

    /// Stops counting full-size packets as loss if their size explains it.
    pub(super) fn end_round(&mut self) {
        if self.mtu_bottleneck().is_none() {
            return;
        }
        for packet in self.rounds.iter_mut().flatten() {
            packet.shows_loss &= packet.bytes < self.full_bytes;
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.rounds
            .front()
            .is_some_and(|round| !round.iter().all(Packet::is_answered))
    }

    /// Counts the latest rounds in a row that got no answer at all.
    pub(super) fn silent_rounds(&self) -> usize {
        self.rounds
            .iter()
            .take_while(|round| !has_answer(round))
            .count()
    }

    /// Whether the latest round got an answer, and a silent one lies between it and earlier answers.
    pub(super) fn had_outage(&self) -> bool {
        let mut since_outage = self.rounds.iter().skip_while(|round| has_answer(round));
        self.silent_rounds() == 0 && since_outage.any(has_answer)
    }

    /// Returns the shortest round trip of the latest round.
    pub(super) fn latency(&self) -> Option<Duration> {
        let latest = self.rounds.front()?;
        latest.iter().filter_map(|packet| packet.round_trip).min()
    }

    /// Returns the largest size that was answered in the last two rounds with any answer.
    pub(super) fn largest_answered(&self) -> Option<u32> {
        self.answered_rounds()
            .take(LARGE_ROUNDS)
            .flatten()
            .filter(|packet| packet.is_answered())
            .map(|packet| packet.bytes)
            .max()
    }

    /// Whether one of the last two rounds lost a packet. A round without any answer is an outage.
    pub(super) fn has_recent_loss(&self) -> bool {
        self.rounds
            .iter()
            .take(2)
            .any(|round| has_answer(round) && self.count_sent_and_lost(round).1 > 0)
    }

    /// Returns the counts of each round, the newest first.
    pub(super) fn counts(&self, now: Instant) -> Vec<EchoRound> {
        let mut counts = Vec::new();
        for round in &self.rounds {
            let Some(first) = round.first() else {
                continue;
            };

            let age = now.saturating_duration_since(first.sent_at);
            let age_s = u32::try_from(age.as_secs()).unwrap_or(u32::MAX);
            let (sent, lost) = self.count_sent_and_lost(round);
            counts.push(EchoRound { age_s, sent, lost });
        }
        counts
    }

    /// Measures the packet loss in the recent rounds, without the rounds that got no answer at all.
    pub(super) fn loss(&self) -> Loss {
        let recovery = match self.is_rate_limited {
            true => RECOVERY_PACKETS_OF_SERVER,
            false => RECOVERY_PACKETS,
        };

        let mut loss = Loss::default();
        let (mut sent, mut sent_since_first_loss) = (0, 0);
        let (mut outages, mut precedes_outage) = (0_usize, false);
        for round in &self.rounds {
            if sent >= LOSS_WINDOW || (sent >= recovery && loss.packets == 0) {
                break;
            }
            if !has_answer(round) {
                precedes_outage = true;
                continue;
            }
            outages += usize::from(std::mem::take(&mut precedes_outage));

            let (sent_now, lost_now) = self.count_sent_and_lost(round);
            sent += sent_now;
            if lost_now > 0 {
                loss.packets += lost_now;
                loss.rounds += 1;
                sent_since_first_loss = sent;
            }
        }

        // Heavy loss leaves whole rounds without an answer. One such outage can be a failover.
        loss.rounds += outages.saturating_sub(1);

        // The time before a fault would dilute it. A single lost packet should be diluted.
        let total = match loss.is_repeated() {
            true => sent_since_first_loss,
            false => sent,
        };
        loss.permille = (sent >= MIN_PACKETS).then(|| loss.packets * 1_000 / total.max(1));
        loss
    }

    /// Returns the first flow that drops full-size packets.
    pub(super) fn mtu_bottleneck(&self) -> Option<MtuBottleneck> {
        let flows = BTreeSet::from_iter(
            self.answered_rounds()
                .next()?
                .iter()
                .map(|packet| packet.flow),
        );
        flows
            .into_iter()
            .find_map(|flow| self.mtu_bottleneck_of_flow(flow))
    }

    /// Returns the sizes between which this flow starts to drop packets, if it has lost all recent
    /// full-size ones while small ones passed.
    fn mtu_bottleneck_of_flow(&self, flow: usize) -> Option<MtuBottleneck> {
        let mut packets: Vec<&Packet> = Vec::new();
        let (mut large, mut rounds) = (0, 0);
        for round in self.answered_rounds() {
            if large >= LARGE_PACKETS && rounds >= LARGE_ROUNDS {
                break;
            }

            rounds += 1;
            for packet in round.iter().filter(|packet| packet.flow == flow) {
                if packet.bytes == self.full_bytes && packet.is_answered() {
                    return None;
                }
                large += usize::from(packet.bytes == self.full_bytes);
                packets.push(packet);
            }
        }

        let is_due_to_size = self.is_rate_limited || self.passes_small(&packets);
        if large < LARGE_PACKETS || rounds < LARGE_ROUNDS || !is_due_to_size {
            return None;
        }

        let passes = packets
            .iter()
            .filter(|packet| packet.is_answered())
            .map(|packet| packet.bytes)
            .max()?;
        let fails = packets
            .iter()
            .map(|packet| packet.bytes)
            .filter(|bytes| *bytes > passes)
            .min()?;
        Some(MtuBottleneck {
            flow,
            passes,
            fails,
        })
    }

    /// Whether three of four small packets passed. Otherwise chance can explain the large ones.
    fn passes_small(&self, packets: &[&Packet]) -> bool {
        let (mut sent, mut answered) = (0, 0);
        for packet in packets {
            if packet.shows_loss && packet.bytes < self.full_bytes {
                sent += 1;
                answered += u32::from(packet.is_answered());
            }
        }
        answered * 4 >= sent * 3
    }

    fn answered_rounds(&self) -> impl Iterator<Item = &Round> {
        self.rounds.iter().filter(|round| has_answer(round))
    }

    /// Returns how many packets of a round count for the loss, and how many of them got no answer.
    fn count_sent_and_lost(&self, round: &Round) -> (u32, u32) {
        let mut packets = Vec::from_iter(round.iter().filter(|packet| packet.shows_loss));
        // A rate limit drops the end of a round. So only a packet before the last answer can be lost.
        if self.is_rate_limited && has_answer(round) {
            let last = packets.iter().rposition(|packet| packet.is_answered());
            packets.truncate(last.unwrap_or(0));
        }

        let (mut sent, mut lost) = (0, 0);
        for packet in packets {
            sent += 1;
            lost += u32::from(!packet.is_answered());
        }
        (sent, lost)
    }
}

fn has_answer(round: &Round) -> bool {
    round.iter().any(Packet::is_answered)
}

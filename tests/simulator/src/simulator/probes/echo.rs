//! The echo tests of one path. Packets, rounds and limits are those of `agent/src/probe/network_test/echo`.

use std::collections::VecDeque;
use std::net::IpAddr;

use facts::name::IfaceName;
use facts::network::active_tests::{Delivery, Echo, EchoRound};
use fastrand::Rng;

use crate::description::Node;
use crate::simulator::Simulator;
use crate::simulator::paths::{Flows, Router};
use crate::simulator::report::ECHO_LATENCY_US;

pub(super) const MAX_ROUNDS: usize = 24;
const SMALL_BYTES: u32 = 64;
/// The number of steps in a round that measures loss. Other rounds have one.
const STEPS: usize = 8;
/// The number of rounds without any answer after which a path is lost.
const SILENT_ROUNDS: usize = 2;
/// The fewest and the most packets over which loss is measured.
const MIN_PACKETS: u32 = 12;
const LOSS_WINDOW: u32 = 500;
/// Loss is a fault from this share, if it has hit this many packets and rounds.
const LASTING_PERMILLE: u32 = 20;
const LASTING_PACKETS: u32 = 5;
const LASTING_ROUNDS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FarEnd {
    Node(Node),
    Storage,
    Gateway,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::simulator) struct Target {
    pub(super) far_end: FarEnd,
    pub(super) source: IpAddr,
    pub(super) destination: IpAddr,
    /// The bridge, if the addresses are link-local.
    pub(super) bridge: Option<IfaceName>,
}

impl Target {
    pub(super) fn node(peer: Node, source: IpAddr, destination: IpAddr) -> Self {
        Self {
            far_end: FarEnd::Node(peer),
            source,
            destination,
            bridge: None,
        }
    }

    pub(super) fn server(is_gateway: bool, source: IpAddr, destination: IpAddr) -> Self {
        Self {
            far_end: if is_gateway {
                FarEnd::Gateway
            } else {
                FarEnd::Storage
            },
            source,
            destination,
            bridge: None,
        }
    }

    pub(super) fn peer(&self) -> Option<Node> {
        match self.far_end {
            FarEnd::Node(peer) => Some(peer),
            FarEnd::Storage | FarEnd::Gateway => None,
        }
    }

    pub(super) fn flows(&self, router: &mut Router<'_>, node: Node) -> Flows {
        match (&self.bridge, self.peer()) {
            (Some(bridge), Some(peer)) => [router.across_bridge(node, peer, bridge.as_str()); 2],
            _ => router.flows(node, self.destination),
        }
    }

    pub(super) fn mtu(&self, simulator: &Simulator, node: Node) -> u32 {
        let network = simulator
            .machines
            .get(&node)
            .map(|machine| &machine.network);
        let mtu = network.and_then(|network| match &self.bridge {
            Some(bridge) => network.link(bridge.as_str())?.mtu_bytes,
            None => Some(network.mtu_towards(self.destination)),
        });
        mtu.unwrap_or(1_500)
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Count {
    sent: u32,
    lost: u32,
}

#[derive(Debug, Clone, Default)]
struct Round {
    at_ms: i64,
    has_answer: bool,
    /// The packets that count for the loss.
    small: Count,
    full: Count,
    /// The largest size that passes, if a flow drops the full-size packets.
    limit_bytes: Option<u32>,
}

impl Round {
    fn sent(&self) -> u32 {
        self.small.sent + self.full.sent
    }

    fn lost(&self) -> u32 {
        self.small.lost + self.full.lost
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Loss {
    permille: Option<u32>,
    packets: u32,
    rounds: usize,
}

impl Loss {
    fn is_repeated(self) -> bool {
        self.packets >= LASTING_PACKETS && self.rounds >= LASTING_ROUNDS
    }
}

#[derive(Debug, Clone)]
pub(super) struct EchoPath {
    target: Target,
    full_bytes: u32,
    flows: Flows,
    /// The newest round is first.
    rounds: VecDeque<Round>,
}

impl EchoPath {
    pub(super) fn new(target: Target) -> Self {
        Self {
            target,
            full_bytes: 0,
            flows: Flows::default(),
            rounds: VecDeque::new(),
        }
    }

    /// Sends the first step of a round.
    pub(super) fn begin_round(&mut self, at_ms: i64, mtu: u32, flows: Flows, random: &mut Rng) {
        if std::mem::replace(&mut self.full_bytes, mtu) != mtu {
            self.rounds.clear();
        }
        self.flows = flows;

        let mut round = Round {
            at_ms,
            ..Round::default()
        };
        self.send_step(&mut round, random);
        self.rounds.truncate(MAX_ROUNDS - 1);
        self.rounds.push_front(round);
    }

    /// Sends the further steps if some path from the same address has lost packets.
    pub(super) fn end_round(&mut self, is_suspect: bool, random: &mut Rng) {
        if is_suspect
            && self.is_node()
            && let Some(mut round) = self.rounds.pop_front_if(|round| round.has_answer)
        {
            for _ in 1..STEPS {
                self.send_step(&mut round, random);
            }
            self.rounds.push_front(round);
        }

        // The size explains these losses.
        if self.limit_bytes().is_some() {
            for round in &mut self.rounds {
                round.full = Count::default();
            }
        }
    }

    fn send_step(&self, round: &mut Round, random: &mut Rng) {
        let is_dormant = !round.has_answer && self.silent_rounds() > SILENT_ROUNDS;
        let (full_packets, small_packets) = match (self.is_node(), is_dormant) {
            (true, false) => (4, 8),
            (true, true) => (0, 4),
            (false, false) => (2, 3),
            (false, true) => (0, 1),
        };

        let mut packets = Vec::new();
        for (index, flow) in (0..full_packets + small_packets).zip(self.flows.iter().cycle()) {
            let is_full = index < full_packets;
            let Some(passage) = flow else {
                packets.push((is_full, false));
                continue;
            };

            let is_too_large = is_full && passage.bytes < self.full_bytes;
            if is_too_large {
                round.limit_bytes = Some(passage.bytes);
            }
            packets.push((is_full, !is_too_large && random.f64() < passage.share));
        }

        // A server limits its answers, so only a packet before the last answer can count as lost.
        if let Some(last) = packets.iter().rposition(|(_, is_answered)| *is_answered) {
            round.has_answer = true;
            if !self.is_node() {
                packets.truncate(last);
            }
        }
        for (is_full, is_answered) in packets {
            let count = if is_full {
                &mut round.full
            } else {
                &mut round.small
            };
            count.sent += 1;
            count.lost += u32::from(!is_answered);
        }
    }

    fn is_node(&self) -> bool {
        self.target.peer().is_some()
    }

    pub(super) fn is_answered(&self) -> bool {
        self.silent_rounds() == 0
    }

    fn silent_rounds(&self) -> usize {
        self.rounds
            .iter()
            .take_while(|round| !round.has_answer)
            .count()
    }

    pub(super) fn has_recent_loss(&self) -> bool {
        let mut recent = self.rounds.iter().take(2);
        self.target.far_end != FarEnd::Gateway
            && recent.any(|round| round.has_answer && round.lost() > 0)
    }

    pub(super) fn is_undecided(&self) -> bool {
        match self.silent_rounds() {
            0 if self.target.far_end == FarEnd::Gateway => false,
            0 => {
                let loss = self.loss();
                loss.packets > 0 && !loss.is_repeated()
            }
            rounds => rounds <= SILENT_ROUNDS,
        }
    }

    /// Returns the largest size that passes, once enough rounds have lost their full-size packets.
    fn limit_bytes(&self) -> Option<u32> {
        let needed_rounds = if self.is_node() { 2 } else { 3 };
        let answered = self.rounds.iter().filter(|round| round.has_answer);
        let mut limits = answered.map_while(|round| round.limit_bytes);
        limits.nth(needed_rounds - 1)
    }

    /// Measures the loss in the recent rounds that got any answer.
    fn loss(&self) -> Loss {
        // This many answers in a row end a loss.
        let recovery = if self.is_node() { 150 } else { 48 };

        let mut loss = Loss::default();
        let (mut sent, mut sent_since_first_loss) = (0, 0);
        let (mut outages, mut precedes_outage) = (0_usize, false);
        for round in &self.rounds {
            if sent >= LOSS_WINDOW || (sent >= recovery && loss.packets == 0) {
                break;
            }
            if !round.has_answer {
                precedes_outage = true;
                continue;
            }
            outages += usize::from(std::mem::take(&mut precedes_outage));

            sent += round.sent();
            if round.lost() > 0 {
                loss.packets += round.lost();
                loss.rounds += 1;
                sent_since_first_loss = sent;
            }
        }
        loss.rounds += outages.saturating_sub(1);

        let total = if loss.is_repeated() {
            sent_since_first_loss
        } else {
            sent
        };
        loss.permille = (sent >= MIN_PACKETS).then(|| loss.packets * 1_000 / total.max(1));
        loss
    }

    pub(super) fn delivery(&self) -> Option<Delivery> {
        // A router need not answer, and may have a smaller MTU.
        let is_gateway = self.target.far_end == FarEnd::Gateway;
        let silent_rounds = self.silent_rounds();
        if silent_rounds >= SILENT_ROUNDS {
            return (!is_gateway).then_some(Delivery::Lost);
        }
        if silent_rounds == self.rounds.len() {
            return None;
        }
        if self.limit_bytes().is_some() && !is_gateway {
            return Some(Delivery::SmallOnly);
        }

        let loss = self.loss();
        match loss.is_repeated() && loss.permille >= Some(LASTING_PERMILLE) {
            true => Some(Delivery::Lossy),
            false => Some(Delivery::Passed),
        }
    }

    /// Returns the test as the agent reports it, but without the peer's name.
    pub(super) fn result(&self, now_ms: i64) -> Echo {
        let target = &self.target;
        let mut echo = Echo::new(None, target.source, target.destination, self.full_bytes);
        echo.bridge.clone_from(&target.bridge);
        echo.delivery = self.delivery();
        for round in &self.rounds {
            echo.rounds.push(EchoRound {
                age_s: u32::try_from((now_ms - round.at_ms) / 1_000).unwrap_or_default(),
                sent: round.sent(),
                lost: round.lost(),
            });
        }
        if !echo.is_answered() {
            echo.is_unresolved = self.silent_rounds() > SILENT_ROUNDS;
            return echo;
        }

        let answered = self.rounds.iter().filter(|round| round.has_answer);
        let passes_full = answered.take(2).any(|round| round.limit_bytes.is_none());
        echo.largest_bytes = self
            .limit_bytes()
            .or(passes_full.then_some(self.full_bytes));
        if echo.delivery != Some(Delivery::SmallOnly) {
            echo.bytes = echo.largest_bytes.unwrap_or(SMALL_BYTES);
        }
        echo.loss_permille = self.loss().permille;
        echo.latency_us = self.is_answered().then_some(ECHO_LATENCY_US);
        echo
    }
}

//! Remembers how the cards of guests were answered, and which machines a node has heard. An agent
//! keeps only the last minutes of that, and nothing for a guest that has just arrived.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use facts::name::{IfaceName, NodeName, VlanId, guest_of_interface};
use facts::network::guest_ports::Answers;
use facts::network::guest_traffic::{MAX_ROUNDS, QUIET_ROUNDS, ROUND_MS};
use facts::report::Facts;
use serde::{Deserialize, Serialize};

use super::Cluster;

const MAX_CARDS: usize = 4_096;
/// A tenant can make up new addresses for ever (trial `habit-tenant-floods-addresses`).
const MAX_STATIONS: usize = 16_384;
/// A card that was steady this long before it appeared on another node has moved while it talked.
const MOVE_MS: u64 = 60_000;

/// A guest network, by its bridge and its VLAN.
pub(super) type BridgeVlan = (IfaceName, Option<VlanId>);

/// By the name of the card's interface, which is the same on every node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct CardHistories(BTreeMap<IfaceName, CardHistory>);

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct CardHistory {
    /// When the card was last known to be answered steadily.
    pub steady_ms: Option<u64>,
    /// When it was last answered at all, since its guest started on this node.
    #[serde(default)]
    pub answered_ms: Option<u64>,
    /// Only an answer ends this, or that the guest stops or leaves.
    pub unanswered_since_ms: Option<u64>,
}

/// The machines that a node's bridges have ever heard on their uplinks, each with the time of the last
/// listing in which it was recent.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct HeardStations(Arc<BTreeMap<u32, u64>>);

impl CardHistories {
    pub fn of(&self, card: &IfaceName) -> CardHistory {
        self.0.get(card).copied().unwrap_or_default()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn restore_cut_off(&mut self, card: &IfaceName) {
        let history = self.0.entry(card.clone()).or_default();
        let since_ms = *history.unanswered_since_ms.get_or_insert(0);
        history.steady_ms.get_or_insert(since_ms);
    }

    pub(super) fn learn(&mut self, seen: &impl Facts, now_ms: u64) {
        if self.0.len() >= MAX_CARDS {
            self.0.clear();
        }

        for port in seen.known_guest_ports() {
            let history = self.0.entry(port.name.clone()).or_default();
            let traffic = seen.guest_traffic();
            if let Some(card) = traffic.and_then(|all| all.cards.get(&port.name)) {
                // The older half of the rounds is left to tell whether it was steady.
                let quiet = card.quiet_rounds().filter(|quiet| *quiet < MAX_ROUNDS / 2);
                let answered_ms = quiet.map(|quiet| now_ms.saturating_sub(quiet as u64 * ROUND_MS));
                history.learn(card.answers(), answered_ms, card.was_steady(), now_ms);
            } else {
                let answered_ms = port.answers.arrive().then_some(now_ms);
                let is_steady = port.answers == Answers::Steady;
                history.learn(port.answers, answered_ms, is_steady, now_ms);
            }
        }

        let Some(guests) = seen.guests() else {
            return;
        };
        let running = guests
            .here
            .iter()
            .filter(|guest| guest.running != Some(false));
        let running = BTreeSet::from_iter(running.map(|guest| Some(guest.id)));
        for (card, history) in &mut self.0 {
            if !running.contains(&guest_of_interface(card.as_str())) {
                (history.answered_ms, history.unanswered_since_ms) = (None, None);
            }
        }
    }
}

impl CardHistory {
    fn learn(&mut self, answers: Answers, answered_ms: Option<u64>, was_steady: bool, now_ms: u64) {
        if answered_ms.is_some() {
            self.answered_ms = answered_ms;
            if was_steady {
                self.steady_ms = answered_ms;
            }
        }

        if answers.stay_out() {
            self.unanswered_since_ms.get_or_insert(now_ms);
        } else if answered_ms.is_some() {
            self.unanswered_since_ms = None;
        }
    }
}

impl Cluster {
    /// Remembers the networks of a node in which a steady talker has lost its answers by moving there.
    /// That outlasts the guest, because an evacuation takes it back at once. Any answer there ends it.
    pub(super) fn learn_failed_moves(&mut self, name: &NodeName, now_ms: u64) {
        let Some(node) = self.nodes.get(name) else {
            return;
        };
        let Some(traffic) = node.seen.guest_traffic() else {
            return;
        };

        let (mut failed, mut answered) = (node.past.failed_moves.clone(), BTreeSet::new());
        for port in node.seen.known_guest_ports() {
            let Some(card) = traffic.cards.get(&port.name) else {
                continue;
            };
            let network = (port.bridge.clone(), port.vlan);
            if card.latest().any(|round| round.answers > 0) {
                answered.insert(network);
                continue;
            }

            // The number of rounds shows the time since it came, until the agent drops the oldest.
            let is_new = (2 * QUIET_ROUNDS..MAX_ROUNDS).contains(&card.rounds.len());
            let left_ms = now_ms.saturating_sub(card.rounds.len() as u64 * ROUND_MS + MOVE_MS);
            let mut others = self.nodes.values().filter(|other| other.name != *name);
            if is_new
                && others.any(|it| it.past.card_histories.of(&port.name).steady_ms >= Some(left_ms))
            {
                failed.insert(network);
            }
        }

        failed.retain(|network| !answered.contains(network));
        if failed != node.past.failed_moves
            && failed.len() <= MAX_CARDS
            && let Some(node) = self.nodes.get_mut(name)
        {
            Arc::make_mut(&mut Arc::make_mut(node).past).failed_moves = failed;
        }
    }
}

impl HeardStations {
    pub fn contains(&self, station: u32) -> bool {
        self.0.contains_key(&station)
    }

    pub fn recent_ms(&self, station: u32) -> Option<u64> {
        self.0.get(&station).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn learn(&mut self, seen: &impl Facts, now_ms: u64) {
        // To forget costs no more than an alert, and only until the guests are heard again.
        if self.0.len() >= MAX_STATIONS {
            self.0 = Arc::default();
        }

        let bridges = seen.guest_traffic().into_iter();
        for heard in bridges.flat_map(|all| all.heard.values()).flatten() {
            let stations = Arc::make_mut(&mut self.0);
            stations.extend(heard.recent.iter().map(|station| (*station, now_ms)));
            for station in &heard.earlier {
                stations.entry(*station).or_default();
            }
        }
    }
}

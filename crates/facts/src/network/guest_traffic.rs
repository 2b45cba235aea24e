//! The traffic of a node's guests, and the machines that its bridges hear.
//!
//! These are counts and lists, not conclusions. A guest without answers may have a dead network or
//! only a dead peer, and no single node can tell which.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::name::{IfaceName, VlanId};
use crate::network::guest_ports::Answers;
use crate::network::link::Link;

/// The length of one round of counting.
pub const ROUND_MS: u64 = 5_000;
/// The number of rounds that are kept and reported.
pub const MAX_ROUNDS: usize = 24;
/// After this many rounds without an answer, a card is no longer being answered.
pub const QUIET_ROUNDS: usize = 6;
/// A steady talker is answered in at least this many rounds.
const STEADY_ROUNDS: usize = 3;
/// Answers are missing after this many rounds of asking, with no longer pauses than these. TCP, which
/// repeats itself to every client that has left, backs off sooner.
const UNANSWERED_ROUNDS: usize = 5;
const MAX_PAUSE_ROUNDS: usize = 2;
/// The VLAN of a card without a tag, on a VLAN-aware bridge.
const DEFAULT_VLAN: u16 = 1;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuestTraffic {
    /// By the name of the card's interface.
    pub cards: BTreeMap<IfaceName, CardTraffic>,
    /// The Linux bridges whose uplinks were listed in full. Another bridge says nothing about who
    /// is not heard.
    pub heard: BTreeMap<IfaceName, Vec<Heard>>,
    /// The bridges that have learnt too many addresses to list. One guest can cause that.
    pub flooded: BTreeSet<IfaceName>,
    /// The addresses to which each VXLAN interface sends its broadcasts.
    pub tunnel_peers: BTreeMap<IfaceName, BTreeSet<IpAddr>>,
    /// The bridges with an IPv4 address from which the node forwards no packets.
    pub not_forwarding: BTreeSet<IfaceName>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CardTraffic {
    /// The card's hardware address, as other nodes report it in [`Heard`].
    pub station: Option<u32>,
    /// The newest comes first. There are none if frames are not counted.
    pub rounds: Vec<Counts>,
    /// Whether its frames also pass a firewall bridge, such as `fwbr100i0`.
    pub has_firewall_bridge: bool,
    /// It is read only while the card asks in vain.
    pub firewall: GuestFirewall,
}

/// What a guest's own firewall can drop after its frames were counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GuestFirewall {
    #[default]
    Nothing,
    AllButArp,
    /// It has an IP filter, or could not be read.
    Anything,
}

/// The frames of one card in one round. They are sent as six digits, so each stops at 9.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u32", into = "u32")]
pub struct Counts {
    /// The packets to another node or machine that ought to be answered.
    pub questions: u32,
    pub answers: u32,
    /// The card's broadcast ARP requests. Every bridge in its network should hear these.
    pub calls: u32,
    /// The replies to ARP and neighbour discovery from beyond the node.
    pub replies: u32,
    /// The broadcast ARP requests from beyond the node.
    pub broadcasts: u32,
    /// The packets that the card passes on for other machines, as a router does.
    pub forwarded: u32,
}

/// The machines that a bridge has learnt on its uplinks in one VLAN, by the hashes of their addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heard {
    /// `None` if the bridge is not VLAN-aware.
    pub vlan: Option<u16>,
    /// Those that have sent a frame within [`super::bridge::Silence::SHORT_S`].
    pub recent: BTreeSet<u32>,
    pub earlier: BTreeSet<u32>,
}

impl Heard {
    pub fn contains(&self, station: u32) -> bool {
        self.recent.contains(&station) || self.earlier.contains(&station)
    }
}

impl From<Counts> for u32 {
    fn from(counts: Counts) -> Self {
        let mut digits = 0;
        for count in [
            counts.forwarded,
            counts.questions,
            counts.answers,
            counts.calls,
            counts.replies,
            counts.broadcasts,
        ] {
            digits = 10 * digits + count.min(9);
        }
        digits
    }
}

impl From<u32> for Counts {
    fn from(digits: u32) -> Self {
        Self {
            forwarded: digits / 100_000 % 10,
            questions: digits / 10_000 % 10,
            answers: digits / 1_000 % 10,
            calls: digits / 100 % 10,
            replies: digits / 10 % 10,
            broadcasts: digits % 10,
        }
    }
}

impl Counts {
    /// Whether the card has sent more than the checks of its neighbours, which the replies settle.
    pub fn has_open_questions(self) -> bool {
        self.questions > self.replies
    }

    fn asks(self) -> bool {
        self.has_open_questions() || self.calls > self.replies
    }
}

impl CardTraffic {
    /// Returns the number of rounds since the last answer. `None` if no round has one.
    pub fn quiet_rounds(&self) -> Option<usize> {
        self.rounds.iter().position(|round| round.answers > 0)
    }

    /// Returns the latest rounds: as many as it takes for a card to be no longer answered.
    pub fn latest(&self) -> impl Iterator<Item = &Counts> {
        self.rounds.iter().take(QUIET_ROUNDS)
    }

    /// Whether the card was answered steadily up to its last answer. A guest that talks only now
    /// and then falls silent all the time (trial `habit-sleepers`).
    pub fn was_steady(&self) -> bool {
        let rounds = self.rounds.get(self.quiet_rounds().unwrap_or(0)..);
        let pauses = rounds.unwrap_or_default().split(|round| round.answers > 0);
        pauses.clone().count() > STEADY_ROUNDS
            && pauses.map(<[Counts]>::len).max() < Some(QUIET_ROUNDS)
    }

    /// Sums up the rounds.
    pub fn answers(&self) -> Answers {
        let quiet = self.quiet_rounds();
        let unanswered = self.rounds.iter().take(quiet.unwrap_or(MAX_ROUNDS));

        let (mut asking, mut pause) = (0, 0);
        for (age, round) in unanswered.enumerate() {
            // The guest's own firewall may be what drops its questions.
            let asks = match self.firewall {
                GuestFirewall::Nothing => round.asks(),
                GuestFirewall::AllButArp | GuestFirewall::Anything => round.calls > round.replies,
            };
            pause = if asks { 0 } else { pause + 1 };
            if pause >= MAX_PAUSE_ROUNDS {
                asking = 0;
            }

            asking += usize::from(asks);
            if asking == UNANSWERED_ROUNDS {
                let is_current = age < UNANSWERED_ROUNDS * MAX_PAUSE_ROUNDS;
                return if is_current {
                    Answers::Missing
                } else {
                    Answers::GivenUp
                };
            }
        }

        match quiet {
            None => Answers::Idle,
            Some(..QUIET_ROUNDS) if self.was_steady() => Answers::Steady,
            Some(_) => Answers::Occasional,
        }
    }
}

/// Returns the Linux bridge that learns a guest network's addresses, and its VLAN for them.
pub fn learning_bridge<'a>(
    name: &str,
    tag: Option<VlanId>,
    links: &'a [Link],
) -> Option<(&'a Link, Option<u16>)> {
    let find_bridge = |name: &str| {
        let link = links.iter().find(|link| link.name.as_str() == name)?;
        link.is_bridge().then_some(link)
    };

    let bridge = find_bridge(name)?;
    let tag = tag.map(VlanId::get);
    if bridge.vlan_filtering == Some(true) {
        return Some((bridge, Some(tag.unwrap_or(DEFAULT_VLAN))));
    }

    // Otherwise Proxmox VE makes a bridge for each tag.
    match tag {
        Some(tag) => Some((find_bridge(&format!("{name}v{tag}"))?, None)),
        None => Some((bridge, None)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Answers::{GivenUp, Idle, Missing, Occasional, Steady};

    /// Plays a round for each letter, the oldest first: `a` is answered, `q` asks in vain, `Q` does
    /// so although its router replies, `c` calls in vain, and `k` only checks a router that replies.
    fn play(letters: &str, firewall: GuestFirewall) -> Answers {
        let round = |letter| {
            Counts::from(match letter {
                'a' => 22_000,
                'q' => 20_000,
                'Q' => 30_010,
                'c' => 300,
                'k' => 10_010,
                _ => 0,
            })
        };
        let card = CardTraffic {
            rounds: letters.chars().rev().take(MAX_ROUNDS).map(round).collect(),
            firewall,
            ..CardTraffic::default()
        };
        card.answers()
    }

    #[test]
    fn tells_unanswered_guests_from_quiet_ones() {
        for (guest, rounds, expected) in [
            ("idle", "............", Idle),
            ("talking", "aaa", Steady),
            ("silent for a while", "aaa......", Occasional),
            ("silent for long", "aaa.........................", Idle),
            ("just awake", "........aaaaaa", Occasional),
            ("booting", "...ccck.a", Occasional),
            ("checking its router", "akkkkkkkk", Occasional),
            ("left by its client", "aaaqqq..q....q", Occasional),
            ("cut off", "aaaqqccc", Missing),
            ("asking every ten seconds", "aaaq.q.q.q.q", Missing),
            ("filtered, except for ARP", "aaaqQqqQ", Missing),
            ("started without a network", "ccccc", Missing),
            ("cut off, then idle", "aaaqqqqq..........", GivenUp),
            ("repaired", "aaaqqcccccccccaaa", Occasional),
        ] {
            assert_eq!(play(rounds, GuestFirewall::Nothing), expected, "{guest}");
        }
    }

    #[test]
    fn own_firewall_excuses_all_but_calls() {
        assert_eq!(play("aaaqqQqqqqQqqq", GuestFirewall::AllButArp), Occasional);
        assert_eq!(play("aaaqqccccc", GuestFirewall::AllButArp), Missing);
    }

    #[test]
    fn counts_stop_at_nine() {
        let counts = Counts {
            questions: 12,
            calls: 3,
            broadcasts: 1,
            forwarded: 0,
            ..Counts::default()
        };
        assert_eq!(serde_json::to_string(&counts).unwrap(), "90301");
    }
}

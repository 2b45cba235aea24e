//! What the guests' own traffic says about their networks.
//!
//! On its own it says little. A guest without answers has lost its network or only its peer, and two
//! such guests are no better witnesses, because they share their peers. So nothing here blames the
//! network but [`broadcasts`], which compares what the nodes' bridges hear. The rest only decides whether
//! a network counts as working, or is in doubt.

mod broadcasts;

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use facts::network::guest_ports::{Attachment, GuestPort};
use facts::network::guest_traffic::{CardTraffic, QUIET_ROUNDS, ROUND_MS};
use facts::report::Facts as _;

use super::World;
use super::traffic::{card_traffic, network_of_port};
use crate::cluster::FreshNode;
use crate::element::purpose::Purpose;
use crate::topology::locate::{Loss, Split};
use crate::topology::tested::End;
use broadcasts::HeardBroadcasts;

/// A guest is a steady talker for this long after it was last seen to be one, which covers a reboot.
const STEADY_FOR_MS: u64 = 900_000;
/// Cards whose last answers are at most this far apart have fallen silent together.
const TOGETHER_MS: u64 = QUIET_ROUNDS as u64 * ROUND_MS;
/// A guest stops sending to a peer within this many rounds after its calls for that peer have failed.
const GIVES_UP_ROUNDS: usize = 3;

#[derive(Debug, Clone, Default)]
pub(crate) struct GuestNetworks {
    on_nodes: BTreeMap<NodeName, BTreeMap<Purpose, GuestNetwork>>,
    pub(super) with_firewall_bridges: BTreeSet<Purpose>,
    /// The ends that the localiser blames, and those that it cannot tell apart.
    pub(crate) drops: BTreeMap<End, Loss>,
    pub(crate) splits: Vec<Split>,
    pub(crate) sound: BTreeSet<End>,
}

/// One guest network on one node that has running guests in it.
#[derive(Debug, Clone)]
pub(crate) struct GuestNetwork {
    pub(crate) sign: Sign,
    /// The cards that have lost their answers, or never got any.
    pub(crate) troubled: Vec<TroubledCard>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sign {
    /// No guest expects an answer, or too few have stopped to mean anything.
    None,
    Answered,
    /// No guest gets answers, but their frames are seen to pass. Their peers are gone.
    Passes,
    /// Several steady talkers have stopped at once, while those of other nodes go on.
    FellSilent,
    /// Guests ask in vain, and nothing shows that the network works.
    Unanswered,
    /// What the nodes hear shows that the network has cut the guests off.
    CutOff,
}

#[derive(Debug, Clone)]
pub(crate) struct TroubledCard {
    pub(crate) port: GuestPort,
    /// False if it has only fallen silent.
    pub(crate) asks: bool,
    /// Whether it was answered steadily until then, on any node.
    pub(crate) was_steady: bool,
    pub(crate) answered_ms: Option<u64>,
    /// Whether nodes that used to hear it have missed its calls, and no other node has heard it.
    pub(crate) is_unheard: bool,
}

/// The attached cards of one node in one network.
struct Members<'a> {
    node: &'a FreshNode<'a>,
    cards: Vec<&'a GuestPort>,
    is_answered: bool,
    troubled: Vec<TroubledCard>,
}

impl Sign {
    /// Whether the guests suffer, and the network can be the reason.
    pub(crate) fn is_doubtful(self) -> bool {
        match self {
            Self::None | Self::Answered | Self::Passes => false,
            Self::FellSilent | Self::Unanswered | Self::CutOff => true,
        }
    }
}

impl World<'_> {
    pub(crate) fn guest_networks(&self) -> &GuestNetworks {
        self.guest_networks.get_or_init(|| GuestNetworks::new(self))
    }

    pub(crate) fn guest_sign(&self, node: &NodeName, network: &Purpose) -> Sign {
        let own = self.guest_networks().on_nodes.get(node);
        let found = own.and_then(|own| own.get(network));
        found.map_or(Sign::None, |found| found.sign)
    }
}

impl GuestNetworks {
    fn new(world: &World<'_>) -> Self {
        let mut all = Self::default();
        let mut networks: BTreeMap<Purpose, Vec<Members<'_>>> = BTreeMap::new();
        for node in &world.nodes {
            let mut cards: BTreeMap<Purpose, Vec<_>> = BTreeMap::new();
            for port in node.known_guest_ports() {
                if card_traffic(node, port).is_some_and(|traffic| traffic.has_firewall_bridge) {
                    all.with_firewall_bridges.insert(network_of_port(port));
                }
                if port.attachment == Attachment::Attached {
                    cards.entry(network_of_port(port)).or_default().push(port);
                }
            }
            for (network, cards) in cards {
                let members = Members::new(world, node, cards);
                networks.entry(network).or_default().push(members);
            }
        }

        for (network, nodes) in networks {
            all.add(world, &network, &nodes);
        }
        all
    }

    fn add(&mut self, world: &World<'_>, network: &Purpose, nodes: &[Members<'_>]) {
        // The comparison is costly, and nearly always needless.
        let is_needed = nodes.iter().any(|own| {
            let mut troubled = own.troubled.iter();
            troubled.any(|card| !own.is_answered || (card.asks && card.was_steady))
        });
        let broadcasts = match is_needed {
            true => HeardBroadcasts::new(world, network),
            false => HeardBroadcasts::default(),
        };
        let cut_off = broadcasts.locate(nodes, self);

        for own in nodes {
            let name = own.node.name();
            let sign = match cut_off.contains(name) {
                true => Sign::CutOff,
                false => own.sign(nodes, &broadcasts),
            };
            let mut troubled = own.troubled.clone();
            for card in &mut troubled {
                card.is_unheard = broadcasts.is_unheard(own, card);
            }

            let networks = self.on_nodes.entry(name.clone()).or_default();
            networks.insert(network.clone(), GuestNetwork { sign, troubled });
        }
    }

    pub(crate) fn of(&self, node: &NodeName) -> impl Iterator<Item = (&Purpose, &GuestNetwork)> {
        self.on_nodes.get(node).into_iter().flatten()
    }
}

impl<'a> Members<'a> {
    fn new(world: &World<'_>, node: &'a FreshNode<'a>, cards: Vec<&'a GuestPort>) -> Self {
        let card_histories = &node.node.past.card_histories;
        let answers = cards
            .iter()
            .map(|port| card_histories.of(&port.name).answered_ms);
        let last_answer_ms = answers.max().flatten();

        let (mut is_answered, mut troubled) = (false, Vec::new());
        for &port in &cards {
            let traffic = card_traffic(node, port);
            let has_answers = match traffic {
                Some(traffic) => traffic.latest().any(|round| round.answers > 0),
                None => port.answers.arrive(),
            };
            is_answered |= has_answers;
            if has_answers || node.guest_ports().is_some_and(|all| !all.is_counted) {
                continue;
            }

            let history = card_histories.of(&port.name);
            let was_steady = match history.unanswered_since_ms {
                Some(since_ms) => world.enrolled().any(|former| {
                    let steady_ms = former.past.card_histories.of(&port.name).steady_ms;
                    steady_ms.is_some_and(|at_ms| at_ms + STEADY_FOR_MS >= since_ms)
                }),
                None => history.answered_ms.is_some() && history.answered_ms == history.steady_ms,
            };
            // An agent that has just started has counted too little to tell.
            let has_fallen_silent = was_steady
                && traffic.is_some_and(|traffic| traffic.rounds.len() >= QUIET_ROUNDS)
                && history.answered_ms.map(|at_ms| at_ms + TOGETHER_MS) >= last_answer_ms;
            if history.unanswered_since_ms.is_some() || has_fallen_silent {
                troubled.push(TroubledCard {
                    port: port.clone(),
                    asks: history.unanswered_since_ms.is_some(),
                    was_steady,
                    answered_ms: history.answered_ms,
                    is_unheard: false,
                });
            }
        }

        // The network has worked since these began to ask, although that guest is quiet again.
        troubled.retain(|card| {
            let since_ms = card_histories.of(&card.port.name).unanswered_since_ms;
            is_answered || !card.asks || since_ms >= last_answer_ms
        });
        Self {
            node,
            cards,
            is_answered,
            troubled,
        }
    }

    fn traffic(&self, card: &TroubledCard) -> Option<&'a CardTraffic> {
        card_traffic(self.node, &card.port)
    }

    fn counted(&self) -> impl Iterator<Item = &'a CardTraffic> {
        let cards = self.cards.iter();
        cards.filter_map(|port| card_traffic(self.node, port))
    }

    /// Returns the steady talkers that now ask in vain.
    fn asking(&self) -> impl Iterator<Item = &TroubledCard> {
        self.troubled
            .iter()
            .filter(|card| card.asks && card.was_steady)
    }

    /// Judges a network that is not known to have cut its guests off.
    fn sign(&self, all: &[Members<'_>], broadcasts: &HeardBroadcasts<'_>) -> Sign {
        if self
            .asking()
            .any(|card| broadcasts.has_lost_the_outside(self, card))
        {
            return Sign::Unanswered;
        }
        if self.is_answered {
            return Sign::Answered;
        }

        let others = all
            .iter()
            .filter(|other| other.node.name() != self.node.name());
        if self.asking().next().is_some() {
            // A filter that spares ARP looks the same, but only on its own node.
            let is_shared = others.clone().any(|other| other.asking().next().is_some())
                && others
                    .clone()
                    .all(|it| !it.is_answered || it.asking().next().is_some());
            let is_explained = |card| {
                self.has_lost_its_peer(card, broadcasts) || (is_shared && self.gets_replies(card))
            };
            return match self.asking().all(is_explained) {
                true => Sign::Passes,
                false => Sign::Unanswered,
            };
        }

        // A guest without a record may ask for something that never existed, but it would be heard.
        if self
            .troubled
            .iter()
            .any(|card| broadcasts.is_missed_by_all(self, card))
        {
            return Sign::Unanswered;
        }

        let silent = self.troubled.iter().filter(|card| !card.asks);
        let guests = BTreeSet::from_iter(silent.map(|card| card.port.guest));
        if guests.len() > 1 && others.clone().any(|other| other.is_answered) {
            return Sign::FellSilent;
        }
        Sign::None
    }

    /// Whether the card only calls for a machine that does not reply, and the calls get through.
    fn has_lost_its_peer(&self, card: &TroubledCard, broadcasts: &HeardBroadcasts<'_>) -> bool {
        self.traffic(card).is_some_and(|traffic| {
            let mut latest = traffic.rounds.iter().take(GIVES_UP_ROUNDS);
            !latest.any(|round| round.has_open_questions()) && broadcasts.passes(self, traffic)
        })
    }

    /// Whether its router still replies to ARP, as it does when the internet fails.
    fn gets_replies(&self, card: &TroubledCard) -> bool {
        self.traffic(card).is_some_and(|traffic| {
            let unanswered = traffic.rounds.iter().take_while(|round| round.answers == 0);
            let calls_in_vain = traffic.latest().filter(|round| round.calls > round.replies);
            unanswered.clone().any(|round| round.replies > 0) && calls_in_vain.count() == 0
        })
    }
}

//! The presence of each node: whether it runs, takes part in the cluster, and is about to go.
//!
//! A silent agent says little: the node can be dead, cut off, or fine with a stopped agent. Its
//! peers know more, but corosync needs seconds to drop a dead node, and their reports need time to
//! arrive. So a peer proves that a silent node runs only with a report from after that time.

use std::collections::BTreeMap;

use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use facts::system::power::PowerState;

use super::World;
use super::membership::{agreed_membership, id_of, names, peers_that_miss, regrouping_ms};
use super::reset::{self, Reset, ResetCause};
use crate::cluster::{ConnectionState, FreshNode, GoingDown, Node};
use crate::world::knet;

/// The time that agents have to connect after the collector starts.
const START_MS: u64 = 120_000;
/// The minimum time assumed for corosync to drop a dead node, also if its timeouts are unknown.
const REFORMS_MS: u64 = 9_000;
/// The time that the peers get to report a dead node after corosync has dropped it.
const MISSED_MS: u64 = 5_000;

/// The presence of one node. A shutdown or a reset can go together with any [`Liveness`].
#[derive(Debug, Clone)]
pub struct Presence {
    pub liveness: Liveness,
    /// The peers whose membership lacks the node. Empty unless it is cut off or down.
    pub missed_by: Vec<NodeName>,
    /// Whether no corosync link reaches it. Corosync takes several seconds to drop such a node.
    pub is_unreachable: bool,
    /// The state of its last report, or the shutdown that was stored before the collector restarted.
    pub power: PowerState,
    /// The shutdown that it has announced, until it boots again.
    pub shutdown: Option<GoingDown>,
    /// The countdowns of its HA watchdog, one for each cause.
    pub resets: Vec<Reset>,
}

/// What a node's agent and its peers say about it together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Liveness {
    /// It reports, and no peer misses it.
    Running,
    /// It reports, but its peers miss it.
    CutOff,
    /// It does not report, and its peers miss it. It can still run behind a dead network.
    Down,
    /// Its agent is silent, but its peers have kept it as a member since.
    AgentSilent,
    /// Its agent is silent, and no peer can tell yet whether it runs.
    Unseen,
    /// Its agent is only late, or is not expected to report.
    Unknown,
}

/// The presence of a node that is neither enrolled nor in the nodelist.
static UNKNOWN: Presence = Presence {
    liveness: Liveness::Unknown,
    missed_by: Vec::new(),
    is_unreachable: false,
    power: PowerState::Unknown,
    shutdown: None,
    resets: Vec::new(),
};

impl Presence {
    pub fn reports(&self) -> bool {
        matches!(self.liveness, Liveness::Running | Liveness::CutOff)
    }

    /// Whether the node went silent without an orderly shutdown, which stops or moves its guests.
    pub fn has_vanished(&self) -> bool {
        !self.reports() && self.shutdown.is_none()
    }

    /// Whether a silent node last reported that it was going down. In a shutdown the agent stops long
    /// before corosync, which waits for the guests.
    pub fn has_shut_down(&self) -> bool {
        !self.reports() && self.shutdown.is_some()
    }

    pub fn reset_by(&self, cause: ResetCause) -> Option<&Reset> {
        self.resets.iter().find(|reset| reset.cause == cause)
    }
}

impl World<'_> {
    pub fn presence(&self, name: &NodeName) -> &Presence {
        self.presences().get(name).unwrap_or(&UNKNOWN)
    }

    /// Returns the presence of each node that is enrolled or in the nodelist.
    pub fn presences(&self) -> &BTreeMap<NodeName, Presence> {
        self.presences.get_or_init(|| self.find_presences())
    }

    /// Returns the coming resets of those of these nodes that have lost quorum.
    pub fn resets<'n>(&self, nodes: impl IntoIterator<Item = &'n NodeName>) -> Vec<Reset> {
        let mut resets = Vec::new();
        for name in nodes {
            let reset = self.presence(name).reset_by(ResetCause::Quorum);
            resets.extend(reset.filter(|reset| reset.is_ahead).cloned());
        }
        resets
    }

    fn find_presences(&self) -> BTreeMap<NodeName, Presence> {
        let mut all = BTreeMap::new();
        for node in self.enrolled() {
            let shutdown = node.going_down().cloned();
            let power = match (node.seen.power(), &shutdown) {
                (Some(power), _) => power.state,
                (None, Some(_)) => PowerState::ShuttingDown,
                (None, None) => PowerState::Unknown,
            };
            let presence = Presence {
                liveness: self.liveness_of_agent(node),
                power,
                shutdown,
                resets: reset::countdowns(self, &self.last_report(node)),
                ..UNKNOWN.clone()
            };
            all.insert(node.name.clone(), presence);
        }

        // A node that is off reports nothing, so the word of its peers outweighs its agent's.
        let is_any_link_down = knet::is_any_down(&self.nodes);
        for (id, name) in self.nodelist().into_iter().flat_map(names) {
            let presence = all.entry(name.clone()).or_insert_with(|| UNKNOWN.clone());
            presence.is_unreachable = is_any_link_down && knet::is_cut_off(&self.nodes, id, &name);

            if let Some(peers) = peers_that_miss(&self.nodes, id, &name) {
                presence.missed_by = peers.into_iter().cloned().collect();
                presence.liveness = match presence.reports() {
                    true => Liveness::CutOff,
                    false => Liveness::Down,
                };
            }
        }
        all
    }

    /// Returns the liveness of a node that no peer misses.
    fn liveness_of_agent(&self, node: &Node) -> Liveness {
        if node.is_reporting(self.now) {
            return Liveness::Running;
        }

        let is_silent = match node.seen.connection {
            ConnectionState::Silent => true,
            ConnectionState::NeverHeard => self.now.mono_ms >= START_MS,
            ConnectionState::Connected | ConnectionState::Revoked => false,
        };
        if !is_silent {
            return Liveness::Unknown;
        }

        // A peer's report shows that the node is alive only if it was read after corosync would have
        // dropped a dead node.
        let missed_ms = regrouping_ms(&self.nodes).max(REFORMS_MS) + MISSED_MS;
        let heard_at_ms = node.seen.heard_at_ms;
        let missed_at_ms = heard_at_ms.map_or(0, |heard_ms| heard_ms.saturating_add(missed_ms));
        let mut peers = self.nodes.clone();
        peers.retain(|peer| has_reported_since(peer, missed_at_ms));

        let id = self.nodelist().and_then(|conf| id_of(conf, &node.name));
        match id.and_then(|id| agreed_membership(&peers, id)) {
            Some(true) => Liveness::AgentSilent,
            Some(false) | None => Liveness::Unseen,
        }
    }
}

/// Returns whether the peer's corosync state was read at or after `at_ms`.
fn has_reported_since(peer: &FreshNode<'_>, at_ms: u64) -> bool {
    let held = peer.node.held(Family::Corosync);
    held.and_then(|held| u64::try_from(held.read_at_ms).ok())
        .is_some_and(|read_ms| read_ms >= at_ms)
}

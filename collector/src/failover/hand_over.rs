//! Hands clusters over to another collector while this one cannot reach the shared database.
//!
//! Such a member cannot tell if the store is down, or if it alone is cut off and others have taken
//! its clusters. So it has its agents ask another member. It releases a cluster when more than half
//! of the connected agents report a newer decider. Of two members that stand in, the later name wins.
//!
//! A member that loses the store and all agents of a cluster together is probably cut off itself. It
//! releases that cluster too, before it would report that it sees no node, unless it still has to
//! deliver a critical alert. The member that has the epoch when the store answers sends what the ledger
//! lists as pending.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alerts::alert::has_unsent_critical;
use facts::identity::ClusterId;
use facts::name::NodeName;
use health::cluster::ConnectionState;
use jiff::Timestamp;
use proto::v1;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::clusters::keepers::Keepers;
use crate::keeper::handle::Keeper;
use crate::keeper::view::ClusterView;

const EVERY: Duration = Duration::from_secs(1);
/// If agents still report this long after the store was lost, it is probably down for all members.
const SETTLED_AFTER: Duration = Duration::from_secs(15);
const SETTLED_EVERY: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);

/// A cluster that this member watches without the store.
#[derive(Debug, Clone, Copy)]
struct Outage {
    since: Instant,
    is_settled: bool,
}

impl Outage {
    fn new(since: Instant) -> Self {
        Self {
            since,
            is_settled: false,
        }
    }

    /// Records whether an agent is connected, and returns whether this member seems to be cut off.
    fn is_cut_off(&mut self, has_agent: bool, now: Instant) -> bool {
        self.is_settled |= has_agent && now >= self.since + SETTLED_AFTER;
        // The agent that made this member stand in needs a moment to open its stream.
        !has_agent && !self.is_settled && now >= self.since + EVERY
    }
}

/// While PostgreSQL is unreachable, releases each cluster that another member has taken over, or
/// whose agents this member has lost too. Never returns.
pub(crate) async fn run(keepers: Arc<Keepers>) {
    let mut outages: BTreeMap<ClusterId, Outage> = BTreeMap::new();
    let mut round: usize = 0;
    loop {
        let is_settled = !outages.is_empty() && outages.values().all(|outage| outage.is_settled);
        sleep(if is_settled { SETTLED_EVERY } else { EVERY }).await;

        let before = std::mem::take(&mut outages);
        let Some(placement) = keepers.placement() else {
            continue;
        };
        if placement.store_error.is_none() {
            continue;
        }

        round = round.wrapping_add(1);
        let addresses =
            Vec::from_iter(placement.other_members().flat_map(|other| &other.addresses));
        let Some(address) = addresses.get(round % addresses.len().max(1)) else {
            continue;
        };

        let mut asking = JoinSet::new();
        for (cluster, keeper) in keepers.all().await {
            let (view, now) = (keeper.view(), Instant::now());
            let mut outage = before.get(&cluster).copied().unwrap_or(Outage::new(now));
            let is_cut_off = outage.is_cut_off(!connected_nodes(&view).is_empty(), now);
            let unix_ms = Timestamp::now().as_millisecond();
            let is_needed = has_unsent_critical(&view.alerts, &view.incidents, unix_ms);
            if (is_cut_off && !is_needed) || !view.sends_alerts() {
                // The empty name releases the cluster without naming a new decider.
                asking.spawn(async move { Some((cluster, String::new())) });
                continue;
            }

            outages.insert(cluster.clone(), outage);
            // Rotate so that each node eventually asks each address.
            let (own, turn) = (placement.own.clone(), round / addresses.len());
            let found = ask_for_newer_decider(keeper, own, (*address).clone(), turn);
            asking.spawn(async move { Some((cluster, found.await?)) });
        }

        let moved = asking.join_all().await;
        let placed = keepers.place(|placement| {
            // If the store is back, it has said who decides.
            if placement.store_error.is_none() {
                return;
            }
            for (cluster, member) in moved.into_iter().flatten() {
                outages.remove(&cluster);
                if let Some(placed) = placement.clusters.get_mut(&cluster) {
                    (placed.decider, placed.is_own) = (member, false);
                }
            }
        });
        placed.await;
    }
}

fn connected_nodes(view: &ClusterView) -> Vec<NodeName> {
    view.nodes
        .iter()
        .filter(|(_, node)| node.connection == ConnectionState::Connected)
        .map(|(name, _)| name.clone())
        .collect()
}

/// Has agents ask the member at `address` who is in charge, and returns that member's name if a
/// majority reports a newer claim than ours. One node, chosen by `turn`, is asked first.
async fn ask_for_newer_decider(
    keeper: Keeper,
    own: String,
    address: String,
    turn: usize,
) -> Option<String> {
    let view = keeper.view();
    let own_claim = (view.own.member_epoch?, own);
    let nodes = connected_nodes(&view);

    let first = nodes.get(turn.checked_rem(nodes.len())?)?.clone();
    let member = ask_node(keeper.clone(), first, address.clone(), own_claim.clone()).await?;

    let mut asking = JoinSet::new();
    for node in &nodes {
        asking.spawn(ask_node(
            keeper.clone(),
            node.clone(),
            address.clone(),
            own_claim.clone(),
        ));
    }

    let mut confirmations = 0;
    for answer in asking.join_all().await {
        if answer.as_ref() == Some(&member) {
            confirmations += 1;
        }
    }
    (confirmations * 2 > nodes.len()).then_some(member)
}

/// Has one agent ask the member at `address` who is in charge. Returns the name in the answer if
/// that claim is newer than this member's: by epoch, and then by name.
async fn ask_node(
    keeper: Keeper,
    node: NodeName,
    address: String,
    (own_epoch, own_name): (u64, String),
) -> Option<String> {
    let question = v1::probe::Question::WhoDecides(v1::WhoDecides { address });
    let Ok(Ok(answer)) = timeout(ANSWER_TIMEOUT, keeper.ask(&node, question)).await else {
        return None;
    };

    let (member, epoch): (String, u64) = serde_json::from_str(&answer).ok()?;
    let is_newer = (epoch, &member) > (own_epoch, &own_name);
    is_newer.then_some(member)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first second at which the member counts as cut off.
    fn cut_off_at(has_agent: impl Fn(u64) -> bool) -> Option<u64> {
        let start = Instant::now();
        let mut outage = Outage::new(start);
        (0..600).find(|second| {
            outage.is_cut_off(has_agent(*second), start + Duration::from_secs(*second))
        })
    }

    #[test]
    fn losing_store_and_agents_together_releases_the_cluster() {
        assert_eq!(cut_off_at(|_| false), Some(1));
        assert_eq!(cut_off_at(|second| second < 6), Some(6));
    }

    #[test]
    fn nodes_that_fall_silent_later_are_still_watched() {
        assert_eq!(cut_off_at(|_| true), None);
        // Quorum is lost, which stops PostgreSQL. A minute later the nodes reset themselves.
        assert_eq!(cut_off_at(|second| second < 60), None);
    }
}

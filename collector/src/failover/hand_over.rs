//! Hands clusters over to another member while this one cannot reach the store.
//!
//! Such a member cannot tell if the store is down, or if it alone is cut off and others have taken
//! its clusters. So it has its agents ask another member. It releases a cluster when more than half
//! of the connected agents report a newer decider.

use std::sync::Arc;
use std::time::Duration;

use model::fleet::Hearing;
use proto::v1;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::clusters::keepers::Keepers;
use crate::keeper::handle::Keeper;

const EVERY: Duration = Duration::from_secs(1);
/// After this many rounds the store is probably down for all members, so the rounds slow down.
const QUICK_ROUNDS: usize = 15;
const LATER_EVERY: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);

/// Runs the hand-over checks. Never returns.
pub(crate) async fn run(keepers: Arc<Keepers>) {
    let mut round = 0;
    loop {
        sleep(if round < QUICK_ROUNDS {
            EVERY
        } else {
            LATER_EVERY
        })
        .await;
        let Some(placement) = keepers
            .placement()
            .filter(|placement| placement.store_error.is_some())
        else {
            round = 0;
            continue;
        };
        round += 1;
        let others = placement
            .members
            .iter()
            .filter(|(name, _)| **name != placement.own);
        let addresses = Vec::from_iter(others.flat_map(|(_, state)| &state.member.addresses.fleet));
        let Some(address) = addresses.get(round % addresses.len().max(1)) else {
            continue;
        };
        let mut asking = JoinSet::new();
        for (cluster, keeper) in keepers.all().await {
            // Rotate so that each node eventually asks each address.
            let found = newer_decider(keeper, (*address).clone(), round / addresses.len());
            asking.spawn(async move { Some((cluster, found.await?)) });
        }
        let moved = asking.join_all().await;
        let placed = keepers.place(|placement| {
            for (cluster, member) in moved.into_iter().flatten() {
                if let Some(placed) = placement.clusters.get_mut(&cluster) {
                    (placed.decider, placed.is_own) = (member, false);
                }
            }
        });
        placed.await;
    }
}

/// Asks one node for a newer decider. If it reports one, asks all nodes and requires a majority.
async fn newer_decider(keeper: Keeper, address: String, turn: usize) -> Option<String> {
    let view = keeper.view();
    let own_epoch = view.own.member_epoch?;
    let nodes = view
        .nodes
        .iter()
        .filter(|(_, node)| node.hearing == Hearing::Connected);
    let nodes = Vec::from_iter(nodes.map(|(name, _)| name.clone()));
    let ask = |node| {
        let question = v1::probe::Question::WhoDecides(v1::WhoDecides {
            address: address.clone(),
        });
        let keeper = keeper.clone();
        async move {
            let answer = timeout(ANSWER_TIMEOUT, keeper.ask(&node, question))
                .await
                .ok()?
                .ok()?;
            let (member, epoch): (String, u64) = serde_json::from_str(&answer).ok()?;
            (epoch > own_epoch).then_some(member)
        }
    };
    let member = ask(nodes.get(turn.checked_rem(nodes.len())?)?.clone()).await?;
    let answers = JoinSet::from_iter(nodes.iter().cloned().map(ask))
        .join_all()
        .await;
    let same = answers
        .iter()
        .flatten()
        .filter(|named| **named == member)
        .count();
    (same * 2 > nodes.len()).then_some(member)
}

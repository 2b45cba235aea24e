//! Asks other nodes to confirm that a node is joining.
//!
//! The joining node announces its request under `/etc/pve`, where only a node of the running,
//! quorate cluster can write. The other nodes read it there.

use std::collections::BTreeSet;
use std::time::Duration;

use facts::identity::ClusterId;
use facts::name::NodeName;
use proto::machine::announced;
use proto::v1::{JoiningNode, probe::Question};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::clusters::keepers::Keepers;
use crate::identity::name_claim::Witnesses;
use crate::keeper::handle::Keeper;

/// The timeout for all nodes, which are asked concurrently.
const WITHIN: Duration = Duration::from_secs(4);
/// The retry delay. A write on one node takes a moment to reach the others.
const AGAIN_AFTER: Duration = Duration::from_millis(300);
const ATTEMPTS: u32 = 3;

/// Asks the `voters` whether they see the joining node's request. Voters are the nodes in the
/// agreed nodelist; enrolling with a token does not make a node one. Returns `None` if the cluster
/// is unknown.
pub(super) async fn ask(
    keepers: &Keepers,
    voters: BTreeSet<NodeName>,
    cluster: &ClusterId,
    node: &NodeName,
    request: &[u8],
) -> Option<Witnesses> {
    let keeper = keepers.keeper(cluster).await.ok()?;
    let others: Vec<NodeName> = voters.into_iter().filter(|voter| voter != node).collect();
    let mut asked = JoinSet::new();
    for other in &others {
        let (keeper, other) = (keeper.clone(), other.clone());
        let wanted = serde_json::json!(announced(request)).to_string();
        let node = node.clone();
        asked.spawn(async move {
            let saw = timeout(WITHIN, sees(&keeper, &other, &node, &wanted)).await;
            saw.unwrap_or(false)
        });
    }
    let answers = asked.join_all().await;
    let holder = keeper.view().nodes.get(node).cloned();
    let heard_at_ms = holder.and_then(|holder| holder.heard_at_ms).unwrap_or(0);
    Some(Witnesses {
        others: others.len(),
        who_saw_it: answers.into_iter().filter(|saw| *saw).count(),
        holder_silent_for: Duration::from_millis(keeper.now().mono_ms.saturating_sub(heard_at_ms)),
    })
}

async fn sees(keeper: &Keeper, witness: &NodeName, node: &NodeName, wanted: &str) -> bool {
    for _ in 0..ATTEMPTS {
        let node = node.as_str().to_owned();
        let question = Question::JoiningNode(JoiningNode { node });
        match keeper.ask(witness, question).await {
            Ok(reported) if reported == wanted => return true,
            Ok(_) => sleep(AGAIN_AFTER).await,
            Err(_) => return false,
        }
    }
    false
}

//! Queries the nodes just before a verdict, because their last reports can be seconds old.
//!
//! Before a node answers, it reports all pending changes under `/etc/pve`.

use std::time::Duration;

use facts::name::NodeName;
use facts::read_error::ReadErrorKind;
use facts::report::Family;
use judge::finding::Finding;
use judge::gate::Request;
use judge::rule::{late_guests_on, no_answer_from, pmxcfs_hangs_on};
use proto::v1::{CheckGuests, EtcPve, probe::Question};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::declarations::Declarations;
use crate::grpc::ceph::{self, Reuse};
use crate::keeper::fresh_answers::FreshAnswers;
use crate::keeper::handle::Keeper;
use crate::keeper::state::QuestionError;
use crate::network_test;

/// The timeout for a node's `/etc/pve` check. The agent waits up to 2 s for `/etc/pve`, and up to
/// 1.5 s more to report the changes there.
const ETC_PVE_WITHIN: Duration = Duration::from_secs(4);
/// The timeout for the check of guests. The agent answers after 5.5 s, and the client waits 10 s.
const GUESTS_WITHIN: Duration = Duration::from_secs(7);

/// Runs the live checks for a verdict concurrently: Ceph's `ok-to-stop`, `/etc/pve`, the network
/// tests and the guests.
pub(crate) async fn collect_fresh_answers(
    keeper: &Keeper,
    declared: &Declarations,
    request: &Request,
    reuse: Reuse,
) -> FreshAnswers {
    let ceph = ceph::ask_ok_to_stop(keeper, declared, request, reuse);
    let tests = network_test::before_verdict(keeper);
    let guests = check_guests(keeper, |node| {
        request.action.stops_guests() && request.nodes.contains(node)
    });
    let (ceph, mut hanging, (), late) =
        tokio::join!(ceph, find_hanging_pmxcfs(keeper), tests, guests);

    for node in late {
        if !hanging.iter().any(|found| found.nodes.contains(&node)) {
            hanging.push(late_guests_on(&node));
        }
    }
    FreshAnswers { ceph, hanging }
}

/// Checks only whether `/etc/pve` hangs on any node. The checks of Ceph, the network and the guests
/// are rate-limited, so callers that poll skip them.
pub(crate) async fn ask_without_ceph(keeper: &Keeper) -> FreshAnswers {
    FreshAnswers {
        ceph: Vec::new(),
        hanging: find_hanging_pmxcfs(keeper).await,
    }
}

/// Has these nodes look for their guests' disks, and repeat the ssh logins that a migration needs.
/// The results arrive as facts. Returns the nodes that did not finish in time.
pub(crate) async fn check_guests(
    keeper: &Keeper,
    is_wanted: impl Fn(&NodeName) -> bool,
) -> Vec<NodeName> {
    let mut asked = JoinSet::new();
    for node in nodes_with_pmxcfs(keeper).into_iter().filter(is_wanted) {
        let keeper = keeper.clone();
        asked.spawn(async move {
            let is_late = timeout(GUESTS_WITHIN, is_guest_check_late(&keeper, &node)).await;
            is_late.unwrap_or(true).then_some(node)
        });
    }

    let late = asked.join_all().await.into_iter().flatten().collect();
    keeper.is_responsive().await;
    late
}

/// Has the node check its guests, and returns whether it did not finish in time. Callers that
/// arrived before the node was asked share the result.
async fn is_guest_check_late(keeper: &Keeper, node: &NodeName) -> bool {
    let arrived_ms = keeper.now().mono_ms;
    let last = keeper.answer_cache().last_guest_check(node).await;
    let mut last = last.lock().await;
    if let Some((asked_ms, is_late)) = *last
        && arrived_ms < asked_ms
    {
        return is_late;
    }

    let asked_ms = keeper.now().mono_ms;
    // A failure gets a finding from `find_hanging_pmxcfs`, or shows in the node's reports.
    let answer = keeper
        .ask(node, Question::CheckGuests(CheckGuests {}))
        .await;
    let is_late = answer.is_ok_and(|json| json == "false");
    *last = Some((asked_ms, is_late));
    is_late
}

/// Returns a finding for each node whose `/etc/pve` hangs. All callers that arrived before the
/// nodes were asked share the result.
async fn find_hanging_pmxcfs(keeper: &Keeper) -> Vec<Finding> {
    let arrived_ms = keeper.now().mono_ms;
    let mut last = keeper.answer_cache().hanging.lock().await;
    if let Some((asked_at_ms, found)) = &*last
        && arrived_ms < *asked_at_ms
    {
        return found.clone();
    }

    let asked_at_ms = keeper.now().mono_ms;
    let mut asked = JoinSet::new();
    for node in nodes_with_pmxcfs(keeper) {
        asked.spawn(check_etc_pve(keeper.clone(), node));
    }
    let found: Vec<Finding> = asked.join_all().await.into_iter().flatten().collect();
    // Wait for the cluster's task, so that its view includes everything that the nodes reported
    // before they answered.
    keeper.is_responsive().await;
    *last = Some((asked_at_ms, found.clone()));
    found
}

/// Returns a finding if the node does not answer, or if its `/etc/pve` hangs.
async fn check_etc_pve(keeper: Keeper, node: NodeName) -> Option<Finding> {
    let question = Question::EtcPve(EtcPve {});
    match timeout(ETC_PVE_WITHIN, keeper.ask(&node, question)).await {
        Err(_) | Ok(Err(QuestionError::Late { .. })) => {
            let why = format!("no report for {} s", ETC_PVE_WITHIN.as_secs());
            Some(no_answer_from(&node, &why))
        }
        Ok(Err(QuestionError::Failed { error, .. })) if error.kind == ReadErrorKind::Timeout => {
            Some(pmxcfs_hangs_on(&node, &error))
        }
        // Other errors need no finding here: they show in the node's regular reports.
        Ok(_) => None,
    }
}

/// Returns the nodes that could read the member list, which pmxcfs generates.
fn nodes_with_pmxcfs(keeper: &Keeper) -> Vec<NodeName> {
    let view = keeper.view();
    let mut nodes = Vec::new();
    for (name, node) in &view.nodes {
        let members = node.facts.get(&Family::Members);
        if members.is_some_and(|held| held.fact.read_state().known) {
            nodes.push(name.clone());
        }
    }
    nodes
}

#[cfg(test)]
pub(crate) mod tests;

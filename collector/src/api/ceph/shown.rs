//! Ceph's answers for the node table. They are only shown: no check or maintenance uses them.
//!
//! Asking about every node is too expensive for each view. But a clean Ceph keeps its answers while
//! its state stays the same, so one round serves for minutes. A Ceph in trouble is not asked.

use std::time::Duration;

use facts::proxmox::ceph::Ceph;
use facts::report::Facts as _;
use health::cluster::witness;
use judge::check::{Action, CephAnswer, Request};
use tokio::time::timeout;

use super::{Reuse, ask_ok_to_stop};
use crate::cluster::keeper::fresh_answers::ShownAnswers;
use crate::cluster::keeper::handle::Keeper;

/// How long a round serves. The state does not show every change, such as that of a CRUSH rule.
const KEPT_MS: u64 = 300_000;
/// How long a view waits for a new round. The next view gets the remaining answers.
const ROUND_WITHIN: Duration = Duration::from_secs(3);

/// Returns the answers that still hold, as of now.
pub(crate) async fn answers(keeper: &Keeper) -> Vec<CephAnswer> {
    let cache = &keeper.answer_cache().shown;
    let mut shown = cache.lock().await;
    let (state, began_ms) = (clean_state(keeper), keeper.now().mono_ms);
    if shown.state != state || began_ms.saturating_sub(shown.began_ms) > KEPT_MS {
        *shown = ShownAnswers {
            state,
            began_ms,
            answers: Vec::new(),
        };
        if shown.state.is_some() {
            drop(shown);
            let round = ask_about_each_node(keeper.clone(), began_ms);
            let _ = timeout(ROUND_WITHIN, tokio::spawn(round)).await;
            shown = cache.lock().await;
        }
    }

    let mut answers = shown.answers.clone();
    for answer in &mut answers {
        answer.asked_at_ms = keeper.now().mono_ms;
    }
    answers
}

async fn ask_about_each_node(keeper: Keeper, began_ms: u64) {
    for node in keeper.view().nodes.keys() {
        let request = Request::of_nodes([node.clone()], Action::Reboot);
        let answers = ask_ok_to_stop(&keeper, &request, Reuse::Recent).await;

        let mut shown = keeper.answer_cache().shown.lock().await;
        if shown.began_ms != began_ms {
            return;
        }
        // One failure must not show as UNKNOWN for minutes.
        if answers.iter().all(|answer| answer.said.is_ok()) {
            shown.answers.extend(answers);
        }
    }
}

/// Returns Ceph's state, if the newest readings agree that all daemons run and all data is in place.
fn clean_state(keeper: &Keeper) -> Option<Ceph> {
    let view = keeper.view();
    let nodes = Vec::from_iter(view.seen.fresh(keeper.now()));

    let mut states = Vec::new();
    for node in witness::of_ceph(&nodes, |_| true) {
        let ceph = node.ceph()?;
        if ceph.faults() > 0 || ceph.unclean_pgs()? > 0 {
            return None;
        }
        // Scrubbing changes these counts all the time.
        states.push(Ceph {
            pgmap: None,
            ..ceph.clone()
        });
    }

    states.dedup();
    states.pop().filter(|_| states.is_empty())
}

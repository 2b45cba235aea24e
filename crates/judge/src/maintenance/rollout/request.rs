//! Decides an operator's request to start, change or cancel a rollout.

use serde::{Deserialize, Serialize};

use super::progress::{Progress, Status};
use crate::check::RequestOutcome;
use crate::finding::Finding;
use crate::maintenance::record::rollout::{Decision, Finish, Rollout, RolloutNode, RolloutStep};
use crate::maintenance::record::{Maintenances, clock};
use crate::scene::Scene;
use facts::name::NodeName;
use facts::name::identity::short_name;
use facts::name::list::listed;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RolloutChange {
    Start,
    Skip,
    Cancel,
    Evacuate,
    Restore,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutRequest {
    pub change: RolloutChange,
    /// The nodes that the change is about. A start without any takes those that need it.
    pub nodes: Vec<NodeName>,
    /// For a start: whether every node will be rebooted, even if its updates do not need that.
    /// This also applies to the remaining nodes of a rollout that is already open.
    pub must_reboot: bool,
    pub decision: Decision,
}

/// Returns the answer, and the step to store unless the request is refused.
pub fn decide(
    scene: &Scene<'_>,
    found: &[Finding],
    maintenances: &Maintenances,
    request: &RolloutRequest,
) -> (RequestOutcome, Option<RolloutStep>) {
    let progress = Progress::new(scene, found, maintenances);
    let decided = match (request.change, progress.rollout) {
        (RolloutChange::Start, None) => decide_start(scene, maintenances, &progress, request),
        (RolloutChange::Start, Some(_)) if request.must_reboot && request.nodes.is_empty() => Ok((
            "the open rollout now waits for a reboot of each remaining node".to_owned(),
            RolloutStep::RebootsRequired,
        )),
        (RolloutChange::Start, Some(open)) => Err(format!(
            "{} started a rollout at {}, and it is still open; `quorate rollout` shows it",
            short_name(&open.owner),
            clock(open.began_unix_ms)
        )),
        (_, None) => Err("no rollout is open".to_owned()),
        (RolloutChange::Skip, Some(open)) => decide_skip(open, request),
        (RolloutChange::Evacuate | RolloutChange::Restore, Some(_)) => Ok((
            "the rollout has noted where the guests are".to_owned(),
            RolloutStep::Evacuated {
                nodes: request.nodes.clone(),
                is_evacuated: request.change == RolloutChange::Evacuate,
            },
        )),
        (RolloutChange::Cancel, Some(_)) => Ok((
            "the rollout is cancelled".to_owned(),
            RolloutStep::Cancelled(request.decision.clone()),
        )),
    };
    match decided {
        Ok((summary, step)) => (RequestOutcome::done(summary), Some(step)),
        Err(why) => (RequestOutcome::refused(why), None),
    }
}

/// Builds a new rollout from the requested nodes, or from all that need an update. Returns its
/// summary and step, or a refusal.
fn decide_start(
    scene: &Scene<'_>,
    maintenances: &Maintenances,
    plan: &Progress<'_>,
    request: &RolloutRequest,
) -> Result<(String, RolloutStep), String> {
    let mut chosen = Vec::from_iter(&plan.nodes);
    if request.nodes.is_empty() {
        chosen.retain(|node| node.status != Status::UpToDate);
    } else {
        chosen.retain(|node| request.nodes.contains(&node.name));
        chosen.sort_by_key(|node| request.nodes.iter().position(|name| *name == node.name));
    }
    if chosen.is_empty() {
        return Err("all nodes are up to date; name nodes to reboot them anyway".to_owned());
    }

    let mut nodes = Vec::new();
    for node in chosen {
        let known = scene.cluster.nodes.get(&node.name);
        let boot_id = known.map(|known| known.seen.boot_id.clone());
        nodes.push(RolloutNode {
            name: node.name.clone(),
            boot_id: boot_id.unwrap_or_default(),
            must_reboot: request.must_reboot || !node.work.is_left(),
            lists_updates: node.work.updates.is_some(),
            is_evacuated: false,
            finish: None,
        });
    }

    let order = listed(nodes.iter().map(|node| &node.name));
    let rollout = Rollout {
        number: maintenances
            .rollout()
            .map_or(0, |rollout| rollout.number)
            .saturating_add(1),
        owner: request.decision.by.clone(),
        reason: request.decision.reason.clone(),
        began_unix_ms: scene.now.unix_ms,
        first_maintenance: maintenances
            .current()
            .map_or(maintenances.next_number(), |maintenance| maintenance.number),
        nodes,
        cancelled: None,
        news: None,
    };
    let summary = format!("the rollout has started, in this order: {order}");
    Ok((summary, RolloutStep::Started(Box::new(rollout))))
}

fn decide_skip(open: &Rollout, request: &RolloutRequest) -> Result<(String, RolloutStep), String> {
    let left = open.nodes.iter().filter(|node| node.finish.is_none());
    let left = Vec::from_iter(left.map(|node| &node.name));
    if request.nodes.is_empty() || request.nodes.iter().any(|name| !left.contains(&name)) {
        return Err(format!(
            "only these nodes are left to skip: {}",
            listed(left)
        ));
    }

    let step = RolloutStep::Finished {
        nodes: request.nodes.clone(),
        finish: Finish::Skipped(request.decision.clone()),
    };
    Ok((
        format!("the rollout skips {}", listed(&request.nodes)),
        step,
    ))
}

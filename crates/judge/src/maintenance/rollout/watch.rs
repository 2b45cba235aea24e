//! Marks nodes as done, and writes the message for the chat after each change.

use std::collections::BTreeMap;

use super::progress::{Progress, Status, ending, why_unfinished};
use crate::check::{self, Action, ReasonKind, Request, has_rebooted};
use crate::finding::Finding;
use crate::maintenance::record::Maintenances;
use crate::maintenance::record::rollout::{Announcement, Finish, Rollout, RolloutStep};
use crate::scene::Scene;
use facts::name::NodeName;
use health::words::News;

/// The time for which a node must be healthy on the new versions. Its facts arrive one by one, so
/// the updates can be gone before the new kernel shows.
const SETTLES_MS: u64 = 30_000;

/// The timers of the open rollout. Losing them in a restart only delays its progress.
#[derive(Debug, Clone, Default)]
pub(crate) struct RolloutWatch {
    ready_since_ms: BTreeMap<NodeName, u64>,
}

impl RolloutWatch {
    /// Returns the rollout's next step: nodes that have stayed healthy are finished, or else a
    /// pending message is written.
    pub(crate) fn update(
        &mut self,
        maintenances: &Maintenances,
        found: &[Finding],
        scene: &Scene<'_>,
    ) -> Option<RolloutStep> {
        let (now_ms, earlier) = (scene.now.mono_ms, std::mem::take(&mut self.ready_since_ms));
        let rollout = maintenances.rollout()?;

        let mut nodes = Vec::new();
        for member in rollout.nodes.iter().filter(|_| rollout.is_open()) {
            // After a maintenance without a reboot, one with a reboot can follow.
            let maintenance = maintenances.maintenance_of(&member.name);
            let is_early = maintenance
                .is_some_and(|maintenance| !has_rebooted(scene, maintenance, &member.name));
            if member.finish.is_some()
                || is_early
                || why_unfinished(scene, found, maintenances, member).is_some()
            {
                continue;
            }

            let since = earlier.get(&member.name).copied().unwrap_or(now_ms);
            self.ready_since_ms.insert(member.name.clone(), since);
            let has_settled = now_ms.saturating_sub(since) >= SETTLES_MS;
            if has_settled && maintenance.is_none() {
                nodes.push(member.name.clone());
            }
        }

        if !nodes.is_empty() {
            let finish = Finish::Done;
            return Some(RolloutStep::Finished { nodes, finish });
        }
        if rollout.news.is_some() {
            return None;
        }
        let (progress, obstacle) = progress_message(scene, found, maintenances, rollout);
        Some(RolloutStep::Announced(Box::new(Announcement {
            progress: progress.into(),
            obstacle,
            at_unix_ms: scene.now.unix_ms,
        })))
    }
}

/// Builds the chat message about a rollout: its progress, and what stands in the way of the next node.
fn progress_message(
    scene: &Scene<'_>,
    found: &[Finding],
    maintenances: &Maintenances,
    rollout: &Rollout,
) -> (String, Option<News>) {
    if !rollout.is_open() {
        return (ending(rollout), None);
    }

    let progress = Progress::new(scene, found, maintenances);
    let Some(next) = progress.next() else {
        return (progress.summary(None), None);
    };
    if next.status != Status::Waiting {
        let damage = latest_damage(maintenances, rollout, &next.name);
        return (progress.summary(None), damage);
    }

    let request = Request::of_nodes([next.name.clone()], Action::Upgrade);
    let verdict = check::check(scene, found, &request);
    // Ceph is asked when the maintenance begins.
    let mut blocks = verdict.blocks();
    let obstacle = blocks.find(|reason| reason.kind != ReasonKind::CephNotAsked);
    (
        progress.summary(Some(&verdict)),
        obstacle.map(|reason| reason.news.clone()),
    )
}

/// Describes the node's latest regression in this rollout.
fn latest_damage(maintenances: &Maintenances, rollout: &Rollout, name: &NodeName) -> Option<News> {
    let regression = maintenances
        .regressions()
        .filter(|regression| {
            regression.maintenance >= rollout.first_maintenance && regression.node == *name
        })
        .last()?;
    Some(regression.news())
}

//! Decides the next state changes of the maintenance from the observed cluster. A collector
//! restart resets the timers here, which can end a maintenance later but never sooner.

use super::canary::CanaryWatch;
use crate::check::{self, has_rebooted, is_unused};
use crate::finding::Finding;
use crate::maintenance::record::{
    Maintenance, MaintenanceState, MaintenanceStep, MaintenanceTransition, Maintenances, Number,
};
use crate::maintenance::recovery::{Reboot, is_member, is_removed, missing};
use crate::maintenance::rollout::RolloutWatch;
use crate::scene::Scene;

/// The time for which a blocking reason must last before the maintenance is withdrawn. Nodes report one
/// event at different moments.
const RECHECK_MS: u64 = 6_000;
/// The interval between checks whether the maintenance must be withdrawn. Judging the request again on
/// every report would cost too much.
const RECHECK_EVERY_MS: u64 = 1_000;

#[derive(Debug, Clone, Default)]
pub struct MaintenanceWatch {
    /// The maintenance that the timers below belong to.
    maintenance: Number,
    /// The time since which everything has been as healthy as before the maintenance.
    healthy_since_ms: Option<u64>,
    /// The time since which a reason has blocked the maintenance, while its nodes are still up.
    blocked_since_ms: Option<u64>,
    /// The time of the last check for blocking reasons.
    checked_at_ms: Option<u64>,
    canary: CanaryWatch,
    rollout: RolloutWatch,
}

impl MaintenanceWatch {
    /// Returns the next maintenance transitions, in order. The caller stores them and then applies them.
    pub fn update(
        &mut self,
        maintenances: &Maintenances,
        found: &[Finding],
        scene: &Scene<'_>,
    ) -> Vec<MaintenanceTransition> {
        let mut steps = Vec::new();
        match maintenances.current() {
            Some(maintenance) => {
                let number = maintenance.number;
                if self.maintenance != number {
                    self.reset_timers(number);
                }
                if scene.now.unix_ms >= maintenance.until_unix_ms() && !maintenance.is_overdue {
                    steps.push((number, MaintenanceStep::Overdue));
                }
                for step in self.next_steps(maintenance, found, scene) {
                    steps.push((number, step));
                }
            }
            None => self.reset_timers(0),
        }

        if let Some(step) = self.rollout.update(maintenances, found, scene) {
            steps.push((0, MaintenanceStep::Rollout(step)));
        }
        // A regression comes last, because it outdates the rollout's news.
        steps.extend(self.canary.update(maintenances, scene));

        let dated = |(number, step)| MaintenanceTransition {
            number,
            at_unix_ms: scene.now.unix_ms,
            step,
        };
        steps.into_iter().map(dated).collect()
    }

    /// Restarts the timers for this maintenance.
    fn reset_timers(&mut self, maintenance: Number) {
        self.maintenance = maintenance;
        self.healthy_since_ms = None;
        self.blocked_since_ms = None;
        self.checked_at_ms = None;
    }

    /// Returns how long everything has been as healthy as before the maintenance.
    pub fn well_for_ms(&self, now_ms: u64) -> Option<u64> {
        self.healthy_since_ms
            .map(|since| now_ms.saturating_sub(since))
    }

    /// Returns the maintenance's next state changes, from whether its targets have left, are back and
    /// have stayed healthy.
    fn next_steps(
        &mut self,
        maintenance: &Maintenance,
        found: &[Finding],
        scene: &Scene<'_>,
    ) -> Vec<MaintenanceStep> {
        let nodes = &maintenance.grant.nodes;
        if !nodes.is_empty() && nodes.iter().all(|node| is_removed(scene, node)) {
            let words = format!(
                "{} is not part of the cluster any more",
                maintenance.names()
            );
            return vec![MaintenanceStep::Ended { by: None, words }];
        }

        let is_well = missing(scene, maintenance, Reboot::AsPlanned).is_empty();
        let now_ms = scene.now.mono_ms;
        if is_well {
            self.healthy_since_ms.get_or_insert(now_ms);
        } else {
            self.healthy_since_ms = None;
        }
        let has_settled = self
            .well_for_ms(now_ms)
            .is_some_and(|ms| ms >= maintenance.settles_ms());

        let target = TargetState::from_maintenance(maintenance, scene);
        if target.has_left || !is_unused(scene, maintenance) {
            self.blocked_since_ms = None;
        } else if let Some(withdrawn) = self.withdraw_if_objection_lasts(maintenance, found, scene)
        {
            return vec![withdrawn];
        }

        match maintenance.state {
            MaintenanceState::Granted | MaintenanceState::Withdrawn if target.has_left => {
                vec![MaintenanceStep::Departed]
            }
            MaintenanceState::Departed if target.is_back => vec![MaintenanceStep::Back],
            MaintenanceState::Back | MaintenanceState::Settled if target.is_away => {
                vec![MaintenanceStep::Departed]
            }
            MaintenanceState::Back if has_settled => settling_steps(maintenance, target.is_done),
            MaintenanceState::Settled if !is_well => vec![MaintenanceStep::Back],
            MaintenanceState::Granted
            | MaintenanceState::Withdrawn
            | MaintenanceState::Departed
            | MaintenanceState::Back
            | MaintenanceState::Settled
            | MaintenanceState::Ended
            | MaintenanceState::Broken => Vec::new(),
        }
    }

    /// Withdraws the maintenance once a new objection about other nodes has lasted `RECHECK_MS`. Ignores
    /// objections about the reserved nodes and their guests, and those already known at the grant.
    fn withdraw_if_objection_lasts(
        &mut self,
        maintenance: &Maintenance,
        found: &[Finding],
        scene: &Scene<'_>,
    ) -> Option<MaintenanceStep> {
        let now_ms = scene.now.mono_ms;
        if let Some(checked_at_ms) = self.checked_at_ms
            && now_ms < checked_at_ms.saturating_add(RECHECK_EVERY_MS)
        {
            return None;
        }
        self.checked_at_ms = Some(now_ms);

        let request = maintenance.request();
        let verdict = check::check_as_holder(scene, found, &request);
        let objection = verdict.reasons.iter().find(|reason| {
            reason.is_about_others(&request)
                && !maintenance.grant.known_objections.contains(&reason.key())
        });
        let Some(why) = objection.map(|reason| reason.news.to_string()) else {
            self.blocked_since_ms = None;
            return None;
        };

        let since = *self.blocked_since_ms.get_or_insert(now_ms);
        let has_lasted = now_ms.saturating_sub(since) >= RECHECK_MS;
        has_lasted.then_some(MaintenanceStep::Withdrawn { why })
    }
}

/// The observed state of the reserved nodes or switch.
struct TargetState {
    is_away: bool,
    /// Whether a reserved node or the reserved switch is down, or a node has rebooted.
    has_left: bool,
    is_back: bool,
    /// Whether all reserved nodes have rebooted; always `true` for a switch. A reboot cannot be
    /// detected for a node that was silent when the maintenance was taken.
    is_done: bool,
}

impl TargetState {
    fn from_maintenance(maintenance: &Maintenance, scene: &Scene<'_>) -> Self {
        if let Some(switch) = &maintenance.grant.switch {
            let (up, down) = switch.count_links_up_and_down(scene);
            let is_away = up == 0 && down > 0;
            return Self {
                is_away,
                has_left: is_away,
                is_back: up > 0 && down == 0,
                is_done: true,
            };
        }

        let mut state = Self {
            is_away: false,
            has_left: false,
            is_back: true,
            is_done: true,
        };
        for node in &maintenance.grant.nodes {
            let membership = is_member(scene, node);
            let is_away = membership == Some(false);
            let is_back = membership == Some(true) && scene.node(node).is_some();
            let has_rebooted = has_rebooted(scene, maintenance, node);

            state.is_away |= is_away;
            state.has_left |= is_away || has_rebooted;
            state.is_back &= is_back || is_removed(scene, node);
            state.is_done &= has_rebooted;
        }
        state
    }
}

/// Returns the step that marks the maintenance as healthy again. Adds a step that ends it if the work is
/// done and no explicit end is required.
fn settling_steps(maintenance: &Maintenance, is_done: bool) -> Vec<MaintenanceStep> {
    let mut steps = vec![MaintenanceStep::Settled];
    if is_done && !maintenance.grant.waits_for_end {
        let words = format!("{} is back and healthy", maintenance.names());
        steps.push(MaintenanceStep::Ended { by: None, words });
    }
    steps
}

//! Decides the next state changes of the maintenance lease from the observed cluster. A collector
//! restart resets the timers here, which can end a lease later but never sooner.

use super::canary::CanaryWatch;
use crate::check;
use crate::check::recovery::{Reboot, has_rebooted, is_member, is_removed, is_unused, missing};
use crate::finding::Finding;
use crate::lease::{Lease, LeaseState, LeaseStep, LeaseTransition, Leases, Number};
use crate::scene::Scene;
use crate::work::rollout::RolloutWatch;

/// The time for which a blocking reason must last before the lease is withdrawn. Nodes report one
/// event at different moments.
const RECHECK_MS: u64 = 6_000;
/// The interval between checks whether the lease must be withdrawn. Judging the request again on
/// every report would cost too much.
const RECHECK_EVERY_MS: u64 = 1_000;

#[derive(Debug, Clone, Default)]
pub struct LeaseWatch {
    /// The lease that the timers below belong to.
    lease: Number,
    /// The time since which everything has been as healthy as before the lease.
    healthy_since_ms: Option<u64>,
    /// The time since which a reason has blocked the lease, while its nodes are still up.
    blocked_since_ms: Option<u64>,
    /// The time of the last check for blocking reasons.
    checked_at_ms: Option<u64>,
    canary: CanaryWatch,
    rollout: RolloutWatch,
}

impl LeaseWatch {
    /// Returns the next lease transitions, in order. The caller stores them and then applies them.
    pub fn update(
        &mut self,
        leases: &Leases,
        found: &[Finding],
        scene: &Scene<'_>,
    ) -> Vec<LeaseTransition> {
        let mut others = Vec::new();
        if let Some(step) = self.rollout.update(leases, found, scene) {
            others.push(LeaseTransition {
                number: 0,
                at_unix_ms: scene.now.unix_ms,
                step: LeaseStep::Rollout(step),
            });
        }
        // A regression comes last, because it outdates the rollout's news.
        others.extend(self.canary.update(leases, scene));

        let Some(lease) = leases.current() else {
            self.reset_timers();
            return others;
        };
        if self.lease != lease.number {
            self.reset_timers();
            self.lease = lease.number;
        }

        let mut steps = Vec::new();
        if scene.now.unix_ms >= lease.until_unix_ms() && !lease.is_overdue {
            steps.push(LeaseStep::Overdue);
        }
        steps.extend(self.next_steps(lease, found, scene));

        let mut transitions = Vec::new();
        for step in steps {
            transitions.push(LeaseTransition {
                number: lease.number,
                at_unix_ms: scene.now.unix_ms,
                step,
            });
        }
        transitions.extend(others);
        transitions
    }

    /// Resets the timers of the current lease.
    fn reset_timers(&mut self) {
        self.lease = 0;
        (
            self.healthy_since_ms,
            self.blocked_since_ms,
            self.checked_at_ms,
        ) = (None, None, None);
    }

    /// Returns how long everything has been as healthy as before the lease.
    pub fn well_for_ms(&self, now_ms: u64) -> Option<u64> {
        self.healthy_since_ms
            .map(|since| now_ms.saturating_sub(since))
    }

    /// Returns the lease's next state changes, from whether its targets have left, are back and
    /// have stayed healthy.
    fn next_steps(
        &mut self,
        lease: &Lease,
        found: &[Finding],
        scene: &Scene<'_>,
    ) -> Vec<LeaseStep> {
        let nodes = &lease.grant.nodes;
        if !nodes.is_empty() && nodes.iter().all(|node| is_removed(scene, node)) {
            let words = format!("{} is not part of the cluster any more", lease.names());
            return vec![LeaseStep::Ended { by: None, words }];
        }

        let is_well = missing(scene, lease, Reboot::AsPlanned).is_empty();
        let now_ms = scene.now.mono_ms;
        if is_well {
            self.healthy_since_ms.get_or_insert(now_ms);
        } else {
            self.healthy_since_ms = None;
        }
        let has_settled = self
            .well_for_ms(now_ms)
            .is_some_and(|ms| ms >= lease.settles_ms());

        let TargetState {
            is_away,
            has_left,
            is_back,
            is_done,
        } = TargetState::from_lease(lease, scene);
        if has_left || !is_unused(scene, lease) {
            self.blocked_since_ms = None;
        } else if let Some(withdrawn) = self.withdraw_if_objection_lasts(lease, found, scene) {
            return vec![withdrawn];
        }

        match lease.state {
            LeaseState::Granted | LeaseState::Withdrawn if has_left => vec![LeaseStep::Departed],
            LeaseState::Departed if is_back => vec![LeaseStep::Back],
            LeaseState::Back | LeaseState::Settled if is_away => vec![LeaseStep::Departed],
            LeaseState::Back if has_settled => settling_steps(lease, is_done),
            LeaseState::Settled if !is_well => vec![LeaseStep::Back],
            LeaseState::Granted
            | LeaseState::Withdrawn
            | LeaseState::Departed
            | LeaseState::Back
            | LeaseState::Settled
            | LeaseState::Ended
            | LeaseState::Broken => Vec::new(),
        }
    }

    /// Withdraws the lease once a new objection about other nodes has lasted `RECHECK_MS`. Ignores
    /// objections about the leased nodes and their guests, and those already known at the grant.
    fn withdraw_if_objection_lasts(
        &mut self,
        lease: &Lease,
        found: &[Finding],
        scene: &Scene<'_>,
    ) -> Option<LeaseStep> {
        let now_ms = scene.now.mono_ms;
        if let Some(checked_at_ms) = self.checked_at_ms
            && now_ms < checked_at_ms.saturating_add(RECHECK_EVERY_MS)
        {
            return None;
        }
        self.checked_at_ms = Some(now_ms);

        let request = lease.request();
        let verdict = check::check_as_holder(scene, found, &request);
        let objection = verdict.reasons.iter().find(|reason| {
            reason.is_about_others(&request)
                && !lease.grant.known_objections.contains(&reason.key())
        });
        let Some(why) = objection.map(|reason| reason.text.to_string()) else {
            self.blocked_since_ms = None;
            return None;
        };

        let since = *self.blocked_since_ms.get_or_insert(now_ms);
        let has_lasted = now_ms.saturating_sub(since) >= RECHECK_MS;
        has_lasted.then_some(LeaseStep::Withdrawn { why })
    }
}

/// The observed state of the leased nodes or switch.
struct TargetState {
    is_away: bool,
    /// Whether a leased node or the leased switch is down, or a node has rebooted.
    has_left: bool,
    is_back: bool,
    /// Whether all leased nodes have rebooted; always `true` for a switch. A reboot cannot be
    /// detected for a node that was silent when the lease was taken.
    is_done: bool,
}

impl TargetState {
    fn from_lease(lease: &Lease, scene: &Scene<'_>) -> Self {
        if let Some(switch) = &lease.grant.switch {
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
        for node in &lease.grant.nodes {
            let membership = is_member(scene, node);
            let is_away = membership == Some(false);
            let is_back = membership == Some(true) && scene.node(node).is_some();
            let has_rebooted = has_rebooted(scene, lease, node);

            state.is_away |= is_away;
            state.has_left |= is_away || has_rebooted;
            state.is_back &= is_back || is_removed(scene, node);
            state.is_done &= has_rebooted;
        }
        state
    }
}

/// Returns the step that marks the lease as healthy again. Adds a step that ends it if the work is
/// done and no explicit end is required.
fn settling_steps(lease: &Lease, is_done: bool) -> Vec<LeaseStep> {
    let mut steps = vec![LeaseStep::Settled];
    if is_done && !lease.grant.waits_for_end {
        let words = format!("{} is back and healthy", lease.names());
        steps.push(LeaseStep::Ended { by: None, words });
    }
    steps
}

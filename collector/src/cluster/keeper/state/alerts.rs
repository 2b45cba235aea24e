//! Pending alerts, delivery results and mutes.

use std::sync::Arc;

use alerts::alert::{
    self, AlertInput, AlertStep, AlertTransition, Alerts, MuteRefusal, MuteRequest, Policy,
};

use super::{KeeperState, Output};
use crate::cluster::keeper::Now;
use crate::cluster::rival::Claim;

/// The most passes over the alerts in one update. One pass can enable the next: first a root cause
/// takes over an alert, then the problems that it explains join it.
const ROUNDS: usize = 3;
/// The limit of requests about alerts that wait for the ledger.
const MAX_PENDING_REQUESTS: usize = 64;

/// The answer to a request for a mute or its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AlertAnswer {
    /// The change is on disk.
    Done,
    Refused(MuteRefusal),
    /// The change was not written, for this reason.
    NotNow(String),
}

impl KeeperState {
    /// Sets the alert routing policy. Called at the start and on each reload.
    pub fn set_policy(&mut self, policy: Arc<Policy>) {
        self.policy = policy;
        self.rules.schedule.has_news = true;
    }

    /// Decides which alerts to send for the current problems. Alerts continue even if another
    /// collector claims the cluster.
    pub(super) fn decide_alerts(&mut self, now: Now) {
        self.record_backward_clock_jump(now);
        let name = self.cluster_name();

        for _ in 0..ROUNDS {
            let (Some(alerts), Some(problems)) = (self.events.alerts(), self.events.problems())
            else {
                return;
            };
            let input = AlertInput {
                problems,
                findings: &self.rules.found,
                cluster_name: &name,
                cluster_id: self.cluster.as_str(),
                votes: &self.rules.votes,
                rollout: self
                    .events
                    .maintenances()
                    .and_then(|maintenances| maintenances.rollout()),
                unix_ms: now.unix_ms,
            };
            let steps = alert::decide(alerts, &self.policy, &input);
            if steps.is_empty() {
                return;
            }
            self.events.steps.decide_alerts(steps);
        }
    }

    /// Records the time before and after a jump back of the wall clock, so that reminders and mutes
    /// move with it.
    fn record_backward_clock_jump(&mut self, now: Now) {
        let offset_ms = now.unix_ms.saturating_sub_unsigned(now.mono_ms);
        let before_ms = self.clock_offset_ms.replace(offset_ms).unwrap_or(offset_ms);
        let back_ms = before_ms.saturating_sub(offset_ms);
        if back_ms <= alert::CLOCK_TOLERANCE_MS || self.events.alerts().is_none() {
            return;
        }

        let before_jump = AlertTransition {
            at_unix_ms: now.unix_ms.saturating_add(back_ms),
            step: AlertStep::ClockRead,
        };
        let after_jump = AlertTransition {
            at_unix_ms: now.unix_ms,
            step: AlertStep::ClockRead,
        };
        self.events
            .steps
            .decide_alerts(vec![before_jump, after_jump]);
    }

    /// Records that an alert was delivered, or never will be. Ignores alerts that are no longer
    /// pending.
    pub fn settled(&mut self, step: AlertStep, now: Now) {
        self.record_backward_clock_jump(now);
        if self.is_pending_delivery(&step) {
            let at_unix_ms = now.unix_ms;
            self.events
                .steps
                .decide_alerts(vec![AlertTransition { at_unix_ms, step }]);
            self.ask_ledger(now);
        }
    }

    /// Whether `step` is the result of a delivery that is still pending.
    fn is_pending_delivery(&self, step: &AlertStep) -> bool {
        let Some(alerts) = self.events.alerts() else {
            return false;
        };

        match step {
            AlertStep::Delivered { id, receiver, .. }
            | AlertStep::GivenUp { id, receiver, .. }
            | AlertStep::Overtaken { id, receiver } => alerts
                .pending()
                .any(|pending| pending.id == *id && pending.to.contains(receiver)),
            _ => false,
        }
    }

    /// Handles a request for a mute or its end. Returns the answer, or `None` if it
    /// will come as an output with the question's number.
    pub fn request_mute_change(
        &mut self,
        question: u64,
        ask: &MuteRequest,
        now: Now,
    ) -> Option<AlertAnswer> {
        let not_now = |why: &str| Some(AlertAnswer::NotNow(why.to_owned()));
        self.record_backward_clock_jump(now);
        let (Some(alerts), Some(problems)) = (self.events.alerts(), self.events.problems()) else {
            return not_now("another member has taken over the cluster");
        };
        if matches!(ask, MuteRequest::Begin(new) if new.accepts) && self.claim() != Claim::Held {
            return not_now("it is not settled which collector decides for the cluster");
        }
        if let Some(why) = self.events.write_error(now) {
            return not_now(&format!("cannot write the ledger: {why}"));
        }
        if self.alerts_asked.len() >= MAX_PENDING_REQUESTS {
            return not_now("too many requests are waiting for the ledger");
        }

        match ask.step(alerts, problems, &self.rules.found, now.unix_ms) {
            Err(refused) => Some(AlertAnswer::Refused(refused)),
            Ok(step) => {
                let at_unix_ms = now.unix_ms;
                let step = AlertTransition { at_unix_ms, step };
                self.events.steps.decide_alerts(vec![step.clone()]);
                self.rules.schedule.has_news = true;
                self.alerts_asked.push((question, step));
                self.ask_ledger(now);
                None
            }
        }
    }

    /// Answers the mute requests whose change was persisted or lost.
    pub(super) fn answer_mute_requests(&mut self) {
        for (step, is_kept) in std::mem::take(&mut self.events.alert_outcomes) {
            for (question, _) in self
                .alerts_asked
                .extract_if(.., |(_, asked)| *asked == step)
            {
                let answer = if is_kept {
                    AlertAnswer::Done
                } else {
                    let why = "another change came at the same moment: try again";
                    AlertAnswer::NotNow(why.to_owned())
                };
                self.outputs.push_back(Output::Alerted { question, answer });
            }
        }
    }

    /// Returns the persisted alerts. While the ledger is unwritable, includes unwritten changes, so
    /// that alerts still go out.
    pub(super) fn alerts_to_deliver(&self, now: Now) -> Arc<Alerts> {
        if self.events.write_error(now).is_some()
            && let Some(ahead) = self.events.alerts()
        {
            return Arc::clone(ahead);
        }
        self.events.persisted_alerts()
    }

    /// Returns the cluster's name, or its id while the name is unknown.
    fn cluster_name(&self) -> String {
        match self.name.as_str() {
            "" => self.cluster.as_str().to_owned(),
            name => name.to_owned(),
        }
    }
}

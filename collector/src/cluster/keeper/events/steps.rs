//! Access to problems, maintenances and alerts, with or without the changes ("steps") that are not on
//! disk yet.

use std::sync::Arc;

use alerts::alert::{self, Alerts};
use alerts::problem::late::{self, LateLine};
use alerts::problem::{ProblemTransition, Problems};
use judge::maintenance::record::{MaintenanceTransition, Maintenances};

use super::Events;
use crate::cluster::keeper::Now;

/// Whether a requested change to a maintenance or an alert was persisted.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::cluster::keeper) enum StepOutcome<S> {
    /// The change is on disk.
    Kept(S),
    /// The change was not written and never will be.
    Lost(S),
}

impl Events {
    /// Records a past crash, unless a problem has it already.
    pub(in crate::cluster::keeper) fn record_crash(&mut self, line: LateLine, now: Now) {
        let problems = self.steps.ahead();
        let started_unix_ms = now.unix_ms.saturating_sub_unsigned(now.mono_ms);
        if !late::is_recorded(problems, &line)
            && !late::was_missed(problems, &line, started_unix_ms)
        {
            self.steps.add_late_lines(&[line], now);
        }
    }

    /// Returns the problems including pending steps, or `None` if another member decides.
    pub(in crate::cluster::keeper) fn problems(&self) -> Option<&Problems> {
        self.superseded.is_none().then(|| &**self.steps.ahead())
    }

    /// Returns the persisted problems. While the ledger is unwritable, includes pending steps.
    pub(in crate::cluster::keeper) fn problems_for_view(&self, now: Now) -> Arc<Problems> {
        let is_ahead = self.superseded.is_none() && self.write_error(now).is_some();
        Arc::clone(if is_ahead {
            self.steps.ahead()
        } else {
            &self.kept.problems
        })
    }

    /// Whether no read of the ledger has succeeded since the start.
    pub(in crate::cluster::keeper) fn is_unread(&self) -> bool {
        self.is_unread
    }

    pub(in crate::cluster::keeper) fn unsaved_problem_step_count(&self) -> usize {
        let in_flight = self.decision_in_flight();
        self.steps.queued_problem_count()
            + in_flight.map_or(0, |decision| decision.transitions.len())
    }

    pub(in crate::cluster::keeper) fn queue_problem_steps(
        &mut self,
        steps: Vec<ProblemTransition>,
    ) {
        self.steps.decide(steps);
    }

    /// Returns the maintenances including unwritten changes, or `None` if no more changes can be made
    /// now.
    pub(in crate::cluster::keeper) fn maintenances(&self) -> Option<&Maintenances> {
        self.is_read_and_not_superseded()
            .then(|| self.steps.maintenances_ahead())
    }

    /// Returns the persisted maintenances, or `None` if they are unknown.
    pub(in crate::cluster::keeper) fn persisted_maintenances(&self) -> Option<Arc<Maintenances>> {
        self.is_read_and_not_superseded()
            .then(|| Arc::clone(&self.kept.maintenances))
    }

    /// Returns the alerts including pending steps, or `None` if another member decides.
    pub(in crate::cluster::keeper) fn alerts(&self) -> Option<&Arc<Alerts>> {
        self.superseded.is_none().then(|| self.steps.alerts_ahead())
    }

    /// Returns the persisted alerts.
    pub(in crate::cluster::keeper) fn persisted_alerts(&self) -> Arc<Alerts> {
        Arc::clone(&self.kept.alerts)
    }

    /// Applies alert changes in memory, and queues them for the ledger.
    pub(in crate::cluster::keeper) fn decide_alerts(&mut self, steps: Vec<alert::AlertTransition>) {
        self.steps.decide_alerts(steps);
    }

    /// Records and returns whether the ledger is unwritable. Once a slow ledger is recorded as
    /// unwritable, no timer is needed to detect that.
    pub(in crate::cluster::keeper) fn record_error(&mut self, now: Now) -> bool {
        self.write_error = self.write_error(now);
        self.write_error.is_some()
    }

    /// Returns whether the ledger has been read and no writer with a higher epoch has taken over.
    fn is_read_and_not_superseded(&self) -> bool {
        !self.is_unread && self.superseded.is_none()
    }

    /// Records that these maintenance and alert changes will never be written.
    pub(super) fn record_lost_steps(
        &mut self,
        maintenances: impl IntoIterator<Item = MaintenanceTransition>,
        alerts: impl IntoIterator<Item = alert::AlertTransition>,
    ) {
        self.maintenance_news
            .extend(maintenances.into_iter().map(StepOutcome::Lost));
        self.alert_news
            .extend(alerts.into_iter().map(StepOutcome::Lost));
    }

    /// Applies maintenance changes in memory, and queues them for the ledger.
    pub(in crate::cluster::keeper) fn decide_maintenances(
        &mut self,
        steps: Vec<MaintenanceTransition>,
    ) {
        self.steps.decide_maintenances(steps);
    }

    /// Takes the maintenance changes that were persisted or lost since the last call.
    pub(in crate::cluster::keeper) fn take_maintenance_outcomes(
        &mut self,
    ) -> Vec<StepOutcome<MaintenanceTransition>> {
        std::mem::take(&mut self.maintenance_news)
    }

    /// Takes the alert changes that were persisted or lost since the last call.
    pub(in crate::cluster::keeper) fn take_alert_outcomes(
        &mut self,
    ) -> Vec<StepOutcome<alert::AlertTransition>> {
        std::mem::take(&mut self.alert_news)
    }
}

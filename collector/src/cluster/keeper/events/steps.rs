//! Access to problems, maintenances and alerts, with or without the changes ("steps") that are not on
//! disk yet.

use std::sync::Arc;

use alerts::alert::{self, Alerts};
use alerts::problem::Problems;
use alerts::problem::late::{self, LateLine};
use judge::maintenance::record::{MaintenanceTransition, Maintenances};

use super::Events;
use crate::cluster::keeper::Now;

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

    /// Records that these maintenance and alert changes are on disk (`is_kept`), or never will be.
    pub(super) fn record_outcomes(
        &mut self,
        maintenances: &[MaintenanceTransition],
        alerts: &[alert::AlertTransition],
        is_kept: bool,
    ) {
        for step in maintenances {
            self.maintenance_outcomes.push((step.clone(), is_kept));
        }
        for step in alerts {
            self.alert_outcomes.push((step.clone(), is_kept));
        }
    }
}

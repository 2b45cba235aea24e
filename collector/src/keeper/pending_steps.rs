//! Steps of incidents, leases and alerts that are decided but not yet on disk.
//!
//! Each step builds on all earlier ones, persisted or pending. A delayed append from an earlier run
//! can change the ledger meanwhile. The pending steps are then discarded, because their numbers may
//! be taken, and the rules decide again.

use std::collections::VecDeque;
use std::sync::Arc;

use model::alert::{self, Alerts};
use model::incident::late::{self, LateLine};
use model::incident::{IncidentTransition, Incidents};
use model::lease::{self, Leases};

use super::{MAX_WAITING_STEPS, Now};
use crate::ledger::decision::LedgerState;

#[derive(Debug)]
pub(super) struct PendingSteps {
    /// Incident steps not yet sent to the ledger.
    waiting: VecDeque<IncidentTransition>,
    /// The incidents after all persisted, in-flight and queued steps.
    ahead: Incidents,
    waiting_leases: Vec<lease::LeaseTransition>,
    leases_ahead: Leases,
    waiting_alerts: Vec<alert::AlertTransition>,
    alerts_ahead: Arc<Alerts>,
}

impl PendingSteps {
    pub(super) fn after(kept: &LedgerState) -> Self {
        Self {
            waiting: VecDeque::new(),
            ahead: Incidents::clone(&kept.incidents),
            waiting_leases: Vec::new(),
            leases_ahead: Leases::clone(&kept.leases),
            waiting_alerts: Vec::new(),
            alerts_ahead: Arc::clone(&kept.alerts),
        }
    }

    /// Returns the leases including pending steps.
    pub(super) fn leases_ahead(&self) -> &Leases {
        &self.leases_ahead
    }

    pub(super) fn decide_leases(&mut self, steps: Vec<lease::LeaseTransition>) {
        steps.iter().for_each(|step| self.leases_ahead.fold(step));
        self.waiting_leases.extend(steps);
    }

    /// Takes the queued lease steps for the next decision.
    pub(super) fn take_leases(&mut self) -> Vec<lease::LeaseTransition> {
        std::mem::take(&mut self.waiting_leases)
    }

    /// Returns the alerts including pending steps.
    pub(super) fn alerts_ahead(&self) -> &Arc<Alerts> {
        &self.alerts_ahead
    }

    pub(super) fn decide_alerts(&mut self, steps: Vec<alert::AlertTransition>) {
        let ahead = Arc::make_mut(&mut self.alerts_ahead);
        steps.iter().for_each(|step| ahead.fold(step));
        self.waiting_alerts.extend(steps);
    }

    /// Takes the queued alert steps for the next decision.
    pub(super) fn take_alerts(&mut self) -> Vec<alert::AlertTransition> {
        std::mem::take(&mut self.waiting_alerts)
    }

    /// Returns the incidents including pending steps, or `None` while too many steps are queued.
    pub(super) fn ahead(&self) -> Option<&Incidents> {
        (self.waiting.len() < MAX_WAITING_STEPS).then_some(&self.ahead)
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn decide(&mut self, steps: Vec<IncidentTransition>) {
        steps.iter().for_each(|step| self.ahead.fold(step));
        self.waiting.extend(steps);
    }

    /// Queues the steps for late events. Ignores the queue's limit, because these events come only
    /// once.
    pub(super) fn add_late_lines(&mut self, lines: &[LateLine], now: Now) {
        let steps = late::steps(&self.ahead, lines, now.unix_ms);
        self.decide(steps);
    }

    /// Takes the queued incident steps for the next decision.
    pub(super) fn take(&mut self) -> Vec<IncidentTransition> {
        self.waiting.drain(..).collect()
    }
}

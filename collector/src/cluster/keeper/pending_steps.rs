//! Changes ("steps") to problems, maintenances and alerts that are decided but not yet on disk.
//!
//! Each step builds on all earlier ones, persisted or pending. A delayed append from an earlier run
//! can change the ledger meanwhile. The pending steps are then discarded, because their numbers may
//! be taken, and the rules decide again.
//!
//! The exception is a ledger that could not be read at the start. Steps then use provisional numbers,
//! and are added to the stored state later.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::mem::{discriminant, take};
use std::sync::Arc;

use alerts::alert::{self, Alarm, AlertStep, Alerts, MessageKind, PendingMessage};
use alerts::problem::late::{self, LateLine};
use alerts::problem::{FIRST_PROVISIONAL, ProblemStep, ProblemTransition, Problems, RecordId};
use judge::maintenance::record::{MaintenanceTransition, Maintenances};

use super::{MAX_WAITING_STEPS, Now};
use crate::store::ledger::decision::LedgerState;

/// Each run takes its provisional numbers from a random range, so that a receiver does not take a
/// new alert for an update of an old one.
const PROVISIONAL_RANGES: u64 = 900_000;
const PROVISIONAL_RANGE: u64 = 10_000;

/// Returns the number after which a run's provisional numbers begin.
pub(crate) fn provisional_start(random: u64) -> u64 {
    FIRST_PROVISIONAL + random % PROVISIONAL_RANGES * PROVISIONAL_RANGE
}

#[derive(Debug)]
pub(crate) struct PendingSteps {
    /// Problem steps not yet sent to the ledger.
    waiting: Vec<ProblemTransition>,
    /// The problems after all persisted, in-flight and queued steps.
    ahead: Arc<Problems>,
    waiting_maintenances: Vec<MaintenanceTransition>,
    maintenances_ahead: Maintenances,
    waiting_alerts: Vec<alert::AlertTransition>,
    alerts_ahead: Arc<Alerts>,
    /// The number of queued steps at which their history is dropped.
    compact_at: usize,
}

impl PendingSteps {
    /// Starts from the persisted state `kept`, with no pending changes.
    pub(super) fn after(kept: &LedgerState) -> Self {
        Self {
            waiting: Vec::new(),
            ahead: Arc::clone(&kept.problems),
            waiting_maintenances: Vec::new(),
            maintenances_ahead: Maintenances::clone(&kept.maintenances),
            waiting_alerts: Vec::new(),
            alerts_ahead: Arc::clone(&kept.alerts),
            compact_at: MAX_WAITING_STEPS,
        }
    }

    /// Starts from an empty state while the ledger cannot be read. Problems and alerts get
    /// temporary numbers from a range that `random` selects.
    pub(crate) fn provisional(random: u64) -> Self {
        let last = provisional_start(random);
        Self::after(&LedgerState {
            problems: Arc::new(Problems::after(last, last)),
            alerts: Arc::new(Alerts::after(last)),
            ..LedgerState::default()
        })
    }

    /// Replays the changes made while the ledger was unreadable on top of the stored state `kept`.
    ///
    /// A fault that is open there too continues in its stored problem. Its provisional thread
    /// remains, so that each alert that went out is resolved.
    pub(super) fn rebase(&mut self, kept: &LedgerState) {
        let provisional = std::mem::replace(self, Self::after(kept));
        let mut stored = BTreeMap::new();
        for mut transition in provisional.waiting {
            match &transition.step {
                ProblemStep::Opened { rule, subject, .. } => {
                    let same = self.ahead.about(*rule, subject);
                    if let Some(open) = same.filter(|same| same.is_open()) {
                        stored.insert(transition.record, open.id);
                        continue;
                    }
                }
                // The rules assign causes again. Mixing old and new ones could form a cycle.
                ProblemStep::Moved => continue,
                _ => {}
            }

            transition.assignment.under = None;
            if let Some(fault) = stored
                .get(&transition.record)
                .and_then(|id| self.ahead.get(*id))
            {
                (transition.record, transition.assignment) = (fault.id, fault.assignment);
            }
            self.decide(vec![transition]);
        }

        let mut alerts = provisional.waiting_alerts;
        alerts.retain(|transition| transition.step != AlertStep::WeekBegins);
        for transition in &mut alerts {
            if let AlertStep::Pending(pending) = &mut transition.step {
                renumber(pending, &stored, &self.ahead);
            }
        }
        self.decide_alerts(alerts);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
            && self.waiting_maintenances.is_empty()
            && self.waiting_alerts.is_empty()
    }

    /// Returns the maintenances including pending steps.
    pub(super) fn maintenances_ahead(&self) -> &Maintenances {
        &self.maintenances_ahead
    }

    /// Applies maintenance changes in memory, and queues them for the ledger.
    pub(super) fn decide_maintenances(&mut self, steps: Vec<MaintenanceTransition>) {
        for step in &steps {
            self.maintenances_ahead.apply(step);
        }
        self.waiting_maintenances.extend(steps);
    }

    /// Takes the queued maintenance changes for the next append to the ledger.
    pub(super) fn take_maintenances(&mut self) -> Vec<MaintenanceTransition> {
        take(&mut self.waiting_maintenances)
    }

    /// Returns the alerts including changes that are not on disk yet.
    pub(crate) fn alerts_ahead(&self) -> &Arc<Alerts> {
        &self.alerts_ahead
    }

    /// Applies alert changes in memory, and queues them for the ledger.
    pub(crate) fn decide_alerts(&mut self, steps: Vec<alert::AlertTransition>) {
        let ahead = Arc::make_mut(&mut self.alerts_ahead);
        for step in &steps {
            ahead.apply(step);
        }
        self.waiting_alerts.extend(steps);
        self.compact_if_full();
    }

    /// Takes the queued alert changes for the next append to the ledger.
    pub(super) fn take_alerts(&mut self) -> Vec<alert::AlertTransition> {
        take(&mut self.waiting_alerts)
    }

    /// Returns the problems including pending steps.
    pub(crate) fn ahead(&self) -> &Arc<Problems> {
        &self.ahead
    }

    pub(super) fn queued_problem_count(&self) -> usize {
        self.waiting.len()
    }

    /// Applies problem changes in memory, and queues them for the ledger.
    pub(crate) fn decide(&mut self, steps: Vec<ProblemTransition>) {
        for step in &steps {
            Arc::make_mut(&mut self.ahead).apply(step);
        }
        self.waiting.extend(steps);
        self.compact_if_full();
    }

    /// Queues the problem changes for journal lines that arrived late.
    pub(super) fn add_late_lines(&mut self, lines: &[LateLine], now: Now) {
        let steps = late::steps(&self.ahead, lines, now.unix_ms);
        self.decide(steps);
    }

    /// Takes the queued problem changes for the next append to the ledger.
    pub(super) fn take_problems(&mut self) -> Vec<ProblemTransition> {
        self.compact_at = MAX_WAITING_STEPS;
        take(&mut self.waiting)
    }

    /// Drops history if too many steps are queued. Refusing new steps instead would stop alerts.
    fn compact_if_full(&mut self) {
        if self.waiting.len() + self.waiting_alerts.len() < self.compact_at {
            return;
        }

        self.compact_problems();
        self.compact_alerts();
        let left = self.waiting.len() + self.waiting_alerts.len();
        self.compact_at = MAX_WAITING_STEPS.max(2 * left);
    }

    /// Keeps the last step of each kind for each fault, and none of a fault that opened, closed
    /// and was forgotten in the queue.
    fn compact_problems(&mut self) {
        let mut forgotten = BTreeSet::new();
        for transition in &self.waiting {
            let is_opening = matches!(transition.step, ProblemStep::Opened { .. });
            if is_opening && self.ahead.get(transition.record).is_none() {
                forgotten.insert(transition.record);
            }
        }

        let mut seen = HashSet::new();
        self.waiting.reverse();
        self.waiting.retain(|transition| {
            let is_last = seen.insert((transition.record, discriminant(&transition.step)));
            let is_event = matches!(
                transition.step,
                ProblemStep::Told { .. } | ProblemStep::Reset { .. }
            );
            (is_last || is_event) && !forgotten.contains(&transition.record)
        });
        self.waiting.reverse();
    }

    /// Drops the messages that are not pending, except for the first and the last of a thread.
    fn compact_alerts(&mut self) {
        let alerts = &self.alerts_ahead;
        let pending = BTreeSet::from_iter(alerts.pending().map(|pending| pending.id));

        let mut dropped = BTreeSet::new();
        for transition in &self.waiting_alerts {
            if let AlertStep::Pending(alert) = &transition.step
                && !pending.contains(&alert.id)
                && alert.message.kind != MessageKind::Weekly
                && !is_first_or_last_of_thread(alerts, alert)
            {
                dropped.insert(alert.id);
            }
        }

        self.waiting_alerts
            .retain(|transition| !dropped.contains(&transition.message()));
    }
}

/// Whether the alert is the opening or the latest message about its problem for any receiver.
fn is_first_or_last_of_thread(alerts: &Alerts, alert: &PendingMessage) -> bool {
    let is_first = alert.message.kind == MessageKind::Opened;
    alert
        .to
        .iter()
        .filter_map(|receiver| alerts.thread(receiver, alert.head))
        .any(|thread| is_first || *thread.last == alert.message)
}

/// Replaces the provisional ids in a message. `head` stays: receivers know the thread by it.
fn renumber(
    pending: &mut PendingMessage,
    stored: &BTreeMap<RecordId, RecordId>,
    problems: &Problems,
) {
    let stored_id = |id: &RecordId| *stored.get(id).unwrap_or(id);
    pending.members = pending.members.iter().map(stored_id).collect();

    let message = &mut pending.message;
    message.record = stored_id(&message.record);
    message.cause = message.cause.as_ref().map(stored_id);
    if let Some(fault) = problems.get(message.record) {
        message.problem = fault.assignment.problem;
    }

    let alarms = message.alarms.iter().map(|alarm| Alarm {
        record: stored_id(&alarm.record),
        ..*alarm
    });
    message.alarms = alarms.collect();
}

#[cfg(test)]
mod tests {
    use alerts::problem::{Assignment, CloseReason, ProblemDetails};
    use health::element::Element;
    use judge::finding::Severity;

    use super::*;
    use crate::notify::sample;

    #[test]
    fn long_outage_keeps_the_state_and_bounds_the_queue() {
        let mut steps = PendingSteps::after(&LedgerState::default());
        let details = || ProblemDetails::new(Severity::Critical, "no quorum");
        let (rule, why) = (
            judge::rule::names::BOND_DEGRADED,
            CloseReason::NotFoundAnyMore,
        );
        for id in 1..=MAX_WAITING_STEPS as u64 {
            let at_unix_ms = id.cast_signed() * 1_000;
            let (details, subject) = (details(), Element::Cluster);
            let flap = match id {
                1 => vec![ProblemStep::Opened {
                    rule,
                    subject,
                    details,
                }],
                _ => vec![
                    ProblemStep::Closed {
                        why,
                        impact: Default::default(),
                    },
                    ProblemStep::CameBack { details },
                ],
            };
            let transition = |step| ProblemTransition {
                record: 1,
                assignment: Assignment::first(1),
                at_unix_ms,
                step,
            };
            steps.decide(flap.into_iter().map(transition).collect());
            let (kind, receiver) = (MessageKind::Again, "ops".to_owned());
            let pending = AlertStep::Pending(Box::new(PendingMessage {
                id,
                to: [receiver.clone()].into(),
                head: 1,
                members: [1].into(),
                ends_quietly: false,
                message: alert::Message {
                    kind,
                    at_unix_ms,
                    ..sample::quorum_lost()
                },
            }));
            let delivered = AlertStep::Delivered {
                id,
                receiver,
                receipt: None,
            };
            let transition = |step| alert::AlertTransition { at_unix_ms, step };
            steps.decide_alerts([pending, delivered].map(transition).into());
        }
        let (problems, alerts) = (steps.take_problems(), steps.take_alerts());
        assert!(problems.len() + alerts.len() < MAX_WAITING_STEPS);
        let mut stored = (Problems::default(), Alerts::default());
        problems.iter().for_each(|step| stored.0.apply(step));
        alerts.iter().for_each(|step| stored.1.apply(step));
        assert_eq!(stored.0.open().count(), 1);
        assert_eq!(stored.1.pending().count(), 0);
        assert_eq!(
            stored.1.thread("ops", 1),
            steps.alerts_ahead().thread("ops", 1)
        );
    }
}

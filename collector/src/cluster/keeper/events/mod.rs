//! Writes each event to the ledger exactly once, and acknowledges it only when it is on disk.
//!
//! Events are written in atomic batches (`Decision`), one at a time. After any response but `Ok`,
//! the ledger is read again, and the batch's id shows whether it was written. A missing batch is
//! appended again with the same id, so a delayed first attempt changes nothing.

mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alerts::alert;
use facts::name::NodeName;
use judge::maintenance::record::MaintenanceTransition;

use super::decoder::NewEvent;
use super::pending_steps::PendingSteps;
use super::queue::{Queue, Row};
use super::refusal::StreamRefusal;
use super::{
    LEDGER_AGAIN_MS, LEDGER_SLOW_MS, MAX_BYTES_APPENDED, MAX_EVENTS_APPENDED, Now, StreamId,
};
use crate::store::ledger::decision::{
    Decision, DecisionId, LedgerRecord, LedgerState, Revision, SpoolId, SpoolRow, TakenEvent,
};
use crate::store::ledger::{AppendOutcome, Snapshot};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// A ledger request was sent at `since_ms` and has no response yet.
    Asked { since_ms: u64 },
    /// The ledger is to be read at `at_ms`.
    Read { at_ms: u64 },
    /// The pending batch is to be appended at `at_ms`.
    Append { at_ms: u64 },
}

#[derive(Debug)]
struct PendingDecision {
    /// The batch to append. `None` if only a read of the ledger is pending.
    decision: Option<Arc<Decision>>,
    phase: Phase,
}

/// A request to the ledger.
#[derive(Debug, Clone, PartialEq)]
pub enum LedgerRequest {
    Append {
        expected: Revision,
        epoch: u64,
        decision: Arc<Decision>,
    },
    /// Reads the ledger records after revision `after`, and then the current snapshot.
    Read { after: Revision },
}

#[derive(Debug)]
pub(super) struct Events {
    writer: u64,
    decisions: u64,
    epoch: u64,
    revision: Revision,
    kept: LedgerState,
    queues: BTreeMap<StreamId, Queue>,
    /// The stream whose events were taken last, where the round-robin continues.
    last_turn: StreamId,
    in_flight: Option<PendingDecision>,
    write_error: Option<String>,
    superseded: Option<u64>,
    pub(super) steps: PendingSteps,
    /// The changes that were persisted (`true`) or lost, until their requests are answered.
    pub(super) maintenance_outcomes: Vec<(MaintenanceTransition, bool)>,
    pub(super) alert_outcomes: Vec<(alert::AlertTransition, bool)>,
    is_unread: bool,
}

impl Events {
    /// Continues from the ledger's `snapshot`. `writer` is the random id of this collector process.
    pub(super) fn new(writer: u64, epoch: u64, snapshot: Snapshot) -> Self {
        Self {
            writer,
            decisions: 0,
            epoch,
            revision: snapshot.revision,
            steps: PendingSteps::after(&snapshot.kept),
            maintenance_outcomes: Vec::new(),
            alert_outcomes: Vec::new(),
            kept: snapshot.kept,
            queues: BTreeMap::new(),
            last_turn: StreamId(0),
            in_flight: None,
            write_error: None,
            superseded: Some(snapshot.epoch).filter(|found| *found > epoch),
            is_unread: false,
        }
    }

    pub(super) fn persisted_spool(&self, node: &NodeName, spool: SpoolId) -> SpoolRow {
        self.kept.spool(node, spool)
    }

    pub(super) fn persisted_event_count(&self, node: &NodeName) -> u64 {
        self.kept.spools_of(node).map(|(_, row)| row.events).sum()
    }

    pub(super) fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the ledger position of the last persisted event.
    pub(super) fn last_place(&self) -> u64 {
        self.kept.last_place
    }

    /// Returns the epoch of the writer that has taken over the ledger, if any.
    pub(super) fn superseding_epoch(&self) -> Option<u64> {
        self.superseded
    }

    fn decision_in_flight(&self) -> Option<&Decision> {
        self.in_flight.as_ref()?.decision.as_deref()
    }

    /// Whether the ledger fails, or belongs to another writer now.
    fn cannot_write(&self, now: Now) -> bool {
        self.superseded.is_some() || self.write_error(now).is_some()
    }

    /// Records that the first read of the ledger failed. Nothing is written until one succeeds.
    pub(super) fn record_failed_first_read(&mut self, why: &str, now: Now) {
        self.steps = PendingSteps::provisional(self.writer ^ now.unix_ms.cast_unsigned());
        self.write_error = Some(why.to_owned());
        self.is_unread = true;
        self.in_flight = Some(PendingDecision {
            decision: None,
            phase: Phase::Read { at_ms: 0 },
        });
    }

    /// Returns the reason why the ledger cannot be written now, if any.
    pub(super) fn write_error(&self, now: Now) -> Option<String> {
        if self.write_error.is_some() {
            return self.write_error.clone();
        }

        match self.in_flight.as_ref()?.phase {
            Phase::Asked { since_ms } if now.mono_ms >= since_ms.saturating_add(LEDGER_SLOW_MS) => {
                Some("it does not answer".to_owned())
            }
            Phase::Asked { .. } | Phase::Read { .. } | Phase::Append { .. } => None,
        }
    }

    pub(super) fn open_queue(&mut self, stream: StreamId, node: &NodeName, spool: SpoolId) {
        let is_known = self.persisted_spool(node, spool).up_to > 0;
        let queue = Queue::new((node.clone(), spool), is_known);
        self.queues.insert(stream, queue);
    }

    /// Drops the queued events of a closed stream. The agent still has them and sends them again.
    pub(super) fn close_queue(&mut self, stream: StreamId) {
        self.queues.remove(&stream);
    }

    /// Returns whether to read more messages from a stream. A full event queue pauses the stream,
    /// but only while the ledger is writable.
    pub(super) fn can_accept_more(&self, stream: StreamId, now: Now) -> bool {
        let is_full = self.queues.get(&stream).is_some_and(Queue::is_full);
        !is_full || self.cannot_write(now)
    }

    /// Queues a stream's events. If all are already persisted, returns the event number to
    /// acknowledge.
    pub(super) fn enqueue(
        &mut self,
        stream: StreamId,
        spool_first: u64,
        events: Vec<NewEvent>,
        skew_ms: Option<i64>,
        now: Now,
    ) -> Result<Option<u64>, StreamRefusal> {
        let is_stuck = self.cannot_write(now);
        let Some(row) = self.queues.get(&stream).map(|queue| queue.row.clone()) else {
            return Ok(None);
        };
        let kept_up_to = self.persisted_spool(&row.0, row.1).up_to;
        let mut taken = self.last_accepted_number(&row);
        let Some(queue) = self.queues.get_mut(&stream) else {
            return Ok(None);
        };

        let mut is_new = false;
        for new in events {
            if queue.lost > 0 || (is_stuck && queue.is_full() && new.last > taken) {
                queue.lost = queue.lost.saturating_add(1);
                is_new = true;
                continue;
            }
            if new.last <= taken {
                continue;
            }

            let is_first = taken == 0 && new.number <= spool_first;
            if new.number > taken.saturating_add(1) && !is_first {
                return Err(StreamRefusal::Gap {
                    wanted: taken.saturating_add(1),
                    got: new.number,
                });
            }

            is_new = true;
            let number = new.number.max(taken.saturating_add(1)).min(new.last);
            taken = new.last;
            queue.push(number, &new, skew_ms, now);
        }

        let are_all_kept = !is_new && taken == kept_up_to && kept_up_to > 0;
        Ok(are_all_kept.then_some(kept_up_to))
    }

    /// Returns the last accepted event number of each spool.
    pub(super) fn accepted_numbers(&self) -> Vec<(NodeName, SpoolId, u64)> {
        let mut rows = BTreeSet::from_iter(self.kept.spools.keys());
        rows.extend(self.queues.values().map(|queue| &queue.row));

        rows.into_iter()
            .map(|row| (row.0.clone(), row.1, self.last_accepted_number(row)))
            .collect()
    }

    /// Returns the last event number that is persisted, in flight or queued.
    fn last_accepted_number(&self, row: &Row) -> u64 {
        let (node, spool) = row;
        let mut last = self.persisted_spool(node, *spool).up_to;

        if let Some(decision) = self.decision_in_flight() {
            for event in &decision.events {
                if event.node == *node && event.spool == *spool {
                    last = last.max(event.last);
                }
            }
        }

        for queue in self.queues.values() {
            if queue.row == *row
                && let Some(event) = queue.events.back()
            {
                last = last.max(event.last);
            }
        }
        last
    }

    /// Returns the next request to the ledger, if one is due.
    pub(super) fn next_request(&mut self, now: Now) -> Option<LedgerRequest> {
        if self.superseded.is_some() {
            return None;
        }

        if self.in_flight.is_none() {
            let decision = Some(Arc::new(self.next_decision(now)?));
            let phase = Phase::Append { at_ms: now.mono_ms };
            self.in_flight = Some(PendingDecision { decision, phase });
        }

        let pending = self.in_flight.as_mut()?;
        let request = match pending.phase {
            Phase::Append { at_ms } if at_ms <= now.mono_ms => LedgerRequest::Append {
                expected: self.revision,
                epoch: self.epoch,
                decision: Arc::clone(pending.decision.as_ref()?),
            },
            Phase::Read { at_ms } if at_ms <= now.mono_ms => LedgerRequest::Read {
                after: self.revision,
            },
            Phase::Asked { .. } | Phase::Append { .. } | Phase::Read { .. } => return None,
        };
        pending.phase = Phase::Asked {
            since_ms: now.mono_ms,
        };
        Some(request)
    }

    /// Returns when to retry the ledger, or when to consider it slow.
    pub(super) fn deadline_ms(&self) -> Option<u64> {
        Some(match self.in_flight.as_ref()?.phase {
            Phase::Asked { .. } if self.write_error.is_some() => return None,
            Phase::Asked { since_ms } => since_ms.saturating_add(LEDGER_SLOW_MS),
            Phase::Append { at_ms } | Phase::Read { at_ms } => at_ms,
        })
    }

    /// Builds the next batch for the ledger. Takes events round-robin, starting after the stream
    /// served last.
    fn next_decision(&mut self, now: Now) -> Option<Decision> {
        let (mut events, mut late, mut bytes) = (Vec::new(), Vec::new(), 0);
        let mut streams: Vec<StreamId> = self.queues.keys().copied().collect();
        let begin = streams.partition_point(|stream| *stream <= self.last_turn);
        streams.rotate_left(begin);

        let mut more = true;
        while more {
            more = false;
            for stream in &streams {
                if events.len() >= MAX_EVENTS_APPENDED || bytes >= MAX_BYTES_APPENDED {
                    break;
                }
                let queue = self.queues.get_mut(stream);
                if let Some((event, late_line)) = queue.and_then(Queue::pop) {
                    bytes += event.body.len();
                    events.push(event);
                    late.extend(late_line);
                    self.last_turn = *stream;
                    more = true;
                }
            }
        }

        // Problem changes go into the same batch as the late events that caused them, so both are
        // persisted atomically.
        self.steps.add_late_lines(&late, now);
        if events.is_empty() && self.steps.is_empty() {
            return None;
        }

        Some(Decision {
            transitions: self.steps.take_problems(),
            maintenances: self.steps.take_maintenances(),
            alerts: self.steps.take_alerts(),
            ..self.new_decision(events)
        })
    }

    /// Builds a batch with a new id that has only these events.
    fn new_decision(&mut self, events: Vec<TakenEvent>) -> Decision {
        self.decisions = self.decisions.wrapping_add(1);
        let id = DecisionId {
            writer: self.writer,
            number: self.decisions,
        };
        Decision {
            id,
            events,
            transitions: Vec::new(),
            maintenances: Vec::new(),
            alerts: Vec::new(),
        }
    }

    /// Handles the response to an append. Returns the event sources (node and spool) that have
    /// newly persisted events.
    pub(super) fn handle_append_outcome(&mut self, appended: AppendOutcome, now: Now) -> Vec<Row> {
        let Some(PendingDecision {
            decision: Some(decision),
            phase,
        }) = &mut self.in_flight
        else {
            return Vec::new();
        };

        match appended {
            AppendOutcome::Ok(revision) => {
                let decision = Arc::clone(decision);
                for event in &decision.events {
                    self.kept.take(event);
                }
                self.kept.apply(&decision);
                self.revision = revision;
                return self.finish_append(&decision);
            }
            AppendOutcome::Conflict => *phase = Phase::Read { at_ms: now.mono_ms },
            AppendOutcome::Unknown { why } => {
                self.write_error = Some(why);
                *phase = Phase::Read { at_ms: now.mono_ms };
            }
            AppendOutcome::NotLeader { epoch } => self.yield_to_newer_writer(epoch),
        }
        Vec::new()
    }

    /// Handles the response to a read. Returns the event sources (node and spool) that have newly
    /// persisted events.
    pub(super) fn handle_read_result(
        &mut self,
        read: Result<(Vec<LedgerRecord>, Snapshot), String>,
        now: Now,
    ) -> Vec<Row> {
        let Some(pending) = &mut self.in_flight else {
            return Vec::new();
        };
        let again_ms = now.mono_ms.saturating_add(LEDGER_AGAIN_MS);
        let (records, snapshot) = match read {
            Ok(read) => read,
            Err(why) => {
                self.write_error = Some(why);
                pending.phase = Phase::Read { at_ms: again_ms };
                return Vec::new();
            }
        };

        let written = pending
            .decision
            .clone()
            .filter(|own| records.iter().any(|record| record.id == own.id));
        if snapshot.epoch > self.epoch {
            if let Some(own) = written {
                // The batch was written before the other writer took over, so the requests in it
                // succeeded.
                self.finish_append(&own);
            }
            self.yield_to_newer_writer(snapshot.epoch);
            return Vec::new();
        }

        let mut expected = self.kept.clone();
        if let Some(own) = &written {
            expected.apply(own);
        }
        let has_moved = snapshot.revision != self.revision;
        self.revision = snapshot.revision;
        self.kept = snapshot.kept;

        if std::mem::take(&mut self.is_unread) {
            self.steps.rebase(&self.kept);
            self.in_flight = None;
            // The view keeps showing the pending steps until they are written.
            if self.steps.is_empty() {
                self.write_error = None;
            }
            return Vec::new();
        }

        let is_as_expected = self.kept.problems == expected.problems
            && self.kept.maintenances == expected.maintenances
            && self.kept.alerts == expected.alerts;
        if has_moved && !is_as_expected {
            self.discard_steps(written.is_none());
        }

        if let Some(own) = written {
            return self.finish_append(&own);
        }
        match &mut self.in_flight {
            // An unchanged revision suggests a failing store, so pause before retrying.
            Some(pending) if pending.decision.is_some() => {
                let at_ms = if has_moved { now.mono_ms } else { again_ms };
                pending.phase = Phase::Append { at_ms };
            }
            _ => {
                self.in_flight = None;
                self.write_error = None;
            }
        }
        Vec::new()
    }

    /// Discards the pending steps after another writer has changed problems, maintenances or alerts.
    ///
    /// A batch that is not written yet can no longer succeed, because its revision is outdated. Its
    /// events are appended again, the rules recompute the problems, and maintenance requests fail.
    fn discard_steps(&mut self, is_batch_unwritten: bool) {
        self.lose_queued_steps();
        self.steps = PendingSteps::after(&self.kept);
        if !is_batch_unwritten {
            return;
        }
        let Some(pending) = self.in_flight.take() else {
            return;
        };

        let mut events = Vec::new();
        if let Some(batch) = pending.decision {
            self.record_outcomes(&batch.maintenances, &batch.alerts, false);
            events.clone_from(&batch.events);
        }
        let decision = (!events.is_empty()).then(|| self.new_decision(events));
        self.in_flight = Some(PendingDecision {
            decision: decision.map(Arc::new),
            phase: pending.phase,
        });
    }

    /// Drops the queued maintenance and alert changes, and records that they will never be written.
    fn lose_queued_steps(&mut self) {
        let (maintenances, alerts) = (self.steps.take_maintenances(), self.steps.take_alerts());
        self.record_outcomes(&maintenances, &alerts, false);
    }

    /// Records that a batch is on disk, and returns the sources of its events.
    fn finish_append(&mut self, decision: &Decision) -> Vec<Row> {
        self.in_flight = None;
        self.write_error = None;

        self.record_outcomes(&decision.maintenances, &decision.alerts, true);

        let mut rows = BTreeSet::new();
        for event in &decision.events {
            rows.insert((event.node.clone(), event.spool));
        }
        rows.into_iter().collect()
    }

    /// Drops all that is not written, because a writer with a higher `epoch` has taken over.
    fn yield_to_newer_writer(&mut self, epoch: u64) {
        self.superseded = Some(epoch);

        if let Some(pending) = self.in_flight.take()
            && let Some(batch) = pending.decision
        {
            self.record_outcomes(&batch.maintenances, &batch.alerts, false);
        }
        self.lose_queued_steps();
        for queue in self.queues.values_mut() {
            queue.drop_all();
        }
    }

    /// Returns the streams whose events were dropped and can now be accepted.
    pub(super) fn streams_to_restart(&self, now: Now) -> Vec<StreamId> {
        if self.cannot_write(now) {
            return Vec::new();
        }

        self.queues
            .iter()
            .filter(|(_, queue)| queue.lost > 0 && queue.events.is_empty())
            .map(|(stream, _)| *stream)
            .collect()
    }
}

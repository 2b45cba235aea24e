//! The events of one stream that wait for the ledger.

use std::collections::VecDeque;

use alerts::problem::late::LateLine;
use facts::name::NodeName;
use prost::Message as _;

use super::decoder::NewEvent;
use super::{MAX_WAITING_BYTES, MAX_WAITING_EVENTS, Now};
use crate::store::ledger::decision::{SpoolId, TakenEvent};

/// The source of a sequence of events: a node and the id of its event file (spool).
pub(super) type Row = (NodeName, SpoolId);

#[derive(Debug)]
pub(super) struct Queue {
    pub(super) row: Row,
    pub(super) events: VecDeque<TakenEvent>,
    /// The numbers of the late events, each with its description.
    late_lines: VecDeque<(u64, LateLine)>,
    /// Whether the ledger had events from this spool (the agent's event file) before the stream
    /// began. If not, old events are expected and do not count as late.
    is_known: bool,
    bytes: usize,
    /// The number of events dropped while the ledger was unwritable. The agent still has them.
    pub(super) lost: u64,
}

impl Queue {
    pub(super) fn new(row: Row, is_known: bool) -> Self {
        Self {
            row,
            events: VecDeque::new(),
            late_lines: VecDeque::new(),
            is_known,
            bytes: 0,
            lost: 0,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.events.len() >= MAX_WAITING_EVENTS || self.bytes >= MAX_WAITING_BYTES
    }

    /// Queues an event. `skew_ms` is how far the node's clock is ahead, if known.
    pub(super) fn push(&mut self, number: u64, new: &NewEvent, skew_ms: Option<i64>, now: Now) {
        if self.is_known
            && let Some(kind) = &new.worth
            && let Some(skew_ms) = skew_ms
            && let Some(late_line) = kind.late_line(&self.row.0, skew_ms, now)
        {
            self.late_lines.push_back((number, late_line));
        }

        let event = TakenEvent {
            node: self.row.0.clone(),
            spool: self.row.1,
            number,
            last: new.last,
            kept_unix_ms: now.unix_ms,
            body: new.event.encode_to_vec(),
        };
        self.bytes += event.body.len();
        self.events.push_back(event);
    }

    pub(super) fn pop(&mut self) -> Option<(TakenEvent, Option<LateLine>)> {
        let event = self.events.pop_front()?;
        self.bytes = self.bytes.saturating_sub(event.body.len());
        let late_line = self
            .late_lines
            .pop_front_if(|(number, _)| *number == event.number);
        Some((event, late_line.map(|(_, late_line)| late_line)))
    }

    /// Drops all queued events and counts them as lost.
    pub(super) fn drop_all(&mut self) {
        self.lost = self.lost.saturating_add(self.events.len() as u64);
        self.events.clear();
        self.late_lines.clear();
        self.bytes = 0;
    }
}

//! Tracks the events for one collector: acknowledged, in flight, or still to be read from the
//! spool.
//!
//! After a long outage the spool holds more than fits in memory, and a stream can break with events
//! in flight. So the collector says where to resume, the spool is read in batches, and only a
//! limited window is unacknowledged. Records that the spool has dropped meanwhile are counted as
//! lost.

use std::collections::VecDeque;
use std::time::Duration;

use proto::v1;

use crate::spool::{RecordKind, SpoolItem};

/// Maximum number of events, and of bytes, in one message.
pub(super) const MAX_BATCH_EVENTS: usize = 256;
pub(super) const MAX_BATCH_BYTES: usize = 128 << 10;
/// Maximum number of events, and of bytes, that are sent but not yet acknowledged.
pub(super) const MAX_IN_FLIGHT_EVENTS: u64 = 2048;
pub(super) const MAX_IN_FLIGHT_BYTES: usize = 1 << 20;
/// The delay before retrying a failed spool read.
pub(super) const RETRY: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct EventQueue {
    pub(super) spool_id: Vec<u8>,
    /// The number that the next record in the on-disk queue will get.
    pub(super) next: u64,
    /// The collector has stored all events up to this number.
    kept: u64,
    /// The number of the last event read from disk. `sent` is the number of the last event sent.
    read: u64,
    sent: u64,
    waiting: VecDeque<v1::Event>,
    /// For each unacknowledged message: the number of its last event, and its size in bytes.
    in_flight: VecDeque<(u64, usize)>,
    is_being_read: bool,
    not_before: Duration,
    /// The number of records that are gone and will never reach this collector. Records dropped
    /// before it received any do not count.
    pub(super) missing: u64,
}

impl EventQueue {
    pub(super) fn new(spool_id: Vec<u8>, next: u64) -> Self {
        Self {
            spool_id,
            next,
            ..Self::default()
        }
    }

    /// Resumes sending after event number `kept`. Returns `false` if no such event was ever
    /// written.
    pub(super) fn resume_after(&mut self, kept: u64) -> bool {
        (self.kept, self.read, self.sent) = (kept, kept, kept);
        kept < self.next
    }

    pub(super) fn kept_up_to(&self) -> u64 {
        self.kept
    }

    /// Acknowledges all events up to `up_to`. Returns `false` if that number does not exist.
    ///
    /// The number can exceed what this stream has sent, because events from the previous stream can
    /// be stored late.
    pub(super) fn acknowledge(&mut self, up_to: u64) -> bool {
        if up_to >= self.next {
            return false;
        }

        self.kept = self.kept.max(up_to);
        self.sent = self.sent.max(up_to);
        self.read = self.read.max(up_to);

        while self
            .waiting
            .pop_front_if(|event| last_number(event) <= up_to)
            .is_some()
        {}
        while self
            .in_flight
            .pop_front_if(|(last, _)| *last <= self.kept)
            .is_some()
        {}
        true
    }

    /// Returns the event number at which to read the next batch from disk, if a read is needed now.
    /// The caller must read at most [`MAX_BATCH_EVENTS`] items and report the result.
    pub(super) fn start_read(&mut self, now: Duration) -> Option<u64> {
        if !self.needs_read() || now < self.not_before {
            return None;
        }
        self.is_being_read = true;
        Some(self.read + 1)
    }

    /// Returns when to retry a failed spool read.
    pub(super) fn wakes_at(&self) -> Option<Duration> {
        (self.needs_read() && self.not_before > Duration::ZERO).then_some(self.not_before)
    }

    fn needs_read(&self) -> bool {
        !self.is_being_read
            && self.waiting.is_empty()
            && self.read + 1 < self.next
            && self.has_room()
    }

    /// Returns whether the unacknowledged events are below their limits in number and size.
    fn has_room(&self) -> bool {
        let bytes: usize = self.in_flight.iter().map(|(_, bytes)| bytes).sum();
        self.sent.saturating_sub(self.kept) < MAX_IN_FLIGHT_EVENTS && bytes < MAX_IN_FLIGHT_BYTES
    }

    /// Queues the items that were read from the spool for sending.
    pub(super) fn add_items(&mut self, items: Vec<SpoolItem>) {
        self.is_being_read = false;
        self.not_before = Duration::ZERO;

        for item in items {
            let event = to_wire(item);
            // Accept only the item that directly follows the last one read. This also holds for a
            // range of missing records, which starts where the previous read ended.
            if event.number == self.read + 1 {
                if let Some(v1::event::Event::Missing(missing)) = &event.event
                    && self.read > 0
                {
                    self.missing += missing.count;
                }
                self.read = last_number(&event);
                self.waiting.push_back(event);
            }
        }
    }

    pub(super) fn read_failed(&mut self, now: Duration) {
        self.is_being_read = false;
        self.not_before = now + RETRY;
    }

    pub(super) fn has_batch(&self) -> bool {
        !self.waiting.is_empty() && self.has_room()
    }

    /// Returns the next message of events and counts it as in flight, unless too many are
    /// unacknowledged.
    pub(super) fn take_batch(&mut self) -> Option<v1::Events> {
        if !self.has_batch() {
            return None;
        }

        let (mut events, mut bytes) = (Vec::new(), 0);
        while events.len() < MAX_BATCH_EVENTS && bytes < MAX_BATCH_BYTES {
            let Some(event) = self.waiting.pop_front() else {
                break;
            };
            bytes += wire_bytes(&event);
            self.sent = last_number(&event);
            events.push(event);
        }

        self.in_flight.push_back((self.sent, bytes));
        Some(v1::Events {
            spool_id: self.spool_id.clone(),
            events,
        })
    }
}

fn to_wire(item: SpoolItem) -> v1::Event {
    use v1::event::Event::{ChangeJson, JournalGapJson, JournalJson, Missing, Passed};
    let (number, event) = match item {
        SpoolItem::Record(record) => match record.kind {
            RecordKind::Journal => (record.number, JournalJson(record.json)),
            RecordKind::Change => (record.number, ChangeJson(record.json)),
            RecordKind::Gap => (record.number, JournalGapJson(record.json)),
            RecordKind::Passed => (record.number, Passed(v1::Absent {})),
        },
        SpoolItem::Missing { from, to, count } => {
            (from, Missing(v1::MissingEvents { last: to, count }))
        }
    };
    v1::Event {
        number,
        event: Some(event),
    }
}

fn last_number(event: &v1::Event) -> u64 {
    match &event.event {
        Some(v1::event::Event::Missing(missing)) => missing.last,
        _ => event.number,
    }
}

fn wire_bytes(event: &v1::Event) -> usize {
    use v1::event::Event::{ChangeJson, JournalGapJson, JournalJson};
    /// The size of an event's number and framing.
    const FRAME_BYTES: usize = 16;
    match &event.event {
        Some(JournalJson(json) | ChangeJson(json) | JournalGapJson(json)) => {
            FRAME_BYTES + json.len()
        }
        _ => FRAME_BYTES,
    }
}

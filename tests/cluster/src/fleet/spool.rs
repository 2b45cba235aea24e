//! An in-memory queue (spool) of a simulated agent's unacknowledged events.

use std::collections::VecDeque;

use proto::v1;

/// No new events are created while this many are waiting.
const MAX_WAITING: usize = 10_000;
/// The maximum number of events per message.
const BATCH: usize = 100;

#[derive(Debug)]
pub(super) struct Spool {
    pub(super) id: Vec<u8>,
    /// The number that the next event gets.
    next: u64,
    /// The events that the collector has not acknowledged yet, oldest first.
    waiting: VecDeque<v1::Event>,
    /// The number of the first event not yet sent on the current stream.
    unsent: u64,
}

impl Spool {
    pub(super) fn new() -> Self {
        Self {
            id: std::iter::repeat_with(|| fastrand::u8(..))
                .take(16)
                .collect(),
            next: 1,
            waiting: VecDeque::new(),
            unsent: 1,
        }
    }

    pub(super) fn first(&self) -> u64 {
        self.waiting.front().map_or(self.next, |event| event.number)
    }

    pub(super) fn next(&self) -> u64 {
        self.next
    }

    /// Appends a made-up line of the journal; see [`Self::add`].
    pub(super) fn add_event(&mut self) -> bool {
        self.add(v1::event::Event::JournalJson(super::report::event(
            self.next,
        )))
    }

    /// Appends a new event unless the queue is full. Returns whether it did.
    pub(super) fn add(&mut self, event: v1::event::Event) -> bool {
        if self.waiting.len() >= MAX_WAITING {
            return false;
        }
        self.waiting.push_back(v1::Event {
            number: self.next,
            event: Some(event),
        });
        self.next += 1;
        true
    }

    /// Removes the acknowledged events up to `up_to`, and returns their count.
    pub(super) fn kept(&mut self, up_to: u64) -> usize {
        let before = self.waiting.len();
        while self
            .waiting
            .front()
            .is_some_and(|event| event.number <= up_to)
        {
            self.waiting.pop_front();
        }
        before - self.waiting.len()
    }

    /// Prepares for a new stream: all unacknowledged events are sent again.
    pub(super) fn rewind(&mut self) {
        self.unsent = self.first();
    }

    /// Returns the next events to send.
    pub(super) fn batch(&mut self) -> Option<v1::Events> {
        let events: Vec<v1::Event> = self
            .waiting
            .iter()
            .skip(
                self.waiting
                    .partition_point(|event| event.number < self.unsent),
            )
            .take(BATCH)
            .cloned()
            .collect();
        self.unsent = events.last()?.number + 1;
        Some(v1::Events {
            spool_id: self.id.clone(),
            events,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unacknowledged_events_are_sent_again() {
        let mut spool = Spool::new();
        for _ in 0..150 {
            assert!(spool.add_event());
        }
        let numbers = |events: v1::Events| {
            let all: Vec<u64> = events.events.iter().map(|event| event.number).collect();
            (all[0], all[all.len() - 1])
        };
        assert_eq!(spool.batch().map(numbers), Some((1, 100)));
        assert_eq!(spool.batch().map(numbers), Some((101, 150)));
        assert_eq!(spool.batch(), None);
        assert_eq!(spool.kept(120), 120);
        assert_eq!(spool.first(), 121);
        spool.rewind();
        assert_eq!(spool.batch().map(numbers), Some((121, 150)));
        assert_eq!(spool.kept(500), 30);
        assert_eq!((spool.first(), spool.next()), (151, 151));
    }
}

//! Virtual time. Whatever waits for a moment tells the clock, so that the simulator can skip the time
//! in which nothing happens.

use jiff::Timestamp;

#[derive(Debug, Clone)]
pub(super) struct Clock {
    pub(super) now_ms: u64,
    /// The earliest moment that something waits for.
    pub(super) next_ms: u64,
    pub(super) start_unix_ms: i64,
    /// Whether delays are skipped.
    pub(super) is_instant: bool,
}

impl Clock {
    /// Returns the moment at which a delay ends that begins now.
    pub(super) fn after(&self, delay_ms: u64) -> u64 {
        self.now_ms + if self.is_instant { 0 } else { delay_ms }
    }

    /// Returns whether the moment has come. If not, the simulator will stop at it.
    pub(super) fn is_due(&mut self, at_ms: u64) -> bool {
        if at_ms > self.now_ms {
            self.next_ms = self.next_ms.min(at_ms);
        }
        at_ms <= self.now_ms
    }

    /// Clears the timer and returns `true` if its moment has come.
    pub(super) fn expires(&mut self, timer: &mut Option<u64>) -> bool {
        timer.take_if(|at_ms| self.is_due(*at_ms)).is_some()
    }

    pub(super) fn timestamp(&self, at_ms: i64) -> Timestamp {
        Timestamp::from_millisecond(self.start_unix_ms + at_ms).unwrap_or_default()
    }

    pub(super) fn now(&self) -> Timestamp {
        self.timestamp(self.now_ms.cast_signed())
    }
}

/// A value that follows the truth only after a delay, like the state of a link that is tested by pings.
#[derive(Debug, Clone)]
pub(super) struct Delayed<T> {
    pub(super) value: T,
    follows_at_ms: Option<u64>,
}

impl<T: PartialEq> Delayed<T> {
    pub(super) fn new(value: T) -> Self {
        Self {
            value,
            follows_at_ms: None,
        }
    }

    /// Takes over `truth` once the value has been wrong for `delay_ms`. Returns whether it changed.
    pub(super) fn follow(&mut self, truth: T, delay_ms: u64, clock: &mut Clock) -> bool {
        if truth == self.value {
            self.follows_at_ms = None;
            return false;
        }

        self.follows_at_ms.get_or_insert(clock.after(delay_ms));
        let changes = clock.expires(&mut self.follows_at_ms);
        if changes {
            self.value = truth;
        }
        changes
    }
}

//! The faults around a simulated collector. All times are milliseconds since the simulation began.

use std::ops::Range;

use super::START_UNIX_MS;

#[derive(Debug, Clone, Default)]
pub(super) struct Faults {
    pub(super) store: Option<(StoreFault, Range<u64>)>,
    pub(super) receiver: Option<(ReceiverFault, Range<u64>)>,
    /// The time and the size of each jump of the collector's clock.
    pub(super) jumps: Vec<(u64, i64)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StoreFault {
    /// Reads and writes fail: a file that cannot be opened, or an unreachable server.
    Unreachable,
    /// Like `Unreachable` from a start on, and then replaced by an empty ledger.
    Lost,
    /// Only writes fail, as on a full or read-only disk.
    Unwritable,
    Hangs,
    /// Each request takes this many milliseconds.
    Slow(u64),
    /// Many requests fail, and many answers are lost.
    Flaky,
    /// Each request takes up to two seconds, and some fail or lose their answer. The read at a start
    /// succeeds.
    Erratic,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReceiverFault {
    /// Status 429, with this many seconds in `Retry-After`.
    RateLimited(u64),
    Unavailable,
    ConnectionRefused,
    Hangs,
}

impl Faults {
    /// Returns what the collector's wall clock shows.
    pub(super) fn unix_ms(&self, now_ms: u64) -> i64 {
        let past = self.jumps.iter().filter(|(at_ms, _)| *at_ms <= now_ms);
        let error_ms: i64 = past.map(|(_, size_ms)| size_ms).sum();
        START_UNIX_MS + now_ms.cast_signed() + error_ms
    }

    pub(super) fn of_receiver(&self, now_ms: u64) -> Option<ReceiverFault> {
        let (fault, during) = self.receiver.as_ref()?;
        during.contains(&now_ms).then_some(*fault)
    }
}

/// The simulation's time within one run of the collector, which has its own runtime.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timeline {
    pub(super) start: tokio::time::Instant,
    pub(super) start_ms: u64,
}

impl Timeline {
    pub(super) fn now_ms(self) -> u64 {
        self.start_ms + u64::try_from(self.start.elapsed().as_millis()).unwrap()
    }

    pub(super) async fn sleep_until(self, at_ms: u64) {
        let left_ms = at_ms.saturating_sub(self.now_ms());
        tokio::time::sleep(std::time::Duration::from_millis(left_ms)).await;
    }
}

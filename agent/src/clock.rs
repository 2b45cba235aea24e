//! The three clocks of a node. The code that drives a session reads them together.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use nix::time::{ClockId, clock_gettime};

/// The values of all three clocks at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockReading {
    /// Used for pacing and timeouts. The origin is arbitrary.
    pub monotonic: Duration,
    /// `CLOCK_BOOTTIME`, used for ages.
    pub boottime_ms: u64,
    /// Wall-clock time, for display and for the collector's clock check.
    pub unix_ms: i64,
}

impl ClockReading {
    /// Reads the clocks. `monotonic` counts on tokio's clock from `since`.
    pub(crate) fn read(since: tokio::time::Instant) -> Self {
        Self {
            monotonic: since.elapsed(),
            boottime_ms: boottime_ms(),
            unix_ms: Timestamp::now().as_millisecond(),
        }
    }
}

/// Returns `CLOCK_BOOTTIME` in whole milliseconds. This clock also runs during suspend.
pub(crate) fn boottime_ms() -> u64 {
    // Every kernel has this clock.
    clock_gettime(ClockId::CLOCK_BOOTTIME).map_or(0, |time| {
        u64::try_from(Duration::from(time).as_millis()).unwrap_or(u64::MAX)
    })
}

/// Returns `CLOCK_BOOTTIME` in milliseconds at a past instant.
pub(crate) fn boottime_ms_at(then: Instant) -> u64 {
    let ago = u64::try_from(then.elapsed().as_millis()).unwrap_or(u64::MAX);
    // Both values were rounded down. Subtract 1 ms so that a reading never looks too recent.
    boottime_ms().saturating_sub(ago.saturating_add(1))
}

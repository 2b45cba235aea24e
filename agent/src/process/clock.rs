//! Reads the monotonic clock, the boot-time clock and the wall clock together.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use nix::time::{ClockId, clock_gettime};

/// The values of all three clocks at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockReading {
    /// Monotonic time since an arbitrary origin, used for pacing and timeouts.
    pub monotonic: Duration,
    /// Milliseconds since boot (`CLOCK_BOOTTIME`), used to compute the age of data.
    pub boottime_ms: u64,
    /// Wall-clock time, for display and for the collector's clock check.
    pub unix_ms: i64,
}

impl ClockReading {
    /// Reads all three clocks. `monotonic` is the time elapsed since `since` on tokio's clock.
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
    // Every kernel has this clock, so the fallback to 0 is never used.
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

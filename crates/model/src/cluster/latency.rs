//! Separates a link's latency from the spike that a reconnect leaves in knet's average.
//!
//! Pings that waited during an outage are answered when it ends, up to seconds late. knet averages
//! over 2,048 pings, so a few of those keep the average high for more than an hour.

use serde::{Deserialize, Serialize};

use super::Now;

/// A rise of the average is reported within this time after the reconnect that caused it.
const REPORTED_WITHIN_MS: u64 = 240_000;
/// On a fast link, a spike halves within this time, even with the long ping interval of a large
/// cluster. What remains beyond that is real.
const HALVES_WITHIN_MS: u64 = 7_200_000;

/// The history of one link's average latency.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct LatencyPast {
    /// The average without the spike.
    usual_us: u64,
    /// The part of the average that the last reconnect explains.
    pub spike_us: u64,
    /// The size of the spike right after the reconnect.
    peak_us: u64,
    is_down: bool,
    /// When the link was last down.
    down_ms: Option<u64>,
}

impl LatencyPast {
    pub(super) fn new(average_us: u64) -> Self {
        Self {
            usual_us: average_us,
            ..Self::default()
        }
    }

    pub(super) fn learn(&mut self, average_us: u64, is_down: bool, now: Now) {
        if std::mem::replace(&mut self.is_down, is_down) || is_down {
            self.down_ms = Some(now.mono_ms);
        }
        let rise_us = average_us.saturating_sub(self.usual_us);
        let up_ms = self
            .down_ms
            .map_or(u64::MAX, |down_ms| now.mono_ms.saturating_sub(down_ms));
        if up_ms < REPORTED_WITHIN_MS {
            (self.spike_us, self.peak_us) = (rise_us, rise_us);
            return;
        }
        let max_us = self.peak_us >> (up_ms / HALVES_WITHIN_MS).min(63);
        self.spike_us = self.spike_us.min(rise_us).min(max_us);
        self.usual_us = average_us.saturating_sub(self.spike_us);
    }
}

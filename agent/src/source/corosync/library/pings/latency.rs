//! Recovers the recent latency from knet's running average.
//!
//! For each pong, knet computes `average = (average * (n - 1) + latency) / n` in whole
//! microseconds, where `n` counts up to 2,048 (`_parse_recv_from_links` in libknet/threads_rx.c,
//! kronosnet 1.36). The division rounds down, so a result can be up to `n` microseconds too low,
//! but rounding never makes it too high.

use std::time::Duration;

use super::Sample;

/// The shortest interval that a mean is computed for, in time and in pings.
const MIN_INTERVAL: Duration = Duration::from_secs(25);
const MIN_PINGS: u64 = 5;
/// The number of unusable intervals in a row after which the latency is unknown.
const MAX_SKIPPED: u32 = 3;

#[derive(Debug)]
pub(super) struct Latency {
    /// The reading at which the current interval began.
    start: Sample,
    /// The means of the last two usable intervals, newest last.
    means_us: [Option<u64>; 2],
    skipped: u32,
    lowest_average_us: u64,
}

impl Latency {
    pub(super) fn new(start: Sample) -> Self {
        Self {
            start,
            means_us: [None; 2],
            skipped: 0,
            lowest_average_us: u64::MAX,
        }
    }

    /// Adds a reading of the counters, and computes a new mean latency once the interval is long
    /// enough.
    pub(super) fn update(&mut self, sample: Sample) {
        let start = self.start;
        if sample.averaged > 0 {
            self.lowest_average_us = self.lowest_average_us.min(sample.average_us);
        }

        let is_reset = sample.is_reset_since(&start);
        if !is_reset
            && (sample.at < start.at + MIN_INTERVAL
                || sample.pings < start.pings.saturating_add(MIN_PINGS))
        {
            return;
        }

        self.start = sample;
        // Pings that waited during an outage are answered seconds late when it ends.
        let was_up = start.is_connected && sample.is_connected && start.downs == sample.downs;
        if was_up && !is_reset && sample.pongs > start.pongs && sample.averaged > 0 {
            // While the average falls, rounding can push the mean to zero. The link's best average
            // is a better guess then, as far as rounding explains the difference.
            let floor_us = self.lowest_average_us.min(sample.averaged / 2);
            let [_, newest] = self.means_us;
            self.means_us = [newest, Some(mean_us(&start, &sample).max(floor_us))];
            self.skipped = 0;
        } else {
            self.skipped = self.skipped.saturating_add(1);
            if self.skipped >= MAX_SKIPPED {
                self.means_us = [None; 2];
            }
        }
    }

    /// Returns the lower of the last two means, because one late pong can dominate a mean.
    pub(super) fn recent_us(&self) -> Option<u64> {
        let [older, newest] = self.means_us;
        Some(older?.min(newest?))
    }
}

/// Returns the constant latency that would have moved the average from `start` to `end`.
fn mean_us(start: &Sample, end: &Sample) -> u64 {
    let n = end.averaged as f64;
    let while_growing = end.averaged.saturating_sub(start.averaged);
    let at_limit = end
        .pongs
        .saturating_sub(start.pongs)
        .saturating_sub(while_growing);
    let at_limit = i32::try_from(at_limit).unwrap_or(i32::MAX);

    // The weight that the old average still has in the new one.
    let kept = start.averaged as f64 / n * (1.0 - 1.0 / n).powi(at_limit);
    let mean = (end.average_us as f64 - kept * start.average_us as f64) / (1.0 - kept);
    // The cast turns a negative mean into zero.
    mean.round() as u64
}

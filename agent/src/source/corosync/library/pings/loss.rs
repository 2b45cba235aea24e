//! Counts the unanswered pings of one link, leaving out those of an outage.

use std::collections::VecDeque;
use std::time::Instant;

use super::Sample;

/// The number of intervals that are remembered: three minutes, at the pace after a lost ping.
const MAX_INTERVALS: usize = 18;
/// An interval is an outage if it loses this many pings, and at least half of them.
const OUTAGE_PINGS: u64 = 3;

#[derive(Debug)]
struct Interval {
    end: Instant,
    pings: u64,
    lost: u64,
}

#[derive(Debug)]
pub(super) struct Loss {
    last: Sample,
    /// The intervals since the last outage, newest last.
    intervals: VecDeque<Interval>,
    was_out: bool,
}

impl Loss {
    pub(super) fn new(last: Sample) -> Self {
        Self {
            last,
            intervals: VecDeque::new(),
            was_out: false,
        }
    }

    /// Records the pings lost since the last sample. An outage clears the history instead.
    pub(super) fn update(&mut self, sample: Sample) {
        let last = std::mem::replace(&mut self.last, sample);
        let pings = sample.pings.saturating_sub(last.pings);
        let pongs = sample.pongs.saturating_sub(last.pongs);
        let lost = pings.saturating_sub(pongs);

        let is_out = sample.is_reset_since(&last)
            || sample.joins.is_none()
            || sample.joins != last.joins
            || (lost >= OUTAGE_PINGS && lost >= pongs)
            || (!sample.is_connected && pongs == 0);
        // An outage also reaches into the intervals before and after it.
        if std::mem::replace(&mut self.was_out, is_out) || is_out {
            self.intervals.clear();
            return;
        }

        // Surplus pongs answer pings that were under way at the last reading, or that waited for a
        // paused peer.
        if let Some(previous) = self.intervals.back_mut() {
            previous.lost = previous.lost.saturating_sub(pongs.saturating_sub(pings));
        }

        if self.intervals.len() == MAX_INTERVALS {
            self.intervals.pop_front();
        }
        let end = sample.at;
        self.intervals.push_back(Interval { end, pings, lost });
    }

    /// Returns the ends of the intervals that lost a ping.
    pub(super) fn lossy_times(&self) -> impl Iterator<Item = Instant> {
        let lossy = self.intervals.iter().filter(|interval| interval.lost > 0);
        lossy.map(|interval| interval.end)
    }

    /// Returns the share of lost pings in the intervals that end at `since` or later, if there is
    /// any. The first lost ping does not count: among so few, it would be a percent by itself.
    pub(super) fn permille_since(&self, since: Instant) -> Option<u64> {
        let (mut lost, mut pings) = (0_u64, 0_u64);
        for interval in &self.intervals {
            if interval.end >= since {
                lost += interval.lost;
                pings += interval.pings;
            }
        }

        let permille = lost
            .saturating_sub(1)
            .saturating_mul(1_000)
            .checked_div(pings)?;
        (permille > 0).then_some(permille)
    }
}

//! Converts a node's uptime to the collector's clock, so that a reading never looks too recent.
//!
//! Each message gives an offset, `collector's clock - node's uptime`, which includes its transit
//! time. The smallest recent offset is therefore the best estimate. The last round trip is
//! subtracted too, to cover the transit time of an undelayed message. So a message that sat in a
//! socket for a minute does not look fresh. Clocks drift, so an offset expires after some minutes.

use serde::{Deserialize, Serialize};

use super::{ANSWER_EVERY_MS, HEARTBEAT_MS};

/// The length of one measuring interval. A clock offset stays in use for one to two intervals.
const BUCKET_MS: u64 = 300_000;
/// The longest that an agent waits for an answer, if nothing holds up its heartbeats.
const USUAL_SILENCE_MS: u64 = ANSWER_EVERY_MS + HEARTBEAT_MS as u64 * 3 / 2;
/// After so many heartbeats that look late, the node had been paused. An agent whose messages are
/// really held up would have noticed by then, from a long round trip or a missing answer.
const BEATS_AFTER_PAUSE: u64 = USUAL_SILENCE_MS / HEARTBEAT_MS as u64 + 2;
const SHORTEST_PAUSE_MS: i64 = 1_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BootClock {
    bucket_began_ms: u64,
    smallest_ms: i64,
    smallest_before_ms: i64,
    /// An upper bound on a message's network transit time; `None` until it is measured.
    max_transit_ms: Option<i64>,
    /// When the last `Welcome` message was sent to the agent. Cleared when its next message
    /// arrives.
    welcomed_ms: Option<u64>,
    /// Counts towards [`BEATS_AFTER_PAUSE`].
    #[serde(default)]
    late_beats: u64,
}

impl BootClock {
    pub(super) fn new(mono_ms: u64, boottime_ms: u64) -> Self {
        let difference = mono_ms.cast_signed() - boottime_ms.cast_signed();
        Self {
            bucket_began_ms: mono_ms,
            smallest_ms: difference,
            smallest_before_ms: difference,
            max_transit_ms: None,
            welcomed_ms: None,
            late_beats: 0,
        }
    }

    pub(super) fn record_welcome_sent(&mut self, mono_ms: u64) {
        self.welcomed_ms = Some(mono_ms);
    }

    /// Updates the offset between the clocks from a message that was sent at the node's uptime
    /// `boottime_ms` and arrived at the collector's `mono_ms`.
    pub(super) fn record_arrival(&mut self, mono_ms: u64, boottime_ms: u64) {
        let difference = mono_ms.cast_signed() - boottime_ms.cast_signed();
        if mono_ms >= self.bucket_began_ms.saturating_add(BUCKET_MS) {
            self.bucket_began_ms = mono_ms;
            self.smallest_before_ms = self.smallest_ms;
            self.smallest_ms = difference;
        }
        self.smallest_ms = self.smallest_ms.min(difference);
        // The agent sent this message after it received the Welcome.
        if let Some(welcomed) = self.welcomed_ms.take()
            && self.max_transit_ms.is_none()
        {
            self.max_transit_ms = Some(mono_ms.saturating_sub(welcomed).cast_signed());
        }
    }

    pub(super) fn record_round_trip(&mut self, round_trip_us: u32) {
        if round_trip_us > 0 {
            self.max_transit_ms = Some(i64::from(round_trip_us.div_ceil(1000)));
        }
    }

    /// Starts anew if the node's uptime has stood still, as in a paused virtual machine (machine `pause`).
    /// Its messages then look late, but unlike late ones they are answered as usual.
    pub(super) fn notice_pause(&mut self, mono_ms: u64, boottime_ms: u64, unanswered_ms: u32) {
        let delay_ms = self.extra_delay_ms(mono_ms, boottime_ms);
        let looks_late = delay_ms > self.max_transit_ms.unwrap_or_default() + SHORTEST_PAUSE_MS;
        if !looks_late || u64::from(unanswered_ms) > USUAL_SILENCE_MS {
            self.late_beats = 0;
            return;
        }

        self.late_beats += 1;
        if self.late_beats >= BEATS_AFTER_PAUSE {
            *self = Self {
                max_transit_ms: self.max_transit_ms,
                ..Self::new(mono_ms, boottime_ms)
            };
        }
    }

    /// Returns how much longer a message took to arrive than the fastest recent one.
    pub(super) fn extra_delay_ms(&self, mono_ms: u64, boottime_ms: u64) -> i64 {
        let difference = mono_ms.cast_signed() - boottime_ms.cast_signed();
        difference - self.smallest_ms.min(self.smallest_before_ms)
    }

    /// Converts an uptime to the collector's clock. The result is negative for times before the
    /// collector started.
    pub(super) fn to_collector_ms(&self, boottime_ms: u64) -> i64 {
        let difference = self.smallest_ms.min(self.smallest_before_ms);
        boottime_ms.cast_signed() + difference - self.max_transit_ms.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delayed_message_does_not_look_fresh() {
        // The node booted when the collector's clock was at 1000; a message needs 2 ms.
        let mut clock = BootClock::new(6_002, 5_000);
        clock.record_round_trip(4_000);
        // This message is read and sent at uptime 6000, but arrives 40 s late.
        clock.record_arrival(47_000, 6_000);
        let read_at = clock.to_collector_ms(6_000);
        assert!((6_990..=7_000).contains(&read_at), "{read_at}");
    }

    #[test]
    fn reply_to_welcome_bounds_transit_time_until_a_round_trip_is_known() {
        let mut clock = BootClock::new(6_500, 5_000);
        clock.record_welcome_sent(6_500);
        clock.record_arrival(7_500, 6_000);
        assert!(clock.to_collector_ms(6_000) <= 7_000);
    }

    #[test]
    fn pause_is_told_from_a_slow_network() {
        // Ten heartbeats arrive 200 s later than their uptime suggests.
        let delay_after = |round_trip_us, unanswered_ms: fn(u32) -> u32| {
            let mut clock = BootClock::new(1_000, 1_000);
            for beat in 1..=10 {
                let uptime = u64::from(1_000 + beat * 2_000);
                clock.record_arrival(uptime + 200_000, uptime);
                clock.record_round_trip(round_trip_us);
                clock.notice_pause(uptime + 200_000, uptime, unanswered_ms(beat));
            }
            clock.extra_delay_ms(221_000, 21_000)
        };
        assert_eq!(delay_after(900, |beat| beat % 5 * 2_000 + 2_000), 0);
        assert_eq!(delay_after(900, |beat| beat * 2_000), 200_000);
        assert_eq!(delay_after(200_000_000, |_| 2_000), 200_000);
    }

    #[test]
    fn clock_drift_does_not_accumulate() {
        let mut clock = BootClock::new(1_000, 0);
        for minute in 1..=60 {
            // The node's clock loses 60 ms a minute.
            clock.record_arrival(1_000 + minute * 60_000, minute * 59_940);
        }
        let age = 1_000 + 60 * 60_000 - clock.to_collector_ms(60 * 59_940);
        assert!((0..=660).contains(&age), "{age}");
    }
}

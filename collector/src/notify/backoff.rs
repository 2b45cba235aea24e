//! The retry schedule of a receiver that fails.

#[cfg(not(test))]
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use tokio::time::Instant;

const FIRST: Duration = Duration::from_secs(1);
/// The longest interval between retries. An alert must arrive within 15 s after the receiver
/// recovers, and an HTTP request that hangs takes 10 s of that.
const MAX_INTERVAL: Duration = Duration::from_secs(4);
const MAX_RETRY_AFTER: Duration = Duration::from_hours(1);
/// How long deliveries can fail before other messages may overtake the failing one.
const BRIEF_FAILURE: Duration = Duration::from_secs(5);

/// The failures of one receiver since its last delivery.
#[derive(Debug, Default)]
pub(super) struct DeliveryBackoff {
    failures: u32,
    /// The start of the first attempt that failed.
    failing_since: Option<Instant>,
}

impl DeliveryBackoff {
    pub(super) fn reset(&mut self) {
        *self = Self::default();
    }

    pub(super) fn is_failing(&self) -> bool {
        self.failing_since.is_some()
    }

    /// Whether the failure has lasted long enough to suspect the message rather than the receiver.
    pub(super) fn is_persistent(&self, now: Instant) -> bool {
        self.failing_since
            .is_some_and(|since| now >= since + BRIEF_FAILURE)
    }

    /// Counts a failed attempt and returns the time of the next one. The interval runs from the
    /// start of the attempt, so a timeout is not followed by a pause.
    pub(super) fn record_failure(
        &mut self,
        started: Instant,
        now: Instant,
        retry_after: Option<Duration>,
    ) -> Instant {
        #[cfg(not(test))]
        let random = RandomState::new().hash_one(self.failures);
        // The simulation seeds this generator.
        #[cfg(test)]
        let random = fastrand::u64(..);
        let interval = retry_interval(self.failures, random);
        self.failures = self.failures.saturating_add(1);
        self.failing_since.get_or_insert(started);
        let retry_after = retry_after.unwrap_or_default().min(MAX_RETRY_AFTER);
        (started + interval).max(now + retry_after)
    }
}

/// Returns the retry interval, which doubles with each failure and has 20 % of jitter.
fn retry_interval(failures: u32, random: u64) -> Duration {
    let interval = FIRST
        .saturating_mul(1 << failures.min(16))
        .min(MAX_INTERVAL);
    let percent = u32::try_from(80 + random % 41).unwrap_or(100);
    interval * percent / 100
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_doubles_up_to_a_limit_with_jitter() {
        assert_eq!(retry_interval(0, 20), Duration::from_secs(1));
        assert_eq!(retry_interval(1, 20), Duration::from_secs(2));
        assert_eq!(retry_interval(60, 20), MAX_INTERVAL);
        assert_eq!(retry_interval(0, 0), Duration::from_millis(800));
        assert_eq!(retry_interval(0, 40), Duration::from_millis(1_200));
    }

    #[test]
    fn retry_after_is_honoured_up_to_a_limit() {
        let (mut backoff, now) = (DeliveryBackoff::default(), Instant::now());
        let mut pause = |retry_after| backoff.record_failure(now, now, Some(retry_after)) - now;
        assert_eq!(pause(Duration::from_secs(30)), Duration::from_secs(30));
        assert_eq!(pause(Duration::from_hours(48)), MAX_RETRY_AFTER);
    }
}

//! The delay before reconnecting to a collector.

use std::time::Duration;

const FIRST_DELAY: Duration = Duration::from_millis(100);
/// Maximum reconnect delay. After a collector restarts, it has no data from a node for up to this
/// long.
const MAX_DELAY: Duration = Duration::from_secs(8);
/// How long a connection must last to reset the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// The backoff state for one collector.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    failures: u32,
}

impl Backoff {
    /// Returns the delay before the next connection attempt. `lived` is how long the last stream
    /// lasted after the collector accepted it, if it did. `random` adds jitter, because all agents
    /// of a cluster lose their collector at the same moment.
    pub(super) fn pause(&mut self, lived: Option<Duration>, random: u32) -> Duration {
        if lived.is_some_and(|lived| lived >= STABLE_AFTER) {
            self.failures = 0;
        }
        let pause = FIRST_DELAY.saturating_mul(2_u32.saturating_pow(self.failures.min(16)));
        let half = pause.min(MAX_DELAY) / 2;
        self.failures = self.failures.saturating_add(1);
        half + half.mul_f64(f64::from(random) / f64::from(u32::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_grows_to_eight_seconds_and_resets_after_a_stable_connection() {
        let mut backoff = Backoff::default();
        let pauses: Vec<u128> = (0..11)
            .map(|_| backoff.pause(None, u32::MAX).as_millis())
            .collect();
        let expected = [100, 200, 400, 800, 1600, 3200, 6400, 8000, 8000, 8000, 8000];
        assert_eq!(pauses, expected);
        let short = Some(Duration::from_secs(9));
        assert_eq!(backoff.pause(short, 0), MAX_DELAY / 2);
        assert_eq!(backoff.pause(Some(STABLE_AFTER), 0), FIRST_DELAY / 2);
    }
}

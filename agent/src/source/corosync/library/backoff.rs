//! Backoff between attempts to connect to corosync.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

/// Initial retry interval. It is short because a stopped corosync is usually restarted soon.
const FIRST_DELAY: Duration = Duration::from_secs(1);
/// Number of attempts at the initial retry interval. They take about a minute in total.
const QUICK_TRIES: u32 = 60;
const MAX_DELAY: Duration = Duration::from_secs(30);

/// Exponential backoff with jitter, so that the agents of a cluster do not retry at the same time.
#[derive(Debug, Default)]
pub(super) struct CorosyncBackoff {
    tries: u32,
}

impl CorosyncBackoff {
    pub(super) fn next_delay(&mut self) -> Duration {
        let doublings = self.tries.saturating_sub(QUICK_TRIES).min(16);
        self.tries = self.tries.saturating_add(1);
        let delay = FIRST_DELAY.saturating_mul(1 << doublings).min(MAX_DELAY);
        let jitter = u32::from(RandomState::new().hash_one(0) as u8);
        delay / 2 + delay / 2 * jitter / u32::from(u8::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_delay_starts_short_and_stays_within_30_seconds() {
        let mut pause = CorosyncBackoff::default();
        let first: Duration = (0..QUICK_TRIES).map(|_| pause.next_delay()).sum();
        assert!(first <= Duration::from_secs(60) && first >= Duration::from_secs(30));
        for _ in 0..100 {
            let next = pause.next_delay();
            assert!(next >= FIRST_DELAY / 2 && next <= MAX_DELAY, "{next:?}");
        }
        assert!(pause.next_delay() >= MAX_DELAY / 2);
    }
}

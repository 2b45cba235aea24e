//! Limits how often the journal is read. The first line after a quiet period is read at once. After
//! that, reads are spaced so that a chatty machine costs only a small share of one core.

use std::time::Duration;

/// Divisor for the CPU budget: journal reads may use `1 / SHARE` of one core.
const SHARE: u32 = 500;
const MIN_DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(10);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// Extra CPU time allowed after a quiet period, so that a burst is seen within a second.
const ALLOWANCE: Duration = Duration::from_millis(100);

/// Tracks how much CPU time the journal reads have used beyond their budget.
#[derive(Debug, Default)]
pub(super) struct Pace {
    debt: Duration,
}

impl Pace {
    /// Returns the pause after a read that cost `took` and started `since_last` after the previous
    /// one.
    pub(super) fn pause_after_read(&mut self, took: Duration, since_last: Duration) -> Duration {
        self.debt = self.debt.saturating_sub(since_last / SHARE) + took;
        let over = self.debt.saturating_sub(ALLOWANCE);
        over.saturating_mul(SHARE).clamp(MIN_DELAY, MAX_DELAY)
    }
}

/// Returns the pause after `failures` consecutive failures.
pub(super) fn backoff(failures: u32) -> Duration {
    let doubled = 1_u32
        .checked_shl(failures.saturating_sub(1))
        .unwrap_or(u32::MAX);
    MIN_DELAY.saturating_mul(doubled.max(1)).min(MAX_BACKOFF)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_burst_is_read_quickly_but_average_cpu_use_is_limited() {
        let mut pace = Pace::default();
        let (took, mut spent, mut passed) =
            (Duration::from_millis(5), Duration::ZERO, Duration::ZERO);
        let mut spacing = MAX_DELAY;
        for poll in 0..1000 {
            spacing = pace.pause_after_read(took, spacing);
            assert!(poll >= 19 || spacing == MIN_DELAY, "{poll}");
            (spent, passed) = (spent + took, passed + spacing);
        }
        assert!(
            spent <= passed / SHARE + ALLOWANCE + took,
            "{spent:?} of {passed:?}"
        );
        assert_eq!(
            pace.pause_after_read(Duration::from_secs(5), spacing),
            MAX_DELAY
        );
    }

    #[test]
    fn backoff_doubles_up_to_a_minute() {
        let pauses: Vec<u64> = (1..9).map(|count| backoff(count).as_secs()).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(backoff(u32::MAX), MAX_BACKOFF);
    }
}

//! Lets periodic work begin together. Waking the agent, and filling the processor's caches again, costs
//! more than most readings do.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::Instant;

pub(crate) const TICK: Duration = Duration::from_secs(5);
/// Work that is out of step catches up by this much each time. A much shorter round would make a guest
/// that talks steadily look silent.
const MAX_EARLY: Duration = Duration::from_secs(1);

static FIRST: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Returns when work is due that repeats after `pause`. That is never later than asked for.
pub(crate) fn after(pause: Duration) -> Instant {
    let first = *FIRST;
    first + align(first.elapsed(), pause)
}

fn align(now: Duration, pause: Duration) -> Duration {
    let past_tick = |time: Duration| Duration::from_nanos_u128(time.as_nanos() % TICK.as_nanos());
    // Any other pause aims at a certain moment, such as the node's turn to ask Ceph.
    if pause.is_zero() || !past_tick(pause).is_zero() {
        return now + pause;
    }
    now + pause - past_tick(now).min(MAX_EARLY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regular_work_moves_to_the_tick_and_is_never_late() {
        for (now, pause, due) in [
            (5_020, 10_000, 15_000),
            (8_500, 5_000, 12_500),
            (5_020, 2_000, 7_020),
            (5_020, 0, 5_020),
        ] {
            let [now, pause, due] = [now, pause, due].map(Duration::from_millis);
            assert_eq!(align(now, pause), due);
        }
    }
}

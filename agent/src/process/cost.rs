//! Measures the cost of work in CPU time, which excludes waiting on a busy machine.

use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::{TimeVal, TimeValLike as _};

/// Returns the CPU time used by this thread and by all finished commands. Other threads' commands
/// count too, so the cost of work can be overestimated but never underestimated.
pub(crate) fn cpu_time_spent() -> Duration {
    cpu_time(UsageWho::RUSAGE_CHILDREN) + cpu_time(UsageWho::RUSAGE_THREAD)
}

fn cpu_time(who: UsageWho) -> Duration {
    match getrusage(who) {
        Ok(usage) => to_duration(usage.user_time()) + to_duration(usage.system_time()),
        Err(_) => Duration::ZERO,
    }
}

fn to_duration(time: TimeVal) -> Duration {
    Duration::from_micros(u64::try_from(time.num_microseconds()).unwrap_or_default())
}

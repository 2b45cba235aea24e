//! Reads data about the agent itself: its resource usage, and what it cannot see.

use facts::parse::own_cost;
use facts::report::reading::Reading;
use facts::system::agent::{Agent, AgentCost};
use jiff::Timestamp;

use crate::host::Host;
use crate::process::privilege;

/// Milliseconds per unit of CPU time in `/proc`. The kernel always reports hundredths of a second
/// (`USER_HZ`).
const MS_PER_TICK: u64 = 10;

/// Reads the agent's own state. Returns `Absent` when examining a capture instead of a live node.
pub(crate) fn collect(host: &Host) -> Reading<Agent> {
    if host.is_captured() {
        return Reading::Absent;
    }
    // If the kernel lacks one of these files, the value is unknown and no problem is reported.
    let read = |path: &str| Some(host.read(path).ok()??.text);
    let memory = read("proc/self/smaps_rollup");
    let stat = read("proc/self/stat");
    let ticks = stat.as_deref().and_then(own_cost::cpu_ticks);

    let mut blind_spots = privilege::blind_spots();
    for mount in host.hanging_mounts() {
        blind_spots.push(format!("{mount} hangs: its files stay unknown."));
    }

    Reading::Known {
        value: Agent {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cost: AgentCost {
                proportional_memory_kib: memory
                    .as_deref()
                    .and_then(own_cost::proportional_memory_kib),
                cpu_ms: ticks.map(|ticks| ticks.saturating_mul(MS_PER_TICK)),
            },
            blind_spots,
            ..Agent::default()
        },
        at: Timestamp::now(),
        problems: Vec::new(),
    }
}

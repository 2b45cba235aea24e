//! The thresholds that rules compare with. The defaults need no tuning.

use serde::{Deserialize, Serialize};

/// The time in which the changes of a link are counted, to see if it flaps.
pub const FLAP_WINDOW_MS: u64 = 600_000;
/// The time to form a new membership above which a warning is raised, because it gets close to the
/// watchdog timeout.
pub const SLOW_REGROUPING_MS: u64 = 25_000;

/// The thresholds that a site can change, each with its unit in its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Thresholds {
    /// The number of up or down changes within [`FLAP_WINDOW_MS`] that counts as flapping.
    pub flaps: u32,
    /// The corosync link latency that raises a warning.
    pub latency_warning_us: u32,
    /// The latency at which nodes can drop out of the cluster, if they have no other link.
    pub latency_critical_us: u32,
    /// The number of corosync retransmits within ten minutes that counts as a problem.
    pub retransmits: u32,
    /// The number of damaged frames or carrier changes of a port within ten minutes that counts as
    /// a problem.
    pub port_errors: u32,
    /// The lasting shares of time that processes wait, from which a node can be overloaded.
    pub cpu_pressure_percent: u32,
    pub io_pressure_percent: u32,
    pub memory_pressure_percent: u32,
    pub clock_skew_ms: u32,
    /// How long a node can be in HA's maintenance mode, outside a maintenance, before that is reported.
    pub ha_maintenance_s: u32,
}

impl Default for Thresholds {
    fn default() -> Self {
        Self {
            flaps: 6,
            latency_warning_us: 2_000,
            latency_critical_us: 100_000,
            retransmits: 100,
            port_errors: 10,
            cpu_pressure_percent: 60,
            io_pressure_percent: 70,
            memory_pressure_percent: 10,
            clock_skew_ms: 1_000,
            ha_maintenance_s: 3_600,
        }
    }
}

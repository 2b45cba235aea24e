//! The agent's own state: its blind spots, its resource usage and the limits it has hit.

use std::collections::BTreeMap;

use crate::spool::SpoolState;

use serde::{Deserialize, Serialize};

/// The state that an agent reports about itself.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Agent {
    pub version: String,
    /// Complete sentences on what the agent cannot see because of how it was started, and why.
    pub blind_spots: Vec<String>,
    /// How often each named limit was hit since the agent started.
    pub limits_hit: BTreeMap<String, u64>,
    pub cost: AgentCost,
    /// `None` if nothing is stored on disk, as in `watch` and `snapshot`.
    pub spool: Option<SpoolState>,
}

/// The resource usage of the agent and its tools so far. `None` means unreadable.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct AgentCost {
    /// Covers only the agent, because tools run for just milliseconds.
    pub proportional_memory_kib: Option<u64>,
    /// Includes the tools that have exited.
    pub cpu_ms: Option<u64>,
}

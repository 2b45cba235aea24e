//! The connections between the agents and the collector.

use serde::{Deserialize, Serialize};

/// The state of the connection from a node's agent to the collector.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum ConnectionState {
    /// The stream is open and active.
    Connected,
    /// The node has stopped reporting.
    Silent,
    /// The node is enrolled, but has not reported since the collector started.
    #[default]
    NeverHeard,
    /// The node's certificate was revoked.
    Revoked,
}

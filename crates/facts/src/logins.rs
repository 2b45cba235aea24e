//! The results of the ssh logins that a migration from this node needs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::name::NodeName;

/// The pause after a refused login at a node that might ban this one. fail2ban counts a refused root
/// login up to three times, and by default bans for five failures in ten minutes.
pub const BAN_PAUSE_MINUTES: u64 = 11;

/// The latest result for each other node. A node without an entry is untested.
pub type Logins = BTreeMap<NodeName, Login>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Login {
    Works,
    Fails(LoginFailure),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginFailure {
    pub kind: FailureKind,
    /// The error, in the words of ssh if it has any.
    pub error: String,
    /// Whether the next attempt waits for [`BAN_PAUSE_MINUTES`].
    pub is_paused: bool,
}

impl LoginFailure {
    pub fn new(kind: FailureKind, error: &str) -> Self {
        Self {
            kind,
            error: crate::text::excerpt(error),
            is_paused: false,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureKind {
    Unreachable,
    HostKey,
    Denied,
    /// The node has no address in the migration network, or several.
    Address,
    /// Root's shell prints a text, which a migration takes for the answer of its tunnel.
    Output,
    /// The test could not run, or gave up sooner than a migration does.
    Inconclusive,
    Other,
}

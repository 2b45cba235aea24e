//! The results of the ssh logins that a migration from this node needs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::name::NodeName;

/// The pause after a failed login at a node that might ban this one. A ban by sshguard covers all ports,
/// corosync's too, and by default follows three refused root logins in 30 minutes. fail2ban needs two in 10.
pub const BAN_PAUSE_MINUTES: u64 = 31;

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
    /// Whether the next attempt waits for [`BAN_PAUSE_MINUTES`], and then for a verdict.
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

impl FailureKind {
    /// Whether sshd logs this as a failed attempt, which tools such as fail2ban count.
    pub fn looks_like_an_attack(self) -> bool {
        matches!(self, Self::Denied | Self::HostKey | Self::Other)
    }
}

//! The results of the ssh logins that a migration from this node needs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::name::NodeName;

/// The pause after a login that sshd refused or did not finish. A ban by sshguard covers all ports,
/// corosync's too, and by default follows three refused root logins in 30 minutes. fail2ban needs two in 10.
pub const PAUSE_MINUTES: u64 = 31;
/// How long a check uses an earlier result. A maintenance needs a fresh one.
pub const REUSE_MINUTES: u64 = 10;
/// Once in each pause, a login that must be fresh is tried again after this time. Neither tool bans for that.
pub const RETRY_MINUTES: u64 = 11;

/// The state of the login at each other node. A node that cannot be tried has no entry.
pub type Logins = BTreeMap<NodeName, Login>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Login {
    /// No verdict has asked for it.
    Untried,
    /// It takes longer than its verdict could wait.
    Unfinished,
    Works,
    /// It worked for an earlier verdict.
    Worked,
    Fails(LoginFailure),
}

impl Login {
    /// Whether the attempt may still occupy the other node's sshd.
    pub fn may_hang(&self) -> bool {
        match self {
            Self::Unfinished => true,
            Self::Fails(failure) => failure.kind == FailureKind::Hangs,
            Self::Untried | Self::Works | Self::Worked => false,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginFailure {
    pub kind: FailureKind,
    /// The error, in the words of ssh if it has any.
    pub error: String,
}

impl LoginFailure {
    pub fn new(kind: FailureKind, error: &str) -> Self {
        Self {
            kind,
            error: crate::text::excerpt(error),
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
    /// sshd is busy, and the test gave up sooner than a migration does.
    Inconclusive,
    /// ssh was killed. Its session can still be there on the other node.
    Hangs,
    /// The test could not be started.
    NotRun,
    Other,
}

impl FailureKind {
    /// Whether more attempts could do harm: tools such as fail2ban count those that sshd refuses, and
    /// those that hang use up its slots.
    pub fn needs_pause(self) -> bool {
        !matches!(
            self,
            Self::Unreachable | Self::Address | Self::Output | Self::NotRun
        )
    }

    /// Whether a migration's login would fail too.
    pub fn is_certain(self) -> bool {
        !matches!(self, Self::Inconclusive | Self::Hangs | Self::NotRun)
    }
}

//! An alert that a node passes to Proxmox VE's notification system, and the result.

use serde::{Deserialize, Serialize};

pub const MAX_TITLE_BYTES: usize = 250;
pub const MAX_TEXT_BYTES: usize = 8_000;

/// All that a collector can supply. The template and the fields for matchers are fixed on the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    pub severity: NotificationSeverity,
    pub title: String,
    pub text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NotificationSeverity {
    Info,
    Warning,
    Error,
}

impl NotificationSeverity {
    /// The name in Proxmox VE's matchers.
    pub fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

/// The result of a notification that did not fail. Repeating it would not help.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NotificationOutcome {
    /// At least one target accepted it. `failures` has the errors of the other targets.
    Delivered { failures: Vec<String> },
    /// The matchers lead to no enabled target.
    Unmatched,
    /// The node has no Proxmox VE, or one before 8.2.3.
    Unsupported,
}

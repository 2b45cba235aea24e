//! The four answers to a maintenance request: GO, WARN, UNKNOWN and NO-GO.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Answer {
    #[serde(rename = "GO")]
    Go,
    #[serde(rename = "WARN")]
    Warn,
    #[serde(rename = "UNKNOWN")]
    Unknown,
    #[serde(rename = "NO-GO")]
    NoGo,
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Go => "GO",
            Self::Warn => "WARN",
            Self::Unknown => "UNKNOWN",
            Self::NoGo => "NO-GO",
        })
    }
}

impl Answer {
    /// Whether a maintenance can begin without an override.
    pub fn allows_work(self) -> bool {
        matches!(self, Self::Go | Self::Warn)
    }
}

/// A negative verdict that an operator overrode to begin maintenance, as stored with the maintenance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OverriddenVerdict {
    pub answer: Answer,
    pub sentence: String,
}

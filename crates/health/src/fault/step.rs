//! The one thing to do first. A step is a promise: `cargo xtask trial --follow` runs the commands and
//! applies the edits. Where the repair is not known, the step only says where to look.

use std::fmt;

use facts::name::{IfaceName, enumerated};
use serde::{Deserialize, Serialize};

pub(crate) const NETWORK_FILE: &str = "/etc/network/interfaces";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// A command that repairs the fault.
    Run { node: String, command: String },
    /// A line for the stanzas of these interfaces in the network's file, followed by a reload.
    Set {
        node: String,
        interfaces: Vec<IfaceName>,
        line: String,
    },
    /// Another name for a card throughout that file, followed by a reload.
    Rename {
        node: String,
        old: IfaceName,
        new: IfaceName,
    },
    /// A command that changes nothing, and shows the reason.
    Read { node: String, command: String },
    /// A sentence that names the part to look at.
    Look(String),
    /// A sentence that says what ends it.
    Wait(String),
}

impl Step {
    pub(crate) fn run(node: impl fmt::Display, command: impl fmt::Display) -> Self {
        let (node, command) = (node.to_string(), command.to_string());
        Self::Run { node, command }
    }

    pub(crate) fn read(node: impl fmt::Display, command: impl fmt::Display) -> Self {
        let (node, command) = (node.to_string(), command.to_string());
        Self::Read { node, command }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reload = format!("in {NETWORK_FILE}, then run `ifreload -a`");
        match self {
            Self::Run { node, command } => write!(f, "On {node}, run `{command}`."),
            Self::Set {
                node,
                interfaces,
                line,
            } => write!(
                f,
                "On {node}, set `{line}` for {} {reload}.",
                enumerated(interfaces)
            ),
            Self::Rename { node, old, new } => {
                write!(f, "On {node}, replace {old} with {new} {reload}.")
            }
            Self::Read { node, command } => write!(f, "On {node}, look at `{command}`."),
            Self::Look(sentence) | Self::Wait(sentence) => f.write_str(sentence),
        }
    }
}

impl From<String> for Step {
    fn from(sentence: String) -> Self {
        Self::Look(sentence)
    }
}

impl From<&str> for Step {
    fn from(sentence: &str) -> Self {
        sentence.to_owned().into()
    }
}

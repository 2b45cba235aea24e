//! The parts of a simulated failure, as options and URLs write them.

use std::fmt;

use crate::v1::{self, NodeInterface, SwitchLink, failure};

/// Creates a failure in which the component also loses its carrier.
impl From<failure::Part> for v1::Failure {
    fn from(part: failure::Part) -> Self {
        Self {
            part: Some(part),
            is_mute: false,
        }
    }
}

impl SwitchLink {
    /// Reads `SWITCH/SWITCH`, as it is written in options and URLs.
    pub fn parse(text: &str) -> Option<Self> {
        let (one, other) = text.split_once('/')?;
        Some(Self {
            one: one.to_owned(),
            other: other.to_owned(),
        })
    }
}

/// Formats as `SWITCH/SWITCH`, such as `sw-a/sw-b`.
impl fmt::Display for SwitchLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.one, self.other)
    }
}

impl NodeInterface {
    /// Reads `NODE/INTERFACE`, as it is written in options and URLs.
    pub fn parse(text: &str) -> Option<Self> {
        let (node, name) = text.split_once('/')?;
        Some(Self {
            node: node.to_owned(),
            name: name.to_owned(),
        })
    }
}

/// Formats as `NODE/INTERFACE`, such as `pve-03/eno1`.
impl fmt::Display for NodeInterface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.node, self.name)
    }
}

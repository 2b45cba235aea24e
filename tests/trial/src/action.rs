//! The work that a trial asks about and then performs.

use std::fmt;

use serde::{Deserialize, Serialize};
use site::{Node, Site};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Action {
    Reboot(Node),
    /// Reboots the node while one of the site's `changes` is pending.
    RebootInto(Node, String),
    /// Applies one of the site's `changes` with `ifreload -a`.
    Apply(Node, String),
    /// Powers off a switch.
    TakeDown(String),
}

/// Formats the action as the command line and cases.toml name it. The first word is its kind.
impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reboot(node) => write!(f, "reboot {node}"),
            Self::RebootInto(node, change) => write!(f, "reboot-into {change} {node}"),
            Self::Apply(node, change) => write!(f, "apply {change} {node}"),
            Self::TakeDown(switch) => write!(f, "take-down {switch}"),
        }
    }
}

impl Action {
    /// Returns every action that the site allows.
    pub(crate) fn all(site: &Site) -> Vec<Self> {
        let mut all = Vec::from_iter(site.nodes().map(Self::Reboot));
        for change in site.changes.keys() {
            all.extend(site.nodes().map(|node| Self::Apply(node, change.clone())));
            all.extend(
                site.nodes()
                    .map(|node| Self::RebootInto(node, change.clone())),
            );
        }
        all.extend(
            site.switches()
                .into_iter()
                .map(|switch| Self::TakeDown(switch.to_owned())),
        );
        all
    }

    pub(crate) fn node(&self) -> Option<Node> {
        match self {
            Self::Reboot(node) | Self::RebootInto(node, _) | Self::Apply(node, _) => Some(*node),
            Self::TakeDown(_) => None,
        }
    }

    /// Whether the action changes a node's network.
    pub(crate) fn has_change(&self) -> bool {
        matches!(self, Self::Apply(..) | Self::RebootInto(..))
    }

    /// Returns the node that is down during the action.
    pub(crate) fn rebooted(&self) -> Option<Node> {
        self.node().filter(|_| !matches!(self, Self::Apply(..)))
    }
}

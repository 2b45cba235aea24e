//! A maintenance request: an action, such as a reboot, and the nodes or switches that it applies
//! to.

pub mod answer;
pub mod kind;

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use facts::name::{NodeName, enumerated};
use health::element::Element;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Reboot,
    Shutdown,
    /// A package upgrade. It is judged like a reboot, because it restarts corosync and pve-cluster
    /// and usually ends in one.
    Upgrade,
    /// A change of the node's network, which may cut it off.
    Network,
}

impl Action {
    fn verb(self) -> &'static str {
        match self {
            Self::Reboot => "reboot",
            Self::Shutdown => "shut down",
            Self::Upgrade => "upgrade",
            Self::Network => "change the network of",
        }
    }

    /// Whether the node's guests stop.
    pub fn stops_guests(self) -> bool {
        !matches!(self, Self::Network)
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Reboot => "reboot",
            Self::Shutdown => "shutdown",
            Self::Upgrade => "upgrade",
            Self::Network => "network",
        })
    }
}

/// An action and its targets. Several targets are judged as going down at the same time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub nodes: BTreeSet<NodeName>,
    /// The action on the nodes.
    pub action: Action,
    /// The targets that are not nodes, such as a switch or a corosync network.
    pub elements: BTreeSet<Element>,
}

impl Request {
    pub fn of_nodes(nodes: impl IntoIterator<Item = NodeName>, action: Action) -> Self {
        Self {
            nodes: nodes.into_iter().collect(),
            action,
            elements: BTreeSet::new(),
        }
    }

    /// Names all targets: `pve-02 and pve-03`, `switch sw-a`.
    pub(crate) fn names(&self) -> String {
        let nodes = self.nodes.iter().map(ToString::to_string);
        enumerated(nodes.chain(self.elements.iter().map(ToString::to_string)))
    }

    /// The request as an imperative phrase: `reboot pve-03`, `take down switch sw-a`.
    pub(crate) fn command(&self) -> String {
        let verb = if self.elements.is_empty() {
            self.action.verb()
        } else {
            "take down"
        };
        format!("{verb} {}", self.names())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.elements.is_empty()
    }

    /// All parts that go down.
    pub fn parts(&self) -> impl Iterator<Item = Element> {
        let nodes = self.nodes.iter().cloned().map(Element::Node);
        nodes.chain(self.elements.iter().cloned())
    }
}

//! Accessors for `Subject`, the node, switch or other component that a problem or
//! a reason is about.

use crate::v1::subject::Kind;
use crate::v1::{self, InterfaceVlan, NodeInterface, Problem, Subject};

impl Problem {
    /// Returns the display name of the subject, or an empty string if there is none.
    pub fn subject_label(&self) -> &str {
        self.subject.as_ref().map_or("", |subject| &subject.label)
    }

    /// Returns the subjects of the cause and of all its effects.
    pub fn subjects(&self) -> impl Iterator<Item = &Subject> {
        let effects = self.findings.iter().flat_map(|finding| &finding.subjects);
        self.subject.iter().chain(effects)
    }

    /// Whether the problem affects this node or its guests. A problem about one node does not
    /// concern its peers, although they lose their links to it.
    pub fn concerns_node(&self, name: &str) -> bool {
        let is_shared = self.subject.as_ref().and_then(Subject::node).is_none();

        self.subjects().any(|subject| subject.is_on_node(name))
            || self.guests.iter().any(|guest| guest.node == name)
            || (is_shared && self.nodes.iter().any(|node| node == name))
    }
}

impl Subject {
    /// Returns the node that the subject is or belongs to.
    pub fn node(&self) -> Option<&str> {
        match self.kind.as_ref()? {
            Kind::Node(node)
            | Kind::Membership(node)
            | Kind::Pmxcfs(node)
            | Kind::Lrm(node)
            | Kind::Agent(node)
            | Kind::Need(v1::NodeNeed { node, .. })
            | Kind::Interface(NodeInterface { node, .. })
            | Kind::Vlan(InterfaceVlan { node, .. }) => Some(node),
            _ => None,
        }
    }

    pub fn interface(&self) -> Option<&NodeInterface> {
        match &self.kind {
            Some(Kind::Interface(interface)) => Some(interface),
            _ => None,
        }
    }

    /// Whether the subject is this node or a part of it.
    pub fn is_on_node(&self, name: &str) -> bool {
        self.node() == Some(name)
    }

    /// The id of the switch, if the subject is one.
    pub fn switch(&self) -> Option<&str> {
        match &self.kind {
            Some(Kind::Switch(id)) => Some(id),
            _ => None,
        }
    }
}

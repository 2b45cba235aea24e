//! Conversions and accessors for `Subject`, the node, switch or other component that an incident or
//! a reason is about.

use health::element::Element;
use health::purpose::Purpose;

use crate::v1::subject::Kind;
use crate::v1::{self, Absent, Incident, InterfaceVlan, KnetPath, NodeInterface, Subject};

impl From<&Purpose> for v1::Purpose {
    fn from(purpose: &Purpose) -> Self {
        use v1::purpose::Kind;
        let kind = match purpose {
            Purpose::Storage(id) => Kind::Storage(id.clone()),
            Purpose::CephPublic => Kind::CephPublic(Absent {}),
            Purpose::CephCluster => Kind::CephCluster(Absent {}),
            Purpose::Guests { bridge, vlan } => Kind::Guests(v1::GuestNetwork {
                bridge: bridge.to_string(),
                vlan: vlan.map(u32::from),
            }),
            Purpose::Corosync(link) => Kind::CorosyncLink((*link).into()),
            Purpose::Qdevice => Kind::Qdevice(Absent {}),
            Purpose::Gateway | Purpose::ZoneExit(_) => Kind::Gateway(Absent {}),
            Purpose::Management => Kind::Management(Absent {}),
            Purpose::Migration => Kind::Migration(Absent {}),
            Purpose::Collector => Kind::Collector(Absent {}),
        };
        Self { kind: Some(kind) }
    }
}

impl From<&Element> for Subject {
    fn from(element: &Element) -> Self {
        let kind = match element {
            Element::Cluster
            | Element::SwitchLink(..)
            | Element::UnknownSwitches
            | Element::SiteVlan(_) => Kind::Cluster(Absent {}),
            Element::Node(node) | Element::Clock(node) => Kind::Node(node.to_string()),
            Element::Iface(node, name) => Kind::Interface(NodeInterface {
                node: node.to_string(),
                name: name.to_string(),
            }),
            Element::Vlan(node, interface, id) => Kind::Vlan(InterfaceVlan {
                node: node.to_string(),
                interface: interface.to_string(),
                id: (*id).into(),
            }),
            Element::Network(link) => Kind::Network((*link).into()),
            Element::Knet { from, to, link } => Kind::Path(KnetPath {
                from: from.to_string(),
                to: to.to_string(),
                link: (*link).into(),
            }),
            Element::Switch(id) | Element::LacpSystem(id) => Kind::Switch(id.clone()),
            Element::Membership(node) => Kind::Membership(node.to_string()),
            Element::Pmxcfs(node) => Kind::Pmxcfs(node.to_string()),
            Element::Lrm(node) => Kind::Lrm(node.to_string()),
            Element::Agent(node) => Kind::Agent(node.to_string()),
            Element::Collector(_) => Kind::Collector(Absent {}),
            Element::Ha => Kind::Ha(Absent {}),
            Element::CephCluster => Kind::CephCluster(Absent {}),
            Element::Qdevice => Kind::Qdevice(Absent {}),
            Element::Margin => Kind::SpareVotes(Absent {}),
            Element::Service(service) => Kind::HaService(service.clone()),
            Element::Guest(number) => Kind::Guest(*number),
            Element::Ceph(name) => Kind::Ceph(name.clone()),
            Element::Storage(id) => Kind::Storage(id.clone()),
            Element::Gateway(address) => Kind::Gateway(address.clone()),
            Element::Need(node, purpose) => Kind::Need(v1::NodeNeed {
                node: node.to_string(),
                purpose: Some(purpose.into()),
            }),
        };
        Self {
            label: element.to_string(),
            kind: Some(kind),
        }
    }
}

impl Incident {
    /// Returns the display name of the subject, or an empty string if there is none.
    pub fn subject_label(&self) -> &str {
        self.subject.as_ref().map_or("", |subject| &subject.label)
    }

    /// Returns the subjects of the cause and of all its effects.
    pub fn subjects(&self) -> impl Iterator<Item = &Subject> {
        let effects = self.findings.iter().flat_map(|finding| &finding.subjects);
        self.subject.iter().chain(effects)
    }

    /// Whether the incident affects this node or its guests. An incident about one node does not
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

    /// Whether the subject is on this node, or is a corosync path from or to it.
    pub fn involves_node(&self, name: &str) -> bool {
        match &self.kind {
            Some(Kind::Path(path)) => path.from == name || path.to == name,
            _ => self.is_on_node(name),
        }
    }

    /// The id of the switch, if the subject is one.
    pub fn switch(&self) -> Option<&str> {
        match &self.kind {
            Some(Kind::Switch(id)) => Some(id),
            _ => None,
        }
    }
}

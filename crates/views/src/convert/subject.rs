//! Elements and purposes as messages.

use health::element::Element;
use health::element::purpose::Purpose;
use proto::v1::subject::Kind;
use proto::v1::{self, Absent, InterfaceVlan, KnetPath, NodeInterface, Subject};

use super::{FromModel, IntoMessage as _};

impl FromModel<&Purpose> for v1::Purpose {
    fn from_model(purpose: &Purpose) -> Self {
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

impl FromModel<&Element> for Subject {
    fn from_model(element: &Element) -> Self {
        let kind = match element {
            Element::Cluster
            | Element::SwitchLink(..)
            | Element::UnknownSwitches
            | Element::SiteVlan(_) => Kind::Cluster(Absent {}),
            Element::Node(node)
            | Element::Clock(node)
            | Element::NextStart(node)
            | Element::Replication(node) => Kind::Node(node.to_string()),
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
                purpose: Some(purpose.into_message()),
            }),
        };
        Self {
            label: element.to_string(),
            kind: Some(kind),
        }
    }
}

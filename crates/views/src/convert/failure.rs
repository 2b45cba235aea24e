//! Simulated failures, converted between the model and the wire.

use facts::name::{BadName, IfaceName, NodeName, VlanId};
use health::element::Element;
use health::whatif::{Failure, FailureMode};
use proto::v1::{self, Absent, NodeInterface, SwitchLink, failure};

use super::FromModel;

/// The error for a `Failure` message that names no valid component.
#[derive(Debug, thiserror::Error)]
pub enum BadFailure {
    #[error("a failure names no part")]
    NoPart,
    #[error(transparent)]
    Name(#[from] BadName),
    #[error("corosync has no network {0}")]
    Network(u32),
}

impl FromModel<&Failure> for v1::Failure {
    fn from_model(failure: &Failure) -> Self {
        Self {
            part: failure_part(&failure.part),
            is_mute: failure.mode == FailureMode::Mute,
        }
    }
}

/// Converts an element, if its failure can be simulated.
pub fn failure_part(element: &Element) -> Option<failure::Part> {
    Some(match element {
        Element::Node(node) => failure::Part::Node(node.to_string()),
        Element::Iface(node, name) => failure::Part::Interface(NodeInterface {
            node: node.to_string(),
            name: name.to_string(),
        }),
        Element::Switch(id) => failure::Part::Switch(id.clone()),
        Element::LacpSystem(id) => failure::Part::LacpSystem(id.clone()),
        Element::SwitchLink(one, other) => failure::Part::SwitchLink(SwitchLink {
            one: one.clone(),
            other: other.clone(),
        }),
        Element::UnknownSwitches => failure::Part::UnknownSwitches(Absent {}),
        Element::SiteVlan(id) => failure::Part::Vlan(id.get().into()),
        Element::Network(link) => failure::Part::Network((*link).into()),
        Element::Storage(id) => failure::Part::Storage(id.clone()),
        Element::Qdevice => failure::Part::Qdevice(Absent {}),
        _ => return None,
    })
}

pub fn parse_failure(failure: &v1::Failure) -> Result<Failure, BadFailure> {
    let part = failure.part.as_ref().ok_or(BadFailure::NoPart)?;
    let part = parse_part(part)?;
    Ok(match failure.is_mute {
        true => Failure::mute(part),
        false => Failure::down(part),
    })
}

pub fn parse_part(part: &failure::Part) -> Result<Element, BadFailure> {
    Ok(match part {
        failure::Part::Node(node) => Element::Node(NodeName::new(node)?),
        failure::Part::Interface(NodeInterface { node, name }) => {
            Element::Iface(NodeName::new(node)?, IfaceName::new(name)?)
        }
        failure::Part::Switch(id) => Element::Switch(id.clone()),
        failure::Part::LacpSystem(id) => Element::LacpSystem(id.clone()),
        failure::Part::SwitchLink(SwitchLink { one, other }) => {
            Element::SwitchLink(one.clone(), other.clone())
        }
        failure::Part::UnknownSwitches(Absent {}) => Element::UnknownSwitches,
        failure::Part::Vlan(id) => Element::SiteVlan(VlanId::new((*id).into())?),
        failure::Part::Network(link) => {
            Element::Network(u8::try_from(*link).map_err(|_| BadFailure::Network(*link))?)
        }
        failure::Part::Storage(id) => Element::Storage(id.clone()),
        failure::Part::Qdevice(Absent {}) => Element::Qdevice,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_failed_component_round_trips() {
        let node = NodeName::new("pve-01").unwrap();
        for part in [
            Element::Node(node.clone()),
            Element::Iface(node, IfaceName::new("eno1").unwrap()),
            Element::Switch("sw-a".to_owned()),
            Element::LacpSystem("02:00:00:00:00:01".to_owned()),
            Element::SwitchLink("sw-a".to_owned(), "sw-b".to_owned()),
            Element::UnknownSwitches,
            Element::SiteVlan(VlanId::new(20).unwrap()),
            Element::Network(1),
            Element::Qdevice,
        ] {
            for failure in [Failure::down(part.clone()), Failure::mute(part)] {
                let message = v1::Failure::from_model(&failure);
                assert_eq!(parse_failure(&message).unwrap(), failure);
            }
        }
    }
}

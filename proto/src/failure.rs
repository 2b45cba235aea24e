//! Simulated failures, converted between the model and the wire.

use std::fmt;

use facts::name::{BadName, IfaceName, NodeName, VlanId};
use health::element::Element;
use health::whatif::{Failure, FailureMode};

use crate::v1::{self, Absent, NodeInterface, SwitchLink, failure};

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

impl From<&Failure> for v1::Failure {
    fn from(failure: &Failure) -> Self {
        Self {
            part: failure::Part::of(&failure.part),
            is_mute: failure.mode == FailureMode::Mute,
        }
    }
}

impl failure::Part {
    /// Converts an element, if its failure can be simulated.
    pub fn of(element: &Element) -> Option<Self> {
        Some(match element {
            Element::Node(node) => Self::Node(node.to_string()),
            Element::Iface(node, name) => Self::Interface(NodeInterface {
                node: node.to_string(),
                name: name.to_string(),
            }),
            Element::Switch(id) => Self::Switch(id.clone()),
            Element::LacpSystem(id) => Self::LacpSystem(id.clone()),
            Element::SwitchLink(one, other) => Self::SwitchLink(SwitchLink {
                one: one.clone(),
                other: other.clone(),
            }),
            Element::UnknownSwitches => Self::UnknownSwitches(Absent {}),
            Element::SiteVlan(id) => Self::Vlan(id.get().into()),
            Element::Network(link) => Self::Network((*link).into()),
            Element::Storage(id) => Self::Storage(id.clone()),
            Element::Qdevice => Self::Qdevice(Absent {}),
            _ => return None,
        })
    }
}

/// Creates a failure in which the component also loses its carrier.
impl From<failure::Part> for v1::Failure {
    fn from(part: failure::Part) -> Self {
        Self {
            part: Some(part),
            is_mute: false,
        }
    }
}

impl TryFrom<&v1::Failure> for Failure {
    type Error = BadFailure;

    fn try_from(failure: &v1::Failure) -> Result<Self, BadFailure> {
        let part = failure.part.as_ref().ok_or(BadFailure::NoPart)?;
        let part = Element::try_from(part)?;
        Ok(match failure.is_mute {
            true => Self::mute(part),
            false => Self::down(part),
        })
    }
}

impl TryFrom<&failure::Part> for Element {
    type Error = BadFailure;

    fn try_from(part: &failure::Part) -> Result<Self, BadFailure> {
        Ok(match part {
            failure::Part::Node(node) => Self::Node(NodeName::new(node)?),
            failure::Part::Interface(NodeInterface { node, name }) => {
                Self::Iface(NodeName::new(node)?, IfaceName::new(name)?)
            }
            failure::Part::Switch(id) => Self::Switch(id.clone()),
            failure::Part::LacpSystem(id) => Self::LacpSystem(id.clone()),
            failure::Part::SwitchLink(SwitchLink { one, other }) => {
                Self::SwitchLink(one.clone(), other.clone())
            }
            failure::Part::UnknownSwitches(Absent {}) => Self::UnknownSwitches,
            failure::Part::Vlan(id) => Self::SiteVlan(VlanId::new((*id).into())?),
            failure::Part::Network(link) => {
                Self::Network(u8::try_from(*link).map_err(|_| BadFailure::Network(*link))?)
            }
            failure::Part::Storage(id) => Self::Storage(id.clone()),
            failure::Part::Qdevice(Absent {}) => Self::Qdevice,
        })
    }
}

/// Formats as `node pve-01`, or as `switch sw-a, mute` if the component keeps its carrier.
impl fmt::Display for v1::Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Failure::try_from(self) {
            Ok(failure) => failure.fmt(f),
            // A newer collector can name a kind of part that this version does not know.
            Err(_) => f.write_str("an unknown part"),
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
                let message = v1::Failure::from(&failure);
                assert_eq!(Failure::try_from(&message).unwrap(), failure);
            }
        }
    }
}

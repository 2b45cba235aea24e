//! The kernel's line about a bridge that received a frame with its own source address.

use crate::name::hardware_address::HardwareAddress;
use crate::name::{IfaceName, is_guest_interface};
use crate::network::link::Link;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReturnedFrame {
    pub bridge: IfaceName,
    pub port: IfaceName,
    pub address: HardwareAddress,
}

impl ReturnedFrame {
    /// Parses `vmbr0: received packet on bond0 with own address as source address (addr:…, vlan:0)`.
    pub fn parse(message: &str) -> Option<Self> {
        let (bridge, rest) = message.split_once(": received packet on ")?;
        let (port, rest) = rest.split_once(" with own address as source address (addr:")?;
        let (address, _) = rest.split_once(", vlan:")?;
        Some(Self {
            bridge: IfaceName::new(bridge).ok()?,
            port: IfaceName::new(port).ok()?,
            address: address.parse().ok()?,
        })
    }

    /// Whether bridge, port and address belong to the node with these links. The bridges inside
    /// containers write to the same log, and can have the same names.
    pub fn belongs_to(&self, links: &[Link]) -> bool {
        let has_bridge = links.iter().any(|link| link.name == self.bridge);
        let has_address = links
            .iter()
            .any(|link| link.mac.as_ref() == Some(&self.address));
        // Agents do not report the ports of guests.
        let has_port = is_guest_interface(self.port.as_str())
            || links
                .iter()
                .any(|link| link.name == self.port && link.master.as_ref() == Some(&self.bridge));
        has_bridge && has_address && has_port
    }
}

//! Finds the hardware addresses of one IPv4 or IPv6 neighbour in `RTM_NEWNEIGH` messages. The rest
//! of the table, which can be long and changes constantly, is discarded.

use core::net::IpAddr;
use std::collections::BTreeSet;

use facts::name::hardware_address::HardwareAddress;
use netlink_packet_core::parse_u16;
use nix::libc;

use super::attribute::{Attribute, ParseProblems, for_each_attribute};

/// Size of the kernel's `struct ndmsg`.
const HEADER_BYTES: usize = 12;

pub(super) struct NeighbourDump {
    pub(super) address: IpAddr,
    pub(super) reached_by: BTreeSet<HardwareAddress>,
    pub(super) unread: ParseProblems,
}

impl NeighbourDump {
    pub(super) fn new(address: IpAddr) -> Self {
        Self {
            address,
            reached_by: BTreeSet::new(),
            unread: ParseProblems::default(),
        }
    }

    /// Records the hardware address in an `RTM_NEWNEIGH` message, if it is about the wanted
    /// neighbour.
    pub(super) fn add_message(&mut self, message: &[u8]) {
        let (Some(Ok(state)), Some(attributes)) = (
            message.get(8..10).map(parse_u16),
            message.get(HEADER_BYTES..),
        ) else {
            self.unread.add("a message on a neighbour is too short");
            return;
        };

        let (mut is_match, mut hardware) = (false, None);
        let take = |attribute: Attribute<'_>| {
            match attribute.kind {
                libc::NDA_DST => is_match = is_address(attribute.bytes, self.address),
                libc::NDA_LLADDR => hardware = HardwareAddress::from_bytes(attribute.bytes),
                _ => {}
            }
            Ok(())
        };
        let unread = &mut self.unread;
        for_each_attribute(attributes, take, |why| {
            unread.add(format!("a neighbour: {why}"));
        });

        // Skip entries whose address resolution is incomplete or failed.
        let answered = state & (libc::NUD_INCOMPLETE | libc::NUD_FAILED) == 0;
        if is_match
            && answered
            && let Some(hardware) = hardware
        {
            self.reached_by.insert(hardware);
        }
    }
}

fn is_address(bytes: &[u8], address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => bytes == address.octets(),
        IpAddr::V6(address) => bytes == address.octets(),
    }
}

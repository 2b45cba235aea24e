//! The header of every netlink message (`struct nlmsghdr`).
//!
//! The library's view of it refuses a truncated message, and the listeners read only the start of
//! a long notification.

use netlink_packet_core::{NetlinkHeader, parse_u16, parse_u32};
use nix::libc;

pub(super) const HEADER_BYTES: usize = NetlinkHeader::LEN;
pub(super) const NLMSG_ERROR: u16 = libc::NLMSG_ERROR as u16;
pub(super) const NLMSG_DONE: u16 = libc::NLMSG_DONE as u16;
pub(super) const NLMSG_OVERRUN: u16 = libc::NLMSG_OVERRUN as u16;

/// Reads the header of a message whose end may be missing.
pub(super) fn parse_header(bytes: &[u8]) -> Option<NetlinkHeader> {
    Some(NetlinkHeader::from_wire(
        parse_u32(bytes.get(0..4)?).ok()?,
        parse_u16(bytes.get(4..6)?).ok()?,
        parse_u16(bytes.get(6..8)?).ok()?,
        parse_u32(bytes.get(8..12)?).ok()?,
        parse_u32(bytes.get(12..16)?).ok()?,
    ))
}

/// Puts a header in front of `body`.
pub(super) fn with_header(message_type: u16, flags: u16, sequence: u32, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(HEADER_BYTES + body.len()).unwrap_or(u32::MAX);
    let mut bytes = Vec::new();
    bytes.extend(length.to_ne_bytes());
    bytes.extend(message_type.to_ne_bytes());
    bytes.extend(flags.to_ne_bytes());
    bytes.extend(sequence.to_ne_bytes());
    // The kernel fills in the sender's port.
    bytes.extend(0_u32.to_ne_bytes());
    bytes.extend(body);
    bytes
}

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

/// Builds a `struct ifinfomsg` or a `struct ndmsg`, which start alike.
pub(super) fn request_header(family: u8, interface: u32, length: usize) -> Vec<u8> {
    let mut header = vec![family, 0, 0, 0];
    header.extend(interface.to_ne_bytes());
    header.resize(length, 0);
    header
}

/// Appends an attribute to a netlink request, padded to four bytes.
pub(super) fn push_attribute(request: &mut Vec<u8>, kind: u16, value: &[u8]) {
    let length = u16::try_from(4 + value.len()).unwrap_or(u16::MAX);
    request.extend(length.to_ne_bytes());
    request.extend(kind.to_ne_bytes());
    request.extend(value);
    request.resize(request.len().next_multiple_of(4), 0);
}

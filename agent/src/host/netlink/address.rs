//! Parses `RTM_NEWADDR` messages into [`Address`] values, grouped by interface index.

use std::collections::BTreeMap;

use facts::network::link::Address;
use facts::parse::ip::MAX_PER_LINK;
use netlink_packet_core::{parse_ip, parse_u32};
use nix::libc;

use super::attribute::{ParseProblems, for_each_attribute};
use super::{Names, names};

/// Size of the kernel's `struct ifaddrmsg`.
const HEADER_BYTES: usize = 8;

/// The addresses from one netlink dump, grouped by interface index.
pub(super) type Addresses = BTreeMap<u32, Vec<Address>>;

/// Parses one `RTM_NEWADDR` message, and adds the address to its interface.
pub(super) fn add_message(
    all: &mut Addresses,
    message: &[u8],
    names: &Names,
    unread: &mut ParseProblems,
) {
    let (Some(&[family, prefix_len, _, scope]), Some(Ok(index))) =
        (message.first_chunk(), message.get(4..8).map(parse_u32))
    else {
        unread.add("an address message is too short");
        return;
    };
    // Skip other address families, such as Phonet and MCTP.
    if ![libc::AF_INET, libc::AF_INET6].contains(&i32::from(family)) {
        return;
    }

    let (mut local, mut address) = (None, None);
    let attributes = message.get(HEADER_BYTES..).unwrap_or_default();
    let mut bad = for_each_attribute(attributes, |attribute| {
        match attribute.kind {
            libc::IFA_ADDRESS => address = Some(parse_ip(attribute.bytes)?),
            libc::IFA_LOCAL => local = Some(parse_ip(attribute.bytes)?),
            _ => {}
        }
        Ok(())
    });

    let addresses = all.entry(index).or_default();
    // Prefer `IFA_LOCAL`, because on a point-to-point link `IFA_ADDRESS` is the peer. Other
    // IPv6 addresses have no `IFA_LOCAL`.
    match local.or(address) {
        _ if addresses.len() >= MAX_PER_LINK => {
            bad.push(format!("only {MAX_PER_LINK} addresses are kept"));
        }
        Some(own) => addresses.push(Address {
            address: own,
            prefix_len: Some(prefix_len),
            peer: address.filter(|peer| *peer != own),
            scope: Some(names::scope(scope)),
        }),
        None => bad.push("the message has no address".to_owned()),
    }

    for why in bad {
        match names.get(&index) {
            Some(name) => unread.add(format!("{name}: address: {why}")),
            None => unread.add(format!("interface {index}: address: {why}")),
        }
    }
}

//! Parses `RTM_NEWADDR` messages into [`Address`] values, grouped by interface index.

use std::collections::BTreeMap;

use facts::network::link::Address;
use facts::parse::ip::MAX_PER_LINK;
use netlink_packet_core::{parse_ip, parse_u32};
use nix::libc;

use super::attribute::{Attribute, BadAttribute, ParseProblems, for_each_attribute};
use super::{Names, names};

/// Size of the kernel's `struct ifaddrmsg`.
const HEADER_BYTES: usize = 8;

/// The addresses from one netlink dump, grouped by interface index.
#[derive(Default)]
pub(super) struct AddressDump {
    pub(super) by_index: BTreeMap<u32, Vec<Address>>,
    pub(super) unread: ParseProblems,
}

/// The fields of one address message.
struct RawAddress {
    prefix_len: u8,
    scope: u8,
    local: Option<core::net::IpAddr>,
    address: Option<core::net::IpAddr>,
}

impl AddressDump {
    /// Parses one `RTM_NEWADDR` message, and adds the address to its interface.
    pub(super) fn add_message(&mut self, message: &[u8], names: &Names) {
        let (Some([family, prefix_len, _, scope]), Some(Ok(index))) =
            (message.first_chunk(), message.get(4..8).map(parse_u32))
        else {
            self.unread.add("an address message is too short");
            return;
        };

        // Skip other address families, such as Phonet and MCTP.
        if ![libc::AF_INET, libc::AF_INET6].contains(&i32::from(*family)) {
            return;
        }

        let mut raw = RawAddress {
            prefix_len: *prefix_len,
            scope: *scope,
            local: None,
            address: None,
        };
        let mut bad = Vec::new();
        let attributes = message.get(HEADER_BYTES..).unwrap_or_default();
        for_each_attribute(
            attributes,
            |attribute| raw.add_attribute(&attribute),
            |why| bad.push(why),
        );

        let interface = match names.get(&index) {
            Some(name) => name.to_string(),
            None => format!("interface {index}"),
        };
        let addresses = self.by_index.entry(index).or_default();
        if addresses.len() >= MAX_PER_LINK {
            bad.push(format!("only {MAX_PER_LINK} addresses are kept"));
        } else {
            match raw.finish() {
                Ok(address) => addresses.push(address),
                Err(BadAttribute(why)) => bad.push(why),
            }
        }

        for why in bad {
            self.unread.add(format!("{interface}: address: {why}"));
        }
    }
}

impl RawAddress {
    fn add_attribute(&mut self, attribute: &Attribute<'_>) -> Result<(), BadAttribute> {
        match attribute.kind {
            libc::IFA_ADDRESS => self.address = Some(parse_ip(attribute.bytes)?),
            libc::IFA_LOCAL => self.local = Some(parse_ip(attribute.bytes)?),
            _ => {}
        }
        Ok(())
    }

    fn finish(self) -> Result<Address, BadAttribute> {
        // Prefer `IFA_LOCAL`, because on a point-to-point link `IFA_ADDRESS` is the peer. Other
        // IPv6 addresses have no `IFA_LOCAL`.
        let own = self
            .local
            .or(self.address)
            .ok_or("the message has no address")?;
        Ok(Address {
            address: own,
            prefix_len: Some(self.prefix_len),
            peer: self.address.filter(|peer| *peer != own),
            scope: Some(names::scope(self.scope)),
        })
    }
}

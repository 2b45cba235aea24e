//! The addresses and gateways of one stanza.

use core::net::IpAddr;

use super::options::parse_ip;
use crate::network::interfaces::{ConfAddress, Interface};
use crate::text::{BadLine, Line};

/// The address options of the current stanza.
///
/// A `netmask` belongs to the `address` before it, and is dropped if there is none
/// (`_add_to_iface_config` in ifupdown/networkinterfaces.py, ifupdown2 3.9.0). The second
/// `pointopoint` belongs to the second `address`, wherever it stands.
#[derive(Default)]
pub(super) struct Addressing {
    addresses: Vec<ConfAddress>,
    peers: Vec<Option<IpAddr>>,
    gateways: Vec<IpAddr>,
    metric: Option<u32>,
}

impl Addressing {
    /// Collects one address option of the stanza, such as `address`, `netmask` or `gateway`.
    pub(super) fn read(&mut self, line: Line<'_>, key: &str, value: &str) -> Result<(), BadLine> {
        match key {
            "address" => {
                let bad = || BadLine::new(line, "it is not an IP address");
                self.addresses.push(parse_address(value).ok_or_else(bad)?);
            }
            "netmask" => {
                if let Some(last) = self.addresses.last_mut() {
                    last.prefix_len = last.prefix_len.or(parse_prefix_len(value));
                }
            }
            "pointopoint" => self
                .peers
                .push(parse_address(value).map(|peer| peer.address)),
            "gateway" => self.gateways.push(parse_ip(line, value)?),
            "metric" => self.metric = self.metric.or(value.parse().ok()),
            _ => {}
        }
        Ok(())
    }

    /// Pairs each address with its peer, and adds the addresses and gateways to the interface.
    pub(super) fn add_to(self, interface: &mut Interface) {
        let details = interface.details.get_or_insert_default();
        let mut peers = self.peers.into_iter();
        for mut address in self.addresses {
            address.peer = peers.next().flatten();
            interface.addresses.push(address.address);
            details.addresses.push(address);
        }
        if let Some(metric) = self.metric {
            let metrics = self.gateways.iter().map(|gateway| (*gateway, metric));
            details.gateway_metrics.extend(metrics);
        }
        interface.gateways.extend(self.gateways);
    }
}

/// Parses `10.0.0.1`, `10.0.0.1/24` or `10.0.0.1/255.255.255.0`.
pub(super) fn parse_address(text: &str) -> Option<ConfAddress> {
    let (address, prefix) = text.split_once('/').unwrap_or((text, ""));
    Some(ConfAddress {
        address: address.parse().ok()?,
        prefix_len: parse_prefix_len(prefix),
        peer: None,
    })
}

/// Parses `24` or `255.255.255.0`.
pub(super) fn parse_prefix_len(text: &str) -> Option<u8> {
    let from_mask = || ipnet::ip_mask_to_prefix(text.parse().ok()?).ok();
    text.parse().ok().or_else(from_mask)
}

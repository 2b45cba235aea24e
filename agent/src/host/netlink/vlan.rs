//! The VLAN table of a bridge (`AF_BRIDGE` with `RTEXT_FILTER_BRVLAN_COMPRESSED`, which merges
//! consecutive VLANs with the same flags into one range).

use std::collections::BTreeMap;

use facts::name::{IfaceName, is_guest_interface};
use facts::network::bridge::{PortVlans, VlanRange};
use facts::parse::bridge_vlan::MAX_PORTS;
use netlink_packet_core::Parseable as _;
use netlink_packet_route::link::{AfSpecBridge, BridgeVlanInfo, BridgeVlanInfoFlags};
use nix::libc;

use super::Names;
use super::attribute::{Attribute, BadAttribute, ParseProblems, for_each_attribute};
use super::details::vlan_id;
use super::link::{find_interface_name, index_and_attributes};

/// The VLAN tables of all bridge ports, from one netlink dump.
#[derive(Default)]
pub(super) struct VlanDump {
    pub(super) ports: Vec<PortVlans>,
    places: BTreeMap<IfaceName, usize>,
}

impl VlanDump {
    /// Parses one message. A port without VLANs is omitted, as in iproute2. So is a guest's port.
    pub(super) fn add_message(
        &mut self,
        message: &[u8],
        names: &Names,
        unread: &mut ParseProblems,
    ) {
        let Some((index, attributes)) = index_and_attributes(message) else {
            unread.add("a message on a bridge's port is too short");
            return;
        };
        let name = match (names.get(&index), find_interface_name(attributes)) {
            (Some(name), _) => name.clone(),
            (None, Some(Ok(name))) => name,
            (None, _) => {
                unread.add(format!("interface {index} has VLANs, but no name"));
                return;
            }
        };
        if is_guest_interface(name.as_str()) {
            return;
        }

        let (ranges, mut bad) = read_ranges(attributes);
        if !ranges.is_empty() {
            bad.extend(self.store_port(name.clone(), ranges));
        }
        for why in bad {
            unread.add(format!("{name}: VLANs: {why}"));
        }
    }

    /// Stores a port's VLAN ranges. Returns an error message if they cannot be stored.
    fn store_port(&mut self, name: IfaceName, ranges: Vec<VlanRange>) -> Option<String> {
        if let Some(place) = self.places.get(&name) {
            // A VLAN-aware bridge that is itself a bridge port is listed twice. The first entry
            // wins.
            let known = self.ports.get(*place).map(|port| &port.vlans);
            return (known != Some(&ranges)).then(|| "they are listed twice".to_owned());
        }
        if self.ports.len() >= MAX_PORTS {
            return Some(format!("only the first {MAX_PORTS} ports are kept"));
        }
        self.places.insert(name.clone(), self.ports.len());
        let vlans = ranges;
        self.ports.push(PortVlans { name, vlans });
        None
    }
}

/// Returns the VLAN ranges in a port's attributes, and an error for each unreadable one.
pub(super) fn read_ranges(attributes: &[u8]) -> (Vec<VlanRange>, Vec<String>) {
    let (mut vlans, mut bad_entries) = (Ranges::default(), Vec::new());
    let mut bad = for_each_attribute(attributes, |table| {
        if table.kind == libc::IFLA_AF_SPEC {
            bad_entries.extend(for_each_attribute(table.bytes, |entry| vlans.add(&entry)));
        }
        Ok(())
    });

    bad.append(&mut bad_entries);
    if let Some(begun) = vlans.begun {
        bad.push(format!("the range from {} does not end", begun.vid));
    }
    (vlans.ranges, bad)
}

#[derive(Default)]
struct Ranges {
    ranges: Vec<VlanRange>,
    begun: Option<BridgeVlanInfo>,
}

impl Ranges {
    /// Adds one VLAN, or the start or the end of a range of VLANs.
    fn add(&mut self, attribute: &Attribute<'_>) -> Result<(), BadAttribute> {
        let AfSpecBridge::VlanInfo(info) = AfSpecBridge::parse(&attribute.whole)? else {
            return Ok(());
        };
        if info.flags.contains(BridgeVlanInfoFlags::RangeBegin) {
            self.begun = Some(info);
            return Ok(());
        }

        let first = if info.flags.contains(BridgeVlanInfoFlags::RangeEnd) {
            self.begun
                .take()
                .ok_or("a range has an end but no start")?
                .vid
        } else {
            info.vid
        };

        let range = VlanRange {
            first: vlan_id(first)?,
            last: vlan_id(info.vid)?,
            pvid: info.flags.contains(BridgeVlanInfoFlags::Pvid),
            untagged: info.flags.contains(BridgeVlanInfoFlags::Untagged),
        };
        if range.last < range.first {
            return Err(BadAttribute("a range ends before it begins".to_owned()));
        }
        range.join(&mut self.ranges);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    /// Builds an `AF_BRIDGE` message for interface 7 from (flags, VLAN) entries.
    fn message(entries: &[(u16, u16)]) -> Vec<u8> {
        let mut bytes = vec![7, 0, 1, 0, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        let length = 4 + entries.len() * 8;
        bytes.extend((length as u16).to_ne_bytes());
        bytes.extend((libc::IFLA_AF_SPEC | 0x8000).to_ne_bytes());
        for (flags, id) in entries {
            bytes.extend([8, 0, 2, 0]);
            bytes.extend(flags.to_ne_bytes());
            bytes.extend(id.to_ne_bytes());
        }
        bytes
    }

    #[track_caller]
    fn check(entries: &[(u16, u16)], expect: &Expect) {
        let mut found = VlanDump::default();
        let names = Names::from([(7, IfaceName::new("bond0").unwrap())]);
        let mut unread = ParseProblems::default();
        found.add_message(&message(entries), &names, &mut unread);
        let ranges = found.ports.iter().flat_map(|port| &port.vlans);
        let mut actual: Vec<String> = ranges
            .map(|range| {
                let pvid = if range.pvid { " PVID" } else { "" };
                let untagged = if range.untagged { " untagged" } else { "" };
                format!("{}-{}{pvid}{untagged}", range.first, range.last)
            })
            .collect();
        actual.extend(unread.into_messages());
        expect.assert_eq(&actual.join("; "));
    }

    const PVID_UNTAGGED: u16 = 6;
    const BEGIN: u16 = 8;
    const END: u16 = 16;

    #[test]
    fn parses_compressed_ranges() {
        check(
            &[(PVID_UNTAGGED, 1), (BEGIN, 2), (END, 4094)],
            &expect!["1-1 PVID untagged; 2-4094"],
        );
        check(&[(0, 10), (0, 11), (0, 13)], &expect!["10-11; 13-13"]);
        check(&[], &expect![""]);
    }

    #[test]
    fn invalid_entries_are_skipped_and_reported() {
        check(
            &[(0, 5), (0, 4095), (END, 9), (BEGIN, 20)],
            &expect![
                "5-5; bond0: VLANs: attribute 2: 4095 is not a VLAN id: 1 to 4094; bond0: VLANs: attribute 2: a range has an end but no start; bond0: VLANs: the range from 20 does not end"
            ],
        );
    }
}

//! `ovs-appctl fdb/show BRIDGE`: the hardware addresses that an Open vSwitch bridge has learnt.

use std::collections::BTreeMap;

use crate::name::hardware_address::HardwareAddress;
use crate::name::{IfaceName, VlanId};
use crate::network::bridge::{LearntAddresses, Silence, Stations};
use crate::text::{Unreadable, lines};

/// Counts the addresses that were learnt from frames on `ports`, which are given by their OpenFlow
/// numbers. The addresses of a bond appear on one of its members.
pub fn parse(
    text: &str,
    ports: &BTreeMap<u32, IfaceName>,
) -> Result<Vec<LearntAddresses>, Unreadable> {
    let mut lines = lines(text);
    let header = lines.next().map(|line| line.text.split_whitespace());
    if !header.is_some_and(|words| words.eq(["port", "VLAN", "MAC", "Age"])) {
        return Err(Unreadable::foreign(text));
    }

    let mut rows = BTreeMap::new();
    for (port, vlan, mac, silence) in lines.filter_map(|line| parse_fdb_entry(line.text, ports)) {
        let row = rows.entry((port, vlan)).or_insert_with(|| LearntAddresses {
            port: port.clone(),
            vlan,
            addresses: 0,
            silence,
            stations: Stations::default(),
        });
        row.addresses = row.addresses.saturating_add(1);
        row.silence = row.silence.min(silence);
        row.stations.add(mac.as_bytes());
    }
    Ok(rows.into_values().collect())
}

/// Parses one row into its port, VLAN, address and age class. Returns `None` for other ports, and if the age
/// is `static`.
fn parse_fdb_entry<'a>(
    line: &str,
    ports: &'a BTreeMap<u32, IfaceName>,
) -> Option<(&'a IfaceName, Option<VlanId>, HardwareAddress, Silence)> {
    let mut words = line.split_whitespace();
    let port = ports.get(&words.next()?.parse().ok()?)?;
    let vlan = VlanId::new(words.next()?.parse().ok()?).ok();
    let mac = words.next()?.parse().ok()?;
    let age_s = words.next()?.parse().ok()?;
    Some((port, vlan, mac, Silence::of(age_s)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From Open vSwitch 3.1. Port 1 belongs to a guest.
    const TABLE: &str = " port  VLAN  MAC                Age
    2    30  50:54:00:00:00:05  200
    2    30  50:54:00:00:00:04   50
    2     0  50:54:00:00:00:06    2
    1    32  50:54:00:00:00:07    2
LOCAL     0  50:54:00:00:00:08    2
    2    31  50:54:00:00:00:09  static
";

    #[test]
    fn counts_only_frames_from_the_given_ports() {
        let ports = BTreeMap::from([(2, IfaceName::new("eno2").unwrap())]);
        let rows = parse(TABLE, &ports).unwrap().into_iter();
        let rows = rows.map(|row| (row.vlan.map(VlanId::get), row.addresses, row.silence));
        assert_eq!(
            Vec::from_iter(rows),
            [(None, 1, Silence::None), (Some(30), 2, Silence::Short)]
        );
        assert!(parse("no such bridge", &ports).is_err());
    }
}

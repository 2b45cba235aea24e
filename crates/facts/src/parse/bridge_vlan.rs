//! Parses saved output of `bridge -j vlan show`: `[{"ifname": "bond0", "vlans": [{"vlan": 2,
//! "vlanEnd": 4094, "flags": ["PVID"]}]}]`. See iproute2's bridge/vlan.c, versions 4.20 to 6.15.

use serde::Deserialize;

use crate::name::{IfaceName, VlanId};
use crate::network::bridge::{PortVlans, VlanRange};
use crate::text::{BadLine, BadLines, Parsed, Unreadable};

/// The maximum number of ports, so that garbage input cannot inflate a report.
pub const MAX_PORTS: usize = 16_384;

#[derive(Deserialize)]
struct VlanPort {
    ifname: IfaceName,
    vlans: Vec<VlanEntry>,
}

#[derive(Deserialize)]
struct VlanEntry {
    vlan: VlanId,
    #[serde(rename = "vlanEnd")]
    last: Option<VlanId>,
    #[serde(default)]
    flags: Vec<String>,
}

impl VlanEntry {
    fn to_range(&self) -> VlanRange {
        VlanRange {
            first: self.vlan,
            last: self.last.unwrap_or(self.vlan),
            pvid: self.flags.iter().any(|flag| flag == "PVID"),
            untagged: self.flags.iter().any(|flag| flag == "Egress Untagged"),
        }
    }
}

/// Parses the VLAN table. A port with unsorted VLANs is skipped and reported.
pub fn parse(text: &str) -> Result<Parsed<Vec<PortVlans>>, Unreadable> {
    let ports: Vec<VlanPort> = Unreadable::unless_json(text)?;

    let (mut value, mut bad_lines) = (Vec::new(), BadLines::default());
    for port in ports.into_iter().take(MAX_PORTS) {
        let mut vlans = Vec::new();
        // Merge consecutive VLANs into ranges: by default, iproute2 prints each one separately.
        for entry in &port.vlans {
            entry.to_range().join(&mut vlans);
        }

        if is_sorted_and_disjoint(&vlans) {
            let name = port.ifname;
            value.push(PortVlans { name, vlans });
        } else {
            let why = "its VLANs are not in order";
            bad_lines.push(BadLine::at(1, port.ifname.as_str(), why));
        }
    }
    Ok(bad_lines.with(value))
}

fn is_sorted_and_disjoint(ranges: &[VlanRange]) -> bool {
    let mut pairs = ranges.iter().zip(ranges.iter().skip(1));
    ranges.iter().all(|range| range.first <= range.last)
        && pairs.all(|(range, next)| range.last < next.first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vlan_ranges_and_single_vlans_parse_to_the_same_result() {
        let describe = |text: &str| -> Vec<String> {
            let ports = parse(text).unwrap().value.into_iter();
            let range = |it: &VlanRange| {
                let pvid = if it.pvid { " PVID" } else { "" };
                format!("{}-{}{pvid}", it.first, it.last)
            };
            let line = |port: PortVlans| {
                let vlans: Vec<String> = port.vlans.iter().map(range).collect();
                format!("{}: {}", port.name, vlans.join(", "))
            };
            ports.map(line).collect()
        };
        let node = [
            "vmbr0: 1-1 PVID, 5-5, 30-30",
            "vmbr1: 1-1 PVID",
            "bond0: 1-1 PVID, 2-4094",
            "bond1.40: 1-1 PVID",
            "tap100i0: 30-30 PVID",
            "veth101i0: 1-1 PVID, 100-110, 200-200",
        ];
        assert_eq!(
            describe(include_str!(
                "../../fixtures/bridge_vlan/iproute2-6.15-j.json"
            )),
            node
        );
        let compressed =
            include_str!("../../fixtures/bridge_vlan/iproute2-6.15-j-compressvlans.json");
        assert_eq!(describe(compressed), node);
    }

    #[test]
    fn port_with_unsorted_vlans_is_skipped() {
        let table = r#"[{"ifname":"a","vlans":[{"vlan":9},{"vlan":3}]},{"ifname":"b","vlans":[{"vlan":5,"vlanEnd":4}]},
            {"ifname":"c","vlans":[{"vlan":3},{"vlan":9}]}]"#;
        let parsed = parse(table).unwrap();
        assert_eq!((parsed.value.len(), parsed.bad_lines.len()), (1, 2));
    }

    #[test]
    fn tool_error_is_reported() {
        let result = parse("RTNETLINK answers: Operation not supported\n");
        let expect = Unreadable::tool_failed("RTNETLINK answers: Operation not supported");
        assert_eq!(result, Err(expect));
    }
}

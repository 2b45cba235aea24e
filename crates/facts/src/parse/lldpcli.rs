//! `lldpcli -f json0 show neighbors details` (lldpd: src/client/json_writer.c): in `json0` every
//! element is a list, also where there is only one, and a plain word is `[{"value": "sw-a"}]`.

use serde::Deserialize;

use crate::name::{IfaceName, VlanId, is_guest_interface};
use crate::network::lldp::{Chassis, Neighbour};
use crate::text::Unreadable;

#[derive(Deserialize)]
struct LldpAnswer {
    lldp: Vec<LldpInterfaces>,
}

/// The interfaces that have LLDP neighbours. The `interface` key is missing if there are none.
#[derive(Deserialize)]
struct LldpInterfaces {
    #[serde(default)]
    interface: Vec<LldpInterface>,
}

#[derive(Deserialize)]
struct LldpInterface {
    name: IfaceName,
    #[serde(default)]
    chassis: Vec<System>,
    #[serde(default)]
    port: Vec<System>,
    #[serde(default)]
    vlan: Vec<Vlan>,
}

/// The id and name of a neighbour's chassis or port.
#[derive(Default, Deserialize)]
#[serde(default)]
struct System {
    id: Vec<LldpValue>,
    name: Vec<LldpValue>,
    capability: Vec<Capability>,
}

#[derive(Deserialize)]
struct LldpValue {
    value: String,
}

#[derive(Deserialize)]
struct Capability {
    #[serde(rename = "type")]
    kind: String,
    enabled: bool,
}

#[derive(Deserialize)]
struct Vlan {
    #[serde(rename = "vlan-id")]
    id: String,
}

/// Parses the neighbours of a node, without its guests, which can announce anything. An empty list
/// is a valid result.
pub fn parse(text: &str) -> Result<Vec<Neighbour>, Unreadable> {
    let answer: LldpAnswer = Unreadable::unless_json(text)?;
    let entries = answer
        .lldp
        .into_iter()
        .flat_map(|entries| entries.interface)
        .filter(|interface| !is_guest_interface(interface.name.as_str()));
    Ok(entries.map(LldpInterface::into_neighbour).collect())
}

impl LldpInterface {
    fn into_neighbour(self) -> Neighbour {
        let chassis = self.chassis.into_iter().next().unwrap_or_default();
        let port = self.port.into_iter().next().unwrap_or_default();
        let is_bridge = chassis
            .capability
            .iter()
            .any(|capability| capability.kind == "Bridge" && capability.enabled);
        let vlans = self.vlan.iter().filter_map(|vlan| vlan.id.parse().ok());

        Neighbour {
            interface: Some(self.name),
            chassis: Chassis {
                is_switch: chassis.capability.is_empty() || is_bridge,
                id: first_value(chassis.id),
                name: first_value(chassis.name),
            },
            port: first_value(port.id),
            vlans: vlans.filter_map(|id: u64| VlanId::new(id).ok()).collect(),
        }
    }
}

fn first_value(words: Vec<LldpValue>) -> Option<String> {
    let word = words.into_iter().next()?.value;
    (!word.is_empty()).then_some(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    macro_rules! fixture {
        ($name:literal) => {
            include_str!(concat!("../../fixtures/lldpcli/lldpd-1.0.16-", $name))
        };
    }

    #[test]
    fn parses_a_switch_port_with_its_vlans() {
        let neighbours = parse(fixture!("three-neighbours.json0")).unwrap();
        assert_eq!(neighbours.len(), 3);
        let first = &neighbours[0];
        assert_eq!(first.interface.as_ref().unwrap().as_str(), "eno1");
        assert_eq!(first.chassis.name.as_deref(), Some("sw-rack1-a"));
        assert_eq!(first.chassis.id.as_deref(), Some("c6:13:48:fc:2f:b0"));
        assert!(!first.chassis.is_switch, "it says that it is a station");
        assert_eq!(first.port.as_deref(), Some("Ethernet1/1"));
        let vlans: Vec<u16> = first.vlans.iter().map(|id| id.get()).collect();
        assert_eq!(vlans, [30, 31, 1]);
        // A port can have two neighbours, and one of them sent no name.
        assert_eq!(neighbours[1].interface, neighbours[2].interface);
        assert_eq!(neighbours[2].chassis.name, None);
    }

    #[test]
    fn empty_list_is_valid_but_errors_are_not() {
        assert_eq!(parse(fixture!("nobody.json0")), Ok(Vec::new()));
        let silent = fixture!("not-running.txt");
        assert_eq!(parse(silent), Err(Unreadable::tool_failed(silent)));
        assert!(parse("{}").is_err());
        let whole = fixture!("one-neighbour.json0");
        assert!(parse(&whole[..whole.len() / 2]).is_err());
    }

    #[test]
    fn guest_is_no_switch() {
        let text = r#"{"lldp": [{"interface": [{"name": "tap100i0"}, {"name": "eno1"}]}]}"#;
        assert_eq!(parse(text).unwrap().len(), 1);
    }
}

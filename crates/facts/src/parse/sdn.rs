//! Parses the applied SDN configuration, `/etc/pve/sdn/.running-config` (pve-network 1.6.15,
//! PVE/Network/SDN.pm: running_config). `zones.cfg` and `vnets.cfg` can hold changes that are not
//! applied yet.

use serde_json::Value;

use crate::name::{IfaceName, NodeName};
use crate::network::routes::RoutedZone;
use crate::parse::json::parse_object;
use crate::text::{Parsed, Unreadable};

/// The maximum number of zones, and of the vnets and exit nodes of each.
const MAX_ENTRIES: usize = 1_024;

/// Returns the zones that have exit nodes, whatever their type. So far only EVPN has them.
pub fn parse(text: &str) -> Result<Parsed<Vec<RoutedZone>>, Unreadable> {
    let config = Value::Object(parse_object(text)?);

    let mut zones = Vec::new();
    for (id, zone) in object_entries_at(&config, "/zones/ids").take(MAX_ENTRIES) {
        let exits = object_entries_at(zone, "/exitnodes")
            .filter_map(|(name, _)| NodeName::new(name.as_str()).ok());
        let exit_nodes = Vec::from_iter(exits.take(MAX_ENTRIES));
        if exit_nodes.is_empty() {
            continue;
        }

        let vnets = object_entries_at(&config, "/vnets/ids")
            .filter(|(_, vnet)| has_string_value(vnet, "zone", id));
        let vnets = vnets.filter_map(|(name, _)| IfaceName::new(name.as_str()).ok());
        zones.push(RoutedZone {
            id: id.clone(),
            vnets: vnets.take(MAX_ENTRIES).collect(),
            exit_nodes,
        });
    }
    Ok(Parsed::whole(zones))
}

fn has_string_value(object: &Value, key: &str, wanted: &str) -> bool {
    object.get(key).and_then(Value::as_str) == Some(wanted)
}

/// Iterates over the object at a JSON pointer. Yields nothing if there is no such object.
fn object_entries_at<'a>(
    value: &'a Value,
    pointer: &str,
) -> impl Iterator<Item = (&'a String, &'a Value)> + use<'a> {
    let object = value.pointer(pointer).and_then(Value::as_object);
    object.into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_only_zones_with_exit_nodes() {
        let text = r#"{"version":3,
            "zones":{"ids":{"out":{"type":"evpn","exitnodes":{"pve-01":1}},
                "closed":{"type":"evpn"},"tagged":{"type":"vlan","nodes":{"pve-02":1}}}},
            "vnets":{"ids":{"web":{"type":"vnet","zone":"out"},"db":{"type":"vnet","zone":"closed"}}}}"#;
        let zone = RoutedZone {
            id: "out".to_owned(),
            vnets: vec![IfaceName::new("web").unwrap()],
            exit_nodes: vec![NodeName::new("pve-01").unwrap()],
        };
        assert_eq!(parse(text).unwrap().value, [zone]);
        assert_eq!(
            parse(&text.replace("evpn", "novel")).unwrap().value.len(),
            1
        );
        assert!(parse("{}").unwrap().value.is_empty());
        assert!(parse("cat: no such file").is_err());
    }
}

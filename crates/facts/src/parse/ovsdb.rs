//! Queries Open vSwitch's configuration database over its socket (RFC 7047,
//! ovs-vswitchd.conf.db(5)). A value is an atom, `["set", […]]`, `["map", [[key, value], …]]` or
//! `["uuid", …]`. An unset optional column is the empty set.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::network::ovs::{Ovs, OvsBridge, OvsInterface, OvsInterfaceKind, OvsPort};
use crate::text::Unreadable;

pub const DATABASE: &str = "Open_vSwitch";

/// The tables and columns to query, in order.
pub const TABLES: &[(&str, &[&str])] = &[
    ("Open_vSwitch", &["bridges"]),
    ("Bridge", &["name", "ports", "stp_enable", "rstp_enable"]),
    (
        "Port",
        &["name", "tag", "trunks", "vlan_mode", "interfaces"],
    ),
    ("Interface", &["name", "type", "ofport"]),
];

/// The request whose answer [`parse`] reads.
pub fn request() -> String {
    let mut params = vec![json!(DATABASE)];
    for (table, columns) in TABLES {
        let mut all = vec!["_uuid"];
        all.extend_from_slice(columns);
        params.push(json!({ "op": "select", "table": table, "where": [], "columns": all }));
    }
    json!({ "method": "transact", "params": params, "id": 0 }).to_string()
}

#[derive(Deserialize)]
struct OvsdbAnswer {
    result: Option<Vec<Option<OvsdbTable>>>,
    error: Option<Value>,
}

/// The rows of one table, or an error.
#[derive(Deserialize)]
struct OvsdbTable {
    #[serde(default)]
    rows: Vec<OvsdbRow>,
    error: Option<String>,
}

#[derive(Deserialize)]
struct OvsdbRow {
    #[serde(rename = "_uuid")]
    uuid: (String, String),
    #[serde(flatten)]
    columns: Map<String, Value>,
}

/// Reads the answer to [`request`].
pub fn parse(text: &str) -> Result<Ovs, Unreadable> {
    let answer: OvsdbAnswer = Unreadable::unless_json(text)?;
    if let Some(error) = answer.error {
        return Err(Unreadable::tool_failed(&error.to_string()));
    }

    let mut tables: Vec<Table> = Vec::new();
    for table in answer.result.into_iter().flatten().flatten() {
        if let Some(error) = table.error {
            return Err(Unreadable::tool_failed(&error));
        }
        let rows = table.rows.into_iter();
        tables.push(rows.map(|row| (row.uuid.1, row.columns)).collect());
    }

    let [root, bridges, ports, interfaces] = tables.as_mut_slice() else {
        return Err(Unreadable::foreign(text));
    };
    let (_, root) = root.pop_first().ok_or_else(|| Unreadable::foreign(text))?;

    let mut ovs = Ovs::default();
    for row in take_referenced_rows(bridges, &root, "bridges") {
        ovs.bridges.push(read_bridge(&row, ports, interfaces));
    }
    Ok(ovs)
}

fn read_bridge(row: &Columns, ports: &mut Table, interfaces: &mut Table) -> OvsBridge {
    OvsBridge {
        stp: ["stp_enable", "rstp_enable"]
            .iter()
            .any(|column| row.get(*column) == Some(&Value::Bool(true))),
        name: string_column(row, "name"),
        ports: take_referenced_rows(ports, row, "ports")
            .map(|port| read_port(&port, interfaces))
            .collect(),
    }
}

fn read_port(row: &Columns, interfaces: &mut Table) -> OvsPort {
    OvsPort {
        name: string_column(row, "name"),
        tag: vlan_ids_in_column(row, "tag").first().copied(),
        trunks: vlan_ids_in_column(row, "trunks"),
        is_access: is_access_port(row),
        interfaces: take_referenced_rows(interfaces, row, "interfaces")
            .map(|interface| read_interface(&interface))
            .collect(),
    }
}

fn read_interface(row: &Columns) -> OvsInterface {
    OvsInterface {
        name: string_column(row, "name"),
        kind: string_column(row, "type").map(|word| OvsInterfaceKind::from_word(&word)),
    }
}

/// Reads the OpenFlow number of each interface from the answer to [`request`].
pub fn port_numbers(text: &str) -> BTreeMap<String, u32> {
    let answer = serde_json::from_str::<OvsdbAnswer>(text).ok();
    let tables = answer.and_then(|answer| answer.result).unwrap_or_default();

    let mut numbers = BTreeMap::new();
    for row in tables.into_iter().flatten().flat_map(|table| table.rows) {
        let number = first_atom(&row.columns, "ofport").and_then(Value::as_u64);
        if let Some(name) = string_column(&row.columns, "name")
            && let Some(number) = number.and_then(|number| u32::try_from(number).ok())
        {
            numbers.insert(name, number);
        }
    }
    numbers
}

type Columns = Map<String, Value>;
/// The rows of a table, by their UUID.
type Table = BTreeMap<String, Columns>;

/// Returns the rows that a column refers to, in order. Each row is removed from its table, so no
/// input can make it appear twice.
fn take_referenced_rows(
    table: &mut Table,
    row: &Columns,
    column: &str,
) -> impl Iterator<Item = Columns> {
    let uuids = row.get(column).map(atoms).unwrap_or_default();
    uuids
        .into_iter()
        .filter_map(|uuid| table.remove(uuid.get(1)?.as_str()?))
}

/// Whether the port puts all its frames into the VLAN `tag`. Without a `vlan_mode`, any port with a
/// tag does.
fn is_access_port(port: &Columns) -> bool {
    match string_column(port, "vlan_mode") {
        Some(mode) => mode == "access" || mode == "dot1q-tunnel",
        None => first_atom(port, "tag").is_some(),
    }
}

fn vlan_ids_in_column(row: &Columns, column: &str) -> Vec<u16> {
    let ids = row.get(column).map(atoms).unwrap_or_default().into_iter();
    ids.filter_map(|id| u16::try_from(id.as_u64()?).ok())
        .collect()
}

/// Returns a string column, or `None` if it is empty.
fn string_column(row: &Columns, column: &str) -> Option<String> {
    let word = first_atom(row, column)?.as_str()?;
    (!word.is_empty()).then(|| word.to_owned())
}

fn first_atom<'a>(row: &'a Columns, column: &str) -> Option<&'a Value> {
    atoms(row.get(column)?).into_iter().next()
}

/// Returns the elements of a set, or the atom itself.
fn atoms(value: &Value) -> Vec<&Value> {
    match value.as_array().map(Vec::as_slice) {
        Some([Value::String(kind), Value::Array(set)]) if kind == "set" => set.iter().collect(),
        _ => vec![value],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANSWER: &str = include_str!("../../fixtures/ovsdb/ovs-3.1.0-bonds-tags-tunnels.json");
    #[test]
    fn parses_bridges_ports_and_vlans() {
        let bridges = parse(ANSWER).unwrap().bridges;
        assert_eq!(bridges.len(), 2);
        let ports: Vec<&OvsPort> = bridges.iter().flat_map(|bridge| &bridge.ports).collect();
        assert!(ports.iter().any(|port| port.tag == Some(30)));
        assert!(ports.iter().any(|port| port.interfaces.len() == 2));
    }

    #[test]
    fn parses_vlan_modes_and_spanning_tree() {
        let text = include_str!("../../fixtures/ovsdb/ovs-3.1.0-vlan-modes-stp.json");
        let mut lines = Vec::new();
        for bridge in parse(text).unwrap().bridges {
            lines.push(format!("{} stp {}", bridge.name.unwrap(), bridge.stp));
            for port in bridge.ports {
                let (name, tag, trunks) = (port.name.unwrap(), port.tag, port.trunks);
                if !name.starts_with("vmbr") {
                    lines.push(format!("{name} {tag:?} {trunks:?} {}", port.is_access));
                }
            }
        }
        lines.sort();
        expect_test::expect![[r#"
            access Some(30) [] true
            all None [] false
            native Some(10) [20, 30] false
            one None [20] false
            vmbr0 stp false
            vmbr1 stp true
            vmbr2 stp true"#]]
        .assert_eq(&lines.join("\n"));
    }

    #[test]
    fn error_is_not_an_empty_database() {
        let refused = r#"{"id":0,"result":null,"error":"unknown database"}"#;
        assert!(parse(refused).is_err());
        let old =
            r#"{"id":0,"error":null,"result":[{"error":"unknown column","details":"x"},null]}"#;
        assert!(parse(old).is_err());
        assert_eq!(parse(""), Err(Unreadable::Empty));
        assert!(parse(r#"{"id":0,"error":null,"result":[]}"#).is_err());
    }
}

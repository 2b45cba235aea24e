//! The ports whose error counters are not zero.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use facts::text::counted;
use proto::v1::{ErrorCounter, GetNetworkResponse};

use crate::layout::item::Item;
use crate::layout::table::Table;

/// The maximum number of ports in an answer about several nodes.
const MAX_ROWS: usize = 8;

/// Lists the ports with errors, those with the most first. `None` if there are none.
pub fn error_counters(response: &GetNetworkResponse) -> Option<Table> {
    let mut ports = ports_with_errors(response);
    if ports.is_empty() {
        return None;
    }
    ports.sort_by_key(|(_, errors)| Reverse(errors.iter().map(|counter| counter.count).max()));

    let mut notes = Vec::new();
    if response.nodes.len() > 1 && ports.len() > MAX_ROWS {
        let more = counted(ports.len() - MAX_ROWS, "more port");
        notes.push(Item::plain(format!(
            "{more} with fewer errors; `quorate network NODE` shows all"
        )));
        ports.truncate(MAX_ROWS);
    }

    let counters = ports.iter().flat_map(|(_, errors)| *errors);
    let names = BTreeSet::from_iter(counters.map(|counter| counter.name.as_str()));

    let mut table = Table::new("Port errors since boot", ["Port"].iter().chain(&names));
    for (port, errors) in &ports {
        let mut cells = vec![Item::plain(port)];
        for name in &names {
            let counter = errors.iter().find(|counter| counter.name == *name);
            let count = counter.map_or_else(String::new, |counter| counter.count.to_string());
            cells.push(Item::plain(count));
        }
        table.push(cells);
    }
    Some(Table { notes, ..table })
}

/// Returns each port once, although it can carry several networks.
fn ports_with_errors(response: &GetNetworkResponse) -> Vec<(String, &[ErrorCounter])> {
    let mut all = Vec::new();
    for network in &response.networks {
        for attachment in &network.attachments {
            all.extend(attachment.ports.iter().map(|port| (&attachment.node, port)));
        }
    }
    for node in &response.nodes {
        all.extend(node.unused_ports.iter().map(|port| (&node.node, port)));
    }

    let mut ports = BTreeMap::new();
    for (node, port) in all {
        if !port.errors.is_empty() {
            ports.insert(format!("{node} {}", port.name), port.errors.as_slice());
        }
    }
    ports.into_iter().collect()
}

//! The figures of the echo tests: one row for each network, and a matrix with each path.

use std::collections::BTreeSet;

use facts::name::list::{group_by_key, listed};
use facts::text::counted;
use proto::v1::{EchoPath, EchoResult, MeasuredNetwork};

use super::words::capitalized;
use crate::Symbol;
use crate::layout::item::Item;
use crate::layout::table::{Row, Table};

/// The maximum number of nodes that each get a column. In a larger cluster, most of those cells
/// would be empty, because a node tests only its next two.
const MAX_NODE_COLUMNS: usize = 4;

/// Returns the summary table, followed by the matrices of all networks or only of those with a
/// fault.
pub fn echo_test_tables(networks: &[MeasuredNetwork], shows_all: bool) -> Vec<Table> {
    if networks.is_empty() {
        return Vec::new();
    }

    let heads = ["Network", "Worst loss", "Round trip", "Largest packet"];
    let mut overview = Table::new("Echo tests", heads);

    let mut tables = Vec::new();
    for network in networks {
        overview.push(summary_row(network));
        if shows_all {
            tables.push(matrix(network));
        } else if network.paths.iter().any(is_faulty) {
            tables.push(matrix_of_faults(network));
        } else {
            overview.notes.extend(silence_notes(network));
        }
    }

    tables.insert(0, overview);
    tables
}

/// Lays out a network's matrix. In a large cluster, it keeps only the rows that have a fault.
fn matrix_of_faults(network: &MeasuredNetwork) -> Table {
    let mut table = matrix(network);
    let all = table.rows.len();
    if all <= MAX_NODE_COLUMNS {
        return table;
    }

    table.rows.retain(|row| {
        let mut lines = row.cells.iter().flatten();
        lines.any(|line| line.symbol.is_some())
    });
    if table.rows.len() < all {
        let others = counted(all - table.rows.len(), "other node");
        let note = format!("no test of the {others} fails");
        table.notes.push(Item::plain(note));
    }
    table
}

fn network_title(network: &MeasuredNetwork) -> String {
    let name = capitalized(&network.name);
    match &network.subnet {
        Some(subnet) => format!("{name} in {subnet}"),
        None => name,
    }
}

/// Sums up a network's echo tests: the worst loss, and the ranges of round trip and largest packet.
fn summary_row(network: &MeasuredNetwork) -> [Item; 4] {
    let paths = &network.paths;
    let loss = paths.iter().filter_map(loss_permille).max();
    let latencies = paths.iter().filter_map(|path| path.latency_us);
    let sizes = paths.iter().filter_map(|path| path.largest_bytes);

    let mut loss_symbol = None;
    let mut size_symbol = None;
    for path in paths {
        match path.result() {
            EchoResult::SmallOnly => size_symbol = result_symbol(path),
            _ => loss_symbol = loss_symbol.max(result_symbol(path)),
        }
    }

    let latency = format_range(latencies, format_us_as_ms).map(|range| format!("{range} ms"));
    let size = format_range(sizes, |bytes| bytes.to_string()).map(|range| format!("{range} B"));
    [
        Item::plain(network_title(network)),
        Item::marked(or_dash(loss.map(permille_as_percent)), loss_symbol),
        Item::plain(or_dash(latency)),
        Item::marked(or_dash(size), size_symbol),
    ]
}

/// Lays out a network with a row for each node that sends, and a cell for each destination.
fn matrix(network: &MeasuredNetwork) -> Table {
    let mut peers = BTreeSet::new();
    let mut servers = BTreeSet::new();
    for path in &network.paths {
        match &path.peer {
            Some(peer) => peers.insert(peer.as_str()),
            None => servers.insert(path.destination.as_str()),
        };
    }

    // In a folded matrix, all peers share one column.
    let is_folded = peers.len() > MAX_NODE_COLUMNS;
    let mut heads = vec!["From"];
    if is_folded {
        heads.push("To");
    } else {
        heads.extend(&peers);
    }
    heads.extend(&servers);

    let mut rows = Vec::new();
    for (node, paths) in group_by_key(&network.paths, |path| path.node.clone()) {
        let mut cells = vec![vec![Item::plain(&node)]];
        if is_folded {
            cells.push(
                paths
                    .iter()
                    .copied()
                    .filter_map(cell_with_peer_name)
                    .collect(),
            );
        } else {
            for peer in &peers {
                cells.push(cells_where(&paths, |path| path.peer() == *peer));
            }
        }
        for server in &servers {
            cells.push(cells_where(&paths, |path| {
                path.peer.is_none() && path.destination == *server
            }));
        }

        rows.push(Row {
            node: Some(node),
            cells,
        });
    }

    Table {
        title: network_title(network),
        state: Some(Item::plain("each path")),
        heads: heads.into_iter().map(str::to_owned).collect(),
        rows,
        notes: silence_notes(network),
    }
}

fn cells_where(paths: &[&EchoPath], is_wanted: impl Fn(&EchoPath) -> bool) -> Vec<Item> {
    let wanted = paths.iter().copied().filter(|path| is_wanted(path));
    wanted.map(path_cell).collect()
}

/// Returns the cell of a path to another node, after that node's name.
fn cell_with_peer_name(path: &EchoPath) -> Option<Item> {
    let peer = path.peer.as_ref()?;
    let Item { text, symbol, .. } = path_cell(path);
    Some(Item::marked(format!("{peer}: {text}"), symbol))
}

/// Formats what a path loses, such as `max 1500 of 9000 B, 32.5% lost`, or else its round trip.
fn path_cell(path: &EchoPath) -> Item {
    if path.result() == EchoResult::Lost {
        return Item::marked("no answer", result_symbol(path));
    }
    if is_unanswered(path) {
        return Item::plain("not measured");
    }

    let mut figures = Vec::new();
    if path.result() == EchoResult::SmallOnly {
        figures.push(match path.largest_bytes {
            Some(bytes) => format!("max {bytes} of {} B", path.full_bytes),
            None => format!("{} B lost", path.full_bytes),
        });
    }
    if let Some(loss @ 1..) = path.loss_permille {
        figures.push(format!("{} lost", permille_as_percent(loss)));
    }
    if figures.is_empty() {
        let latency = path
            .latency_us
            .map(|us| format!("{} ms", format_us_as_ms(us)));
        figures.push(or_dash(latency));
    }
    Item::marked(figures.join(", "), result_symbol(path))
}

/// Names the addresses that give no answer. The senders are named if another one gets an answer.
fn silence_notes(network: &MeasuredNetwork) -> Vec<Item> {
    let mut destinations = group_by_key(&network.paths, |path| path.destination.clone());
    // Shorter texts come first, so that 10.0.0.9 stands before 10.0.0.10.
    destinations.sort_by_key(|(address, _)| (address.len(), address.clone()));

    // Each silent address, with the end of its note.
    let mut silences = Vec::new();
    for (address, paths) in &destinations {
        let unanswered = paths.iter().copied().filter(|path| is_unanswered(path));
        for ((words, symbol), group) in group_by_key(unanswered, |path| explain_silence(path)) {
            let senders = if group.len() == paths.len() {
                String::new()
            } else {
                format!(" to {}", listed(group.iter().map(|path| &path.node)))
            };
            silences.push((address, Item::marked(senders + words, symbol)));
        }
    }

    let mut notes = Vec::new();
    for (ending, group) in group_by_key(silences, |(_, ending)| ending.clone()) {
        let addresses = listed(group.iter().map(|(address, _)| address));
        let text = format!("no answer from {addresses}{}", ending.text);
        notes.push(Item::marked(text, ending.symbol));
    }
    notes.sort_by_key(|note| std::cmp::Reverse(note.symbol));
    notes
}

/// Returns what a missing answer means, as the end of a sentence.
fn explain_silence(path: &EchoPath) -> (&'static str, Option<Symbol>) {
    if path.result() == EchoResult::Lost {
        ("", Some(Symbol::Bad))
    } else if path.is_filtered {
        (": not measured, a firewall drops the tests", None)
    } else {
        (": not measured, it never answered", Some(Symbol::Unknown))
    }
}

fn is_unanswered(path: &EchoPath) -> bool {
    match path.result() {
        EchoResult::Lost => true,
        EchoResult::Unspecified => path.latency_us.is_none() && path.largest_bytes.is_none(),
        EchoResult::Passed | EchoResult::Lossy | EchoResult::SmallOnly => false,
    }
}

fn is_faulty(path: &EchoPath) -> bool {
    result_symbol(path).is_some()
}

fn result_symbol(path: &EchoPath) -> Option<Symbol> {
    match path.result() {
        EchoResult::Passed | EchoResult::Unspecified => None,
        EchoResult::Lossy => Some(Symbol::Doubtful),
        EchoResult::SmallOnly | EchoResult::Lost => Some(Symbol::Bad),
    }
}

/// Returns a path's packet loss. One that has just failed loses everything, whatever its recent
/// average is.
fn loss_permille(path: &EchoPath) -> Option<u32> {
    match path.result() {
        EchoResult::Lost => Some(1_000),
        _ if is_unanswered(path) => None,
        _ => path.loss_permille,
    }
}

fn permille_as_percent(permille: u32) -> String {
    format!("{}%", f64::from(permille) / 10.0)
}

fn format_us_as_ms(us: u32) -> String {
    let decimals = if us < 10_000 { 2 } else { 0 };
    format!("{:.decimals$}", f64::from(us) / 1_000.0)
}

/// Formats the smallest and the largest value: `1500..9000`. `None` if there is no value.
fn format_range(values: impl Iterator<Item = u32>, format: fn(u32) -> String) -> Option<String> {
    let values = BTreeSet::from_iter(values);
    let (least, most) = (format(*values.first()?), format(*values.last()?));
    if least == most {
        return Some(least);
    }
    Some(format!("{least}..{most}"))
}

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}

//! One table for each path, with a row for each hop.

use super::words::{self, Notes, capitalized, number_or_empty};
use crate::Symbol;
use crate::layout::item::Item;
use crate::layout::table::{Row, Table};
use proto::v1::{Attachment, NetworkPath, Subject};

pub fn path_tables(paths: &[NetworkPath]) -> Vec<Table> {
    let mut end_notes = Notes::default();
    paths
        .iter()
        .map(|shown| path_table(shown, &mut end_notes))
        .collect()
}

/// Lays out a path's hops from source to destination, with notes on its problems, MTU and
/// redundancy.
fn path_table<'a>(path: &'a NetworkPath, end_notes: &mut Notes<'a>) -> Table {
    let mut rows = Vec::from_iter(path.source.iter().flat_map(hop_rows));
    for hop in &path.via {
        rows.push(hop_row("network", Item::plain(&hop.label), None, &[]));
    }
    rows.extend(path.destination.iter().flat_map(hop_rows).rev());
    for server in &path.servers {
        rows.push(hop_row("server", Item::plain(server), None, &[]));
    }

    for end in path.source.iter().chain(&path.destination) {
        end_notes.add_attachment(end);
    }
    let state = words::state_line(path.state());
    let mut notes = Vec::from_iter(
        path.problems
            .iter()
            .map(|problem| Item::marked(problem, state.symbol)),
    );
    notes.extend(end_notes.take_lines());
    if path.source.is_none() && path.problems.is_empty() {
        notes.push(Item::plain("it is local, and needs no network"));
    }
    if let Some(mtu) = path.mtu_bytes
        && let Some(at) = &path.narrowest
    {
        notes.push(Item::plain(format!("smallest MTU: {mtu} at {}", at.label)));
    }

    notes.extend(note_listing("redundant:", &path.redundant, None));
    let single = "not redundant:";
    notes.extend(note_listing(
        single,
        &path.single_points,
        Some(Symbol::Doubtful),
    ));
    let unknown = "the switch is not identified for";
    notes.extend(note_listing(unknown, &path.unknown_switches, None));

    Table {
        title: capitalized(&path.name),
        state: Some(state),
        heads: ["Where", "Hop", "MTU", "Details"].map(str::to_owned).into(),
        rows,
        notes,
    }
}

/// Returns the hops inside a node, from the address down to the ports.
fn hop_rows(end: &Attachment) -> Vec<Row> {
    // The topmost hops have the address and the VLAN. Without other interfaces, those are the ports.
    let mut top = Vec::from_iter(end.address.clone());
    top.extend(end.vlans.iter().map(|id| format!("VLAN {id}")));

    let mut rows = Vec::new();
    for interface in &end.interfaces {
        let mut details = std::mem::take(&mut top);
        let bond = end.bond.iter().filter(|bond| bond.name == interface.name);
        details.extend(bond.flat_map(words::bond_lines).map(|line| line.text));
        let hop = Item::plain(&interface.name);
        rows.push(hop_row(&end.node, hop, interface.mtu_bytes, &details));
    }

    for port in &end.ports {
        let mut details = top.clone();
        if port.speed_mbps.is_some() {
            details.push(words::format_speed(port));
        }
        if port.switch.is_some() || port.peer.is_some() {
            details.push(format!("to {}", words::far_end_with_port(port)));
        }
        rows.push(hop_row(
            &end.node,
            words::port_line(port),
            port.mtu_bytes,
            &details,
        ));
    }

    if end.is_internal {
        rows.push(hop_row(&end.node, Item::plain("(internal)"), None, &[]));
    }
    rows
}

fn hop_row(place: &str, hop: Item, mtu_bytes: Option<u32>, details: &[String]) -> Row {
    let cells = [
        Item::plain(place),
        hop,
        Item::plain(number_or_empty(mtu_bytes)),
        Item::plain(details.join(", ")),
    ];
    Row {
        node: None,
        cells: cells.map(|line| vec![line]).into(),
    }
}

/// Returns a note of `words` followed by the subjects' labels, or `None` if there are no subjects.
fn note_listing(words: &str, subjects: &[Subject], symbol: Option<Symbol>) -> Option<Item> {
    let labels = Vec::from_iter(subjects.iter().map(|subject| subject.label.as_str()));
    (!labels.is_empty()).then(|| Item::marked(format!("{words} {}", labels.join(", ")), symbol))
}

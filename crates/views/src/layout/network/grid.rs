//! The grid of guest VLANs by nodes. Nodes that carry the same VLANs share a column.

use facts::name::list::{group_by_key, listed};

use super::words::{self, Notes};
use crate::Symbol;
use crate::layout::item::Item;
use crate::layout::table::{Row, Table};
use proto::v1::{GetNetworkResponse, GuestVlan, State};

/// With more VLANs than this, those of one bridge that work on the same nodes share a row.
const MAX_SEPARATE_ROWS: usize = 16;
/// The maximum number of VLANs on one line of a shared row.
const VLANS_PER_LINE: usize = 10;

/// Lays out where a guest in each VLAN has its network. `None` if there are no guests.
pub fn guest_vlans(response: &GetNetworkResponse) -> Option<Table> {
    let vlans = &response.guest_vlans;
    if vlans.is_empty() {
        return None;
    }

    let columns = group_by_key(response.nodes.iter().enumerate(), |(index, _)| {
        Vec::from_iter(vlans.iter().map(|vlan| state_on_node(vlan, *index)))
    });

    let mut table = Table::new("Where a guest can run", ["Bridge", "VLAN", "Guests"]);
    for (_, nodes) in &columns {
        let names = listed(nodes.iter().map(|(_, node)| &node.node));
        table.heads.push(names);
    }

    let rows = group_by_key(vlans.iter().enumerate(), |&(index, vlan)| {
        let own_row = (vlans.len() <= MAX_SEPARATE_ROWS).then_some(index);
        let states = columns.iter().filter_map(|(states, _)| states.get(index));
        (own_row, &vlan.bridge, Vec::from_iter(states.copied()))
    });
    for ((_, bridge, states), group) in rows {
        table.rows.push(vlan_row(bridge, &group, &states));
    }
    table.notes = vlan_notes(response);
    Some(table)
}

/// Lays out the row of some VLANs of one bridge. `states` has one entry for each column of nodes.
fn vlan_row(bridge: &str, vlans: &[(usize, &GuestVlan)], states: &[State]) -> Row {
    let mut ids: Vec<String> = Vec::new();
    let mut guests: u64 = 0;
    for (_, vlan) in vlans {
        ids.push(vlan_label(vlan));
        for node in &vlan.nodes {
            guests += u64::from(node.guests);
        }
    }

    let id_lines = ids.chunks(VLANS_PER_LINE).map(listed).map(Item::plain);
    let mut cells = vec![
        vec![Item::plain(bridge)],
        id_lines.collect(),
        vec![Item::plain(guests.to_string())],
    ];
    for state in states {
        cells.push(vec![state_cell(*state)]);
    }
    Row { node: None, cells }
}

fn state_on_node(vlan: &GuestVlan, node_index: usize) -> State {
    match vlan.nodes.get(node_index) {
        Some(node) => node.state(),
        None => State::default(),
    }
}

/// Returns the problems of the guest VLANs that are not already listed below the tables of the
/// networks.
fn vlan_notes(response: &GetNetworkResponse) -> Vec<Item> {
    let mut notes = Notes::default();
    for attachment in response
        .networks
        .iter()
        .flat_map(|network| &network.attachments)
    {
        notes.add_attachment(attachment);
    }
    notes.take_lines();

    for cell in response.guest_vlans.iter().flat_map(|vlan| &vlan.nodes) {
        notes.add(&cell.node, cell.state(), &cell.problems);
    }

    let mut lines = notes.take_lines();
    if response.guest_vlans_omitted > 0 {
        let text = format!("{} more are not shown", response.guest_vlans_omitted);
        lines.push(Item::marked(text, Some(Symbol::Unknown)));
    }
    lines
}

fn vlan_label(vlan: &GuestVlan) -> String {
    let id = vlan.tag.or(vlan.cable_vlan);
    id.map_or_else(|| "untagged".to_owned(), |id| id.to_string())
}

fn state_cell(state: State) -> Item {
    match state {
        State::Absent => Item::plain("no bridge"),
        state => words::state_line(state),
    }
}

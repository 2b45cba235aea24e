//! The grid of guest VLANs by nodes. Nodes that carry the same VLANs share a column.

use facts::name::list::listed;

use super::words::{self, Notes, group_by_key};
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

    let mut heads = Vec::from(["Bridge", "VLAN", "Guests"].map(str::to_owned));
    // The nodes of a column have the same states, so the first one stands for all.
    let mut first_nodes: Vec<usize> = Vec::new();
    for (_, nodes) in &columns {
        heads.push(listed(nodes.iter().map(|(_, node)| &node.node)));
        if let Some((index, _)) = nodes.first() {
            first_nodes.push(*index);
        }
    }

    let mut rows = Vec::new();
    if vlans.len() <= MAX_SEPARATE_ROWS {
        for vlan in vlans {
            let states = states_on_nodes(vlan, &first_nodes);
            rows.push(vlan_row(&vlan.bridge, &[vlan], &states));
        }
    } else {
        let groups = group_by_key(vlans, |vlan| {
            (vlan.bridge.clone(), states_on_nodes(vlan, &first_nodes))
        });
        for ((bridge, states), group) in groups {
            rows.push(vlan_row(&bridge, &group, &states));
        }
    }

    Some(Table {
        title: "Where a guest can run".to_owned(),
        state: None,
        heads,
        rows,
        notes: vlan_notes(response),
    })
}

/// Lays out the row of some VLANs of one bridge. `states` has one entry for each column of nodes.
fn vlan_row(bridge: &str, vlans: &[&GuestVlan], states: &[State]) -> Row {
    let mut ids: Vec<String> = Vec::new();
    let mut guests: u64 = 0;
    for vlan in vlans {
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

fn states_on_nodes(vlan: &GuestVlan, node_indices: &[usize]) -> Vec<State> {
    node_indices
        .iter()
        .map(|index| state_on_node(vlan, *index))
        .collect()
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

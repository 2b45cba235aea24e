//! The grid of guest VLANs by nodes. Nodes that carry the same VLANs share a column.

use facts::name_list::listed;

use super::table::{self, Line, Notes, Row, Table, Tone, group_by_key};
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
    let groups = group_by_key(vlans.iter().enumerate(), |(index, vlan)| {
        let states = columns.iter().filter_map(|(states, _)| states.get(*index));
        let own_row = (vlans.len() <= MAX_SEPARATE_ROWS).then_some(*index);
        (
            vlan.bridge.clone(),
            Vec::from_iter(states.copied()),
            own_row,
        )
    });

    let mut rows = Vec::new();
    for ((bridge, states, _), group) in groups {
        let ids = Vec::from_iter(group.iter().map(|(_, vlan)| vlan_label(vlan)));
        let id_lines = ids.chunks(VLANS_PER_LINE).map(listed).map(Line::plain);
        let nodes = group.iter().flat_map(|(_, vlan)| &vlan.nodes);
        let guests: u64 = nodes.map(|node| u64::from(node.guests)).sum();

        let mut cells = vec![
            vec![Line::plain(bridge)],
            id_lines.collect(),
            vec![Line::plain(guests.to_string())],
        ];
        cells.extend(states.into_iter().map(|state| vec![state_cell(state)]));
        rows.push(Row { node: None, cells });
    }

    let mut heads = Vec::from(["Bridge", "VLAN", "Guests"].map(str::to_owned));
    for (_, nodes) in &columns {
        heads.push(listed(nodes.iter().map(|(_, node)| &node.node)));
    }

    Some(Table {
        title: "Where a guest can run".to_owned(),
        state: None,
        heads,
        rows,
        notes: vlan_notes(response),
    })
}

fn state_on_node(vlan: &GuestVlan, node_index: usize) -> State {
    match vlan.nodes.get(node_index) {
        Some(node) => node.state(),
        None => State::default(),
    }
}

/// Returns the problems of the guest VLANs that are not already listed below the tables of the
/// networks.
fn vlan_notes(response: &GetNetworkResponse) -> Vec<Line> {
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
        notes.add(&cell.node, cell.state(), &cell.problems, &cell.findings);
    }

    let mut lines = notes.take_lines();
    if response.guest_vlans_omitted > 0 {
        let text = format!("{} more are not shown", response.guest_vlans_omitted);
        lines.push(Line::new(text, Tone::Unknown));
    }
    lines
}

fn vlan_label(vlan: &GuestVlan) -> String {
    let id = vlan.tag.or(vlan.cable_vlan);
    id.map_or_else(|| "untagged".to_owned(), |id| id.to_string())
}

fn state_cell(state: State) -> Line {
    match state {
        State::Absent => Line::plain("no bridge"),
        state => table::state_line(state),
    }
}

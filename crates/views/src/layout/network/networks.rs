//! One table for each network. Equal nodes share a row, and values that differ are marked.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::list::{group_by_key, listed};
use facts::text::counted;

use super::words::{self, Notes, capitalized, number_or_empty};
use crate::Symbol;
use crate::layout::item::Item;
use crate::layout::table::{Row, Table};
use proto::v1::purpose::Kind;
use proto::v1::{
    self, Attachment, GetNetworkResponse, Network, NetworkNode, NetworkPort, State, VlanRange,
};

/// The longest list of switch ports in a shared row. The node's own view always has its port.
const MAX_SWITCH_PORT_CHARS: usize = 24;
/// The maximum number of VLAN ranges on one line of a cell.
const RANGES_PER_LINE: usize = 4;
/// The maximum number of subnets in a title. A routed network can have one for each node.
const MAX_SUBNETS: usize = 3;

struct Column {
    head: &'static str,
    /// Whether nodes are expected to agree on it. If so, a tie marks all of them.
    must_agree: bool,
    cell: fn(&Attachment) -> Vec<Item>,
}

impl Column {
    const fn new(head: &'static str, must_agree: bool, cell: fn(&Attachment) -> Vec<Item>) -> Self {
        Self {
            head,
            must_agree,
            cell,
        }
    }
}

/// The columns after the nodes and their state. The last one gets the switch ports.
const COLUMNS: [Column; 7] = [
    Column::new("Interface", false, interface_lines),
    Column::new("VLAN", true, vlan_lines),
    Column::new("MTU", true, |attachment| {
        vec![Item::plain(number_or_empty(attachment.mtu_bytes))]
    }),
    Column::new("Bond", true, |attachment| {
        attachment.bond.iter().flat_map(words::bond_lines).collect()
    }),
    Column::new("Port", false, |attachment| {
        attachment.ports.iter().map(words::port_line).collect()
    }),
    Column::new("Speed", true, |attachment| {
        line_per_port(&attachment.ports, words::format_speed)
    }),
    Column::new("Switch", false, |attachment| {
        line_per_port(&attachment.ports, words::far_end_name)
    }),
];

/// Says in one line how many networks and guest VLANs work, with the worst news first.
pub fn summary(response: &GetNetworkResponse) -> Item {
    if response.networks.is_empty() {
        return Item::marked("No network is known yet", Some(Symbol::Unknown));
    }

    let mut parts = Vec::new();
    parts.extend(tally_states(
        response.networks.iter().map(Network::state),
        "network",
    ));
    parts.extend(tally_states(
        response.guest_vlans.iter().map(v1::GuestVlan::state),
        "guest VLAN",
    ));

    parts.sort_by_key(|line| std::cmp::Reverse(line.symbol));

    let mut symbol = parts.first().map_or(Some(Symbol::Good), |line| line.symbol);
    if response.nodes.iter().any(|node| !node.is_current) {
        symbol = symbol.max(Some(Symbol::Unknown));
    }

    let texts = Vec::from_iter(parts.into_iter().map(|line| line.text));
    Item::marked(texts.join("; "), symbol)
}

/// Counts the states, the worst first: `1 of 5 networks broken, 2 degraded`. Those that work are
/// named only if nothing is worse.
fn tally_states(states: impl Iterator<Item = State>, noun: &str) -> Option<Item> {
    let mut groups = group_by_key(states, |state| *state);
    let total = counted(groups.iter().map(|(_, all)| all.len()).sum::<usize>(), noun);
    groups.sort_by_key(|(state, _)| (*state != State::Absent, Symbol::of_state(*state)));
    let (worst, all) = groups.pop()?;

    let line = words::state_line(worst);
    let mut clauses = vec![if groups.is_empty() {
        format!("{total} {}", line.text)
    } else {
        format!("{} of {total} {}", all.len(), line.text)
    }];
    for (state, all) in groups.into_iter().rev() {
        if state != State::Working || worst == State::Assumed {
            clauses.push(format!("{} {}", all.len(), words::state_line(state).text));
        }
    }

    // A healthy cluster has networks that are only assumed, so they are no bad news.
    Some(Item::marked(
        clauses.join(", "),
        line.symbol.max(Some(Symbol::Good)),
    ))
}

/// Lays out each network. An answer about one node also gets that node's addresses.
pub fn networks(response: &GetNetworkResponse) -> Vec<Table> {
    let is_one_node = response.nodes.len() == 1;
    let mut all_states = Vec::new();
    for network in &response.networks {
        all_states.push(states_by_node(response, network));
    }

    // All tables have the state column or none has, so that their columns line up.
    let has_states = all_states.iter().any(differs_between_nodes);

    let mut notes = Notes::default();
    let mut tables = Vec::new();
    for (network, states) in response.networks.iter().zip(&all_states) {
        for attachment in &network.attachments {
            notes.add_attachment(attachment);
        }

        let mut table = network_table(network, is_one_node, has_states.then_some(states));
        table.state = Some(overall_state(network, states));
        table.notes = notes.take_lines();
        tables.push(table);
    }
    tables
}

/// The state of one network on each node.
type States<'a> = BTreeMap<&'a str, Item>;

fn differs_between_nodes(states: &States<'_>) -> bool {
    let texts = BTreeSet::from_iter(states.values().map(|line| &line.text));
    texts.len() > 1
}

/// Returns the network's state on each node. A bridge counts as broken where one of its guest VLANs
/// is.
fn states_by_node<'a>(response: &GetNetworkResponse, network: &'a Network) -> States<'a> {
    let mut states = States::new();
    for attachment in &network.attachments {
        let state = words::state_line(attachment.state());
        let broken = broken_vlans(response, network, &attachment.node);

        let line = match broken.as_slice() {
            _ if state.symbol == Some(Symbol::Bad) => state,
            [] => state,
            [tag] => Item::marked(format!("VLAN {tag} broken"), Some(Symbol::Bad)),
            tags => Item::marked(format!("{} VLANs broken", tags.len()), Some(Symbol::Bad)),
        };
        states.insert(&attachment.node, line);
    }
    states
}

fn broken_vlans(response: &GetNetworkResponse, network: &Network, node: &str) -> Vec<u32> {
    let mut tags = Vec::new();
    for purpose in &network.purposes {
        let Some(Kind::Guests(guests)) = &purpose.kind else {
            continue;
        };

        for vlan in &response.guest_vlans {
            let mut cells = vlan.nodes.iter();
            if vlan.bridge == guests.bridge
                && cells.any(|cell| cell.node == node && cell.state() == State::Broken)
            {
                tags.extend(vlan.tag);
            }
        }
    }
    tags
}

/// Returns the worst state, and its nodes if a fault does not hit all: `broken on pve-03`.
fn overall_state(network: &Network, states: &States<'_>) -> Item {
    let mut worst = words::state_line(network.state());
    if worst.symbol != Some(Symbol::Bad)
        && let Some(line) = states
            .values()
            .find(|line| line.symbol == Some(Symbol::Bad))
    {
        worst = line.clone();
    }

    let mut nodes = Vec::new();
    for (node, line) in states {
        if *line == worst {
            nodes.push(node);
        }
    }
    if worst.symbol >= Some(Symbol::Doubtful) && (1..states.len()).contains(&nodes.len()) {
        worst.text += &format!(" on {}", listed(nodes));
    }
    worst
}

/// Lists the ports that belong to no network. It is no fault if they are down.
pub fn unused_ports(node: &NetworkNode) -> Option<Table> {
    if node.unused_ports.is_empty() {
        return None;
    }

    let mut table = Table::new("Other ports", ["Port", "MTU", "Speed", "Switch"]);
    for port in &node.unused_ports {
        table.push([
            Item::plain(words::port_line(port).text),
            Item::plain(number_or_empty(port.mtu_bytes)),
            Item::plain(words::format_speed(port)),
            Item::plain(words::far_end_with_port(port)),
        ]);
    }
    Some(table)
}

/// Lays out the rows of a network. With `states`, they get a column.
fn network_table(network: &Network, is_one_node: bool, states: Option<&States<'_>>) -> Table {
    let usual_cells = COLUMNS.map(|column| majority_cell(&column, &network.attachments));
    let groups = group_by_key(&network.attachments, |attachment| {
        let state = states.and_then(|states| states.get(attachment.node.as_str()));
        (COLUMNS.map(|column| (column.cell)(attachment)), state)
    });

    let mut rows = Vec::new();
    for ((values, state), group) in groups {
        let mut cells = Vec::from(values);
        if group.iter().all(|attachment| !attachment.ports.is_empty()) {
            for (cell, usual) in cells.iter_mut().zip(&usual_cells) {
                if let Some(usual) = usual {
                    mark_differences(cell, usual);
                }
            }
        }
        if let Some(switches) = cells.last_mut() {
            add_switch_ports(switches, &group);
        }

        // The state comes early, so that a narrow screen shows it.
        if let Some(state) = state {
            cells.insert(0, vec![state.clone()]);
        }
        rows.push(row_of_nodes(&group, cells, is_one_node));
    }

    let mut heads = vec!["Nodes"];
    heads.extend(states.map(|_| "State"));
    heads.extend(COLUMNS.map(|column| column.head));
    Table {
        rows,
        ..Table::new(network_title(network), heads)
    }
}

/// Puts the names of the group's nodes before their cells.
fn row_of_nodes(group: &[&Attachment], mut cells: Vec<Vec<Item>>, is_one_node: bool) -> Row {
    let names = listed(group.iter().map(|attachment| &attachment.node));
    let mut first_cell = vec![Item::plain(names)];

    let mut node = None;
    if let [only] = group {
        if is_one_node {
            first_cell.extend(only.address.as_ref().map(Item::plain));
        } else {
            node = Some(only.node.clone());
        }
    }

    cells.insert(0, first_cell);
    Row { node, cells }
}

/// Names a network with its subnets: `Storage nas in 10.30.0.0/24`.
fn network_title(network: &Network) -> String {
    let name = capitalized(&network.name);
    let attachments = network.attachments.iter();
    let subnets =
        BTreeSet::from_iter(attachments.filter_map(|attachment| attachment.subnet.as_deref()));

    match subnets.len() {
        0 => name,
        1..=MAX_SUBNETS => format!("{name} in {}", Vec::from_iter(subnets).join(", ")),
        count => format!("{name} in {count} subnets"),
    }
}

/// Returns the cell that most nodes have. After a tie it is `None`, or else empty if nodes must
/// agree, so that every value differs from it.
fn majority_cell(column: &Column, attachments: &[Attachment]) -> Option<Vec<Item>> {
    let mut cells = Vec::new();
    for attachment in attachments {
        let cell = (column.cell)(attachment);
        // An empty value is an unknown one, or belongs to a port that is down. Neither is a setting.
        if !attachment.ports.is_empty() && cell.iter().all(|line| !line.text.is_empty()) {
            cells.push(cell);
        }
    }

    let mut groups = group_by_key(cells, Clone::clone);
    groups.sort_by_key(|(_, nodes)| std::cmp::Reverse(nodes.len()));
    match groups.as_slice() {
        [] => None,
        [(_, most), (_, next), ..] if most.len() == next.len() => column.must_agree.then(Vec::new),
        [(cell, _), ..] => Some(cell.clone()),
    }
}

/// Marks the lines of a cell that differ from the `usual` cell of the other nodes.
fn mark_differences(cell: &mut Vec<Item>, usual: &[Item]) {
    // A missing port or bond needs a line that can be marked.
    if cell.len() < usual.len() {
        cell.push(Item::plain("-"));
    }

    for (index, line) in cell.iter_mut().enumerate() {
        let differs = usual.get(index).is_none_or(|usual| usual.text != line.text);
        if differs && line.symbol.is_none() && !line.text.is_empty() {
            line.differs = true;
        }
    }
}

/// Appends the switch ports of the row's nodes, in their order: `sw-a Ethernet1..7`.
fn add_switch_ports(switches: &mut [Item], group: &[&Attachment]) {
    for (index, line) in switches.iter_mut().enumerate() {
        let names: Option<Vec<&String>> = group
            .iter()
            .map(|attachment| attachment.ports.get(index)?.switch_port.as_ref())
            .collect();
        let Some(names) = names else {
            continue;
        };

        let names = listed(names);
        if group.len() == 1 || names.len() <= MAX_SWITCH_PORT_CHARS {
            line.text = format!("{} {names}", line.text);
        }
    }
}

fn interface_lines(attachment: &Attachment) -> Vec<Item> {
    // A plain card is its own interface.
    if attachment.interfaces.is_empty() && !attachment.ports.is_empty() {
        return line_per_port(&attachment.ports, |port| port.name.clone());
    }

    let mut lines = Vec::new();
    for interface in &attachment.interfaces {
        lines.push(Item::plain(&interface.name));
    }
    if attachment.is_internal {
        lines.push(Item::plain("(internal)"));
    }
    lines
}

/// Lists the tags on the cable, or else the VLANs that a bridge allows.
fn vlan_lines(attachment: &Attachment) -> Vec<Item> {
    let mut ids = Vec::from_iter(attachment.vlans.iter().map(u32::to_string));
    if ids.is_empty() {
        ids.extend(attachment.allowed_vlans.iter().map(format_vlan_range));
    }
    if ids.is_empty() && !attachment.ports.is_empty() {
        ids.push("-".to_owned());
    }

    let lines = ids.chunks(RANGES_PER_LINE);
    lines.map(|ids| Item::plain(ids.join(", "))).collect()
}

fn format_vlan_range(range: &VlanRange) -> String {
    if range.first == range.last {
        range.first.to_string()
    } else {
        format!("{}..{}", range.first, range.last)
    }
}

fn line_per_port(ports: &[NetworkPort], text: fn(&NetworkPort) -> String) -> Vec<Item> {
    ports.iter().map(text).map(Item::plain).collect()
}

//! The nodes of a cluster: reporting state, quorum, bonds and clocks.
//!
//! A wide terminal gets one table that includes the links. A narrow one gets the links separately,
//! followed by only the nodes with problems.

use anstyle::Style;
use health::state::State;
use proto::v1;

use super::links::MatrixView;
use crate::command::grid::{self, Cell, GridColumn, INDENT};
use crate::terminal::{self, BAD, DOUBTFUL, GOOD, PLAIN};

/// The smallest clock skew that is shown. Less is harmless.
const SKEW_SHOWN_MS: u64 = 100;

/// The data for one row of the node table. `node` is `None` for a node that is in corosync's node
/// list but has no agent.
struct NodeRow<'a> {
    name: String,
    node: Option<&'a v1::NodeStatus>,
}

pub(super) fn render_nodes(status: &v1::ClusterStatus, width: usize) -> String {
    let nothing = v1::LinkMatrix::default();
    let matrix = MatrixView::new(status.link_matrix.as_ref().unwrap_or(&nothing));
    let rows = rows(status, &matrix);
    if rows.is_empty() {
        return "  no node has joined\n".to_owned();
    }

    let mut text = table(&rows, &matrix, width);
    if rows.iter().any(|row| row.node.is_none()) {
        let hint = "  to add the missing agents, run `quorate install` again";
        text += &terminal::wrap(hint, INDENT * 2, Some(width));
    }
    text
}

fn table(rows: &[NodeRow<'_>], matrix: &MatrixView<'_>, width: usize) -> String {
    for is_wide in [true, false] {
        let mut columns = columns(rows);
        let links = matrix.columns(is_wide);
        let place = columns.len().min(BEFORE_LINKS);
        drop(columns.splice(place..place, links));
        if grid::fits(&columns, width) {
            return grid::set(&columns, width) + &legend(matrix, width);
        }
    }
    apart(rows, matrix, width)
}

/// The number of columns before the links: node, reported, quorate.
const BEFORE_LINKS: usize = 3;

fn rows<'a>(status: &'a v1::ClusterStatus, matrix: &MatrixView<'_>) -> Vec<NodeRow<'a>> {
    let named = |name: &str| status.nodes.iter().find(|node| node.node == name);
    let in_matrix = matrix
        .nodes()
        .iter()
        .enumerate()
        .map(|(row, name)| NodeRow {
            name: matrix.row_name(row),
            node: named(name),
        });
    let is_out = |node: &&v1::NodeStatus| !matrix.nodes().contains(&node.node);
    let others = status.nodes.iter().filter(is_out).map(|node| NodeRow {
        name: terminal::foreign(&node.node),
        node: Some(node),
    });
    in_matrix.chain(others).collect()
}

fn legend(matrix: &MatrixView<'_>, width: usize) -> String {
    let legend = matrix.legend();
    if legend.is_empty() {
        return String::new();
    }
    let mut lines = vec![format!(
        "  ({}; {})",
        matrix.column_example(),
        legend.join(", ")
    )];
    lines.extend(
        matrix
            .summary()
            .iter()
            .map(|line| format!("  {}", terminal::foreign(line))),
    );
    lines
        .iter()
        .map(|line| terminal::wrap(line, INDENT * 2, Some(width)))
        .collect()
}

/// Formats the layout for narrow terminals: the link matrix, then only the nodes with problems.
fn apart(rows: &[NodeRow<'_>], matrix: &MatrixView<'_>, width: usize) -> String {
    let names = || {
        let names = (0..matrix.nodes().len()).map(|row| Cell::plain(matrix.row_name(row)));
        GridColumn::new("NODE", names)
    };
    let mut text = String::new();
    let together: Vec<GridColumn> = std::iter::once(names())
        .chain(matrix.columns(false))
        .collect();
    if grid::fits(&together, width) {
        text.push_str(&grid::set(&together, width));
        text.push_str(&legend(matrix, width));
    } else {
        let each: Vec<Vec<GridColumn>> = matrix
            .columns(false)
            .into_iter()
            .map(|link| vec![names(), link])
            .collect();
        if each.iter().all(|table| grid::fits(table, width)) {
            for table in &each {
                text.push_str(&grid::set(table, width));
            }
            text.push_str(&legend(matrix, width));
        } else {
            for line in matrix.in_words() {
                text.push_str(&terminal::wrap(&line, INDENT * 2, Some(width)));
            }
        }
    }
    text + &remarkable(rows, width)
}

fn remarkable(rows: &[NodeRow<'_>], width: usize) -> String {
    let (plain, notable): (Vec<&NodeRow<'_>>, Vec<&NodeRow<'_>>) =
        rows.iter().partition(|row| is_well(row));
    let mut text = String::new();
    for row in &notable {
        let line = format!("  {}: {}", row.name, facts(row).join("; "));
        text.push_str(&terminal::wrap(&line, INDENT * 2, Some(width)));
    }
    if !plain.is_empty() {
        let which = match (plain.len(), notable.is_empty()) {
            (1, false) => "the other node is".to_owned(),
            (many, false) => format!("the other {many} nodes are"),
            (1, true) => "the node is".to_owned(),
            (many, true) => format!("all {many} nodes are"),
        };
        let ports = plain.iter().filter_map(|row| row.node?.bonds.as_ref());
        let ports: u32 = ports
            .flat_map(|bonds| &bonds.bonds)
            .map(|bond| bond.ports)
            .sum();
        let bonds = match ports {
            0 => String::new(),
            1 => ", the one port of their bonds is up".to_owned(),
            ports => format!(", all {ports} ports of their bonds are up"),
        };
        let line = format!("  {which} reporting and quorate{bonds}");
        text.push_str(&terminal::wrap(&line, INDENT * 2, Some(width)));
    }
    text
}

/// Whether the node has no problem to show.
fn is_well(row: &NodeRow<'_>) -> bool {
    row.node.is_some_and(|node| {
        node.agent_state() == v1::AgentState::Connected
            && is_quorate(node) == Some(true)
            && node.bonds.as_ref().is_some_and(are_whole)
            && !node.skew_ms.is_some_and(is_off)
            && !has_dropped(node)
    })
}

/// The node's problems: `not quorate; bond0 1/2 802.3ad degraded: eno2 is down`.
fn facts(row: &NodeRow<'_>) -> Vec<String> {
    let Some(node) = row.node else {
        return vec![NO_AGENT.to_owned()];
    };
    let mut facts = Vec::new();
    match node.agent_state() {
        v1::AgentState::Connected => {}
        v1::AgentState::NeverHeard => facts.push("never reported".to_owned()),
        _ => facts.push(last_report(node).0),
    }
    match is_quorate(node) {
        Some(true) => {}
        Some(false) => facts.push("not quorate".to_owned()),
        None => facts.push("quorum unknown".to_owned()),
    }
    match &node.bonds {
        Some(known) if are_whole(known) => {}
        Some(known) if known.unknown_reason.is_none() => facts.push(bonds(node).0),
        _ => facts.push(format!("bonds {}", bonds(node).0)),
    }
    if node.skew_ms.is_some_and(is_off) {
        facts.push(format!("its clock is {}", clock(node).0));
    }
    if has_dropped(node) {
        facts.push(format!("lost {}", dropped(node).0));
    }
    facts
}

const NO_AGENT: &str = "no agent";
const NONE: &str = "none";
const UNKNOWN: &str = "unknown";

type StyledText = (String, Style);

fn columns(rows: &[NodeRow<'_>]) -> Vec<GridColumn> {
    let column = |head: &str, cell_of: fn(&v1::NodeStatus) -> StyledText| {
        let cell = |row: &NodeRow<'_>| {
            let (text, style) = row.node.map_or((UNKNOWN.to_owned(), DOUBTFUL), cell_of);
            Cell::styled(text, style)
        };
        GridColumn::new(head, rows.iter().map(cell))
    };
    let any = |is: fn(&v1::NodeStatus) -> bool| rows.iter().filter_map(|row| row.node).any(is);
    let last_report = |row: &NodeRow<'_>| {
        let (text, style) = row
            .node
            .map_or((NO_AGENT.to_owned(), DOUBTFUL), last_report);
        Cell::styled(text, style)
    };
    let mut columns = vec![
        GridColumn::new("NODE", rows.iter().map(|row| Cell::plain(row.name.clone()))),
        GridColumn::new("REPORTED", rows.iter().map(last_report)),
        column("QUORATE", quorate),
    ];
    if any(|node| node.skew_ms.is_some_and(is_off)) {
        columns.push(column("CLOCK", clock));
    }
    if any(has_dropped) {
        columns.push(column("DROPPED", dropped));
    }
    let versions = || {
        rows.iter()
            .filter_map(|row| row.node?.agent_version.as_ref())
    };
    let first = versions().next();
    if versions().any(|version| Some(version) != first) {
        columns.push(column("AGENT", agent));
    }
    // Show the bonds column only if a reporting node has, or might have, bonds. The row of a node
    // that stopped reporting already says so.
    if any(|node| {
        node.agent_state() != v1::AgentState::Silent && !node.bonds.as_ref().is_some_and(has_none)
    }) {
        columns.push(column("BONDS", bonds));
    }
    columns
}

fn has_none(bonds: &v1::BondsStatus) -> bool {
    bonds.unknown_reason.is_none() && bonds.bonds.is_empty()
}

fn is_quorate(node: &v1::NodeStatus) -> Option<bool> {
    match node.membership().if_present()? {
        State::Unknown => None,
        state => Some(state.is_usable()),
    }
}

fn unknown() -> StyledText {
    (UNKNOWN.to_owned(), DOUBTFUL)
}

fn last_report(node: &v1::NodeStatus) -> StyledText {
    let ago = node.last_seen_ago_ms.map(terminal::age);
    match (node.agent_state(), ago) {
        (v1::AgentState::Connected, Some(ago)) => (format!("{ago} ago"), PLAIN),
        (v1::AgentState::Connected, None) => ("just now".to_owned(), PLAIN),
        (v1::AgentState::Silent, Some(ago)) => (format!("silent for {ago}"), BAD),
        (v1::AgentState::Silent, None) => ("silent".to_owned(), BAD),
        (v1::AgentState::NeverHeard, _) => ("never".to_owned(), DOUBTFUL),
        (v1::AgentState::Revoked, _) => ("revoked".to_owned(), DOUBTFUL),
        // Also covers an unknown state from a newer collector.
        (v1::AgentState::Unspecified, _) => unknown(),
    }
}

fn quorate(node: &v1::NodeStatus) -> StyledText {
    match is_quorate(node) {
        Some(true) => ("yes".to_owned(), GOOD),
        Some(false) => ("no".to_owned(), BAD),
        None => unknown(),
    }
}

fn agent(node: &v1::NodeStatus) -> StyledText {
    match &node.agent_version {
        None => unknown(),
        Some(version) => (terminal::foreign(version), PLAIN),
    }
}

fn bonds(node: &v1::NodeStatus) -> StyledText {
    let Some(bonds) = &node.bonds else {
        return unknown();
    };
    if let Some(reason) = &bonds.unknown_reason {
        return (
            format!("{UNKNOWN}: {}", terminal::foreign(reason)),
            DOUBTFUL,
        );
    }
    if bonds.bonds.is_empty() {
        return (NONE.to_owned(), PLAIN);
    }

    let sentences = Vec::from_iter(
        bonds
            .bonds
            .iter()
            .map(|bond| terminal::foreign(&bond.sentence)),
    );
    (
        sentences.join("; "),
        terminal::state_style(worst_state(bonds)),
    )
}

fn worst_state(bonds: &v1::BondsStatus) -> Option<State> {
    bonds
        .bonds
        .iter()
        .filter_map(|bond| bond.state().if_present())
        .max()
}

fn are_whole(bonds: &v1::BondsStatus) -> bool {
    bonds.unknown_reason.is_none() && worst_state(bonds) <= Some(State::Assumed)
}

fn is_off(skew_ms: i64) -> bool {
    skew_ms.unsigned_abs() > SKEW_SHOWN_MS
}

fn clock(node: &v1::NodeStatus) -> StyledText {
    match node.skew_ms {
        None => unknown(),
        Some(skew) if !is_off(skew) => (format!("within {SKEW_SHOWN_MS} ms"), PLAIN),
        Some(skew) => {
            let off = match skew.unsigned_abs() {
                ms @ 0..10_000 => format!("{ms} ms"),
                ms => terminal::age(ms),
            };
            let way = if skew > 0 { "ahead" } else { "behind" };
            (format!("{off} {way}"), DOUBTFUL)
        }
    }
}

fn has_dropped(node: &v1::NodeStatus) -> bool {
    let dropped = node.dropped.as_ref();
    dropped.is_some_and(|dropped| dropped.events > 0 || dropped.announcements > 0)
}

fn dropped(node: &v1::NodeStatus) -> StyledText {
    let Some(dropped) = &node.dropped else {
        return unknown();
    };
    let mut words = Vec::new();
    if dropped.events > 0 {
        words.push(format!("{} events", dropped.events));
    }
    if dropped.announcements > 0 {
        words.push(format!("{} announcements", dropped.announcements));
    }
    match words.is_empty() {
        true => ("nothing".to_owned(), PLAIN),
        false => (words.join(", "), DOUBTFUL),
    }
}

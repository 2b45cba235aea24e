//! The parts of a table, and the words that all tables share.

use std::collections::BTreeSet;
use std::mem::take;

use crate::convert::state_if_present;
use facts::name_list::listed;
use health::state::State;
use proto::v1::{self, AttachedBond, NetworkPort};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Table {
    pub title: String,
    pub state: Option<Line>,
    pub heads: Vec<String>,
    pub rows: Vec<Row>,
    /// The sentences below the table.
    pub notes: Vec<Line>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The node that the first cell names, if it is exactly one.
    pub node: Option<String>,
    /// One cell for each head. A cell can have several lines.
    pub cells: Vec<Vec<Line>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    pub text: String,
    pub tone: Tone,
}

/// How a line is shown, from the least to the most conspicuous.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tone {
    Plain,
    Good,
    /// The value differs from that of the other nodes, which need not be a fault.
    Differs,
    Unknown,
    Doubtful,
    Bad,
}

impl Table {
    pub fn has_differences(&self) -> bool {
        let mut lines = self.rows.iter().flat_map(|row| &row.cells).flatten();
        lines.any(|line| line.tone == Tone::Differs)
    }
}

impl Line {
    pub fn new(text: impl Into<String>, tone: Tone) -> Self {
        let text = text.into();
        Self { text, tone }
    }

    pub fn plain(text: impl Into<String>) -> Self {
        Self::new(text, Tone::Plain)
    }
}

pub(super) fn state_line(state: v1::State) -> Line {
    match state_if_present(state) {
        Some(state) => Line::new(state.to_string(), state_tone(state)),
        None => Line::plain("absent"),
    }
}

pub(super) fn state_tone(state: State) -> Tone {
    match state {
        State::Working => Tone::Good,
        State::Assumed => Tone::Plain,
        State::Degraded => Tone::Doubtful,
        State::Unknown => Tone::Unknown,
        State::Broken => Tone::Bad,
    }
}

/// Names a port, and its state unless it is in use and working: `eno2 broken`.
pub(super) fn port_line(port: &NetworkPort) -> Line {
    let name = &port.name;
    match state_if_present(port.state()) {
        None => Line::plain(format!("{name} no link")),
        Some(State::Working | State::Assumed) if port.is_standby => {
            Line::plain(format!("{name} standby"))
        }
        Some(State::Working) => Line::plain(name),
        Some(state) => Line::new(format!("{name} {state}"), state_tone(state)),
    }
}

/// Formats a speed as `100M`, `2.5G` or `10G`. Empty if it is unknown.
pub(crate) fn format_speed(port: &NetworkPort) -> String {
    match port.speed_mbps {
        None => String::new(),
        Some(mbps @ 0..1_000) => format!("{mbps}M"),
        Some(mbps) => format!("{}G", f64::from(mbps) / 1_000.0),
    }
}

/// Names the other end of the cable, without the switch's port.
pub(crate) fn far_end_name(port: &NetworkPort) -> String {
    match (&port.switch, &port.peer) {
        (Some(switch), _) => switch.clone(),
        (None, Some(peer)) => format!("node {peer}"),
        (None, None) => "unknown".to_owned(),
    }
}

/// Names the other end of the cable: `sw-a Ethernet7`.
pub(crate) fn far_end_with_port(port: &NetworkPort) -> String {
    match &port.switch_port {
        Some(name) => format!("{} {name}", far_end_name(port)),
        None => far_end_name(port),
    }
}

/// Describes a bond's mode and its LACP state.
pub(super) fn bond_lines(bond: &AttachedBond) -> Vec<Line> {
    let mode = Line::plain(bond.mode.as_deref().unwrap_or("unknown mode"));
    let lacp = match (bond.has_lacp_partner, &bond.lacp_rate) {
        (Some(false), _) => Some(Line::new("no LACP partner", Tone::Doubtful)),
        (_, Some(rate)) => Some(Line::plain(format!("LACP {rate}"))),
        (Some(true), None) => Some(Line::plain("LACP")),
        (None, None) => None,
    };
    [mode].into_iter().chain(lacp).collect()
}

pub(crate) fn number_or_empty(number: Option<u32>) -> String {
    number.map_or_else(String::new, |number| number.to_string())
}

pub(super) fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    let first = letters.next().into_iter().flat_map(char::to_uppercase);
    first.chain(letters).collect()
}

/// Groups items by a key, in the order in which the keys first occur.
pub(super) fn group_by_key<T, K: PartialEq>(
    items: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
) -> Vec<(K, Vec<T>)> {
    let mut groups: Vec<(K, Vec<T>)> = Vec::new();
    for item in items {
        let key = key(&item);
        match groups.iter_mut().find(|(known, _)| *known == key) {
            Some((_, group)) => group.push(item),
            None => groups.push((key, vec![item])),
        }
    }
    groups
}

/// Collects what is wrong on several nodes. Each problem is said once, below the first table that
/// has it.
#[derive(Default)]
pub(super) struct Notes<'a> {
    problems: Vec<(&'a str, Line)>,
    /// The nodes and texts of all notes so far.
    said: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> Notes<'a> {
    /// Records the problems of a node, except those that were already noted.
    pub(super) fn add(&mut self, node: &'a str, of: v1::State, problems: &'a [String]) {
        for problem in problems {
            if self.said.insert((node, problem)) {
                self.problems
                    .push((node, Line::new(problem, state_line(of).tone)));
            }
        }
    }

    pub(super) fn add_attachment(&mut self, attachment: &'a v1::Attachment) {
        self.add(&attachment.node, attachment.state(), &attachment.problems);
    }

    /// Returns the notes that were added since the last call, the worst first.
    pub(super) fn take_lines(&mut self) -> Vec<Line> {
        let mut lines = Vec::new();
        for (line, group) in group_by_key(take(&mut self.problems), |(_, line)| line.clone()) {
            let nodes = list_nodes(&group);
            lines.push(Line::new(format!("{nodes}: {}", line.text), line.tone));
        }

        lines.sort_by_key(|line| std::cmp::Reverse(line.tone));
        lines
    }
}

/// Lists the nodes that have these notes, each once.
fn list_nodes<T>(notes: &[(&str, T)]) -> String {
    listed(BTreeSet::from_iter(notes.iter().map(|(node, _)| *node)))
}

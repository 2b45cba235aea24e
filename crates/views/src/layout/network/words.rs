//! The words that all tables of networks share.

use std::collections::BTreeSet;
use std::mem::take;

use crate::Symbol;
use crate::layout::item::Item;
use facts::name::list::{group_by_key, listed};
use proto::v1::{self, AttachedBond, NetworkPort, State};

pub(super) fn state_line(state: State) -> Item {
    match state {
        State::Absent => Item::plain("absent"),
        State::Assumed => Item::plain("assumed"),
        state => Item::state(Symbol::of_state(state)),
    }
}

/// Names a port, and its state unless it is in use and working: `eno2 broken`.
pub(super) fn port_line(port: &NetworkPort) -> Item {
    let name = &port.name;
    match port.state() {
        State::Absent => Item::plain(format!("{name} no link")),
        State::Working | State::Assumed if port.is_standby => {
            Item::plain(format!("{name} standby"))
        }
        State::Working => Item::plain(name),
        state => {
            let line = state_line(state);
            Item::marked(format!("{name} {}", line.text), line.symbol)
        }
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
pub(super) fn bond_lines(bond: &AttachedBond) -> Vec<Item> {
    let mode = Item::plain(bond.mode.as_deref().unwrap_or("unknown mode"));
    let lacp = match (bond.has_lacp_partner, &bond.lacp_rate) {
        (Some(false), _) => Some(Item::marked("no LACP partner", Some(Symbol::Doubtful))),
        (_, Some(rate)) => Some(Item::plain(format!("LACP {rate}"))),
        (Some(true), None) => Some(Item::plain("LACP")),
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

/// Collects what is wrong on several nodes. Each problem is said once, below the first table that
/// has it.
#[derive(Default)]
pub(super) struct Notes<'a> {
    problems: Vec<(&'a str, Item)>,
    /// The nodes and texts of all notes so far.
    said: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> Notes<'a> {
    /// Records the problems of a node, except those that were already noted.
    pub(super) fn add(&mut self, node: &'a str, of: State, problems: &'a [String]) {
        for problem in problems {
            if self.said.insert((node, problem)) {
                self.problems
                    .push((node, Item::marked(problem, state_line(of).symbol)));
            }
        }
    }

    pub(super) fn add_attachment(&mut self, attachment: &'a v1::Attachment) {
        self.add(&attachment.node, attachment.state(), &attachment.problems);
    }

    /// Returns the notes that were added since the last call, the worst first.
    pub(super) fn take_lines(&mut self) -> Vec<Item> {
        let mut lines = Vec::new();
        for (line, group) in group_by_key(take(&mut self.problems), |(_, line)| line.clone()) {
            let nodes = listed(BTreeSet::from_iter(group.iter().map(|(node, _)| *node)));
            lines.push(Item::marked(format!("{nodes}: {}", line.text), line.symbol));
        }

        lines.sort_by_key(|line| std::cmp::Reverse(line.symbol));
        lines
    }
}

//! The node table, which is also the map of the cabling and the result of a simulation.
//!
//! It is laid out once. The page, the terminal and the report of `doctor` only draw it.

mod day;
mod html;
mod row;
mod simulation;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use proto::v1::purpose::Kind;
use proto::v1::{Answer, Overview, PortOverview};

use self::row::RowBuilder;
use crate::html::failure;
use crate::html::parts::Symbol;
use crate::layout::item::Item;

pub(crate) use html::{Clicks, TableHtml};
pub(crate) use simulation::{Simulation, forecast_item};

/// With more switches or bonds than this, all ports share one column.
const MAX_PORT_COLUMNS: usize = 4;
/// In a longer table, the nodes with trouble come first.
const ROWS_ON_SCREEN: usize = 12;

#[derive(Debug)]
pub struct NodeTable {
    /// The columns after the node's name.
    pub columns: Vec<Column>,
    pub rows: Vec<Row>,
}

#[derive(Debug)]
pub struct Column {
    pub kind: ColumnKind,
    pub head: Item,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnKind {
    Ports,
    Corosync,
    Storage,
    Vlans,
    Guests,
    Day,
    Reboot,
}

#[derive(Debug)]
pub struct Row {
    /// The node's name and health.
    pub node: Item,
    /// One for each column.
    pub cells: Vec<Cell>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Cell {
    /// The single ports, links, guests or hours.
    pub parts: Vec<Item>,
    pub summary: Item,
}

/// The ports that share a column.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PortGroup<'a> {
    /// The index of a switch in the overview.
    Switch(usize),
    /// A bond or a bridge whose switches are unknown.
    Uplink(&'a str),
    Mesh,
    Other,
}

impl NodeTable {
    pub fn new(overview: &Overview) -> Self {
        Self::simulated(&Simulation {
            overview,
            failures: &[],
            outcome: None,
        })
    }

    pub(crate) fn simulated(simulation: &Simulation<'_>) -> Self {
        let overview = simulation.overview;
        let nodes = overview.nodes.iter();
        let mut rows = Vec::from_iter(nodes.map(|node| RowBuilder { node, simulation }));
        if rows.len() > ROWS_ON_SCREEN {
            // Many silent nodes must not push a known fault off the screen.
            rows.sort_by_key(|row| {
                let symbol = Symbol::of_state(row.node.state());
                Reverse((matches!(symbol, Symbol::Bad | Symbol::Doubtful), symbol))
            });
        }

        let mut table = Self {
            columns: Vec::new(),
            rows: rows.iter().map(RowBuilder::empty_row).collect(),
        };
        table.add_port_columns(simulation, &rows);

        let networks = if has_vlans(overview) {
            "VLANs"
        } else {
            "Bridges"
        };
        let corosync = rows.iter().map(RowBuilder::corosync_cell);
        let storage = rows.iter().map(RowBuilder::storage_cell);
        let vlans = rows.iter().map(RowBuilder::vlans_cell);
        let guests = rows.iter().map(RowBuilder::guests_cell);
        table.add_column(ColumnKind::Corosync, Item::plain("Corosync"), corosync);
        table.add_column(ColumnKind::Storage, Item::plain("Storage link"), storage);
        table.add_column(ColumnKind::Vlans, Item::plain(networks), vlans);
        table.add_column(ColumnKind::Guests, Item::plain("Guests"), guests);
        table
    }

    /// Adds the column of verdicts. `verdict` gets the name of a node.
    pub fn add_reboot_column(&mut self, verdict: impl Fn(&str) -> Item) {
        let mut cells = Vec::new();
        for row in &self.rows {
            cells.push(Cell::from(verdict(&row.node.text)));
        }
        self.add_column(ColumnKind::Reboot, Item::plain("Safe to reboot?"), cells);
    }

    /// Adds a column of ports for each switch or bond, or a single one if there are too many.
    fn add_port_columns(&mut self, simulation: &Simulation<'_>, rows: &[RowBuilder<'_>]) {
        let overview = simulation.overview;
        let ports = overview.nodes.iter().flat_map(|node| &node.ports);
        let groups = BTreeSet::from_iter(ports.map(|port| PortGroup::of(overview, port)));

        if groups.len() > MAX_PORT_COLUMNS {
            let cells = rows.iter().map(|row| row.ports_cell(None));
            return self.add_column(ColumnKind::Ports, Item::plain("Ports"), cells);
        }
        for group in &groups {
            let cells = rows.iter().map(|row| row.ports_cell(Some(group)));
            self.add_column(ColumnKind::Ports, group.column_heading(simulation), cells);
        }
    }

    /// Adds a column, unless all its cells are empty.
    fn add_column(&mut self, kind: ColumnKind, head: Item, cells: impl IntoIterator<Item = Cell>) {
        let cells = Vec::from_iter(cells);
        if cells.iter().all(Cell::is_empty) {
            return;
        }

        self.columns.push(Column { kind, head });
        for (row, cell) in self.rows.iter_mut().zip(cells) {
            row.cells.push(cell);
        }
    }

    /// Returns the symbols of health that the table shows, for its legend.
    pub fn symbols(&self) -> BTreeSet<Symbol> {
        let mut symbols = BTreeSet::new();
        for row in &self.rows {
            symbols.extend(row.node.symbol);
            for (column, cell) in self.columns.iter().zip(&row.cells) {
                if !matches!(column.kind, ColumnKind::Day | ColumnKind::Reboot) {
                    symbols.extend(cell.summary.symbol);
                    symbols.extend(cell.parts.iter().filter_map(|part| part.symbol));
                }
            }
        }

        symbols.remove(&Symbol::Plain);
        symbols
    }
}

impl Item {
    /// Creates the item of a verdict. `None` stands for one that needs an answer from Ceph.
    pub fn verdict(answer: Option<Answer>) -> Self {
        match answer {
            Some(answer) => Self::new(Symbol::of_answer(answer), answer.word()),
            None => Self::new(Symbol::Plain, "ask").with_hint("Ceph is asked when you open this"),
        }
    }
}

impl Cell {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl From<Item> for Cell {
    fn from(summary: Item) -> Self {
        Self {
            parts: Vec::new(),
            summary,
        }
    }
}

impl<'a> PortGroup<'a> {
    fn of(overview: &Overview, port: &'a PortOverview) -> Self {
        // An LACP system is only a hardware address. The bond's name says more.
        for (index, switch) in overview.switches.iter().enumerate() {
            if port.switch_id.as_ref() == Some(&switch.id) && !switch.is_lacp_system {
                return Self::Switch(index);
            }
        }

        if port.port.as_ref().is_some_and(|card| card.peer.is_some()) {
            return Self::Mesh;
        }
        port.uplink.as_deref().map_or(Self::Other, Self::Uplink)
    }

    fn column_heading(&self, simulation: &Simulation<'_>) -> Item {
        match self {
            Self::Switch(index) => {
                let Some(switch) = simulation.overview.switches.get(*index) else {
                    return Item::default();
                };
                let symbol = simulation.switch_symbol(switch);
                Item::new(symbol, &switch.name)
                    .with_hint(format!("switch {}: {}", switch.name, symbol.word()))
                    .linked_to_part(failure::switch_part(&switch.id, simulation.overview))
            }
            Self::Uplink(name) => Item::plain(*name),
            Self::Mesh => Item::plain("Mesh"),
            Self::Other => Item::plain("Ports"),
        }
    }
}

fn has_vlans(overview: &Overview) -> bool {
    let mut needs = overview.nodes.iter().flat_map(|node| &node.needs);
    needs.any(|need| matches!(need.kind(), Some(Kind::Guests(network)) if network.vlan.is_some()))
}

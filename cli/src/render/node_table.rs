//! Prints the node table of `status` and `doctor`, and the health of one target.

use anstyle::Style;
use views::Symbol;
use views::layout::details::Details;
use views::layout::item::Item;
use views::layout::node_table::{self, ColumnKind, NodeTable};

use crate::render::grid::{self, Cell, GridColumn, INDENT};
use crate::render::terminal::{self, BAD, DOUBTFUL, GOOD, HEAD, PLAIN};

/// How much of the table is shown.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    All,
    /// Leaves out the figures of what works, such as latency and speed.
    NoFigures,
}

/// Formats the node table with its legend. It drops the figures if it is wider than `width`.
pub(crate) fn render_table(table: &NodeTable, width: usize) -> String {
    let mut shown = grid_columns(table, Detail::All);
    if !grid::fits_unwrapped(&shown, width) {
        shown = grid_columns(table, Detail::NoFigures);
    }

    let mut legend = Vec::new();
    for symbol in table.symbols() {
        legend.push(format!("{} {}", symbol_mark(symbol), symbol.word()));
    }
    let legend = format!("  ({})", legend.join(", "));

    grid::render_in_parts(shown, width) + &terminal::wrap(&legend, INDENT, Some(width))
}

fn grid_columns(table: &NodeTable, detail: Detail) -> Vec<GridColumn> {
    let names = table.rows.iter().map(|row| cell_with_mark(&row.node));
    let mut columns = vec![GridColumn::new("NODE", names)];

    for (index, column) in table.columns.iter().enumerate() {
        let head = match column.kind {
            ColumnKind::Storage => "STORAGE".to_owned(),
            ColumnKind::Reboot => "REBOOT".to_owned(),
            // These are the names of switches and bonds.
            ColumnKind::Ports => terminal::escape(&column.head.text),
            _ => column.head.text.to_uppercase(),
        };

        let cells = table.rows.iter().filter_map(|row| row.cells.get(index));
        columns.push(GridColumn::new(
            &head,
            cells.map(|content| grid_cell(column.kind, content, detail)),
        ));
    }
    columns
}

/// Converts a cell of the node table to coloured marks and text, as suits its kind of column.
fn grid_cell(kind: ColumnKind, content: &node_table::Cell, detail: Detail) -> Cell {
    let mut summary = content.summary.clone();
    let is_figure = !matches!(kind, ColumnKind::Guests | ColumnKind::Reboot)
        && summary.symbol < Some(Symbol::Plain);
    if is_figure && detail == Detail::NoFigures {
        summary.text.clear();
    }

    let text = terminal::escape(&summary.text);
    let mut cell = Cell::default();

    match kind {
        ColumnKind::Ports | ColumnKind::Corosync => {
            for symbol in content.parts.iter().filter_map(|part| part.symbol) {
                cell.push(symbol_mark(symbol), symbol_style(Some(symbol)));
            }
            if !content.parts.is_empty() && !text.is_empty() {
                cell.push(" ", PLAIN);
            }
            cell.push(&text, symbol_style(summary.symbol));
        }
        ColumnKind::Storage | ColumnKind::Vlans => return cell_with_mark(&summary),
        ColumnKind::Guests => cell.push(&text, symbol_style(summary.symbol)),
        // Colour means health, so a verdict has none.
        ColumnKind::Reboot => cell.push(&text, PLAIN),
        // Only the page has this column. In the terminal, the past belongs to `why`.
        ColumnKind::Day => {}
    }
    cell
}

/// Formats the name, state and facts of a node, guest or switch.
pub(crate) fn render_details_heading(details: &Details<'_>, width: usize) -> String {
    let name = terminal::escape(&details.name);
    let title = format!("{HEAD}{name}{HEAD:#}: {}", coloured(&details.state));
    let mut text = terminal::wrap(&title, INDENT, Some(width));

    let facts = Vec::from_iter(details.facts.iter().map(|fact| fact.text.as_str()));
    for line in [&facts.join(", ")].into_iter().chain(details.remarks) {
        text += &terminal::styled(PLAIN, &format!("  {line}"), INDENT, Some(width));
    }
    text
}

pub(crate) fn coloured(item: &Item) -> String {
    let style = symbol_style(item.symbol);
    format!("{style}{}{style:#}", terminal::escape(&item.text))
}

/// Returns the item after its mark. Only trouble also colours the text.
pub(super) fn cell_with_mark(item: &Item) -> Cell {
    // A difference must also show without colours.
    if item.differs {
        return Cell::styled(terminal::escape(&item.text) + "*", DOUBTFUL);
    }

    let mut cell = Cell::default();
    if let Some(symbol) = item.symbol {
        cell.push(symbol_mark(symbol), symbol_style(item.symbol));
        cell.push(" ", PLAIN);
    }

    let trouble = item.symbol.filter(|symbol| *symbol > Symbol::Plain);
    cell.push(&terminal::escape(&item.text), symbol_style(trouble));
    cell
}

/// Returns the character for a symbol, in ASCII if the terminal cannot show more.
fn symbol_mark(symbol: Symbol) -> &'static str {
    let (shape, letter) = match symbol {
        Symbol::Good => ("●", "+"),
        Symbol::Assumed => ("○", "o"),
        Symbol::Plain | Symbol::Off => ("·", "."),
        Symbol::Doubtful => ("▲", "!"),
        Symbol::Unknown => ("?", "?"),
        Symbol::Bad => ("✖", "x"),
    };
    if terminal::supports_unicode() {
        shape
    } else {
        letter
    }
}

pub(crate) fn symbol_style(symbol: Option<Symbol>) -> Style {
    match symbol {
        None | Some(Symbol::Plain | Symbol::Off) => PLAIN,
        Some(Symbol::Good | Symbol::Assumed) => GOOD,
        Some(Symbol::Doubtful | Symbol::Unknown) => DOUBTFUL,
        Some(Symbol::Bad) => BAD,
    }
}

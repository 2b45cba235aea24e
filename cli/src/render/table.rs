//! Prints tables, such as those of `quorate network` and of a node's guests and ports.

use views::layout::item::Item;
use views::layout::table::Table;

use crate::render::grid::{self, Cell, GridColumn};
use crate::render::node_table::{cell_with_mark, coloured};
use crate::render::terminal::{self, HEAD};

/// The width below which the names in the first column are not broken.
const MIN_FIRST_COLUMN: usize = 10;

/// Formats a table with its heading and notes, after an empty line. Columns that do not fit into
/// `width` continue in another table below, which repeats the first column.
pub(crate) fn render_table(table: &Table, width: Option<usize>) -> String {
    let mut heading = format!("{HEAD}{}{HEAD:#}", terminal::escape(&table.title));
    if let Some(state) = &table.state {
        heading = format!("{heading}: {}", coloured(state));
    }
    let mut text = format!("\n{}", terminal::wrap(&heading, 2, width));

    let room = width.unwrap_or(usize::MAX);
    let table = &with_wrapped_cells(table, room);
    let mut shown: Vec<usize> = Vec::new();
    for index in (0..table.heads.len()).filter(|index| table.has_column(*index)) {
        let wider = Vec::from_iter(shown.iter().copied().chain([index]));
        let columns = grid_columns(table, &wider, room);
        let is_last = index + 1 == table.heads.len();
        let fits =
            grid::fits_unwrapped(&columns, room) || (is_last && grid::fits_wrapped(&columns, room));
        if shown.len() > 1 && !fits {
            text += &grid::render(&grid_columns(table, &shown, room), room);
            shown.truncate(1);
        }
        shown.push(index);
    }
    if !table.rows.is_empty() {
        text += &grid::render(&grid_columns(table, &shown, room), room);
    }

    for note in &table.notes {
        text += &render_line(note, "  - ", width);
    }
    text
}

/// Breaks long cells into lines, so that the first column and any other fit side by side.
fn with_wrapped_cells(table: &Table, room: usize) -> Table {
    // Each of the two columns has two spaces before it, and the second can have a mark. A `*` can follow.
    let room = room.saturating_sub(8);
    let names = table
        .rows
        .iter()
        .filter_map(|row| row.cells.first())
        .flatten();
    let widest = names
        .map(|line| line.text.chars().count())
        .max()
        .unwrap_or_default();
    let head = table.heads.first().map_or(0, String::len);
    let first = widest.max(head).min((room / 2).max(MIN_FIRST_COLUMN));

    let mut table = table.clone();
    for row in &mut table.rows {
        for (index, lines) in row.cells.iter_mut().enumerate() {
            let width = if index == 0 {
                first
            } else {
                room.saturating_sub(first)
            };
            for line in std::mem::take(lines) {
                let wrapped = terminal::wrap(&terminal::escape(&line.text), 0, Some(width));
                for (number, part) in wrapped.lines().enumerate() {
                    let mut item = line.clone();
                    part.clone_into(&mut item.text);
                    item.symbol = item.symbol.filter(|_| number == 0);
                    lines.push(item);
                }
            }
        }
    }
    table
}

/// Formats a sentence in its colour.
pub(crate) fn render_line(line: &Item, prefix: &str, width: Option<usize>) -> String {
    let text = format!("{prefix}{}", coloured(line));
    terminal::wrap(&text, prefix.len().max(2), width)
}

/// Builds the grid columns with the indexes `shown`. Each row takes as many lines as its tallest
/// cell among them.
fn grid_columns(table: &Table, shown: &[usize], room: usize) -> Vec<GridColumn> {
    let head_width = room.saturating_sub(6) / 2;

    let mut columns = Vec::new();
    for &index in shown {
        let mut cells: Vec<Cell> = Vec::new();
        for row in &table.rows {
            let shown_cells = shown.iter().filter_map(|other| row.cells.get(*other));
            let end = cells.len() + shown_cells.map(Vec::len).max().unwrap_or_default();
            cells.extend(
                row.cells
                    .get(index)
                    .into_iter()
                    .flatten()
                    .map(cell_with_mark),
            );
            cells.resize(end, Cell::default());
        }

        let head = table.heads.get(index).map_or("", String::as_str);
        let head = terminal::wrap(&terminal::escape(head), 0, Some(head_width));
        columns.push(GridColumn {
            head: head.lines().map(str::to_owned).collect(),
            cells,
        });
    }
    columns
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use views::Symbol;
    use views::layout::table::Row;

    use super::*;

    fn differing(text: &str) -> Item {
        let mut item = Item::plain(text);
        item.differs = true;
        item
    }

    fn sample() -> Table {
        let row = |nodes: &str, mtu: Item| Row {
            node: None,
            cells: vec![
                vec![Item::plain(nodes)],
                vec![mtu],
                vec![Item::plain("eno1"), Item::plain("eno2")],
            ],
        };
        Table {
            title: "Storage\x1b".to_owned(),
            state: Some(Item::marked("working", Some(Symbol::Good))),
            heads: ["Nodes", "MTU", "Port"].map(str::to_owned).into(),
            rows: vec![
                row("pve-01..07", Item::plain("9000")),
                row("pve-08", differing("1500")),
            ],
            notes: vec![Item::plain("a note")],
        }
    }

    fn plain(width: Option<usize>) -> String {
        let text = render_table(&sample(), width);
        let text = anstream::adapter::strip_str(&text).to_string();
        text.trim_start().to_owned()
    }

    #[test]
    fn difference_is_marked_without_colours() {
        expect![[r#"
            Storage\u{1b}: working
              Nodes       MTU    Port
              pve-01..07  9000   eno1
                                 eno2
              pve-08      1500*  eno1
                                 eno2
              - a note
        "#]]
        .assert_eq(&plain(None));
    }

    #[test]
    fn long_names_fit_80_columns() {
        for length in [20, 38, 63, 200] {
            let mut sample = sample();
            sample.heads[1] = "Z".repeat(length);
            for cell in &mut sample.rows[0].cells {
                cell[0] = differing(&"Z".repeat(length));
            }

            let text = anstream::adapter::strip_str(&render_table(&sample, Some(80))).to_string();
            assert!(text.lines().all(|line| line.len() <= 80), "{text}");
            assert!(text.matches('Z').count() >= 4 * length, "{text}");
        }
    }

    #[test]
    fn narrow_terminal_splits_the_table() {
        let text = plain(Some(22));
        assert!(text.lines().all(|line| line.len() <= 22), "{text}");
        assert!(text.contains("  pve-08      1500*\n"), "{text}");
        assert!(text.contains("  pve-08      eno1\n"), "{text}");
    }
}

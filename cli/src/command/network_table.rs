//! Prints the tables of `quorate network` and `quorate path`.

use anstyle::Style;
use proto::network_layout::{Line, Table, Tone};

use crate::command::grid::{self, Cell, GridColumn};
use crate::terminal::{self, BAD, DOUBTFUL, GOOD, HEAD, PLAIN};

/// Formats a table with its heading and notes, after an empty line. Columns that do not fit into
/// `width` continue in another table below, which repeats the first column.
pub(super) fn table(table: &Table, width: Option<usize>) -> String {
    let mut heading = format!("{HEAD}{}{HEAD:#}", terminal::foreign(&table.title));
    if let Some(state) = &table.state {
        heading = format!("{heading}: {}", coloured(state));
    }
    let mut text = format!("\n{}", terminal::wrap(&heading, 2, width));
    let room = width.unwrap_or(usize::MAX);
    let mut columns = Vec::new();
    for index in 0..table.heads.len() {
        columns.push(column(table, index));
        if columns.len() > 2 && !grid::fits_unwrapped(&columns, room) {
            let next = columns.pop();
            text += &grid::set(&columns, room);
            columns.truncate(1);
            columns.extend(next);
        }
    }
    if !table.rows.is_empty() {
        text += &grid::set(&columns, room);
    }
    for note in &table.notes {
        text += &line(note, "  - ", width);
    }
    text
}

/// Formats a sentence in its colour.
pub(super) fn line(line: &Line, prefix: &str, width: Option<usize>) -> String {
    let text = format!("{prefix}{}", coloured(line));
    terminal::wrap(&text, prefix.len().max(2), width)
}

/// Builds one column. Each row takes as many lines as its tallest cell.
fn column(table: &Table, index: usize) -> GridColumn {
    let mut cells = Vec::new();
    for row in &table.rows {
        let height = row.cells.iter().map(Vec::len).max().unwrap_or_default();
        let line = |number: usize| row.cells.get(index)?.get(number);
        cells.extend((0..height).map(|number| line(number).map(cell).unwrap_or_default()));
    }
    let head = table.heads.get(index).map_or("", String::as_str);
    GridColumn::new(&terminal::foreign(head), cells)
}

fn cell(line: &Line) -> Cell {
    // A difference must also show without colours.
    let mark = if line.tone == Tone::Differs { "*" } else { "" };
    Cell::styled(terminal::foreign(&line.text) + mark, style(line.tone))
}

fn coloured(line: &Line) -> String {
    let style = style(line.tone);
    format!("{style}{}{style:#}", terminal::foreign(&line.text))
}

fn style(tone: Tone) -> Style {
    match tone {
        Tone::Plain => PLAIN,
        Tone::Good => GOOD,
        Tone::Differs | Tone::Unknown | Tone::Doubtful => DOUBTFUL,
        Tone::Bad => BAD,
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::network_layout::Row;

    use super::*;

    fn sample() -> Table {
        let row = |nodes: &str, mtu: Line| Row {
            node: None,
            cells: vec![
                vec![Line::plain(nodes)],
                vec![mtu],
                vec![Line::plain("eno1"), Line::plain("eno2")],
            ],
        };
        Table {
            title: "Storage\x1b".to_owned(),
            state: Some(Line::new("working", Tone::Good)),
            heads: ["Nodes", "MTU", "Port"].map(str::to_owned).into(),
            rows: vec![
                row("pve-01..07", Line::plain("9000")),
                row("pve-08", Line::new("1500", Tone::Differs)),
            ],
            notes: vec![Line::plain("a note")],
        }
    }

    fn plain(width: Option<usize>) -> String {
        let text = table(&sample(), width);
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
    fn narrow_terminal_splits_the_table() {
        let text = plain(Some(22));
        assert!(text.lines().all(|line| line.len() <= 22), "{text}");
        assert!(text.contains("  pve-08      1500*\n"), "{text}");
        assert!(text.contains("  pve-08      eno1\n"), "{text}");
    }
}

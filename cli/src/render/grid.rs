//! A table of coloured cells. The last column wraps if the table is too wide.

use std::fmt::Write as _;

use anstyle::Style;
use views::text::shorten_middle;

use crate::render::terminal::{self, PLAIN};

const GAP: usize = 2;
pub(crate) const INDENT: usize = 2;
/// The minimum width, in characters, to which the last column is wrapped.
const MIN_LAST_WIDTH: usize = 16;

/// The text of a table cell, as pieces that each have their own colour.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Cell(Vec<(String, Style)>);

impl Cell {
    pub(crate) fn plain(text: impl Into<String>) -> Self {
        Self::styled(text, PLAIN)
    }

    pub(crate) fn styled(text: impl Into<String>, style: Style) -> Self {
        Self(vec![(text.into(), style)])
    }

    /// Appends text, and merges it with the last piece if the colour is the same.
    pub(crate) fn push(&mut self, text: &str, style: Style) {
        match self.0.last_mut() {
            Some((last, last_style)) if *last_style == style => last.push_str(text),
            _ => self.0.push((text.to_owned(), style)),
        }
    }

    pub(crate) fn width(&self) -> usize {
        let widths = self.0.iter().map(|(text, _)| text.chars().count());
        widths.sum()
    }

    fn text(&self) -> String {
        self.0.iter().map(|(text, _)| text.as_str()).collect()
    }

    fn coloured(&self) -> String {
        let mut coloured = String::new();
        for (text, style) in &self.0 {
            let _ = write!(coloured, "{style}{text}{style:#}");
        }
        coloured
    }

    fn shorten(&mut self, max_chars: usize) {
        if self.width() > max_chars {
            *self = Self::styled(shorten_middle(&self.text(), max_chars), self.first_style());
        }
    }

    fn first_style(&self) -> Style {
        self.0.first().map_or(PLAIN, |(_, style)| *style)
    }
}

pub(crate) struct GridColumn {
    /// The lines of the heading. The last one is directly above the cells.
    pub(crate) head: Vec<String>,
    pub(crate) cells: Vec<Cell>,
}

impl GridColumn {
    pub(crate) fn new(head: &str, cells: impl IntoIterator<Item = Cell>) -> Self {
        Self {
            head: vec![head.to_owned()],
            cells: cells.into_iter().collect(),
        }
    }

    /// Returns a line of the heading, counted upwards from the cells.
    fn head_line(&self, from_bottom: usize) -> Cell {
        let line = self.head.iter().rev().nth(from_bottom);
        Cell::plain(line.cloned().unwrap_or_default())
    }

    fn cell(&self, row: usize) -> Cell {
        self.cells.get(row).cloned().unwrap_or_default()
    }

    fn width(&self) -> usize {
        let heads = self.head.iter().map(|head| head.chars().count());
        heads
            .chain(self.cells.iter().map(Cell::width))
            .max()
            .unwrap_or_default()
    }

    /// The width that the column needs if its cells may wrap.
    fn wrapped_width(&self) -> usize {
        // A cell without spaces, such as a matrix row, cannot wrap.
        if self.cells.iter().any(|cell| cell.text().contains(' ')) {
            self.width().min(MIN_LAST_WIDTH)
        } else {
            self.width()
        }
    }
}

/// Whether the table fits into `width` if its last column may wrap.
pub(super) fn fits_wrapped(columns: &[GridColumn], width: usize) -> bool {
    let Some((last, before)) = columns.split_last() else {
        return true;
    };

    let before_width: usize = before.iter().map(|column| column.width() + GAP).sum();
    INDENT + before_width + last.wrapped_width() <= width
}

/// Whether the table fits into `width` without wrapping its last column.
pub(crate) fn fits_unwrapped(columns: &[GridColumn], width: usize) -> bool {
    let widths = columns.iter().map(|column| column.width() + GAP);
    INDENT + widths.sum::<usize>().saturating_sub(GAP) <= width
}

/// Like [`render`], but columns that do not fit continue in another table below, which repeats the first
/// column. Overlong names are shortened.
pub(crate) fn render_in_parts(mut columns: Vec<GridColumn>, width: usize) -> String {
    if fits_wrapped(&columns, width) {
        return render(&columns, width);
    }

    let max_chars = width.saturating_sub(INDENT + GAP) / 2;
    for column in &mut columns {
        for head in &mut column.head {
            *head = shorten_middle(head, max_chars);
        }
        for cell in &mut column.cells {
            cell.shorten(max_chars);
        }
    }

    let mut text = String::new();
    let mut shown = Vec::new();
    for column in columns {
        let room = width.saturating_sub(column.width() + GAP);
        if shown.len() > 1 && !fits_unwrapped(&shown, room) {
            text += &render(&shown, width);
            shown.truncate(1);
        }
        shown.push(column);
    }
    text + &render(&shown, width)
}

/// Formats the columns side by side.
pub(crate) fn render(columns: &[GridColumn], width: usize) -> String {
    let Some((last, before)) = columns.split_last() else {
        return String::new();
    };
    let widths: Vec<usize> = before.iter().map(GridColumn::width).collect();
    let start = INDENT + widths.iter().map(|width| width + GAP).sum::<usize>();

    let mut text = String::new();
    let heads = columns.iter().map(|column| column.head.len()).max();
    for line in (0..heads.unwrap_or_default()).rev() {
        let row: Vec<Cell> = before.iter().map(|column| column.head_line(line)).collect();
        text.push_str(&render_padded_cells(&row, &widths));
        text.push_str(&last.head_line(line).text());
        end_line(&mut text);
    }

    let rows = columns.iter().map(|column| column.cells.len()).max();
    for row in 0..rows.unwrap_or_default() {
        let cells: Vec<Cell> = before.iter().map(|column| column.cell(row)).collect();
        text.push_str(&render_padded_cells(&cells, &widths));
        text.push_str(&render_last_cell(&last.cell(row), start, width));
        end_line(&mut text);
    }
    text
}

/// Formats the start of a row: the indentation, and each cell padded to its column's width.
fn render_padded_cells(cells: &[Cell], widths: &[usize]) -> String {
    let mut text = " ".repeat(INDENT);
    for (cell, width) in cells.iter().zip(widths) {
        text.push_str(&cell.coloured());
        text.push_str(&" ".repeat(width.saturating_sub(cell.width()) + GAP));
    }
    text
}

/// Formats the last cell of a row, which begins `start` characters into the line. It wraps if it
/// does not fit into `width`.
fn render_last_cell(cell: &Cell, start: usize, width: usize) -> String {
    if start + cell.width() <= width {
        return cell.coloured();
    }

    let indented = " ".repeat(start) + &cell.text();
    let wrapped = terminal::wrap(&indented, start, Some(width));
    let style = cell.first_style();
    format!("{style}{}{style:#}", wrapped.trim())
}

/// Ends a line without trailing spaces, which would end up in copied text.
fn end_line(text: &mut String) {
    text.truncate(text.trim_end_matches(' ').len());
    text.push('\n');
}

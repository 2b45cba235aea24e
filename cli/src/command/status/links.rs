//! The corosync links that are not healthy. Each row of a matrix shows whom one node hears.

use proto::link_matrix::LinkMark;
use proto::v1::LinkMatrix;
use views::matrix::{self, LinkPicture};

use crate::command::grid::{self, Cell, GridColumn, INDENT};
use crate::terminal::{self, BAD, DOUBTFUL, PLAIN};

const LEGEND: &str = "  (+ connected, - not connected, < only receives, > only sends, ? unknown)";

/// Formats the matrix of each unhealthy corosync link if they fit into `width`, and lists their
/// problems.
pub(super) fn render(matrix: Option<&LinkMatrix>, width: usize) -> String {
    let links = matrix::unhealthy_links(matrix);
    let Some(first) = links.first() else {
        return String::new();
    };

    let names = first.labels().rows;
    let names = names.iter().map(|name| Cell::plain(terminal::escape(name)));
    let mut columns = vec![GridColumn::new("NODE", names)];
    columns.extend(links.iter().map(matrix_column));

    let mut text = "\n".to_owned();
    if grid::fits_unwrapped(&columns, width) {
        text += &grid::render(&columns, width);
        text += &terminal::wrap(LEGEND, INDENT, Some(width));
    }

    for link in &links {
        for (_, trouble) in link.problems() {
            let line = format!("  corosync link {}: {trouble}", link.link);
            text += &terminal::styled(PLAIN, &line, INDENT * 2, Some(width));
        }
    }
    text
}

/// Draws the connectivity matrix of one link as a table column, with one character for each pair of
/// nodes.
fn matrix_column(link: &LinkPicture<'_>) -> GridColumn {
    let labels = link.labels().columns;

    // The labels are written downwards.
    let mut head = vec![format!("LINK {}", link.link)];
    let height = labels.iter().map(String::len).max().unwrap_or_default();
    for from_end in (0..height).rev() {
        let letters = labels.iter().map(|label| label.chars().nth_back(from_end));
        head.push(letters.map(|letter| letter.unwrap_or(' ')).collect());
    }

    let mut cells = Vec::new();
    for from in 0..labels.len() {
        let mut cell = Cell::default();
        for to in 0..labels.len() {
            let (letter, style) = match link.mark(from, to) {
                LinkMark::Connected => ("+", PLAIN),
                LinkMark::Disconnected => ("-", BAD),
                LinkMark::OnlyReceives => ("<", BAD),
                LinkMark::OnlySends => (">", BAD),
                LinkMark::Unknown => ("?", DOUBTFUL),
                LinkMark::NotConfigured => (" ", PLAIN),
                LinkMark::SameNode => (".", PLAIN),
            };
            cell.push(letter, style);
        }
        cells.push(cell);
    }

    GridColumn { head, cells }
}

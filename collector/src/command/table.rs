//! Tables for the terminal, with columns sized to their content.

/// Formats the rows as a text table that fits the terminal's width.
pub(crate) fn table<const N: usize>(heads: [&str; N], rows: &[[String; N]]) -> String {
    let size = terminal_size::terminal_size_of(std::io::stdout());
    fit_to_width(
        heads,
        rows,
        size.map_or(usize::MAX, |(width, _)| width.0.into()),
    )
}

/// Formats the rows as columns, or as one paragraph each if the columns are too wide.
fn fit_to_width<const N: usize>(heads: [&str; N], rows: &[[String; N]], width: usize) -> String {
    let text = format_columns(heads, rows);
    if text.lines().all(|line| line.chars().count() <= width) {
        return text;
    }

    let margin = heads
        .iter()
        .map(|head| head.len())
        .max()
        .unwrap_or_default()
        + 2;
    let indent = " ".repeat(margin);
    let options = textwrap::Options::new(width)
        .subsequent_indent(&indent)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);

    let mut lines = Vec::new();
    for row in rows {
        for (head, cell) in heads.iter().zip(row) {
            lines.push(textwrap::fill(&format!("{head:margin$}{cell}"), &options));
        }
        lines.push(String::new());
    }
    lines.join("\n").trim_end().to_owned()
}

fn format_columns<const N: usize>(heads: [&str; N], rows: &[[String; N]]) -> String {
    let mut widths = heads.map(|head| head.chars().count());
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }

    let mut lines = vec![padded_line(heads, widths)];
    for row in rows {
        lines.push(padded_line(row.each_ref().map(String::as_str), widths));
    }
    lines.join("\n")
}

fn padded_line<const N: usize>(cells: [&str; N], widths: [usize; N]) -> String {
    let mut padded = Vec::new();
    for (cell, width) in cells.into_iter().zip(widths) {
        padded.push(format!("{cell:width$}"));
    }
    padded.join("  ").trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_cells_fit_80_columns() {
        let name = "n".repeat(63);
        let text = fit_to_width(["NODE", "STATE"], &[[name.clone(), "word ".repeat(40)]], 80);
        assert!(text.lines().all(|line| line.len() <= 80), "{text}");
        assert!(text.contains(&name));
    }

    #[test]
    fn columns_are_aligned() {
        let rows = [["pve-01".to_owned(), "x".to_owned()]];
        assert_eq!(table(["NODE", "STATE"], &rows), "NODE    STATE\npve-01  x");
    }
}

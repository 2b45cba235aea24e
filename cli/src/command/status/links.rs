//! The matrix of corosync's links. Each row shows one node's connections, one character per peer.

use anstyle::Style;
use facts::name_list::listed;
use proto::link_matrix::LinkMark;
use proto::v1::{LinkMatrix, LinkRows};

use crate::command::grid::{Cell, GridColumn};
use crate::terminal::{self, BAD, DOUBTFUL, PLAIN};

/// The most disconnected node pairs listed by name for one link. More are summarised.
const MAX_PAIRS: usize = 3;

fn letter(mark: LinkMark) -> &'static str {
    match mark {
        LinkMark::Connected => "+",
        LinkMark::Disconnected => "-",
        LinkMark::OnlyReceives => "<",
        LinkMark::OnlySends => ">",
        LinkMark::Unknown => "?",
        LinkMark::NotConfigured => " ",
        LinkMark::SameNode => ".",
    }
}

fn style(mark: LinkMark) -> Style {
    match mark {
        LinkMark::Connected | LinkMark::NotConfigured | LinkMark::SameNode => PLAIN,
        LinkMark::Disconnected | LinkMark::OnlyReceives | LinkMark::OnlySends => BAD,
        LinkMark::Unknown => DOUBTFUL,
    }
}

fn legend(mark: LinkMark) -> &'static str {
    match mark {
        LinkMark::Connected => "+ connected",
        LinkMark::Disconnected => "- not connected",
        LinkMark::OnlyReceives => "< only receives",
        LinkMark::OnlySends => "> only sends",
        LinkMark::Unknown => "? unknown",
        LinkMark::NotConfigured => "blank: no such link",
        LinkMark::SameNode => ". itself",
    }
}

pub(super) struct MatrixView<'a> {
    matrix: &'a LinkMatrix,
    labels: Labels,
}

/// The column headings.
struct Labels {
    /// The heading of each node's column: the end of the node's name, or a number.
    ends: Vec<String>,
    /// Whether the columns are numbered, so that the rows must show the numbers too.
    are_numbers: bool,
}

impl<'a> MatrixView<'a> {
    pub(super) fn new(matrix: &'a LinkMatrix) -> Self {
        Self {
            matrix,
            labels: Labels::new(matrix),
        }
    }

    pub(super) fn nodes(&self) -> &'a [String] {
        &self.matrix.nodes
    }

    /// Returns the label of a row: `pve-01`, or `1 alpha` if the columns are numbered.
    pub(super) fn row_name(&self, row: usize) -> String {
        let name = self
            .matrix
            .nodes
            .get(row)
            .map(|name| terminal::foreign(name));
        let name = name.unwrap_or_default();
        match self
            .labels
            .ends
            .get(row)
            .filter(|_| self.labels.are_numbers)
        {
            Some(number) => format!("{number:>2} {name}"),
            None => name,
        }
    }

    /// One column per link. If `is_wide`, spaces separate the characters.
    pub(super) fn columns(&self, is_wide: bool) -> Vec<GridColumn> {
        // A single node has no links.
        if self.matrix.nodes.len() < 2 {
            return Vec::new();
        }
        let gap = if is_wide { " " } else { "" };
        let column = |rows: &LinkRows| GridColumn {
            head: self.head(rows.link, gap),
            cells: (0..self.matrix.nodes.len())
                .map(|row| self.cell(rows, row, gap))
                .collect(),
        };
        self.matrix.links.iter().map(column).collect()
    }

    /// Returns an example that explains the column headings: `column 1 is pve-01`.
    pub(super) fn column_example(&self) -> String {
        let first = self.labels.ends.first().zip(self.matrix.nodes.first());
        first
            .map(|(label, node)| terminal::foreign(&format!("column {label} is {node}")))
            .unwrap_or_default()
    }

    /// Returns the legend entries for the symbols that occur in the matrix.
    pub(super) fn legend(&self) -> Vec<&'static str> {
        let count = self.matrix.nodes.len();
        if count < 2 {
            return Vec::new();
        }
        let mut marks: Vec<LinkMark> = Vec::new();
        for rows in &self.matrix.links {
            for from in 0..count {
                marks.extend((0..count).map(|to| rows.mark(from, to)));
            }
        }
        marks.sort_unstable();
        marks.dedup();
        marks.into_iter().map(legend).collect()
    }

    /// The state of each link, in sentences.
    pub(super) fn summary(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for rows in &self.matrix.links {
            let mut states = self.faults_of(rows);
            if states.is_empty() {
                states.push(self.state_without_fault(rows).to_owned());
            }
            lines.extend(
                states
                    .iter()
                    .map(|state| format!("corosync link {}: {state}", rows.link)),
            );
        }
        lines
    }

    fn state_without_fault(&self, rows: &LinkRows) -> &'static str {
        let nodes = || 0..self.matrix.nodes.len();
        let has = |mark| nodes().any(|from| nodes().any(|to| rows.mark(from, to) == mark));
        match (has(LinkMark::Connected), has(LinkMark::Unknown)) {
            (true, false) => "OK",
            (true, true) => "partly unknown",
            (false, _) => "unknown",
        }
    }

    fn faults_of(&self, rows: &LinkRows) -> Vec<String> {
        let nodes = &self.matrix.nodes;
        let mut faults = Vec::new();
        for (from, one) in nodes.iter().enumerate() {
            for (to, other) in nodes.iter().enumerate().skip(from + 1) {
                let fault = match (rows.mark(from, to), rows.mark(to, from)) {
                    (LinkMark::OnlySends, _) => {
                        format!("one-way, {one} receives nothing from {other}")
                    }
                    (LinkMark::OnlyReceives, _) => {
                        format!("one-way, {other} receives nothing from {one}")
                    }
                    (LinkMark::Disconnected, _) | (_, LinkMark::Disconnected) => {
                        format!("down between {one} and {other}")
                    }
                    _ => continue,
                };
                faults.push(([one, other], fault));
            }
        }
        let count = faults.len();
        if count <= MAX_PAIRS {
            return faults.into_iter().map(|(_, sentence)| sentence).collect();
        }
        let common = nodes
            .iter()
            .find(|node| faults.iter().all(|(pair, _)| pair.contains(node)));
        vec![match common {
            Some(node) => {
                let others = faults
                    .iter()
                    .flat_map(|(pair, _)| *pair)
                    .filter(|other| *other != node);
                format!("broken between {node} and {}", listed(others))
            }
            None => format!("broken between {count} pairs of nodes"),
        }]
    }

    /// Describes each row of the matrix in words, for a terminal that is too narrow to show it.
    pub(super) fn in_words(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for rows in &self.matrix.links {
            for from in 0..self.matrix.nodes.len() {
                lines.push(self.row_in_words(rows, from));
            }
        }
        lines
    }

    fn row_in_words(&self, rows: &LinkRows, from: usize) -> String {
        let count = self.matrix.nodes.len();
        let of = |wanted: LinkMark| -> Vec<&str> {
            let to = (0..count).filter(|to| rows.mark(from, *to) == wanted);
            let names = to.filter_map(|to| self.matrix.nodes.get(to));
            names.map(String::as_str).collect()
        };
        let (both, there) = (of(LinkMark::Connected), of(LinkMark::OnlyReceives));
        let mut line = format!(
            "  link {}: {} hears {} of {} nodes",
            rows.link,
            self.matrix.nodes.get(from).map_or("", String::as_str),
            both.len() + there.len(),
            count - 1 - of(LinkMark::NotConfigured).len(),
        );
        for (words, nodes) in [
            ("not connected to", of(LinkMark::Disconnected)),
            ("one-way, does not hear", of(LinkMark::OnlySends)),
            ("one-way, is not heard by", there),
            ("unknown", of(LinkMark::Unknown)),
        ] {
            if !nodes.is_empty() {
                line = format!("{line}; {words} {}", nodes.join(", "));
            }
        }
        terminal::foreign(&line)
    }

    fn head(&self, link: u32, gap: &str) -> Vec<String> {
        let height = self.labels.ends.iter().map(|end| end.chars().count()).max();
        let height = height.unwrap_or_default();
        let mut head = vec![format!("LINK {link}")];
        for line in 0..height {
            let letter = |end: &String| {
                let above = height - end.chars().count();
                let letter = line.checked_sub(above).and_then(|at| end.chars().nth(at));
                letter.unwrap_or(' ').to_string()
            };
            let letters: Vec<String> = self.labels.ends.iter().map(letter).collect();
            head.push(letters.join(gap));
        }
        head
    }

    fn cell(&self, rows: &LinkRows, row: usize, gap: &str) -> Cell {
        let mut cell = Cell::default();
        for to in 0..self.matrix.nodes.len() {
            if to > 0 {
                cell.push(gap, PLAIN);
            }
            let mark = rows.mark(row, to);
            cell.push(letter(mark), style(mark));
        }
        cell
    }
}

impl Labels {
    fn new(matrix: &LinkMatrix) -> Self {
        let nodes = &matrix.nodes;
        if let Some(ends) = matrix.column_labels().filter(|_| nodes.len() > 1) {
            return Self {
                ends: ends.into_iter().map(str::to_owned).collect(),
                are_numbers: false,
            };
        }
        Self {
            ends: (1..=nodes.len()).map(|number| number.to_string()).collect(),
            are_numbers: nodes.len() > 1,
        }
    }
}

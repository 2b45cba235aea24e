//! The connectivity matrix of one corosync link, as an image and in words.

use askama::Template;
use proto::link_matrix::LinkMark;
use proto::v1::{LinkMatrix, LinkRows};

use crate::parts::{self, Symbol};
use crate::text::{count, shorten_middle};

/// The maximum number of characters in a row label.
const MAX_NAME: usize = 16;
/// The maximum number of problems listed as text. The rest are only counted.
const MAX_LINES: usize = 8;

/// The connectivity of one corosync link between all pairs of nodes.
#[derive(Debug)]
pub struct LinkPicture<'a> {
    matrix: &'a LinkMatrix,
    pub link: u32,
    /// The cells, row by row.
    marks: Vec<LinkMark>,
}

/// The template's data. All marks of one colour form one path, so each cell costs only a few bytes.
#[derive(Template)]
#[template(path = "matrix.svg")]
struct MatrixDrawing {
    title: String,
    width: u32,
    height: u32,
    cell: u32,
    left: u32,
    rows: Vec<(u32, String)>,
    columns: Vec<(u32, String)>,
    paths: Vec<(&'static str, String)>,
    unknown: Vec<(u32, u32)>,
}

/// Returns the links on which some pair of nodes is known not to be connected.
pub fn unhealthy_links(matrix: Option<&LinkMatrix>) -> Vec<LinkPicture<'_>> {
    let Some(matrix) = matrix else {
        return Vec::new();
    };

    let links = matrix.links.iter();
    links
        .map(|rows| LinkPicture::new(matrix, rows))
        .filter(|picture| matches!(picture.symbol(), Symbol::Doubtful | Symbol::Bad))
        .collect()
}

impl<'a> LinkPicture<'a> {
    fn new(matrix: &'a LinkMatrix, rows: &LinkRows) -> Self {
        let count = matrix.nodes.len();
        let mark = |at: usize| rows.mark(at / count, at % count);
        Self {
            matrix,
            link: rows.link,
            marks: (0..count * count).map(mark).collect(),
        }
    }

    pub fn labels(&self) -> MatrixLabels {
        MatrixLabels::of(self.matrix)
    }

    pub fn mark(&self, from: usize, to: usize) -> LinkMark {
        let mark = self.marks.get(from * self.matrix.nodes.len() + to);
        mark.copied().unwrap_or(LinkMark::Unknown)
    }

    /// Each configured pair of nodes, once.
    fn pairs(&self) -> Vec<(usize, usize, LinkMark)> {
        let count = self.matrix.nodes.len();

        let mut pairs = Vec::new();
        for from in 0..count {
            for to in from + 1..count {
                let mark = self.mark(from, to);
                if mark != LinkMark::NotConfigured {
                    pairs.push((from, to, mark));
                }
            }
        }
        pairs
    }

    /// The overall state of the link.
    pub(crate) fn symbol(&self) -> Symbol {
        let (mut is_down, mut is_unknown, mut is_connected) = (false, false, false);
        for mark in &self.marks {
            is_connected |= *mark == LinkMark::Connected;
            is_down |= matches!(
                mark,
                LinkMark::Disconnected | LinkMark::OnlyReceives | LinkMark::OnlySends
            );
            is_unknown |= *mark == LinkMark::Unknown;
        }

        match (is_down, is_unknown) {
            (true, _) if !is_connected => Symbol::Bad,
            (true, _) => Symbol::Doubtful,
            (false, true) => Symbol::Unknown,
            (false, false) => Symbol::Good,
        }
    }

    /// Returns a summary such as `all 28 pairs connected` or `27 of 28 pairs connected`.
    pub(crate) fn summary(&self) -> String {
        let pairs = self.pairs();
        let all = pairs.len();
        let connected = pairs
            .iter()
            .filter(|(_, _, mark)| *mark == LinkMark::Connected);
        match connected.count() {
            1 if all == 1 => "connected".to_owned(),
            0 if all == 1 => "not connected".to_owned(),
            connected if connected == all => format!("all {} connected", count(all, "pair")),
            0 => format!("none of {} connected", count(all, "pair")),
            connected => format!("{connected} of {} connected", count(all, "pair")),
        }
    }

    /// One line per problem: first the nodes that reach nobody, then pairs. Nodes that do not
    /// report are left out, because the top of the page names them.
    pub fn problems(&self) -> Vec<(Symbol, String)> {
        let count = self.matrix.nodes.len();
        let cut_off = Vec::from_iter((0..count).filter(|node| self.reaches_nobody(*node)));
        let silent = Vec::from_iter((0..count).filter(|node| self.has_no_data(*node)));

        let mut lines = Vec::new();
        if !cut_off.is_empty() {
            let text = match cut_off.len() {
                nodes if nodes + silent.len() == count => "no node reaches another one".to_owned(),
                1 => format!("{} reaches nobody on this link", self.node_names(&cut_off)),
                _ => format!("{} reach nobody on this link", self.node_names(&cut_off)),
            };
            lines.push((Symbol::Bad, text));
        }

        let explained = [cut_off, silent].concat();
        for (from, to, mark) in self.pairs() {
            if !explained.contains(&from) && !explained.contains(&to) {
                lines.extend(pair_problem(self.node_name(from), self.node_name(to), mark));
            }
        }

        if lines.len() > MAX_LINES {
            let more = lines.len() - MAX_LINES;
            lines.truncate(MAX_LINES);
            lines.push((Symbol::Plain, format!("and {more} more")));
        }
        lines
    }

    /// The marks from `node` to each other node.
    fn marks_from(&self, node: usize) -> impl Iterator<Item = LinkMark> {
        let others = (0..self.matrix.nodes.len()).filter(move |other| *other != node);
        others.map(move |other| self.mark(node, other))
    }

    /// Whether the node is disconnected from every node for which the state is known.
    fn reaches_nobody(&self, node: usize) -> bool {
        self.marks_from(node)
            .any(|mark| mark == LinkMark::Disconnected)
            && self
                .marks_from(node)
                .all(|mark| matches!(mark, LinkMark::Disconnected | LinkMark::Unknown))
    }

    /// Whether the state of the link is unknown from this node to all others.
    fn has_no_data(&self, node: usize) -> bool {
        self.marks_from(node).all(|mark| mark == LinkMark::Unknown)
    }

    fn node_name(&self, node: usize) -> &str {
        self.matrix.nodes.get(node).map_or("", String::as_str)
    }

    fn node_names(&self, nodes: &[usize]) -> String {
        let names: Vec<&String> = nodes
            .iter()
            .filter_map(|node| self.matrix.nodes.get(*node))
            .collect();
        parts::abbreviate_names(&names)
    }

    pub(crate) fn svg(&self) -> parts::Html {
        let drawing = self.lay_out();
        askama::filters::Safe(drawing.render().unwrap_or_default())
    }

    /// Computes the size, the labels and the SVG paths of the matrix image.
    fn lay_out(&self) -> MatrixDrawing {
        let labels = self.labels();
        let nodes = u32::try_from(self.matrix.nodes.len()).unwrap_or(u32::MAX);
        let cell = match nodes {
            0..=12 => 20,
            13..=20 => 16,
            _ => SMALL,
        };

        let char_width = if cell > SMALL { 7 } else { 5 };
        let left = labels.longest_row_chars() * char_width + 8;
        // The centre of each row or column, measured from the edge of the cells.
        let centres: Vec<u32> = (0..nodes).map(|index| index * cell + cell / 2).collect();

        let mut paths = Paths::default();
        let mut unknown = Vec::new();
        for (from, &row_centre) in centres.iter().enumerate() {
            for (to, &column_centre) in centres.iter().enumerate() {
                let (x, y) = (left + column_centre, TOP + row_centre);
                match self.mark(from, to) {
                    LinkMark::Unknown => unknown.push((x - 5, y - 5)),
                    mark => paths.add_mark(mark, x, y, cell),
                }
            }
        }

        MatrixDrawing {
            title: format!("Corosync link {}: {}", self.link, self.summary()),
            width: left + nodes * cell,
            height: TOP + nodes * cell,
            cell,
            left,
            rows: centres.iter().copied().zip(labels.rows).collect(),
            columns: centres.iter().copied().zip(labels.columns).collect(),
            paths: paths.into_classed_paths(),
            unknown,
        }
    }
}

/// The cell size for large clusters, which also use a smaller font.
const SMALL: u32 = 11;
/// The height of the column labels.
const TOP: u32 = 18;

/// Describes the problem between two nodes, if there is one.
fn pair_problem(from: &str, to: &str, mark: LinkMark) -> Option<(Symbol, String)> {
    match mark {
        LinkMark::Disconnected => Some((Symbol::Bad, format!("{from} and {to} are not connected"))),
        LinkMark::OnlyReceives => Some((Symbol::Doubtful, describe_one_way(from, to))),
        LinkMark::OnlySends => Some((Symbol::Doubtful, describe_one_way(to, from))),
        LinkMark::Unknown => Some((Symbol::Unknown, format!("{from} to {to} is unknown"))),
        LinkMark::Connected | LinkMark::NotConfigured | LinkMark::SameNode => None,
    }
}

fn describe_one_way(from: &str, to: &str) -> String {
    format!("{from} hears {to}, but not the other way round")
}

#[derive(Default)]
struct Paths {
    connected: String,
    disconnected: String,
    /// The SVG path of the half-filled discs that mark one-way connections.
    half: String,
    ring: String,
    same: String,
}

impl Paths {
    /// Appends the shape for `mark`, centred at `x` and `y` in a cell of `cell` pixels, to its SVG
    /// path.
    fn add_mark(&mut self, mark: LinkMark, x: u32, y: u32, cell: u32) {
        let r = cell / 5;
        let d = 2 * r;

        match mark {
            LinkMark::Connected => self.connected.push_str(&format!("M{x} {y}h0")),
            LinkMark::Disconnected => {
                self.disconnected += &format!("M{} {}l{d} {d}m0-{d}l-{d} {d}", x - r, y - r);
            }
            LinkMark::OnlyReceives | LinkMark::OnlySends => {
                let sweep = u32::from(mark == LinkMark::OnlyReceives);
                self.half += &format!("M{x} {}a{r} {r} 0 0 {sweep} 0 {d}z", y - r);
                self.ring += &format!("M{} {y}a{r} {r} 0 1 0 {d} 0a{r} {r} 0 1 0 -{d} 0", x - r);
            }
            LinkMark::SameNode => self.same.push_str(&format!("M{} {y}h{r}", x - r / 2)),
            LinkMark::Unknown | LinkMark::NotConfigured => {}
        }
    }

    /// Returns each SVG path that is not empty, with its CSS class.
    fn into_classed_paths(self) -> Vec<(&'static str, String)> {
        let all = [
            ("connected", self.connected),
            ("disconnected", self.disconnected),
            ("half", self.half),
            ("ring", self.ring),
            ("same", self.same),
        ];
        all.into_iter()
            .filter(|(_, path)| !path.is_empty())
            .collect()
    }
}

/// The row and column labels.
#[derive(Debug)]
pub struct MatrixLabels {
    pub rows: Vec<String>,
    pub columns: Vec<String>,
}

impl MatrixLabels {
    /// Labels each column with the end of the node's name if that is short, or else with a number.
    fn of(matrix: &LinkMatrix) -> Self {
        let nodes = &matrix.nodes;
        if let Some(ends) = matrix.column_labels() {
            return Self {
                rows: nodes
                    .iter()
                    .map(|name| shorten_middle(name, MAX_NAME))
                    .collect(),
                columns: ends.into_iter().map(str::to_owned).collect(),
            };
        }

        let mut rows = Vec::new();
        let mut columns = Vec::new();
        for (index, name) in nodes.iter().enumerate() {
            let number = index + 1;
            let short_name = shorten_middle(name, MAX_NAME);
            // U+2007 is a space as wide as a digit.
            rows.push(format!("{number:\u{2007}>2} {short_name}"));
            columns.push(number.to_string());
        }
        Self { rows, columns }
    }

    fn longest_row_chars(&self) -> u32 {
        let longest = self.rows.iter().map(|name| name.chars().count()).max();
        u32::try_from(longest.unwrap_or_default()).unwrap_or_default()
    }
}

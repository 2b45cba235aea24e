//! Who has whom connected over one corosync link, as a picture and in words.

use askama::Template;
use proto::v1::{LinkMatrix, LinkWays, Way};

use crate::parts::{self, Symbol};
use crate::text::{count, cut};

/// Longer ends of names do not stand above a column; nodes are counted then.
const MAX_LABEL: usize = 3;
/// Letters of a name beside its row.
const MAX_NAME: usize = 16;
/// Lines of what is not well; more are counted.
const MAX_LINES: usize = 8;

/// What the row's node says of the column's, held against what that says of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mark {
    Connected,
    Disconnected,
    OnlyThere,
    OnlyBack,
    Unknown,
    NotConfigured,
    Same,
}

impl Mark {
    fn of(there: Way, back: Way) -> Self {
        match (there, back) {
            (Way::Self_, _) => Self::Same,
            (Way::NotConfigured, _) => Self::NotConfigured,
            (Way::Connected, Way::Disconnected) => Self::OnlyThere,
            (Way::Disconnected, Way::Connected) => Self::OnlyBack,
            (Way::Connected, _) => Self::Connected,
            (Way::Disconnected, _) => Self::Disconnected,
            (Way::Unspecified, _) => Self::Unknown,
        }
    }
}

/// One link between all nodes.
#[derive(Debug)]
pub(crate) struct LinkPicture<'a> {
    nodes: &'a [String],
    pub(crate) link: u32,
    /// Row by row.
    marks: Vec<Mark>,
}

/// What the template draws: lines of one colour are one path, so that a thousand cells are a few bytes each.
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

pub(crate) fn of_links(matrix: Option<&LinkMatrix>) -> Vec<LinkPicture<'_>> {
    let Some(matrix) = matrix.filter(|matrix| matrix.nodes.len() > 1) else {
        return Vec::new();
    };
    let picture = |ways| LinkPicture::new(&matrix.nodes, ways);
    matrix.links.iter().map(picture).collect()
}

impl<'a> LinkPicture<'a> {
    fn new(nodes: &'a [String], ways: &LinkWays) -> Self {
        let count = nodes.len();
        let way = |from: usize, to: usize| {
            let way = ways.ways.get(from * count + to).copied();
            // Also a word of a newer collector.
            way.and_then(|way| Way::try_from(way).ok())
                .unwrap_or_default()
        };
        let mark = |at: usize| {
            let (from, to) = (at / count, at % count);
            Mark::of(way(from, to), way(to, from))
        };
        Self {
            nodes,
            link: ways.link,
            marks: (0..count * count).map(mark).collect(),
        }
    }

    fn mark(&self, from: usize, to: usize) -> Mark {
        let mark = self.marks.get(from * self.nodes.len() + to);
        mark.copied().unwrap_or(Mark::Unknown)
    }

    /// Each pair once.
    fn pairs(&self) -> impl Iterator<Item = (usize, usize, Mark)> {
        let count = self.nodes.len();
        let pairs = (0..count).flat_map(move |from| (from + 1..count).map(move |to| (from, to)));
        let pairs = pairs.map(|(from, to)| (from, to, self.mark(from, to)));
        pairs.filter(|(_, _, mark)| *mark != Mark::NotConfigured)
    }

    /// How all of it is.
    pub(crate) fn symbol(&self) -> Symbol {
        let (mut is_down, mut is_unknown, mut is_any) = (false, false, false);
        for mark in &self.marks {
            is_any |= *mark == Mark::Connected;
            is_down |= matches!(mark, Mark::Disconnected | Mark::OnlyThere | Mark::OnlyBack);
            is_unknown |= *mark == Mark::Unknown;
        }
        match (is_down, is_unknown) {
            (true, _) if !is_any => Symbol::Bad,
            (true, _) => Symbol::Doubtful,
            (false, true) => Symbol::Unknown,
            (false, false) => Symbol::Good,
        }
    }

    /// `all 28 pairs connected`, `27 of 28 pairs connected`
    pub(crate) fn summary(&self) -> String {
        let all = self.pairs().count();
        let connected = self.pairs().filter(|(_, _, mark)| *mark == Mark::Connected);
        match connected.count() {
            1 if all == 1 => "connected".to_owned(),
            connected if connected == all => format!("all {} connected", count(all, "pair")),
            0 => format!("none of {} connected", count(all, "pair")),
            connected => format!("{connected} of {} connected", count(all, "pair")),
        }
    }

    /// What is not well, a line each: first nodes that reach nobody, then pairs.
    pub(crate) fn troubles(&self) -> Vec<(Symbol, String)> {
        let count = self.nodes.len();
        let marks_of = |node: usize| {
            let others = (0..count).filter(move |other| *other != node);
            others.map(move |other| self.mark(node, other))
        };
        let reaches_nobody = |node: &usize| {
            marks_of(*node).any(|mark| mark == Mark::Disconnected)
                && marks_of(*node).all(|mark| matches!(mark, Mark::Disconnected | Mark::Unknown))
        };
        let is_silent = |node: &usize| marks_of(*node).all(|mark| mark == Mark::Unknown);
        let cut_off: Vec<usize> = (0..count).filter(reaches_nobody).collect();
        let silent: Vec<usize> = (0..count).filter(is_silent).collect();
        let mut lines = Vec::new();
        if !cut_off.is_empty() && cut_off.len() + silent.len() == count {
            lines.push((Symbol::Bad, "no node reaches another one".to_owned()));
        } else if !cut_off.is_empty() {
            let verb = if cut_off.len() == 1 {
                "reaches"
            } else {
                "reach"
            };
            lines.push((
                Symbol::Bad,
                format!("{} {verb} nobody", self.names(&cut_off)),
            ));
        }
        if !silent.is_empty() {
            let verb = if silent.len() == 1 { "does" } else { "do" };
            let names = self.names(&silent);
            lines.push((Symbol::Unknown, format!("{names} {verb} not report")));
        }
        let is_told = |node: &usize| cut_off.contains(node) || silent.contains(node);
        let name = |node: usize| self.nodes.get(node).map_or("", String::as_str);
        let rest = self
            .pairs()
            .filter(|(from, to, _)| !is_told(from) && !is_told(to));
        lines.extend(rest.filter_map(|(from, to, mark)| {
            let (from, to) = (name(from), name(to));
            match mark {
                Mark::Disconnected => {
                    Some((Symbol::Bad, format!("{from} and {to} are not connected")))
                }
                Mark::OnlyThere => Some((Symbol::Doubtful, one_way(from, to))),
                Mark::OnlyBack => Some((Symbol::Doubtful, one_way(to, from))),
                Mark::Unknown => Some((Symbol::Unknown, format!("{from} to {to} is unknown"))),
                Mark::Connected | Mark::NotConfigured | Mark::Same => None,
            }
        }));
        if lines.len() > MAX_LINES {
            let more = lines.len() - MAX_LINES;
            lines.truncate(MAX_LINES);
            lines.push((Symbol::Plain, format!("and {more} more")));
        }
        lines
    }

    fn names(&self, nodes: &[usize]) -> String {
        let names: Vec<&String> = nodes
            .iter()
            .filter_map(|node| self.nodes.get(*node))
            .collect();
        parts::names(&names)
    }

    pub(crate) fn svg(&self) -> parts::Html {
        let drawing = self.drawing();
        askama::filters::Safe(drawing.render().unwrap_or_default())
    }

    fn drawing(&self) -> MatrixDrawing {
        let labels = MatrixLabels::of(self.nodes);
        let nodes = u32::try_from(self.nodes.len()).unwrap_or(u32::MAX);
        let cell = match nodes {
            0..=12 => 20,
            13..=20 => 16,
            _ => SMALL,
        };
        let longest = labels.rows.iter().map(|name| name.chars().count()).max();
        let longest = u32::try_from(longest.unwrap_or_default()).unwrap_or_default();
        let left = longest * if cell > SMALL { 7 } else { 5 } + 8;
        let middle = |index: u32| index * cell + cell / 2;
        let mut paths = Paths::default();
        let mut unknown = Vec::new();
        let places = (0..nodes).flat_map(|row| (0..nodes).map(move |column| (row, column)));
        for ((row, column), mark) in places.zip(&self.marks) {
            let (x, y) = (left + middle(column), TOP + middle(row));
            match mark {
                Mark::Unknown => unknown.push((x - 5, y - 5)),
                mark => paths.add(*mark, x, y, cell),
            }
        }
        MatrixDrawing {
            title: format!("Corosync link {}: {}", self.link, self.summary()),
            width: left + nodes * cell,
            height: TOP + nodes * cell,
            cell,
            left,
            rows: (0..nodes).map(middle).zip(labels.rows).collect(),
            columns: (0..nodes).map(middle).zip(labels.columns).collect(),
            paths: paths.all(),
            unknown,
        }
    }
}

/// A cell of a large cluster, with small letters.
const SMALL: u32 = 11;
/// Room for the names of the columns.
const TOP: u32 = 18;

fn one_way(from: &str, to: &str) -> String {
    format!("{from} hears {to}, but not the other way round")
}

#[derive(Default)]
struct Paths {
    connected: String,
    disconnected: String,
    /// The full half of a disc, on the side that works.
    half: String,
    ring: String,
    same: String,
}

impl Paths {
    fn add(&mut self, mark: Mark, x: u32, y: u32, cell: u32) {
        let r = cell / 5;
        let half = |sweep: u32| format!("M{x} {}a{r} {r} 0 0 {sweep} 0 {}z", y - r, 2 * r);
        let ring = format!(
            "M{} {y}a{r} {r} 0 1 0 {} 0a{r} {r} 0 1 0 -{} 0",
            x - r,
            2 * r,
            2 * r
        );
        match mark {
            Mark::Connected => self.connected.push_str(&format!("M{x} {y}h0")),
            Mark::Disconnected => self.disconnected.push_str(&format!(
                "M{} {}l{d} {d}m0-{d}l-{d} {d}",
                x - r,
                y - r,
                d = 2 * r
            )),
            Mark::OnlyThere | Mark::OnlyBack => {
                self.half
                    .push_str(&half(u32::from(mark == Mark::OnlyThere)));
                self.ring.push_str(&ring);
            }
            Mark::Same => self.same.push_str(&format!("M{} {y}h{r}", x - r / 2)),
            Mark::Unknown | Mark::NotConfigured => {}
        }
    }

    fn all(self) -> Vec<(&'static str, String)> {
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

/// What stands beside the rows and above the columns.
struct MatrixLabels {
    rows: Vec<String>,
    columns: Vec<String>,
}

impl MatrixLabels {
    /// The end of each name where that is short, else its number.
    fn of(nodes: &[String]) -> Self {
        let ends = ends(nodes);
        let is_label = |end: &&str| (1..=MAX_LABEL).contains(&end.len()) && end.is_ascii();
        if ends.iter().all(is_label) {
            return Self {
                rows: nodes.iter().map(|name| cut(name, MAX_NAME)).collect(),
                columns: ends.into_iter().map(str::to_owned).collect(),
            };
        }
        let numbered = nodes.iter().zip(1..);
        Self {
            // A blank as wide as a digit.
            rows: numbered
                .map(|(name, number)| format!("{number:\u{2007}>2} {}", cut(name, MAX_NAME)))
                .collect(),
            columns: (1..=nodes.len()).map(|number| number.to_string()).collect(),
        }
    }
}

/// The names without what all begin with.
pub(crate) fn ends(nodes: &[String]) -> Vec<&str> {
    let first = nodes.first().map_or("", String::as_str);
    let alike = |name: &String| {
        let pairs = first.bytes().zip(name.bytes());
        pairs.take_while(|(one, other)| one == other).count()
    };
    let common = nodes.iter().map(alike).min().unwrap_or_default();
    nodes
        .iter()
        .map(|name| name.get(common..).unwrap_or(name))
        .collect()
}

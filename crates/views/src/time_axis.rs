//! A timeline of events on all nodes, starting at the first event.

use std::collections::BTreeMap;

use askama::Template;
use askama::filters::Safe;
use proto::v1::HistoryEntry;

use crate::parts::{Html, Symbol};
use crate::text;

const WIDTH: f64 = 1120.0;
const ROW: u32 = 22;
/// The height of the axis labels.
const TOP: u32 = 36;
/// The width of one character in a row label.
const LETTER: u32 = 7;
const MAX_NAME: usize = 20;
/// The ticks, as milliseconds since the first event and a label.
const TICKS: &[(u32, &str)] = &[
    (0, "0"),
    (10, "10 ms"),
    (100, "100 ms"),
    (1_000, "1 s"),
    (10_000, "10 s"),
    (60_000, "1 min"),
    (600_000, "10 min"),
    (3_600_000, "1 h"),
];

/// An event and its time since the first event.
#[derive(Debug)]
pub(crate) struct AxisMoment<'a> {
    pub(crate) entry: &'a HistoryEntry,
    pub(crate) since_ms: u32,
}

#[derive(Template)]
#[template(path = "time_axis.svg")]
struct TimeAxis {
    height: u32,
    left: u32,
    ticks: Vec<(f64, &'static str)>,
    rows: Vec<AxisRow>,
}

struct AxisRow {
    name: String,
    y: u32,
    dots: Vec<AxisDot>,
}

struct AxisDot {
    x: f64,
    symbol: Symbol,
    words: String,
}

/// Sorts the entries chronologically, by the nodes' clocks.
pub(crate) fn moments<'a>(entries: impl Iterator<Item = &'a HistoryEntry>) -> Vec<AxisMoment<'a>> {
    let at = |entry: &HistoryEntry| entry.at_unix_ms.unwrap_or(entry.stored_unix_ms);
    let mut entries: Vec<&HistoryEntry> = entries.collect();
    entries.sort_by_key(|entry| at(entry));
    let first = entries.first().map_or(0, |entry| at(entry));
    let moment = |entry| AxisMoment {
        entry,
        since_ms: u32::try_from(at(entry) - first).unwrap_or(u32::MAX),
    };
    entries.into_iter().map(moment).collect()
}

/// Draws a row for each node with events, and a last row for the collector.
pub(crate) fn draw(moments: &[AxisMoment<'_>]) -> Html {
    let mut rows: BTreeMap<(bool, String), Vec<&AxisMoment<'_>>> = BTreeMap::new();
    for moment in moments {
        let row = match moment.entry.node() {
            "" => (true, "Quorate".to_owned()),
            node => (false, text::cut(node, MAX_NAME)),
        };
        rows.entry(row).or_default().push(moment);
    }
    let longest = rows.keys().map(|(_, name)| name.chars().count()).max();
    let left = u32::try_from(longest.unwrap_or_default()).unwrap_or_default() * LETTER + 20;
    let last_ms = moments.iter().map(|moment| moment.since_ms).max();
    let scale = Scale::new(left, last_ms.unwrap_or_default());
    let row = |(((_, name), moments), y): (((bool, String), Vec<&AxisMoment<'_>>), u32)| AxisRow {
        name,
        y,
        dots: moments.into_iter().map(|it| scale.dot(it)).collect(),
    };
    let tops = (0..).map(|row: u32| row * ROW + TOP);
    let rows: Vec<AxisRow> = rows.into_iter().zip(tops).map(row).collect();
    let axis = TimeAxis {
        height: rows.last().map_or(TOP, |row| row.y) + ROW / 2,
        left,
        ticks: scale.ticks(),
        rows,
    };
    Safe(axis.render().unwrap_or_default())
}

/// A logarithmic scale. The first milliseconds show what failed first, so they get as much room as
/// the following minutes.
struct Scale {
    left: f64,
    last_ms: u32,
}

impl Scale {
    /// Creates a scale that ends at `last_ms`, but spans at least one second.
    fn new(left: u32, last_ms: u32) -> Self {
        Self {
            left: f64::from(left),
            last_ms: last_ms.max(1_000),
        }
    }

    fn place(&self, since_ms: u32) -> f64 {
        let power_of_ten = |ms: u32| f64::from(ms.saturating_add(1)).log10();
        let part = power_of_ten(since_ms) / power_of_ten(self.last_ms);
        (self.left + part * (WIDTH - self.left - 30.0)).round()
    }

    fn dot(&self, moment: &AxisMoment<'_>) -> AxisDot {
        let entry = moment.entry;
        AxisDot {
            x: self.place(moment.since_ms),
            symbol: match entry.incident {
                Some(_) => Symbol::of_severity(entry.severity()),
                None => Symbol::Plain,
            },
            words: format!("{}: {}", delta(moment.since_ms), entry.sentence),
        }
    }

    fn ticks(&self) -> Vec<(f64, &'static str)> {
        let shown = TICKS.iter().take_while(|(ms, _)| *ms <= self.last_ms);
        shown.map(|(ms, words)| (self.place(*ms), *words)).collect()
    }
}

/// Formats a time offset, such as `+40 ms` or `+1.2 s`.
pub(crate) fn delta(ms: u32) -> String {
    match ms {
        0..1_000 => format!("+{ms} ms"),
        1_000..60_000 => format!("+{}.{} s", ms / 1_000, ms % 1_000 / 100),
        _ => format!("+{}", text::age(u64::from(ms))),
    }
}

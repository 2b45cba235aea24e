//! The section that several pages share: plots of a period, and the settings that changed in it.

mod concern;
mod plot;

use std::ops::Range;

use askama::Template;
use facts::name::list::listed;
use proto::v1::{GetTrendsResponse, TrendMarkKind};

use crate::html::parts;
use crate::html::region::{PageContext, Region};
use crate::html::time_axis::{Bar, TimeAxis};
use crate::text;
use plot::{METRICS, Plot};

pub use concern::narrow_to_problem;

/// The most changes listed. The newest are shown.
const MAX_CHANGES: usize = 20;
/// The fewest steps in a plot.
const MIN_STEPS: u32 = 4;
/// Each kind of mark with its name, which is also part of its CSS class.
const MARKS: [(TrendMarkKind, &str); 3] = [
    (TrendMarkKind::Backup, "backup"),
    (TrendMarkKind::Problem, "problem"),
    (TrendMarkKind::Maintenance, "maintenance"),
];

/// A period up to the present that a reader can choose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TrendRange {
    hours: i64,
    /// Its value in a URL.
    pub(crate) word: &'static str,
    pub(crate) label: &'static str,
}

impl TrendRange {
    const DAY: Self = Self::new(24, "24h", "24 hours");
    pub(crate) const ALL: [Self; 4] = [
        Self::new(3, "3h", "3 hours"),
        Self::DAY,
        Self::new(7 * 24, "7d", "7 days"),
        Self::new(30 * 24, "30d", "30 days"),
    ];

    const fn new(hours: i64, word: &'static str, label: &'static str) -> Self {
        Self { hours, word, label }
    }

    /// Parses the value in a URL. Anything unknown is a day.
    pub fn from_word(word: &str) -> Self {
        let mut all = Self::ALL.into_iter();
        all.find(|range| range.word == word).unwrap_or(Self::DAY)
    }

    pub fn length_ms(self) -> i64 {
        self.hours * 3_600_000
    }
}

/// Renders the section. If the reader can choose the period, `choice` has the page's URL and the
/// chosen one. Otherwise `trends` is a selection, and the section does not name what is missing.
pub fn region(
    context: PageContext<'_>,
    trends: &GetTrendsResponse,
    choice: Option<(&str, TrendRange)>,
) -> Region {
    let steps = shown_steps(trends);
    let axis = TimeAxis {
        from_unix_ms: step_start_ms(trends, steps.start),
        to_unix_ms: step_start_ms(trends, steps.end),
    };
    let mut section = Section {
        context,
        trends,
        choice,
        plots: Vec::new(),
        steps,
        step_length: text::age(u64::from(trends.step_length_s) * 1_000),
        axis,
        marks: mark_bars(trends, axis),
        notes: Vec::new(),
    };

    let (mut zero, mut unknown) = (Vec::new(), Vec::new());
    for metric in &METRICS {
        match Plot::new(trends, metric) {
            // The measurements may exist in the part that cannot be read.
            None if trends.error.is_some() || choice.is_none() => {}
            None => unknown.push(metric.title.to_lowercase()),
            Some(plot) if plot.lines.is_empty() => zero.push(metric.title.to_lowercase()),
            Some(plot) => section.plots.push(plot),
        }
    }
    section.notes = omission_notes(trends, &zero, &unknown);
    Region::new("trends", &section)
}

#[derive(Template)]
#[template(path = "trends.html")]
struct Section<'a> {
    context: PageContext<'a>,
    trends: &'a GetTrendsResponse,
    choice: Option<(&'a str, TrendRange)>,
    plots: Vec<Plot>,
    steps: Range<u32>,
    step_length: String,
    axis: TimeAxis,
    marks: Vec<(&'static str, Vec<Bar>)>,
    notes: Vec<String>,
}

impl Section<'_> {
    fn is_empty(&self) -> bool {
        self.trends.error().is_empty()
            && self.plots.is_empty()
            && self.notes.is_empty()
            && self.trends.changes.is_empty()
    }
}

/// Returns the time steps to plot. They start at the first measurement, so that a young
/// installation fills its plots.
fn shown_steps(trends: &GetTrendsResponse) -> Range<u32> {
    let firsts = trends
        .series
        .iter()
        .filter_map(|series| series.steps.first());
    let first = firsts.min().copied().unwrap_or_default();
    first.min(trends.steps.saturating_sub(MIN_STEPS))..trends.steps
}

pub(crate) fn step_start_ms(trends: &GetTrendsResponse, step: u32) -> i64 {
    trends.from_unix_ms + i64::from(step) * i64::from(trends.step_length_s) * 1_000
}

/// Returns the start and end of each mark of one kind, oldest first.
pub(crate) fn mark_periods(
    trends: &GetTrendsResponse,
    kind: TrendMarkKind,
) -> impl Iterator<Item = (i64, i64)> {
    let marks = trends.marks.iter().filter(move |mark| mark.kind() == kind);
    marks.map(|mark| (mark.from_unix_ms, mark.to_unix_ms))
}

/// Returns the name and the bars of each kind of mark that occurs.
fn mark_bars(trends: &GetTrendsResponse, axis: TimeAxis) -> Vec<(&'static str, Vec<Bar>)> {
    let mut marks =
        Vec::from(MARKS.map(|(kind, name)| (name, axis.bars(mark_periods(trends, kind)))));
    let changes = trends
        .changes
        .iter()
        .map(|change| (change.at_unix_ms, change.at_unix_ms));
    marks.push(("change", axis.bars(changes)));

    marks.retain(|(_, bars)| !bars.is_empty());
    marks
}

/// Describes what the plots leave out.
fn omission_notes(trends: &GetTrendsResponse, zero: &[String], unknown: &[String]) -> Vec<String> {
    let mut notes = Vec::new();
    if !zero.is_empty() {
        notes.push(format!("No {}.", zero.join(", no ")));
    }
    if unknown.len() == METRICS.len() {
        notes.push("No measurements. Plots begin about a minute after a node reports.".to_owned());
    } else if !unknown.is_empty() {
        notes.push(format!("No measurements: {}.", unknown.join(", ")));
    }

    if shown_steps(trends).start > 0 {
        notes.push("The empty start of this period is left out.".to_owned());
    }
    if !trends.truncated_nodes.is_empty() {
        let nodes = listed(&trends.truncated_nodes);
        notes.push(format!("Incomplete, because a limit was reached: {nodes}."));
    }
    if trends.marks_cut_unix_ms.is_some() {
        notes.push("Only the newest problems and maintenance are marked.".to_owned());
    }
    notes
}

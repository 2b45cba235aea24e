//! The history section that several pages share: plots of a period, what went on in it, and the
//! settings that changed.

mod plot;

use askama::Template;
use proto::v1::{GetTrendsResponse, SettingChange, TrendMark, TrendMarkKind};

use crate::parts;
use crate::region::{PageContext, Region};
use crate::text;
use plot::{METRICS, Plot};

/// The most changes listed, and the most marks of each kind. The newest are shown.
const MAX_CHANGES: usize = 50;
const MAX_MARKS: usize = 20;
/// Each kind of mark with its name, which is also part of its CSS class.
const MARKS: [(TrendMarkKind, &str); 3] = [
    (TrendMarkKind::Backup, "backup"),
    (TrendMarkKind::Incident, "incident"),
    (TrendMarkKind::Maintenance, "maintenance"),
];

/// A period up to the present that a reader can choose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TrendRange {
    hours: i64,
    /// Its value in a URL.
    word: &'static str,
    label: &'static str,
}

impl TrendRange {
    const DAY: Self = Self::new(24, "24h", "24 hours");
    const ALL: [Self; 4] = [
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
        all.find(|it| it.word == word).unwrap_or(Self::DAY)
    }

    pub fn length_ms(self) -> i64 {
        self.hours * 3_600_000
    }
}

/// Renders the section. If the reader can choose the period, `choice` has the page's URL and the
/// chosen one.
pub fn region(
    context: PageContext<'_>,
    trends: &GetTrendsResponse,
    choice: Option<(&str, TrendRange)>,
) -> Region {
    let mut section = Section {
        context,
        choices: choice.map(choices).unwrap_or_default(),
        error: trends.error(),
        plots: Vec::new(),
        width: plot::width(trends),
        marks: Vec::new(),
        times: times(trends),
        notes: Vec::new(),
        periods: periods(context, trends),
        changes: trends.changes.iter().rev().take(MAX_CHANGES).collect(),
        older_changes: trends.changes.len().saturating_sub(MAX_CHANGES),
    };
    let (mut zero, mut unknown) = (Vec::new(), Vec::new());
    for metric in &METRICS {
        match Plot::new(trends, metric) {
            // The measurements may exist in the part that cannot be read.
            None if trends.error.is_some() => {}
            None => unknown.push(metric.title.to_lowercase()),
            Some(plot) if plot.lines.is_empty() => zero.push(metric.title.to_lowercase()),
            Some(plot) => section.plots.push(plot),
        }
    }
    let truncated = trends.truncated_nodes.clone();
    if !zero.is_empty() {
        section.notes.push(format!("No {}.", zero.join(", no ")));
    }
    for (what, names) in [
        ("No measurements", unknown),
        ("Incomplete, because a limit was reached", truncated),
    ] {
        if !names.is_empty() {
            section.notes.push(format!("{what}: {}.", names.join(", ")));
        }
    }
    let bands = MARKS.map(|(kind, name)| (name, plot::bands(trends, kind)));
    section.marks.extend(bands);
    section.marks.push(("change", plot::change_lines(trends)));
    section.marks.retain(|(_, path)| !path.is_empty());
    Region::new("trends", &section)
}

#[derive(Template)]
#[template(path = "trends.html")]
struct Section<'a> {
    context: PageContext<'a>,
    choices: Vec<Choice>,
    error: &'a str,
    plots: Vec<Plot>,
    width: i64,
    /// The name and the SVG path of each kind of mark that occurs.
    marks: Vec<(&'static str, String)>,
    times: Times,
    notes: Vec<String>,
    periods: Vec<Period<'a>>,
    changes: Vec<&'a SettingChange>,
    older_changes: usize,
}

struct Choice {
    label: &'static str,
    address: String,
    is_chosen: bool,
}

/// The time axis.
struct Times {
    from_unix_ms: i64,
    middle_unix_ms: i64,
    to_unix_ms: i64,
    step: String,
}

/// A mark in words.
struct Period<'a> {
    from_unix_ms: i64,
    lasted: String,
    kind: &'static str,
    label: &'a str,
    /// The incident's page. Empty for other marks.
    address: String,
}

fn choices((page, chosen): (&str, TrendRange)) -> Vec<Choice> {
    let choice = |range: TrendRange| Choice {
        label: range.label,
        address: crate::links::with_range(page, range.word),
        is_chosen: range == chosen,
    };
    TrendRange::ALL.map(choice).into()
}

fn times(trends: &GetTrendsResponse) -> Times {
    let step_ms = u64::from(trends.step_length_s) * 1_000;
    let length_ms = i64::from(trends.steps) * i64::from(trends.step_length_s) * 1_000;
    Times {
        from_unix_ms: trends.from_unix_ms,
        middle_unix_ms: trends.from_unix_ms + length_ms / 2,
        to_unix_ms: trends.from_unix_ms + length_ms,
        step: text::age(step_ms),
    }
}

/// Lists the marks, newest first. Many backups do not push out an incident.
fn periods<'a>(context: PageContext<'_>, trends: &'a GetTrendsResponse) -> Vec<Period<'a>> {
    let mut periods = Vec::new();
    for (kind, name) in MARKS {
        let period = |mark: &'a TrendMark| Period {
            from_unix_ms: mark.from_unix_ms,
            lasted: text::age(mark.to_unix_ms.abs_diff(mark.from_unix_ms)),
            kind: name,
            label: &mark.label,
            address: mark
                .incident
                .map(|number| context.links.incident(number))
                .unwrap_or_default(),
        };
        let marks = trends.marks.iter().rev().filter(|it| it.kind() == kind);
        periods.extend(marks.take(MAX_MARKS).map(period));
    }
    periods.sort_by_key(|it| std::cmp::Reverse(it.from_unix_ms));
    periods
}

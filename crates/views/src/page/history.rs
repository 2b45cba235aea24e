//! The History page: problems, maintenance and changes on one time axis, and in one list.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use askama::Template;
use facts::name::list::listed;
use jiff::Timestamp;
use proto::v1::{
    ClusterStatus, GetTrendsResponse, Problem, SettingChange, TrendMark, TrendMarkKind,
};

use crate::html::parts::{self, Symbol};
use crate::html::region::{Content, Layout, Page, PageContext, Region, Tab};
use crate::html::time_axis::{Bar, DAY_MS, TimeAxis};
use crate::layout::causes;
use crate::page::trends::{TrendRange, mark_periods, step_start_ms};
use crate::text;

const MAX_CHANGES: usize = 200;
/// The most guests that a row names.
const MAX_GUESTS: usize = 5;
/// The axis moves in these steps, so that an idle page is rarely sent again.
const AXIS_STEP_MS: i64 = 60_000;

#[derive(Debug, Template)]
#[template(path = "history.html", blocks = ["timeline", "entries"])]
pub struct HistoryPage<'a> {
    pub context: PageContext<'a>,
    /// The cluster's status, including its closed problems.
    pub status: &'a ClusterStatus,
    /// The trends of all nodes in `range`.
    pub trends: &'a GetTrendsResponse,
    pub range: TrendRange,
}

struct Row<'a> {
    at: Timestamp,
    starts_day: bool,
    entry: Entry<'a>,
}

enum Entry<'a> {
    Problem(&'a Problem),
    Maintenance(&'a TrendMark),
    Change(&'a SettingChange),
}

struct Lane {
    name: &'static str,
    marks: Vec<Mark>,
}

struct Mark {
    bar: Bar,
    class: &'static str,
    title: String,
    problem: Option<u64>,
}

impl Lane {
    fn new(name: &'static str) -> Self {
        Self {
            name,
            marks: Vec::new(),
        }
    }

    fn add_bars(&mut self, bars: impl IntoIterator<Item = Bar>, class: &'static str, title: &str) {
        self.marks.extend(bars.into_iter().map(|bar| Mark {
            bar,
            class,
            title: title.to_owned(),
            problem: None,
        }));
    }
}

impl Page for HistoryPage<'_> {
    fn content(&self) -> Content {
        Content {
            title: "History".to_owned(),
            layout: Layout::Full(Some(Tab::History)),
            regions: vec![
                Region::new("timeline", &self.as_timeline()),
                Region::new("entries", &self.as_entries()),
            ],
            forms: &[],
        }
    }
}

impl HistoryPage<'_> {
    fn axis(&self) -> TimeAxis {
        let to_unix_ms = (self.context.now.as_millisecond() / AXIS_STEP_MS + 1) * AXIS_STEP_MS;
        TimeAxis {
            from_unix_ms: to_unix_ms - self.range.length_ms(),
            to_unix_ms,
        }
    }

    /// Returns the problems that were open in the range, the worst last. Advice is nothing that
    /// happened, and a maintenance has its own entry.
    fn problems(&self) -> Vec<&Problem> {
        let from_unix_ms = self.axis().from_unix_ms;
        let mut problems = Vec::new();
        for problem in &self.status.problems {
            let is_recent = problem.closed_unix_ms.is_none_or(|at| at >= from_unix_ms);
            if is_recent && !causes::is_weak_point(problem) && !causes::is_maintenance(problem) {
                problems.push(problem);
            }
        }
        problems.sort_by_key(|problem| causes::severity_rank(problem.severity()));
        problems
    }

    fn maintenance_marks(&self) -> impl Iterator<Item = &TrendMark> {
        let marks = self.trends.marks.iter();
        marks.filter(|mark| mark.kind() == TrendMarkKind::Maintenance)
    }

    fn newest_changes(&self) -> impl Iterator<Item = &SettingChange> {
        self.trends.changes.iter().rev().take(MAX_CHANGES)
    }

    fn headline(&self) -> String {
        let (problems, range) = (self.problems(), self.range.label);
        if problems.is_empty() {
            return format!("No problem recorded in the last {range}");
        }

        let count = text::count(problems.len(), "problem");
        let open = problems
            .iter()
            .filter(|problem| problem.closed_unix_ms.is_none());
        match open.count() {
            0 => format!("{count} in the last {range}, none open"),
            open => format!("{count} in the last {range}, {open} still open"),
        }
    }

    /// Builds the rows of the timeline: problems, maintenance, changes and backups.
    fn lanes(&self) -> [Lane; 4] {
        let axis = self.axis();

        let mut maintenance = Lane::new("Maintenance");
        for mark in self.maintenance_marks() {
            let bar = axis.bar(mark.from_unix_ms, mark.to_unix_ms);
            maintenance.add_bars(bar, "is-maintenance", &mark.label);
        }

        let mut changes = Lane::new("Changes");
        for change in self.newest_changes() {
            let nodes = listed(&change.nodes);
            let title = format!("{nodes} {} {}", change.subject, change.setting);
            let bar = axis.bar(change.at_unix_ms, change.at_unix_ms);
            changes.add_bars(bar, "is-change", &title);
        }

        let mut backups = Lane::new("Backups");
        let bars = axis.bars(mark_periods(self.trends, TrendMarkKind::Backup));
        backups.add_bars(bars, "is-backup", "backup");

        [self.problem_lane(axis), maintenance, changes, backups]
    }

    /// Builds the timeline's row of problems. Only periods with measurements are drawn as free of
    /// problems.
    fn problem_lane(&self, axis: TimeAxis) -> Lane {
        let trends = self.trends;
        let measured = BTreeSet::from_iter(trends.series.iter().flat_map(|series| &series.steps));
        let mut watched = Vec::new();
        for &step in measured {
            watched.push((step_start_ms(trends, step), step_start_ms(trends, step + 1)));
        }

        let mut lane = Lane::new("Problems");
        lane.add_bars(axis.bars(watched.into_iter()), "is-watched", "no problem");

        for problem in self.problems() {
            for period in &problem.periods {
                let to_unix_ms = period.closed_unix_ms.unwrap_or(axis.to_unix_ms);
                let Some(bar) = axis.bar(period.opened_unix_ms, to_unix_ms) else {
                    continue;
                };
                lane.marks.push(Mark {
                    bar,
                    class: Symbol::of_severity(problem.severity()).name(),
                    title: problem.headline.clone(),
                    problem: Some(problem.number),
                });
            }
        }
        lane
    }

    /// Lists the problems, maintenance and changes, newest first.
    fn rows(&self) -> Vec<Row<'_>> {
        let mut entries = Vec::new();
        for problem in self.problems() {
            entries.push((problem.since_unix_ms(), Entry::Problem(problem)));
        }
        for mark in self.maintenance_marks() {
            entries.push((mark.from_unix_ms, Entry::Maintenance(mark)));
        }
        for change in self.newest_changes() {
            entries.push((change.at_unix_ms, Entry::Change(change)));
        }
        entries.sort_by_key(|(unix_ms, _)| Reverse(*unix_ms));

        let (mut rows, mut last_day) = (Vec::new(), None);
        for (unix_ms, entry) in entries {
            let day = unix_ms / DAY_MS;
            rows.push(Row {
                at: Timestamp::from_millisecond(unix_ms).unwrap_or_default(),
                starts_day: last_day.replace(day) != Some(day),
                entry,
            });
        }
        rows
    }
}

/// Sums up a problem's state: `Problem 7 · resolved: switch sw-b is back · came back once`.
fn problem_remarks(problem: &Problem) -> String {
    let mut remarks = vec![format!("Problem {}", problem.number)];
    match (problem.closed_unix_ms, &problem.recovery) {
        (Some(_), Some(recovery)) => remarks.push(format!("resolved: {recovery}")),
        (Some(_), None) => remarks.push("ended".to_owned()),
        (None, Some(_)) => remarks.push("no longer seen".to_owned()),
        (None, None) if !problem.is_found => remarks.push("unconfirmed".to_owned()),
        (None, None) => {}
    }
    match problem.recurrences {
        0 => {}
        1 => remarks.push("came back once".to_owned()),
        many => remarks.push(format!("came back {many} times")),
    }
    if problem.mute.is_some() {
        remarks.push("muted".to_owned());
    }
    remarks.join(" · ")
}

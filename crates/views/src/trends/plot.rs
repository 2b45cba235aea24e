//! The geometry of one plot. It is stretched to any size, so all its text is HTML around it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write as _;

use proto::v1::trend_series::Origin;
use proto::v1::{GetTrendsResponse, Metric, TrendMarkKind, TrendSeries};

/// The width of a step, and the height of the area for values. The lanes of marks are below it.
const STEP: i64 = 4;
const HEIGHT: u64 = 100;
/// The most lines in a plot. More cannot be told apart.
const MAX_LINES: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Unit {
    Count,
    Microseconds,
    Permille,
    Kbps,
}

impl Unit {
    fn format(self, value: u64) -> String {
        let (divisor, unit) = match (self, value) {
            (Self::Count, _) => return value.to_string(),
            (Self::Microseconds, _) => (1e3, "ms"),
            (Self::Permille, _) => (10.0, "%"),
            (Self::Kbps, 0..1_000) => (1.0, "kbit/s"),
            (Self::Kbps, 1_000..1_000_000) => (1e3, "Mbit/s"),
            (Self::Kbps, _) => (1e6, "Gbit/s"),
        };
        let number = value as f64 / divisor;
        let precision = if number < 1.0 { 100.0 } else { 10.0 };
        format!("{} {unit}", (number * precision).round() / precision)
    }
}

pub(super) struct MetricRow {
    metric: Metric,
    pub(super) title: &'static str,
    unit: Unit,
}

const fn row(metric: Metric, title: &'static str, unit: Unit) -> MetricRow {
    MetricRow {
        metric,
        title,
        unit,
    }
}

/// The plots, in display order.
pub(super) const METRICS: [MetricRow; 8] = [
    row(Metric::LatencyUs, "Corosync latency", Unit::Microseconds),
    row(Metric::LossPermille, "Packet loss", Unit::Permille),
    row(Metric::Retransmits, "Retransmits", Unit::Count),
    row(Metric::LinkDrops, "Corosync link drops", Unit::Count),
    row(Metric::PortErrors, "Port errors", Unit::Count),
    row(Metric::PortFlaps, "Port flaps", Unit::Count),
    row(Metric::ReceivedKbps, "Traffic received", Unit::Kbps),
    row(Metric::SentKbps, "Traffic sent", Unit::Kbps),
];

pub(super) struct Plot {
    pub(super) title: &'static str,
    /// The value at the upper edge. The lower one is zero.
    pub(super) top: String,
    /// The highest lines. Lines that are always zero are left out.
    pub(super) lines: Vec<Line>,
    /// The number of further lines that are not always zero.
    pub(super) more: usize,
}

pub(super) struct Line {
    pub(super) label: String,
    pub(super) summary: String,
    pub(super) path: String,
}

/// The series that share a line: a corosync link of all nodes, or a single port.
#[derive(Default)]
struct Group<'a> {
    points: BTreeMap<u32, u64>,
    /// Each node's peak, or its sum for a count.
    nodes: BTreeMap<&'a str, u64>,
}

impl<'a> Group<'a> {
    fn add(&mut self, series: &'a TrendSeries, unit: Unit) {
        let combine = |known: &mut u64, value: u32| match unit {
            Unit::Count => *known += u64::from(value),
            _ => *known = u64::from(value).max(*known),
        };
        let of_node = self.nodes.entry(&series.node).or_default();
        for (step, value) in series.steps.iter().zip(&series.values) {
            combine(self.points.entry(*step).or_default(), *value);
            combine(of_node, *value);
        }
    }

    fn peak(&self) -> u64 {
        self.points.values().copied().max().unwrap_or_default()
    }

    fn summary(&self, unit: Unit) -> String {
        let worst = self.nodes.iter().max_by_key(|(_, value)| **value);
        let worst = worst.filter(|_| self.nodes.len() > 1).map(|it| *it.0);
        let total: u64 = self.points.values().sum();
        match (unit, worst) {
            (Unit::Count, None) => format!("{total} in total"),
            (Unit::Count, Some(node)) => format!("{total} in total, most on {node}"),
            (_, None) => format!("up to {}", unit.format(self.peak())),
            (_, Some(node)) => format!("up to {} on {node}", unit.format(self.peak())),
        }
    }

    /// Draws a level for each step, and leaves a gap where a step was not measured.
    fn path(&self, top: u64) -> String {
        let level = |(step, value): (&u32, &u64)| {
            // Round up, so that a small value is not drawn as zero.
            let y = HEIGHT.saturating_sub((value * HEIGHT).div_ceil(top));
            (i64::from(*step) * STEP, y)
        };
        let levels = Vec::from_iter(self.points.iter().map(level));
        let (mut path, mut end) = (String::new(), None);
        for run in levels.chunk_by(|one, next| (one.0 + STEP, one.1) == *next) {
            let Some((&(x, y), last)) = run.first().zip(run.last()) else {
                continue;
            };
            let to = last.0 + STEP;
            // Writing to a String cannot fail.
            let _ = match end.replace(to) == Some(x) {
                true => write!(path, "V{y}H{to}"),
                false => write!(path, "M{x} {y}H{to}"),
            };
        }
        path
    }
}

impl Plot {
    /// Returns `None` if the metric was never measured.
    pub(super) fn new(trends: &GetTrendsResponse, row: &MetricRow) -> Option<Self> {
        let first = &trends.series.first()?.node;
        let is_one_node = trends.series.iter().all(|it| it.node == *first);
        let mut groups: BTreeMap<String, Group<'_>> = BTreeMap::new();
        for series in trends.series.iter().filter(|it| it.metric() == row.metric) {
            let label = match &series.origin {
                Some(Origin::Link(link)) => format!("link {link}"),
                Some(Origin::Port(port)) if is_one_node => port.clone(),
                Some(Origin::Port(port)) => format!("{} {port}", series.node),
                None => "corosync".to_owned(),
            };
            groups.entry(label).or_default().add(series, row.unit);
        }
        let top = round_up(groups.values().map(Group::peak).max()?);
        let mut shown = Vec::from_iter(groups.iter().filter(|it| it.1.peak() > 0));
        shown.sort_by_cached_key(|(_, group)| Reverse(group.peak()));
        let more = shown.len().saturating_sub(MAX_LINES);
        shown.truncate(MAX_LINES);
        // In the order of their names, lines keep their colours when another one leads.
        shown.sort_by_key(|it| it.0);
        let line = |(label, group): (&String, &Group<'_>)| Line {
            label: label.clone(),
            summary: group.summary(row.unit),
            path: group.path(top),
        };
        Some(Self {
            title: row.title,
            top: row.unit.format(top),
            lines: shown.into_iter().map(line).collect(),
            more,
        })
    }
}

/// Rounds up to 1, 2 or 5 times a power of ten.
fn round_up(value: u64) -> u64 {
    let power = 10_u64.pow(value.max(1).ilog10());
    let mut round = [1, 2, 5].into_iter().map(|factor: u64| factor * power);
    round.find(|it| *it >= value).unwrap_or(10 * power)
}

pub(super) fn width(trends: &GetTrendsResponse) -> i64 {
    i64::from(trends.steps) * STEP
}

fn x_of(trends: &GetTrendsResponse, unix_ms: i64) -> i64 {
    let step_ms = i64::from(trends.step_length_s.max(1)) * 1_000;
    let since_ms = unix_ms.saturating_sub(trends.from_unix_ms);
    (since_ms.saturating_mul(STEP) / step_ms).clamp(0, width(trends))
}

/// Draws the marks of one kind. Backups lie behind the values, and the others have a lane each.
pub(super) fn bands(trends: &GetTrendsResponse, kind: TrendMarkKind) -> String {
    let (top, bottom) = match kind {
        TrendMarkKind::Backup | TrendMarkKind::Unspecified => (0, HEIGHT),
        TrendMarkKind::Incident => (HEIGHT + 4, HEIGHT + 9),
        TrendMarkKind::Maintenance => (HEIGHT + 11, HEIGHT + 16),
    };
    // A shorter mark would be invisible.
    let shortest = (width(trends) / 200).max(1);
    let mut spans: Vec<(i64, i64)> = Vec::new();
    for mark in trends.marks.iter().filter(|it| it.kind() == kind) {
        let from = x_of(trends, mark.from_unix_ms).min(width(trends) - shortest);
        let to = x_of(trends, mark.to_unix_ms).max(from + shortest);
        match spans.last_mut() {
            Some((_, end)) if from <= *end => *end = to.max(*end),
            _ => spans.push((from, to)),
        }
    }
    let band = |(from, to): (i64, i64)| format!("M{from} {top}H{to}V{bottom}H{from}Z");
    spans.into_iter().map(band).collect()
}

/// Draws a vertical line at each change of a setting.
pub(super) fn change_lines(trends: &GetTrendsResponse) -> String {
    let mut places = Vec::from_iter(trends.changes.iter().map(|it| x_of(trends, it.at_unix_ms)));
    places.dedup();
    places.iter().map(|x| format!("M{x} 0V{HEIGHT}")).collect()
}

#[cfg(test)]
mod tests {
    use proto::v1::TrendMark;

    use super::*;

    fn trends(metric: Metric, all: &[(&str, &[(u32, u32)])]) -> GetTrendsResponse {
        let mut trends = GetTrendsResponse {
            step_length_s: 300,
            steps: 24,
            ..GetTrendsResponse::default()
        };
        for (node, points) in all {
            trends.series.push(TrendSeries {
                metric: metric.into(),
                node: (*node).to_owned(),
                origin: Some(Origin::Link(0)),
                steps: points.iter().map(|it| it.0).collect(),
                values: points.iter().map(|it| it.1).collect(),
            });
        }
        trends
    }

    #[test]
    fn line_follows_the_worst_node_and_has_gaps() {
        let one = [(0, 200), (1, 200), (2, 200), (5, 200)];
        let trends = trends(Metric::LatencyUs, &[("a", &one), ("b", &[(2, 4_200)])]);
        let plot = Plot::new(&trends, &METRICS[0]).unwrap();
        assert_eq!(plot.top, "5 ms");
        assert_eq!(plot.lines[0].path, "M0 96H8V16H12M20 96H24");
        assert_eq!(plot.lines[0].summary, "up to 4.2 ms on b");
        assert!(Plot::new(&trends, &METRICS[1]).is_none());
    }

    #[test]
    fn counts_add_up_and_zero_has_no_line() {
        let plot = |count: u32| {
            let trends = trends(
                Metric::Retransmits,
                &[("a", &[(0, count)]), ("b", &[(0, 2 * count)])],
            );
            Plot::new(&trends, &METRICS[2]).unwrap()
        };
        assert_eq!(plot(1).lines[0].summary, "3 in total, most on b");
        assert!(plot(0).lines.is_empty());
    }

    #[test]
    fn overlapping_marks_join_and_stay_inside() {
        let mut trends = trends(Metric::LatencyUs, &[]);
        for (from_minute, to_minute) in [(-60, 10), (5, 15), (60, 60), (115, 500)] {
            trends.marks.push(TrendMark {
                kind: TrendMarkKind::Backup.into(),
                from_unix_ms: from_minute * 60_000,
                to_unix_ms: to_minute * 60_000,
                ..TrendMark::default()
            });
        }
        assert_eq!(
            bands(&trends, TrendMarkKind::Backup),
            "M0 0H12V100H0ZM48 0H49V100H48ZM92 0H96V100H92Z"
        );
    }
}

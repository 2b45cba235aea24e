//! The geometry of one plot. A line's coordinates are its steps and its values in the plot's unit,
//! so `plots.js` needs no second copy of the data.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write as _;

use proto::v1::trend_series::Origin;
use proto::v1::{GetTrendsResponse, Metric, TrendSeries};

/// The most intervals on the value axis.
const MAX_LEVELS: u64 = 5;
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
    /// Returns the divisor and the name of the unit that suits this value.
    fn scale(self, value: u64) -> (f64, &'static str) {
        match (self, value) {
            (Self::Count, _) => (1.0, ""),
            (Self::Microseconds, _) => (1e3, "ms"),
            (Self::Permille, _) => (10.0, "%"),
            (Self::Kbps, 0..1_000) => (1.0, "kbit/s"),
            (Self::Kbps, 1_000..1_000_000) => (1e3, "Mbit/s"),
            (Self::Kbps, _) => (1e6, "Gbit/s"),
        }
    }

    /// Merges two values: counts are summed, and other values keep their maximum.
    fn combine(self, known: u64, value: u32) -> u64 {
        match self {
            Self::Count => known + u64::from(value),
            _ => known.max(u64::from(value)),
        }
    }

    fn format(self, value: u64) -> String {
        let (divisor, unit) = self.scale(value);
        format!("{} {unit}", scaled(value, divisor))
    }
}

/// Divides a value, and rounds its fraction to three significant digits. Only zero becomes zero.
fn scaled(value: u64, divisor: f64) -> f64 {
    let dropped_digits = value.max(1).ilog10().saturating_sub(2);
    let precision = (10_u64.pow(dropped_digits) as f64).min(divisor);
    (value as f64 / precision).round() * precision / divisor
}

pub(super) struct MetricRow {
    metric: Metric,
    pub(super) title: &'static str,
    unit: Unit,
}

const fn metric_row(metric: Metric, title: &'static str, unit: Unit) -> MetricRow {
    MetricRow {
        metric,
        title,
        unit,
    }
}

/// The plots, in display order.
pub(super) const METRICS: [MetricRow; 8] = [
    metric_row(Metric::LatencyUs, "Corosync latency", Unit::Microseconds),
    metric_row(Metric::LossPermille, "Packet loss", Unit::Permille),
    metric_row(Metric::Retransmits, "Retransmits", Unit::Count),
    metric_row(Metric::LinkDrops, "Corosync link drops", Unit::Count),
    metric_row(Metric::PortErrors, "Port errors", Unit::Count),
    metric_row(Metric::PortFlaps, "Port flaps", Unit::Count),
    metric_row(Metric::ReceivedKbps, "Traffic received", Unit::Kbps),
    metric_row(Metric::SentKbps, "Traffic sent", Unit::Kbps),
];

pub(super) struct Plot {
    pub(super) title: &'static str,
    /// The value at the upper edge. The lower one is zero.
    pub(super) top: f64,
    pub(super) unit: &'static str,
    /// The labels of the value axis, each with its distance from the top in percent.
    pub(super) levels: Vec<(f32, String)>,
    /// The highest lines. Lines that are always zero are left out.
    pub(super) lines: Vec<Line>,
    /// The number of further lines that are not always zero.
    pub(super) more: usize,
}

pub(super) struct Line {
    pub(super) label: String,
    pub(super) summary: String,
    pub(super) path: String,
    /// The outline of the area below the line.
    pub(super) area: String,
}

/// The series that share a line: a corosync link of all nodes, or a single port.
#[derive(Default)]
struct Group<'a> {
    points: BTreeMap<u32, u64>,
    /// Each node's peak, or its sum for a count.
    nodes: BTreeMap<&'a str, u64>,
}

impl<'a> Group<'a> {
    /// Merges a node's series into the group.
    fn add_series(&mut self, series: &'a TrendSeries, unit: Unit) {
        let of_node = self.nodes.entry(&series.node).or_default();
        for (step, value) in series.steps.iter().zip(&series.values) {
            let point = self.points.entry(*step).or_default();
            *point = unit.combine(*point, *value);
            *of_node = unit.combine(*of_node, *value);
        }
    }

    fn peak(&self) -> u64 {
        self.points.values().copied().max().unwrap_or_default()
    }

    /// Describes the group's total or peak, and names the node with the highest value.
    fn legend_text(&self, unit: Unit) -> String {
        let mut nodes = Vec::from_iter(&self.nodes);
        nodes.sort_by_key(|(_, value)| Reverse(**value));
        let worst = match nodes.as_slice() {
            [(node, highest), (_, second), ..] if highest > second => Some(node),
            _ => None,
        };

        let total: u64 = self.points.values().sum();
        match (unit, worst) {
            (Unit::Count, None) => format!("{total} in total"),
            (Unit::Count, Some(node)) => format!("{total} in total, most on {node}"),
            (_, None) => format!("up to {}", unit.format(self.peak())),
            (_, Some(node)) => format!("up to {} on {node}", unit.format(self.peak())),
        }
    }

    /// Draws the line, with a gap where a step was not measured.
    fn draw_line(&self, label: &str, unit: Unit, divisor: f64) -> Line {
        let mut points: Vec<(u32, f64)> = Vec::new();
        for (step, value) in &self.points {
            points.push((*step, scaled(*value, divisor)));
        }

        let (mut path, mut area) = (String::new(), String::new());
        for run in points.chunk_by(|(step, _), (next, _)| *step + 1 == *next) {
            // Half a step at each end makes a single measurement visible.
            let mut piece = String::new();
            for (step, value) in run {
                if piece.is_empty() {
                    let _ = write!(piece, "M{step} {value}m-.5 0h.5");
                } else {
                    let _ = write!(piece, "L{step} {value}");
                }
            }
            let _ = write!(path, "{piece}h.5");
            let _ = write!(area, "{piece}h.5V0h-{}Z", run.len());
        }

        Line {
            label: label.to_owned(),
            summary: self.legend_text(unit),
            path,
            area,
        }
    }
}

impl Plot {
    /// Builds the plot of one metric, with its axis and its highest lines. Returns `None` if the
    /// metric was never measured.
    pub(super) fn new(trends: &GetTrendsResponse, row: &MetricRow) -> Option<Self> {
        let groups = group_series(trends, row);
        let peak = groups.values().map(Group::peak).max()?;
        let (divisor, unit) = row.unit.scale(peak);

        let interval = round_up_1_2_5(peak / MAX_LEVELS + 1);
        let intervals = peak / interval + 1;
        let mut levels = Vec::new();
        for level in 0..=intervals {
            let y = (100 * (intervals - level)) as f32 / intervals as f32;
            levels.push((y, format!("{} {unit}", scaled(level * interval, divisor))));
        }

        let mut shown = Vec::from_iter(groups.iter().filter(|(_, group)| group.peak() > 0));
        shown.sort_by_cached_key(|(_, group)| Reverse(group.peak()));
        let more = shown.len().saturating_sub(MAX_LINES);
        shown.truncate(MAX_LINES);
        // In the order of their names, lines keep their colours when another one leads.
        shown.sort_by_key(|(label, _)| *label);

        Some(Self {
            title: row.title,
            top: scaled(intervals * interval, divisor),
            unit,
            levels,
            lines: shown
                .iter()
                .map(|(label, group)| group.draw_line(label, row.unit, divisor))
                .collect(),
            more,
        })
    }
}

/// Groups the series of one metric by the label of their line.
fn group_series<'a>(trends: &'a GetTrendsResponse, row: &MetricRow) -> BTreeMap<String, Group<'a>> {
    let Some(first) = trends.series.first() else {
        return BTreeMap::new();
    };
    let is_one_node = trends.series.iter().all(|series| series.node == first.node);

    let mut groups: BTreeMap<String, Group<'a>> = BTreeMap::new();
    for series in &trends.series {
        if series.metric() != row.metric {
            continue;
        }

        let label = match &series.origin {
            Some(Origin::Link(link)) => format!("link {link}"),
            Some(Origin::Port(port)) if is_one_node => port.clone(),
            Some(Origin::Port(port)) => format!("{} {port}", series.node),
            None => "corosync".to_owned(),
        };
        groups
            .entry(label)
            .or_default()
            .add_series(series, row.unit);
    }
    groups
}

/// Rounds up to 1, 2 or 5 times a power of ten.
fn round_up_1_2_5(value: u64) -> u64 {
    let power = 10_u64.pow(value.max(1).ilog10());
    let mut round = [1, 2, 5].into_iter().map(|factor: u64| factor * power);
    round
        .find(|rounded| *rounded >= value)
        .unwrap_or(10 * power)
}

#[cfg(test)]
mod tests {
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
        assert_eq!((plot.top, plot.unit), (5.0, "ms"));
        assert_eq!(plot.levels[1], (80.0, "1 ms".to_owned()));
        assert_eq!(
            plot.lines[0].path,
            "M0 0.2m-.5 0h.5L1 0.2L2 4.2h.5M5 0.2m-.5 0h.5h.5"
        );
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
    fn rounding_keeps_counts_and_small_values() {
        assert_eq!(scaled(12_345, 1.0).to_string(), "12345");
        assert_eq!(scaled(12_345, 1e3).to_string(), "12.3");
        assert_eq!(scaled(2, 1e6).to_string(), "0.000002");
    }
}

//! Builds the answer about a cluster's trends, and marks problems, maintenance and backups in it.

use std::time::Duration;

use alerts::problem::{MAX_CLOSED, Problems};
use facts::name::NodeName;
use facts::name::identity::short_name;
use health::trend::{Metric, Origin, Series, SettingChange, Trends, Window, minutes, unix_ms};
use judge::finding::Severity;
use judge::maintenance::record::{Maintenance, Maintenances};
use proto::v1;
use proto::v1::TrendMarkKind;

use crate::cluster::keeper::handle::Keeper;
use crate::cluster::keeper::view::ClusterView;
use crate::store::trends::TrendRecorder;

/// How long to wait for the store. It is short because a live page waits for the answer.
const STORE_TIMEOUT: Duration = Duration::from_secs(1);
/// Equal changes of several nodes within this time are listed as one.
const SAME_CHANGE_MS: i64 = 120_000;

pub(super) async fn trends_response(
    recorder: &TrendRecorder,
    keeper: &Keeper,
    node: Option<&NodeName>,
    request: &v1::GetTrendsRequest,
) -> v1::GetTrendsResponse {
    let (view, now_ms) = (keeper.view(), keeper.now().unix_ms);
    let to = minutes(request.to_unix_ms.unwrap_or(now_ms));
    let window = Window::new(minutes(request.from_unix_ms), to, minutes(now_ms));
    let (mut trends, error) = recorder.read(&view.cluster, &window, STORE_TIMEOUT).await;
    if let Some(node) = node {
        trends.nodes.retain(|name, _| name == node);
    }

    let marks = problem_and_maintenance_marks(&view, node, now_ms);
    let cut = problems_kept_since_ms(&view.problems).max(
        view.maintenances
            .as_deref()
            .and_then(maintenances_kept_since_ms),
    );
    v1::GetTrendsResponse {
        error,
        marks_cut_unix_ms: cut.filter(|cut| *cut > request.from_unix_ms),
        ..trends_message(&trends, &window, marks)
    }
}

fn trends_message(
    trends: &Trends,
    window: &Window,
    mut marks: Vec<v1::TrendMark>,
) -> v1::GetTrendsResponse {
    let (from_ms, to_ms) = (unix_ms(window.period.start), unix_ms(window.period.end));
    let mut response = v1::GetTrendsResponse {
        from_unix_ms: from_ms,
        step_length_s: window.step * 60,
        steps: window.steps(),
        changes: merged_setting_changes(trends),
        ..v1::GetTrendsResponse::default()
    };

    for (name, node) in &trends.nodes {
        response.series.extend(
            node.series
                .iter()
                .map(|own| series_message(name, own, window)),
        );
        for (from, to) in &node.backups {
            marks.push(trend_mark(
                TrendMarkKind::Backup,
                *from,
                *to,
                name.to_string(),
            ));
        }
        if node.is_truncated {
            response.truncated_nodes.push(name.to_string());
        }
    }

    marks.retain(|mark| mark.from_unix_ms < to_ms && mark.to_unix_ms >= from_ms);
    marks.sort_by_key(|mark| mark.from_unix_ms);
    response.marks = marks;
    response
}

fn series_message(node: &NodeName, series: &Series, window: &Window) -> v1::TrendSeries {
    let metric = match series.metric {
        Metric::LatencyUs => v1::Metric::LatencyUs,
        Metric::LossPermille => v1::Metric::LossPermille,
        Metric::LinkDrops => v1::Metric::LinkDrops,
        Metric::Retransmits => v1::Metric::Retransmits,
        Metric::PortErrors => v1::Metric::PortErrors,
        Metric::PortFlaps => v1::Metric::PortFlaps,
        Metric::ReceivedKbps => v1::Metric::ReceivedKbps,
        Metric::SentKbps => v1::Metric::SentKbps,
    };
    let origin = match &series.origin {
        Origin::Node => None,
        Origin::Link(link) => Some(v1::trend_series::Origin::Link(u32::from(*link))),
        Origin::Port(port) => Some(v1::trend_series::Origin::Port(port.to_string())),
    };
    let index = |start: &u32| start.saturating_sub(window.period.start) / window.step;
    v1::TrendSeries {
        metric: metric.into(),
        node: node.to_string(),
        origin,
        steps: series.points.keys().map(index).collect(),
        values: series.points.values().copied().collect(),
    }
}

/// Lists the setting changes in time order. The same change on several nodes within two minutes
/// becomes one entry.
fn merged_setting_changes(trends: &Trends) -> Vec<v1::SettingChange> {
    let mut all: Vec<(&SettingChange, &NodeName)> = Vec::new();
    for (name, node) in &trends.nodes {
        all.extend(node.changes.iter().map(|change| (change, name)));
    }
    all.sort();

    let mut listed: Vec<v1::SettingChange> = Vec::new();
    for (change, name) in all {
        let (node, setting) = (name.to_string(), change.setting.to_string());
        let same = listed
            .iter_mut()
            .rev()
            .take_while(|earlier| change.at_unix_ms - earlier.at_unix_ms <= SAME_CHANGE_MS)
            .find(|earlier| is_same_change(earlier, change) && !earlier.nodes.contains(&node));
        match same {
            Some(same) => {
                same.nodes.push(node);
                same.nodes.sort();
            }
            None => listed.push(v1::SettingChange {
                at_unix_ms: change.at_unix_ms,
                nodes: vec![node],
                subject: change.subject.clone(),
                setting,
                before: change.before.clone(),
                after: change.after.clone(),
            }),
        }
    }
    listed
}

fn is_same_change(listed: &v1::SettingChange, change: &SettingChange) -> bool {
    let setting = change.setting.to_string();
    listed.subject == change.subject
        && listed.setting == setting
        && listed.before == change.before
        && listed.after == change.after
}

/// Marks the faults that concern the node, and all maintenance, which affects every node.
fn problem_and_maintenance_marks(
    view: &ClusterView,
    node: Option<&NodeName>,
    now_ms: i64,
) -> Vec<v1::TrendMark> {
    let mut marks = Vec::new();
    for problem in view.problems.all() {
        let is_concerned = problem.records.iter().any(|fault| {
            let nodes = &fault.details.nodes;
            node.is_none_or(|node| nodes.is_empty() || nodes.contains(node))
        });
        if !is_concerned
            || problem.is_weak_point()
            || problem.lead.details.severity == Severity::Info
        {
            continue;
        }

        let headline = problem.line_of(problem.cause).news(&[]).to_string();
        for (from_ms, to_ms) in problem.periods() {
            let to_ms = to_ms.unwrap_or(now_ms);
            marks.push(v1::TrendMark {
                problem: Some(problem.number),
                ..trend_mark(TrendMarkKind::Problem, from_ms, to_ms, headline.clone())
            });
        }
    }

    if let Some(maintenances) = &view.maintenances {
        for maintenance in maintenances.over().chain(maintenances.current()) {
            marks.push(maintenance_mark(maintenance, now_ms));
        }
    }
    marks
}

fn maintenance_mark(maintenance: &Maintenance, now_ms: i64) -> v1::TrendMark {
    let (target, owner) = (maintenance.names(), short_name(&maintenance.grant.owner));
    let mut label = match maintenance.grant.reason.as_str() {
        "" => format!("{target} ({owner})"),
        reason => format!("{target}: {reason} ({owner})"),
    };

    let mut to_ms = maintenance.since_unix_ms;
    if !maintenance.state.is_over() {
        label.push_str(", in progress");
        to_ms = now_ms;
    }
    trend_mark(
        TrendMarkKind::Maintenance,
        maintenance.began_unix_ms,
        to_ms,
        label,
    )
}

/// Returns the time before which closed faults may have been dropped from memory.
fn problems_kept_since_ms(problems: &Problems) -> Option<i64> {
    if problems.closed().count() < MAX_CLOSED {
        return None;
    }
    problems.closed().next()?.closed_unix_ms
}

/// Returns the time before which finished maintenances were dropped from memory.
fn maintenances_kept_since_ms(maintenances: &Maintenances) -> Option<i64> {
    let oldest = maintenances.over().next()?;
    (oldest.number > 1).then_some(oldest.began_unix_ms)
}

fn trend_mark(
    kind: TrendMarkKind,
    from_unix_ms: i64,
    to_unix_ms: i64,
    label: String,
) -> v1::TrendMark {
    v1::TrendMark {
        kind: kind.into(),
        from_unix_ms,
        to_unix_ms,
        label,
        problem: None,
    }
}

#[cfg(test)]
mod tests {
    use alerts::problem::{
        Assignment, CloseReason, Impact, ProblemDetails, ProblemStep, ProblemTransition,
    };
    use health::element::Element;
    use health::trend::{DAY, FINE_STEP, Setting};

    use super::*;

    const NOW: u32 = 30_000_000;

    #[test]
    fn dropped_problems_are_reported() {
        let mut problems = Problems::default();
        for day in 1..=u32::try_from(MAX_CLOSED).unwrap() + 2 {
            let opened = ProblemStep::Opened {
                rule: judge::rule::names::PORT_DOWN,
                subject: Element::Guest(day),
                details: ProblemDetails::new(Severity::Warning, "down"),
            };
            let closed = ProblemStep::Closed {
                why: CloseReason::NotFoundAnyMore,
                impact: Impact::default(),
            };
            for step in [opened, closed] {
                problems.apply(&ProblemTransition {
                    record: day.into(),
                    assignment: Assignment::first(day.into()),
                    at_unix_ms: unix_ms(day * DAY),
                    step,
                });
            }
            assert_eq!(
                problems_kept_since_ms(&problems).is_none(),
                (day as usize) < MAX_CLOSED
            );
        }
        assert_eq!(problems_kept_since_ms(&problems), Some(unix_ms(3 * DAY)));
    }

    #[test]
    fn answer_has_steps_backups_and_one_line_for_a_shared_change() {
        let window = Window::new(NOW - DAY, NOW, NOW);
        let mut trends = Trends::new(FINE_STEP);
        for (name, minute) in [("pve-02", 10), ("pve-01", 9), ("pve-03", 1)] {
            let name = NodeName::new(name).unwrap();
            let node = trends.nodes.entry(name).or_default();
            node.add(Metric::LatencyUs, &Origin::Link(1), NOW - DAY + 10, 300);
            node.backups.insert(unix_ms(NOW - minute), unix_ms(NOW));
            node.changes.insert(SettingChange {
                at_unix_ms: unix_ms(NOW - minute),
                subject: "bond0".to_owned(),
                setting: Setting::Mtu,
                before: "9000".to_owned(),
                after: "1500".to_owned(),
            });
        }
        let too_old = trend_mark(TrendMarkKind::Maintenance, 0, 1, "pve-09".to_owned());
        let answer = trends_message(&trends, &window, vec![too_old]);
        assert_eq!((answer.step_length_s, answer.steps), (300, 289));
        assert_eq!(answer.series[0].steps, [2]);
        let marks = Vec::from_iter(answer.marks.iter().map(|it| it.label.as_str()));
        assert_eq!(marks, ["pve-02", "pve-01", "pve-03"]);
        let changes = Vec::from_iter(answer.changes.iter().map(|it| it.nodes.join(" ")));
        assert_eq!(changes, ["pve-01 pve-02", "pve-03"]);
    }
}

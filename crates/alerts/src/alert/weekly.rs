//! The weekly summary message: short problems that caused no alert, new weaknesses of the setup, and
//! upcoming expiries. It is also sent if all was well.

use std::collections::BTreeSet;

use facts::text::counted;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan as _};
use serde::{Deserialize, Serialize};

use super::message::{Message, MessageKind, sanitize_line};
use super::{AlertInput, Alerts, PendingMessage, Policy};
use crate::problem::{Problem, RecordId};
use health::words::News;

/// The hour on Monday at which the message is sent, in the collector's local time.
const HOUR: i8 = 8;
const DAY_MS: i64 = 86_400_000;
/// The shortest period that a weekly summary covers. A cluster that is added on Sunday skips the
/// next day's summary.
const SHORTEST_MS: i64 = 2 * DAY_MS;
const MAX_LINES: usize = 12;

/// The alerts since the last weekly message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Week {
    pub(super) since_unix_ms: i64,
    /// The message threads of this week, each identified by the finding that started it.
    pub(super) heads: BTreeSet<RecordId>,
    /// The findings that these threads, or those still open from before, were about.
    pub(super) alerted: BTreeSet<RecordId>,
}

/// The weekly message, if it is due.
pub(super) fn due_weekly_message(
    alerts: &Alerts,
    policy: &Policy,
    input: &AlertInput<'_>,
) -> Option<PendingMessage> {
    let week = alerts.week.as_ref()?;
    let monday = weekly_due_unix_ms(policy.weekly.as_ref()?, input.unix_ms)?;
    let to = policy.weekly_receivers([input.cluster_name, input.cluster_id]);

    // Right after the collector starts, it has no data to say that all is well.
    let has_data = !input.votes.is_empty();
    if to.is_empty() || !has_data || monday < week.since_unix_ms.saturating_add(SHORTEST_MS) {
        return None;
    }

    Some(PendingMessage::without_records(
        to,
        0,
        weekly_message(week, &policy.page, input),
    ))
}

/// Returns the Unix time in milliseconds at which this week's summary is due. Returns `None` on
/// Monday before `HOUR`.
fn weekly_due_unix_ms(zone: &TimeZone, unix_ms: i64) -> Option<i64> {
    let now = Timestamp::from_millisecond(unix_ms).ok()?;
    let today = now.to_zoned_datetime(zone.clone()).date();
    let since_monday = today.weekday().to_monday_zero_offset();
    let monday = today.checked_sub(since_monday.days()).ok()?;
    let monday = monday
        .at(HOUR, 0, 0, 0)
        .to_zoned_datetime(zone.clone())
        .ok()?;

    let monday_ms = monday.timestamp().as_millisecond();
    (monday_ms <= unix_ms).then_some(monday_ms)
}

/// Builds the weekly summary: counts in the headline, then upkeep, new weak points and short
/// findings.
fn weekly_message(week: &Week, page: &str, input: &AlertInput<'_>) -> Message {
    let mut still_open = 0;
    let mut weak_points = Vec::new();
    let mut short_problems = Vec::new();
    for problem in input.problems.all() {
        if problem.is_weak_point() {
            let is_new = problem.opened_unix_ms() >= week.since_unix_ms;
            // Upkeep has its own lines. A container can choose the text of a kernel error.
            let left_out = [
                judge::rule::names::COLLECTOR_UPKEEP,
                judge::rule::names::KERNEL_ERRORS,
            ];
            if problem.is_open() && is_new && !left_out.contains(&problem.lead.rule) {
                weak_points.push(format!("advice: {}", cause_sentence(&problem)));
            }
        } else if problem.is_open() {
            still_open += 1;
        } else if ended_without_alert(&problem, week) {
            short_problems.push(describe_short_problem(&problem));
        }
    }

    let days = input.unix_ms.saturating_sub(week.since_unix_ms) / DAY_MS;
    let text = summary_text(days, week.heads.len(), short_problems.len(), still_open);
    let lines = [upkeep_reminders(input), weak_points, short_problems].concat();

    let mut message = Message::about_cluster(MessageKind::Weekly, "weekly", text, input);
    message.began_unix_ms = week.since_unix_ms;
    for line in lines.iter().take(MAX_LINES) {
        message.others.push(sanitize_line(line));
    }
    if lines.len() > MAX_LINES {
        message
            .others
            .push(format!("{} more", lines.len() - MAX_LINES));
    }
    if !page.is_empty() {
        message.link = format!("{page}/?cluster={}", input.cluster_id);
    }
    message
}

/// Whether the problem closed in this week, and no alert was about it.
fn ended_without_alert(problem: &Problem<'_>, week: &Week) -> bool {
    let was_alerted = problem
        .records
        .iter()
        .any(|record| week.alerted.contains(&record.id));
    !was_alerted && problem.closed_unix_ms() >= Some(week.since_unix_ms)
}

/// Returns the work on the collector that is due. It is repeated each week until it is done.
fn upkeep_reminders(input: &AlertInput<'_>) -> Vec<String> {
    let mut reminders = Vec::new();
    for found in input.findings {
        if found.rule == judge::rule::names::COLLECTOR_UPKEEP {
            reminders.extend(found.remarks.iter().cloned());
        }
    }
    reminders
}

/// Builds the summary's text: `all was well for 7 days`, or
/// `7 days: 2 alerts, 1 short problem that ended by itself`.
fn summary_text(days: i64, alerts: usize, short_problems: usize, open: usize) -> News {
    let mut parts = Vec::new();
    if alerts > 0 {
        parts.push(counted(alerts, "alert"));
    }
    match short_problems {
        0 => {}
        1 => parts.push("1 short problem that ended by itself".to_owned()),
        many => parts.push(format!("{many} short problems that ended by themselves")),
    }
    if open > 0 {
        parts.push(format!("{open} still open"));
    }

    if parts.is_empty() {
        return format!("all was well for {days} days").into();
    }
    format!("{days} days: {}", parts.join(", ")).into()
}

/// Describes a finding that ended without an alert:
/// `ended by itself: eth1 of pve-03 has no link (3 times)`.
fn describe_short_problem(problem: &Problem<'_>) -> String {
    let times = match problem.periods().len() {
        0 | 1 => String::new(),
        times => format!(" ({times} times)"),
    };
    format!("ended by itself: {}{times}", cause_sentence(problem))
}

/// Describes the problem's root cause in one sentence.
fn cause_sentence(problem: &Problem<'_>) -> String {
    problem.line_of(problem.cause).news(&[]).attributed()
}

//! Builds the messages about problems.

use std::collections::BTreeSet;

use super::Thread;
use super::lead::Lead;
use super::message::{Alarm, Message, MessageKind, sanitize_line, sanitize_news};
use super::planner::AlertInput;
use crate::problem::{CloseReason, FindingRecord};
use health::element::Element;
use health::words::News;
use health::words::format_duration;
use judge::finding::{Finding, Severity};

pub(super) struct Composer<'a> {
    pub(super) input: &'a AlertInput<'a>,
    /// The base URL of the web UI. Empty if none is configured.
    pub(super) page: &'a str,
}

impl Composer<'_> {
    /// Builds a message about all `leads`, with `top` in its headline.
    pub(super) fn message(
        &self,
        kind: MessageKind,
        top: &Lead<'_>,
        leads: &[&Lead<'_>],
    ) -> Message {
        let (input, record) = (self.input, top.record);
        // Problem numbers are unique only within a cluster.
        let (number, cluster) = (record.assignment.problem, input.cluster_id);
        let link = match self.page {
            "" => String::new(),
            page => format!("{page}/problems/{number}?cluster={cluster}"),
        };

        Message {
            kind,
            cluster: input.cluster_name.to_owned(),
            cluster_id: input.cluster_id.to_owned(),
            problem: number,
            record: record.id,
            severity: record.details.severity,
            rule: record.rule.name.to_owned(),
            subject: sanitize_line(&record.subject.to_string()),
            news: news_of(record, input, input.findings),
            began_unix_ms: record.since_unix_ms(),
            at_unix_ms: input.unix_ms,
            alarms: alarms_of(leads),
            cause: top.cause.map(|cause| cause.id),
            others: self.other_findings_line(top, leads),
            link,
        }
    }

    /// Whether [`Self::message`] would differ enough from `last` for an edit. This runs on every
    /// evaluation. It follows the stored texts, which change less often than findings.
    pub(super) fn has_changed(&self, last: &Message, top: &Lead<'_>, leads: &[&Lead<'_>]) -> bool {
        last.severity != top.record.details.severity
            || last.record != top.record.id
            || last.problem != top.record.assignment.problem
            || last.cause != top.cause.map(|cause| cause.id)
            || last.alarms != alarms_of(leads)
            || last.others != self.other_findings_line(top, leads)
            || [&[], self.input.findings].into_iter().all(|findings| {
                // Only current findings have the changes of settings.
                let (news, change) = (
                    news_of(top.record, self.input, findings),
                    last.news.change.clone(),
                );
                last.news != News { change, ..news }
            })
    }

    /// Names the worst lead besides `top`, and counts the rest. The title has the harm of their effects.
    fn other_findings_line(&self, top: &Lead<'_>, leads: &[&Lead<'_>]) -> Vec<String> {
        let mut others: Vec<&FindingRecord> = Vec::new();
        for record in leads.iter().map(|lead| lead.record) {
            let is_listed = others.iter().any(|known| known.shares_line_with(record));
            // Each part of a split cluster has its own finding for the same loss.
            let is_title = record.details.news.headline() == top.record.details.news.headline();
            if !is_listed && !is_title && !top.record.shares_line_with(record) {
                others.push(record);
            }
        }

        let Some(worst) = others.iter().max_by_key(|record| record.precedence()) else {
            return Vec::new();
        };
        let more = match others.len() - 1 {
            0 => String::new(),
            more => format!(", and {more} more"),
        };
        vec![sanitize_line(&format!(
            "Also: {}{more}.",
            worst.details.news.headline()
        ))]
    }

    /// Builds the message that the findings of a thread are over:
    /// `pve-02 is back in the cluster after 5 min: pve-02 was reset`.
    pub(super) fn resolved_message(&self, thread: &Thread, members: &[&FindingRecord]) -> Message {
        let last = &thread.last;
        let kind = if thread.ends_quietly {
            MessageKind::Closed
        } else {
            MessageKind::Over
        };

        let record = resolved_headline_record(last, members);
        let problem =
            record.and_then(|record| self.input.problems.problem(record.assignment.problem));
        let (Some(record), Some(problem)) = (record, problem) else {
            // The finding is forgotten, so its duration is unknown.
            return self.closing_message(kind, &last.news.dated("ended"), thread);
        };

        let began_ms = if record.id == last.record {
            last.began_unix_ms
        } else {
            last.began_unix_ms.min(record.since_unix_ms())
        };
        let impact = problem.impact_since(record, began_ms);

        // A counterpart whose node was removed, or that is still degraded, has not recovered.
        let mut line = problem.line_of(record);
        line.records
            .retain(|counterpart| counterpart.close_reason == record.close_reason);
        let recovery = line.recovery();

        let (kind, news) = match record.close_reason {
            // Late history is in the past tense already.
            _ if record.is_history() => (kind, last.news.cause.as_str().into()),
            // The element does not work, so this is no good news.
            Some(why @ CloseReason::StillDegraded) => (MessageKind::Joined, why.describe().into()),
            Some(why @ CloseReason::NodeGone) => (kind, last.news.dated(why.describe())),
            _ if record.details.recovery.is_empty() => (kind, last.news.dated("ended")),
            _ => (
                kind,
                format!("{recovery} after {}", format_duration(impact.lasted_ms)).into(),
            ),
        };

        let mut message = self.closing_message(kind, &news, thread);
        message
            .others
            .extend(Some(sanitize_line(&impact.aftermath())).filter(|it| !it.is_empty()));
        message
    }

    /// Builds the last message of a thread.
    pub(super) fn closing_message(
        &self,
        kind: MessageKind,
        news: &News,
        thread: &Thread,
    ) -> Message {
        Message {
            kind,
            news: sanitize_news(news),
            others: Vec::new(),
            at_unix_ms: self.input.unix_ms,
            ..Message::clone(&thread.last)
        }
    }
}

impl Message {
    /// Creates a message about the cluster that belongs to no problem.
    pub(super) fn about_cluster(
        kind: MessageKind,
        rule: &str,
        news: News,
        input: &AlertInput<'_>,
    ) -> Self {
        Self {
            kind,
            cluster: input.cluster_name.to_owned(),
            cluster_id: input.cluster_id.to_owned(),
            problem: 0,
            record: 0,
            severity: Severity::Info,
            rule: rule.to_owned(),
            subject: Element::Cluster.to_string(),
            news,
            began_unix_ms: input.unix_ms,
            at_unix_ms: input.unix_ms,
            alarms: BTreeSet::new(),
            cause: None,
            others: Vec::new(),
            link: String::new(),
        }
    }
}

/// Returns the sanitized news of a message that is mainly about `record`.
pub(super) fn news_of(
    record: &FindingRecord,
    input: &AlertInput<'_>,
    findings: &[Finding],
) -> News {
    match input.problems.problem(record.assignment.problem) {
        Some(problem) => sanitize_news(&problem.describe(record, findings)),
        None => sanitize_news(&record.details.news),
    }
}

/// Returns the finding that a RESOLVED message is about. The last message can have been about a detail
/// of the problem, so the findings that have closed since then count too.
fn resolved_headline_record<'a>(
    last: &Message,
    members: &[&'a FindingRecord],
) -> Option<&'a FindingRecord> {
    let ended = members.iter().copied().filter(|record| {
        let has_closed_since = record.closed_unix_ms >= Some(last.at_unix_ms);
        record.id == last.record || (record.assignment.problem == last.problem && has_closed_since)
    });
    ended.max_by_key(|record| record.precedence())
}

/// Collects the urgent findings of all leads.
fn alarms_of(leads: &[&Lead<'_>]) -> BTreeSet<Alarm> {
    let records = leads.iter().flat_map(|lead| &lead.alarms);
    records.map(|record| Alarm::of(record)).collect()
}

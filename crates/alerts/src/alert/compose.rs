//! Builds the messages about problems.

use std::collections::BTreeSet;

use super::Thread;
use super::lead::Lead;
use super::message::{
    Alarm, MAX_OTHERS, Message, MessageKind, evidence_lines, quorum_line, sanitize_line,
    sanitize_text, truncate_with_count,
};
use super::planner::AlertInput;
use crate::problem::{CloseReason, FindingRecord};
use health::element::Element;
use judge::finding::text::Text;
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
        let (number, cluster) = (record.place.problem, input.cluster_id);
        let link = match self.page {
            "" => String::new(),
            page => format!("{page}/problems/{number}?cluster={cluster}"),
        };

        let mut message = Message {
            kind,
            cluster: input.cluster_name.to_owned(),
            cluster_id: input.cluster_id.to_owned(),
            problem: number,
            record: record.id,
            severity: record.said.severity,
            rule: record.rule.name.to_owned(),
            subject: sanitize_line(&record.subject.to_string()),
            text: Text::default(),
            began_unix_ms: record.since_unix_ms(),
            at_unix_ms: input.unix_ms,
            quorum: quorum_line(input.votes),
            evidence: Vec::new(),
            changes: Vec::new(),
            alarms: alarms_of(leads),
            cause: top.cause.map(|cause| cause.id),
            others: self.other_record_sentences(top, leads),
            remedy: Vec::new(),
            link,
        };
        message.update_from_record(record, input);
        message
    }

    /// Whether [`Self::message`] would differ enough from `last` for an edit. This runs on every
    /// evaluation. It follows the stored texts, which change less often than findings.
    pub(super) fn has_changed(&self, last: &Message, top: &Lead<'_>, leads: &[&Lead<'_>]) -> bool {
        last.severity != top.record.said.severity
            || last.record != top.record.id
            || last.problem != top.record.place.problem
            || last.cause != top.cause.map(|cause| cause.id)
            || last.alarms != alarms_of(leads)
            || last.others != self.other_record_sentences(top, leads)
            || (last.text != self.record_text(top.record, &[])
                && last.text != self.record_text(top.record, self.input.findings))
    }

    /// Returns the sanitized text of a message that has `record` in its headline.
    fn record_text(&self, record: &FindingRecord, findings: &[Finding]) -> Text {
        match self.input.problems.problem(record.place.problem) {
            Some(problem) => sanitize_text(&problem.describe(record, findings).0),
            None => sanitize_text(&record.said.text),
        }
    }

    /// Describes what a message lists besides its headline: the other leads, and urgent effects.
    fn other_record_sentences(&self, top: &Lead<'_>, leads: &[&Lead<'_>]) -> Vec<String> {
        let mut records = Vec::from_iter(leads.iter().map(|lead| lead.record));
        for alarm in leads.iter().flat_map(|lead| &lead.alarms) {
            if alarm.place.under.is_some() {
                records.push(*alarm);
            }
        }

        let mut listed = vec![top.record];
        let mut sentences = Vec::new();
        for record in records {
            if listed.iter().any(|known| known.shares_line_with(record)) {
                continue;
            }
            listed.push(record);

            if let Some(problem) = self.input.problems.problem(record.place.problem) {
                let text = problem.line_of(record).text(&[]);
                sentences.push(sanitize_line(&text.attributed()));
            }
        }
        truncate_with_count(sentences, MAX_OTHERS)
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
        let problem = record.and_then(|record| self.input.problems.problem(record.place.problem));
        let (Some(record), Some(problem)) = (record, problem) else {
            // The finding is forgotten, so its duration is unknown.
            return self.closing_message(kind, &last.text.under("ended"), thread);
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

        let text = match record.close_reason {
            // Late history is in the past tense already.
            _ if record.is_history() => last.text.clone(),
            // The element does not work, so this is no good news.
            Some(why @ CloseReason::StillDegraded) => {
                return self.closing_message(MessageKind::Joined, &why.describe(&impact), thread);
            }
            Some(why @ CloseReason::NodeGone) => last.text.under(why.describe(&impact).headline),
            _ if record.said.recovery.is_empty() => last.text.under("ended"),
            _ => impact.describe(&recovery),
        };
        self.closing_message(kind, &text, thread)
    }

    /// Builds the last message of a thread.
    pub(super) fn closing_message(
        &self,
        kind: MessageKind,
        text: &Text,
        thread: &Thread,
    ) -> Message {
        Message {
            kind,
            text: sanitize_text(text),
            at_unix_ms: self.input.unix_ms,
            quorum: quorum_line(self.input.votes),
            ..Message::clone(&thread.last)
        }
    }
}

impl Message {
    /// Creates a message about the cluster that belongs to no problem.
    pub(super) fn about_cluster(
        kind: MessageKind,
        rule: &str,
        text: Text,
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
            text,
            began_unix_ms: input.unix_ms,
            at_unix_ms: input.unix_ms,
            quorum: quorum_line(input.votes),
            evidence: Vec::new(),
            changes: Vec::new(),
            alarms: BTreeSet::new(),
            cause: None,
            others: Vec::new(),
            remedy: Vec::new(),
            link: String::new(),
        }
    }

    /// Takes the text, the evidence and the remedy from the present state of a finding.
    pub(super) fn update_from_record(&mut self, record: &FindingRecord, input: &AlertInput<'_>) {
        let Some(problem) = input.problems.problem(record.place.problem) else {
            return;
        };

        let (text, remedy) = problem.describe(record, input.findings);
        let found = problem.line_of(record).finding(input.findings);
        self.text = sanitize_text(&text);
        self.remedy = remedy;
        self.evidence = found.as_ref().map(evidence_lines).unwrap_or_default();

        let changes = problem.changes_before(input.findings).into_iter();
        let lines = changes.map(|(node, change)| sanitize_line(&format!("{node} {change}")));
        self.changes = lines.collect();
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
        record.id == last.record || (record.place.problem == last.problem && has_closed_since)
    });
    ended.max_by_key(|record| record.precedence())
}

/// Collects the urgent findings of all leads.
fn alarms_of(leads: &[&Lead<'_>]) -> BTreeSet<Alarm> {
    let records = leads.iter().flat_map(|lead| &lead.alarms);
    records.map(|record| Alarm::of(record)).collect()
}

//! Builds the messages about incidents.

use std::collections::BTreeSet;

use super::Thread;
use super::lead::Lead;
use super::message::{
    Alarm, MAX_OTHERS, Message, MessageKind, evidence_lines, quorum_line, sanitize_line,
    sanitize_text, truncate_with_count,
};
use super::planner::AlertInput;
use crate::incident::{CloseReason, Fault};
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
        let (input, fault) = (self.input, top.fault);
        // Incident numbers are unique only within a cluster.
        let (number, cluster) = (fault.place.incident, input.cluster_id);
        let link = match self.page {
            "" => String::new(),
            page => format!("{page}/problems/{number}?cluster={cluster}"),
        };

        let mut message = Message {
            kind,
            cluster: input.cluster_name.to_owned(),
            cluster_id: input.cluster_id.to_owned(),
            incident: number,
            fault: fault.id,
            severity: fault.said.severity,
            rule: fault.rule.name.to_owned(),
            subject: sanitize_line(&fault.subject.to_string()),
            text: Text::default(),
            began_unix_ms: fault.since_unix_ms(),
            at_unix_ms: input.unix_ms,
            quorum: quorum_line(input.votes),
            evidence: Vec::new(),
            changes: Vec::new(),
            alarms: alarms_of(leads),
            cause: top.cause.map(|cause| cause.id),
            others: self.other_fault_sentences(top, leads),
            remedy: Vec::new(),
            link,
        };
        message.update_from_fault(fault, input);
        message
    }

    /// Whether [`Self::message`] would differ enough from `last` for an edit. This runs on every
    /// evaluation. It follows the stored texts, which change less often than findings.
    pub(super) fn has_changed(&self, last: &Message, top: &Lead<'_>, leads: &[&Lead<'_>]) -> bool {
        last.severity != top.fault.said.severity
            || last.fault != top.fault.id
            || last.incident != top.fault.place.incident
            || last.cause != top.cause.map(|cause| cause.id)
            || last.alarms != alarms_of(leads)
            || last.others != self.other_fault_sentences(top, leads)
            || (last.text != self.fault_text(top.fault, &[])
                && last.text != self.fault_text(top.fault, self.input.findings))
    }

    /// Returns the sanitized text of a message that has `fault` in its headline.
    fn fault_text(&self, fault: &Fault, findings: &[Finding]) -> Text {
        match self.input.incidents.incident(fault.place.incident) {
            Some(incident) => sanitize_text(&incident.describe(fault, findings).0),
            None => sanitize_text(&fault.said.text),
        }
    }

    /// Describes what a message lists besides its headline: the other leads, and urgent effects.
    fn other_fault_sentences(&self, top: &Lead<'_>, leads: &[&Lead<'_>]) -> Vec<String> {
        let mut faults = Vec::from_iter(leads.iter().map(|lead| lead.fault));
        for alarm in leads.iter().flat_map(|lead| &lead.alarms) {
            if alarm.place.under.is_some() {
                faults.push(*alarm);
            }
        }

        let mut listed = vec![top.fault];
        let mut sentences = Vec::new();
        for fault in faults {
            if listed.iter().any(|known| known.shares_line_with(fault)) {
                continue;
            }
            listed.push(fault);

            if let Some(incident) = self.input.incidents.incident(fault.place.incident) {
                let text = incident.line_of(fault).text(&[]);
                sentences.push(sanitize_line(&text.attributed()));
            }
        }
        truncate_with_count(sentences, MAX_OTHERS)
    }

    /// Builds the message that the faults of a thread are over:
    /// `pve-02 is back in the cluster after 5 min: pve-02 was reset`.
    pub(super) fn resolved_message(&self, thread: &Thread, members: &[&Fault]) -> Message {
        let last = &thread.last;
        let kind = if thread.ends_quietly {
            MessageKind::Closed
        } else {
            MessageKind::Over
        };

        let fault = resolved_headline_fault(last, members);
        let incident = fault.and_then(|fault| self.input.incidents.incident(fault.place.incident));
        let (Some(fault), Some(incident)) = (fault, incident) else {
            // The fault is forgotten, so its duration is unknown.
            return self.closing_message(kind, &last.text.under("ended"), thread);
        };

        let began_ms = if fault.id == last.fault {
            last.began_unix_ms
        } else {
            last.began_unix_ms.min(fault.since_unix_ms())
        };
        let impact = incident.impact_since(fault, began_ms);

        // A counterpart whose node was removed, or that is still degraded, has not recovered.
        let mut line = incident.line_of(fault);
        line.faults
            .retain(|counterpart| counterpart.close_reason == fault.close_reason);
        let recovery = line.recovery();

        let text = match fault.close_reason {
            // Late history is in the past tense already.
            _ if fault.is_history() => last.text.clone(),
            // The element does not work, so this is no good news.
            Some(why @ CloseReason::StillDegraded) => {
                return self.closing_message(MessageKind::Joined, &why.describe(&impact), thread);
            }
            Some(why @ CloseReason::NodeGone) => last.text.under(why.describe(&impact).headline),
            _ if fault.said.recovery.is_empty() => last.text.under("ended"),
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
    /// Creates a message about the cluster that belongs to no incident.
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
            incident: 0,
            fault: 0,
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

    /// Takes the text, the evidence and the remedy from the present state of a fault.
    pub(super) fn update_from_fault(&mut self, fault: &Fault, input: &AlertInput<'_>) {
        let Some(incident) = input.incidents.incident(fault.place.incident) else {
            return;
        };

        let (text, remedy) = incident.describe(fault, input.findings);
        let found = incident.line_of(fault).finding(input.findings);
        self.text = sanitize_text(&text);
        self.remedy = remedy;
        self.evidence = found.as_ref().map(evidence_lines).unwrap_or_default();

        let changes = incident.changes_before(input.findings).into_iter();
        let lines = changes.map(|(node, change)| sanitize_line(&format!("{node} {change}")));
        self.changes = lines.collect();
    }
}

/// Returns the fault that a RESOLVED message is about. The last message can have been about a detail
/// of the incident, so the faults that have closed since then count too.
fn resolved_headline_fault<'a>(last: &Message, members: &[&'a Fault]) -> Option<&'a Fault> {
    let ended = members.iter().copied().filter(|fault| {
        let has_closed_since = fault.closed_unix_ms >= Some(last.at_unix_ms);
        fault.id == last.fault || (fault.place.incident == last.incident && has_closed_since)
    });
    ended.max_by_key(|fault| fault.precedence())
}

/// Collects the urgent faults of all leads.
fn alarms_of(leads: &[&Lead<'_>]) -> BTreeSet<Alarm> {
    let faults = leads.iter().flat_map(|lead| &lead.alarms);
    faults.map(|fault| Alarm::of(fault)).collect()
}

//! Brings a message up to date that had to wait for its receiver.

use super::message::{
    Message, MessageKind, evidence_lines, quorum_line, sanitize_line, sanitize_text,
};
use super::planner::AlertInput;
use judge::finding::text::format_duration;

/// A younger message is sent as it was decided.
const DELAYED_MS: i64 = 5_000;
/// From this age on, a message that no finding confirms is marked as old. A watchdog has expired
/// by then.
const OUTDATED_MS: i64 = 60_000;

impl Message {
    /// Takes the text from the current finding. Without one, an old message states its age.
    pub fn refresh(&mut self, input: &AlertInput<'_>) {
        let age_ms = input.unix_ms.saturating_sub(self.at_unix_ms);
        if age_ms < DELAYED_MS || self.kind == MessageKind::Weekly {
            return;
        }

        self.quorum = quorum_line(input.votes);
        if self.kind.is_end() {
            return;
        }

        // The problem itself is missing while the ledger cannot be written.
        let found = input.findings.iter().find(|found| {
            found.rule.name == self.rule
                && sanitize_line(&found.subject.to_string()) == self.subject
        });
        let Some(found) = found else {
            return self.add_age_if_outdated(input.unix_ms);
        };

        match input.problems.get(self.record) {
            Some(record) if record.is_open() => self.update_from_record(record, input),
            _ => {
                self.text = sanitize_text(&found.text);
                self.remedy.clone_from(&found.remedy);
                self.evidence = evidence_lines(found);
            }
        }
    }

    /// Adds the age to an old message that no finding confirms.
    fn add_age_if_outdated(&mut self, unix_ms: i64) {
        let age_ms = unix_ms.saturating_sub(self.at_unix_ms);
        if age_ms >= OUTDATED_MS && !self.kind.is_end() {
            self.mark_as_past(&format!("{} ago", format_duration(age_ms)));
        }
    }

    /// Marks a message whose problem ended before it could be sent.
    pub fn mark_as_over(&mut self) {
        self.mark_as_past("already over");
        self.remedy.clear();
        self.quorum.clear();
    }

    /// Adds a label such as `5 min ago` to the text, and drops predictions that are out of date.
    fn mark_as_past(&mut self, label: &str) {
        self.text = self.text.labelled(label);

        // The details of urgent problems predict resets, which have happened or not by now.
        if !self.alarms.is_empty() {
            self.text.clauses.clear();
            self.others.clear();
        }
    }
}

//! Brings a message up to date that had to wait for its receiver.
//!
//! A receiver can be unreachable during the outage that it should hear of. A message that arrives
//! afterwards must not announce a reset that is long past (test
//! `delayed_message_drops_an_old_countdown`).

use super::compose::news_of;
use super::message::{Message, MessageKind, sanitize_line, sanitize_news};
use super::planner::AlertInput;
use health::words::Loss;
use health::words::format_duration;

/// A younger message is sent as it was decided.
const DELAYED_MS: i64 = 5_000;
/// From this age on, a message that no finding confirms is marked as old. A watchdog has expired
/// by then.
const OUTDATED_MS: i64 = 60_000;

impl Message {
    /// Takes the text from the current finding. Without one, an old message states its age.
    pub fn refresh(&mut self, input: &AlertInput<'_>) {
        let age_ms = input.unix_ms.saturating_sub(self.at_unix_ms);
        if age_ms < DELAYED_MS || self.kind == MessageKind::Weekly || self.kind.is_end() {
            return;
        }

        // The problem itself is missing while the ledger cannot be written.
        let found = input.findings.iter().find(|found| {
            found.rule.name == self.rule
                && sanitize_line(&found.subject.to_string()) == self.subject
        });
        let Some(found) = found else {
            if age_ms >= OUTDATED_MS {
                self.mark_as_past(&format!("{} ago", format_duration(age_ms)));
            }
            return;
        };

        self.news = match input.problems.get(self.record) {
            Some(record) if record.is_open() => news_of(record, input, input.findings),
            _ => sanitize_news(&found.news),
        };
    }

    /// Marks a message whose problem ended before it could be sent.
    pub fn mark_as_over(&mut self) {
        self.mark_as_past("already over");
    }

    /// Adds a label such as `5 min ago` to the text, and drops predictions that are out of date.
    fn mark_as_past(&mut self, label: &str) {
        if self.news.loss == Loss::Reset {
            self.news.harm.clear();
        }
        self.news = self.news.dated(label);
        self.others.clear();
    }
}

//! Counts the verdicts given since the collector started.

use std::sync::atomic::{AtomicU64, Ordering};

use proto::v1::Answer;

/// The number of GO, WARN, UNKNOWN and NO-GO verdicts. Repeated checks from watching clients are
/// not counted.
#[derive(Debug, Default)]
pub(crate) struct AnswerCounts {
    go: AtomicU64,
    warn: AtomicU64,
    no_go: AtomicU64,
    unknown: AtomicU64,
}

impl AnswerCounts {
    pub(crate) fn count(&self, answer: Answer) {
        let count = match answer {
            Answer::Go => &self.go,
            Answer::Warn => &self.warn,
            Answer::NoGo => &self.no_go,
            // A missing answer counts as unknown.
            Answer::Unknown | Answer::Unspecified => &self.unknown,
        };
        count.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns each answer's display name and count.
    pub(crate) fn counts(&self) -> [(&'static str, u64); 4] {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        [
            ("GO", read(&self.go)),
            ("WARN", read(&self.warn)),
            ("NO-GO", read(&self.no_go)),
            ("UNKNOWN", read(&self.unknown)),
        ]
    }
}

//! Detects events that arrive late. [`alerts::problem::late`] summarises them.
//!
//! An event's time comes from its node's wall clock, corrected by the skew seen in reports and
//! heartbeats. Until the skew is known, no event counts as late.

use alerts::problem::late::{LATE_MS, LateLine, reportable_event};
use facts::journal::{Journal, JournalEvent, Meaning};
use facts::name::NodeName;
use jiff::Timestamp;
use proto::v1;
use v1::event::Event;

use super::Now;

/// An event that is worth reporting if it arrives late.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LateEventKind {
    what: Meaning,
    /// When the event was logged, by the node's wall clock.
    written_unix_ms: i64,
    words: String,
}

impl LateEventKind {
    pub(super) fn from_event(event: &v1::Event) -> Option<Self> {
        let Some(Event::JournalJson(json)) = &event.event else {
            return None;
        };
        // What is not understood comes from a newer agent. The event is still stored unchanged.
        let (line, _) = facts::report::format::parse::<JournalEvent>(json).ok()?;
        let (what, written_unix_ms) = reportable_event(&line)?;
        let program = line.identifier.as_deref().unwrap_or("journal");
        Some(Self {
            what,
            written_unix_ms,
            words: format!("{program}: {}", line.message),
        })
    }

    /// Describes the event if it arrived late, or returns `None` if it is on time. `skew_ms` is how
    /// far the node's clock is ahead of the collector's.
    pub(super) fn late_line(&self, node: &NodeName, skew_ms: i64, now: Now) -> Option<LateLine> {
        let at_unix_ms = self.written_unix_ms.saturating_sub(skew_ms);
        let is_late = now.unix_ms.saturating_sub(at_unix_ms) > LATE_MS;
        is_late.then(|| LateLine {
            node: node.clone(),
            at_unix_ms,
            what: self.what.clone(),
            words: self.words.clone(),
        })
    }
}

/// Returns the crash of a node that booted just before this collector started, as the collector's own node
/// does. Nobody saw that outage, and its few events can be too young to count as late.
pub(super) fn unseen_crash(
    node: &NodeName,
    journal: &Journal,
    booted_at: Timestamp,
    now: Now,
) -> Option<LateLine> {
    let uptime_ms = now.unix_ms.saturating_sub(booted_at.as_millisecond());
    if !(now.mono_ms.cast_signed()..3 * LATE_MS).contains(&uptime_ms) {
        return None;
    }

    let end = journal.record.abrupt_end_before(booted_at)?;
    Some(LateLine {
        node: node.clone(),
        at_unix_ms: end.at.as_millisecond(),
        what: Meaning::EndedAbruptly,
        words: format!(
            "the journal ends here, and the node booted at {}",
            health::words::time_of_day(booted_at.as_millisecond())
        ),
    })
}

//! Notices findings that keep coming and going, but never stay long enough to open an incident.
//!
//! Without this, one node could hide a fault by alternating between two reports, because each change
//! restarts the settling time.

use std::collections::BTreeMap;

use health::element::Element;
use judge::finding::Finding;
use judge::rule::RuleId;

/// A finding is forgotten after this long an absence.
const FORGOTTEN_MS: u64 = 30_000;
/// Absence counts against a finding at this fraction of the rate at which presence counts for it.
const DECAY_DIVISOR: u64 = 4;
/// Fewer returns are ordinary, for example when corosync is restarted on one node after another.
const MIN_RETURNS: u32 = 3;
/// The time that an intermittent finding needs in addition to its settling time.
const EXTRA_MS: u64 = 5_000;

/// The recent history of the findings that have no open incident.
#[derive(Debug, Clone, Default)]
pub(super) struct Intermittent {
    histories: BTreeMap<(RuleId, Element), History>,
    updated_ms: u64,
}

#[derive(Debug, Clone, Default)]
struct History {
    /// The time for which the finding was present, less a part of the time for which it was absent.
    present_ms: u64,
    is_present: bool,
    last_seen_ms: u64,
    returns: u32,
}

impl History {
    /// Counts the time since the last evaluation for or against the finding.
    fn advance(&mut self, elapsed_ms: u64, now_ms: u64) {
        if self.is_present {
            self.last_seen_ms = now_ms;
            self.present_ms = self.present_ms.saturating_add(elapsed_ms);
        } else {
            self.present_ms = self.present_ms.saturating_sub(elapsed_ms / DECAY_DIVISOR);
        }
    }
}

impl Intermittent {
    /// Records one evaluation. `findings` are those without an open incident.
    pub(super) fn update<'a>(&mut self, findings: impl Iterator<Item = &'a Finding>, now_ms: u64) {
        let elapsed_ms = now_ms.saturating_sub(self.updated_ms);
        self.updated_ms = now_ms;

        let mut before = std::mem::take(&mut self.histories);
        for history in before.values_mut() {
            history.advance(elapsed_ms, now_ms);
        }
        before.retain(|_, history| now_ms.saturating_sub(history.last_seen_ms) < FORGOTTEN_MS);

        for finding in findings {
            let key = (finding.rule, finding.subject.clone());
            let known = before.remove(&key);
            let has_returned = known.as_ref().is_some_and(|history| !history.is_present);

            let mut history = known.unwrap_or_default();
            history.is_present = true;
            history.last_seen_ms = now_ms;
            if has_returned {
                history.returns = history.returns.saturating_add(1);
            }
            self.histories.entry(key).or_insert(history);
        }

        for (key, mut history) in before {
            history.is_present = false;
            self.histories.insert(key, history);
        }
    }

    /// Returns whether the finding has come back so often that it counts as settled.
    pub(super) fn is_settled(&self, finding: &Finding) -> bool {
        let history = self.histories.get(&(finding.rule, finding.subject.clone()));
        history.is_some_and(|history| {
            history.returns >= MIN_RETURNS
                && history.present_ms >= finding.delay.ms().saturating_add(EXTRA_MS)
        })
    }
}

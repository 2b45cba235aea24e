//! Schedules the rules of a cluster. A quiet cluster has no timer.
//!
//! | cluster | rules | problems and alerts |
//! | --- | --- | --- |
//! | a fact changed, or a finding has settled | at once | at once |
//! | a node has gone silent, or is in maintenance | twice a second | twice a second |
//! | a node has not reported since the start | every 5 s | every 5 s |
//! | for a minute after any finding or decision | every 10 s | every second |
//! | otherwise, even with new measures | on a heartbeat every 30 s, and before verdicts | likewise |

use super::{MAX_RULE_DELAY_MS, URGENT_RULE_INTERVAL_MS};

/// Scales the delay between a change and the next run of the rules: 1 ms per this many nodes.
const NODES_PER_MS: usize = 4;

/// How long the timer keeps running after a finding or state change. Just over a minute, because a
/// warning is sent once it has lasted a minute.
const AWAKE_FOR_MS: u64 = 62_000;
/// The interval between runs of the rules while a node has not reported yet. After a restart, this
/// applies to all clusters at once.
const WAITING_EVERY_MS: u64 = 5_000;
const AWAKE_EVERY_MS: u64 = 1_000;
const AWAKE_RULES_EVERY_MS: u64 = 10_000;
/// The interval between runs of the rules in a quiet cluster. It catches time-based changes:
/// expiring certificates and mutes, and the weekly message.
const QUIET_EVERY_MS: u64 = 30_000;

#[derive(Debug, Default)]
pub(super) struct RuleSchedule {
    pub(super) has_news: bool,
    /// Whether a node has gone silent or is in maintenance, which needs fast reactions.
    pub(super) is_urgent: bool,
    /// Whether a node has not reported since the start.
    pub(super) is_waiting: bool,
    /// When the next finding will have lasted long enough to open a problem.
    pub(super) settled_ms: Option<u64>,
    /// Whether updates that contain only measurements arrived since the rules last ran.
    has_measures: bool,
    turn_ms: u64,
    rules_ms: u64,
    awake_until_ms: u64,
}

impl RuleSchedule {
    /// Returns when the rules or alerts are next due, or `None` for a quiet cluster. More `nodes`
    /// mean a slightly longer wait after a change.
    pub(super) fn deadline_ms(&self, nodes: usize) -> Option<u64> {
        let soon_ms = self.turn_ms + ((nodes / NODES_PER_MS) as u64 + 1).min(MAX_RULE_DELAY_MS);
        let due = [
            self.has_news.then_some(soon_ms),
            self.settled_ms.map(|at_ms| at_ms.max(soon_ms)),
            self.is_urgent
                .then_some(self.turn_ms + URGENT_RULE_INTERVAL_MS),
            self.is_waiting.then_some(self.rules_ms + WAITING_EVERY_MS),
            (self.turn_ms < self.awake_until_ms).then_some(self.turn_ms + AWAKE_EVERY_MS),
        ];
        due.into_iter().flatten().min()
    }

    /// Records a wake-up at `now_ms` and returns whether the rules should run now.
    pub(super) fn record_wake_up(&mut self, now_ms: u64) -> bool {
        self.turn_ms = now_ms;
        let has_settled = self.settled_ms.is_some_and(|at_ms| at_ms <= now_ms);
        let runs = std::mem::take(&mut self.has_news)
            || self.is_urgent
            || (self.is_waiting && now_ms >= self.rules_ms + WAITING_EVERY_MS)
            || (has_settled && !self.is_current(now_ms))
            || now_ms >= self.rules_ms + AWAKE_RULES_EVERY_MS;
        if runs {
            self.rules_ms = now_ms;
            self.has_measures = false;
        }
        runs
    }

    /// Keeps the timer running after a finding or state change, because more may follow.
    pub(super) fn stay_awake(&mut self, now_ms: u64) {
        self.awake_until_ms = now_ms + AWAKE_FOR_MS;
    }

    /// Records an update that contains only measurements, which must not trigger the rules.
    /// `had_news` is the value of `has_news` before the update.
    pub(super) fn record_measurement_update(&mut self, had_news: bool) {
        self.has_news = had_news;
        self.has_measures = true;
    }

    /// Schedules the rules if they have not run for `QUIET_EVERY_MS`. A quiet cluster has no timer,
    /// so its nodes' messages drive this.
    pub(super) fn note_node_reported(&mut self, now_ms: u64) {
        self.has_news |= now_ms >= self.rules_ms + QUIET_EVERY_MS;
    }

    /// Returns whether the last findings are recent enough for a verdict.
    pub(super) fn is_current(&self, now_ms: u64) -> bool {
        !self.has_news && !self.has_measures && now_ms < self.rules_ms + URGENT_RULE_INTERVAL_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quiet_cluster_has_no_timer() {
        let mut schedule = RuleSchedule::default();
        schedule.stay_awake(0);
        let (mut last_ms, mut runs) = (0, 0);
        while let Some(at_ms) = schedule.deadline_ms(8) {
            last_ms = at_ms;
            runs += u32::from(schedule.record_wake_up(at_ms));
        }
        assert_eq!((last_ms, runs), (62_000, 6));
        schedule.note_node_reported(89_000);
        assert_eq!(schedule.deadline_ms(8), None);
        assert!(!schedule.is_current(89_000));
        schedule.note_node_reported(91_000);
        assert!(schedule.deadline_ms(8).is_some_and(|at_ms| at_ms <= 91_000));
    }
}

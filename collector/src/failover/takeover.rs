//! Decides which collectors of the group (members) are alive and which clusters this one should
//! take over.
//!
//! This module uses no I/O and no clock. Time is measured in pulses, this collector's once-a-second
//! heartbeats.

use std::collections::BTreeMap;

use proto::token::fingerprint;

/// The number of local heartbeats after which a collector with an unchanged counter counts as dead.
const DEAD_AFTER: u32 = 5;
/// The number of heartbeats for which the set of live collectors must be stable before clusters are
/// rebalanced.
const STEADY_AFTER: u32 = 120;

#[derive(Debug, Default)]
pub(super) struct Liveness {
    /// Each collector's heartbeat counter, and for how many local heartbeats it has not changed.
    counters: BTreeMap<String, (u64, u32)>,
    steady_for: u32,
}

/// The reason to take a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TakeReason {
    NoDecider,
    Balance,
}

impl Liveness {
    /// Records the latest heartbeat counters and returns the collectors whose counter advanced.
    pub(super) fn record_heartbeats(&mut self, counters: BTreeMap<String, u64>) -> Vec<String> {
        let living: Vec<String> = self.live_members().cloned().collect();
        let before = std::mem::take(&mut self.counters);
        let mut raised = Vec::new();
        for (name, counter) in counters {
            let unchanged_for = match before.get(&name) {
                Some((same, unchanged_for)) if *same == counter => unchanged_for.saturating_add(1),
                Some(_) => {
                    raised.push(name.clone());
                    0
                }
                None => 0,
            };
            self.counters.insert(name, (counter, unchanged_for));
        }

        self.steady_for = if self.live_members().eq(&living) {
            self.steady_for.saturating_add(1)
        } else {
            0
        };
        raised
    }

    /// Restarts the timeout of all live collectors after a database outage, which may have stopped
    /// their heartbeats too.
    pub(super) fn restart_timeouts(&mut self) {
        for (_, unchanged_for) in self.counters.values_mut() {
            if *unchanged_for < DEAD_AFTER {
                *unchanged_for = 0;
            }
        }
    }

    pub(super) fn is_alive(&self, member: &str) -> bool {
        self.live_members().any(|name| name == member)
    }

    fn live_members(&self) -> impl Iterator<Item = &String> {
        let living = self
            .counters
            .iter()
            .filter(|(_, (_, unchanged_for))| *unchanged_for < DEAD_AFTER);
        living.map(|(name, _)| name)
    }

    /// Returns why the collector `own` should take over the cluster, if it should. With rendezvous
    /// hashing all collectors pick the same one, and a collector's death moves only its own
    /// clusters.
    pub(super) fn reason_to_take(
        &self,
        cluster: &str,
        decider: &str,
        own: &str,
    ) -> Option<TakeReason> {
        if decider == own {
            // This collector was in charge of the cluster before it restarted.
            return Some(TakeReason::NoDecider);
        }

        let best = self
            .live_members()
            .max_by_key(|name| fingerprint(format!("{cluster} {name}").as_bytes()))?;
        if best != own {
            None
        } else if self.is_alive(decider) {
            (self.steady_for >= STEADY_AFTER).then_some(TakeReason::Balance)
        } else {
            Some(TakeReason::NoDecider)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates heartbeats in which `a` and `b` increment their counters, and `c` does not.
    fn pulses(liveness: &mut Liveness, counters: std::ops::Range<u64>) {
        for counter in counters {
            let all = [("a", counter), ("b", counter), ("c", 7)];
            liveness
                .record_heartbeats(all.map(|(name, counter)| (name.to_owned(), counter)).into());
        }
    }

    /// Counts how many of 100 clusters `own` takes over from `decider`.
    fn taken(liveness: &Liveness, decider: &str, own: &str) -> usize {
        (0..100)
            .filter_map(|cluster| liveness.reason_to_take(&cluster.to_string(), decider, own))
            .count()
    }

    #[test]
    fn only_clusters_of_a_dead_collector_move_immediately() {
        let mut liveness = Liveness::default();
        pulses(&mut liveness, 0..5);
        assert_eq!(taken(&liveness, "c", "a"), 0);
        pulses(&mut liveness, 5..6);
        let by_a = taken(&liveness, "c", "a");
        assert!((35..65).contains(&by_a));
        assert_eq!(by_a + taken(&liveness, "c", "b"), 100);
        assert_eq!(taken(&liveness, "b", "a"), 0);
        pulses(&mut liveness, 6..126);
        assert_eq!(taken(&liveness, "b", "a"), by_a, "it gets its share later");
    }

    #[test]
    fn store_outage_restarts_liveness_timeout() {
        let mut liveness = Liveness::default();
        pulses(&mut liveness, 0..5);
        liveness.restart_timeouts();
        pulses(&mut liveness, 5..9);
        assert!(liveness.is_alive("c"));
    }
}

//! Handling of nodes' messages: size limits and reports of rival collectors.

use facts::name::NodeName;

use super::KeeperState;
use crate::cluster::keeper::Now;
use crate::cluster::keeper::decoder::{FactsMessage, NewEvent};
use crate::cluster::keeper::fact_limits::MAX_CLUSTER_BYTES;

impl KeeperState {
    /// Stores a node's facts within its memory budget, and counts those that are too large.
    pub(super) fn store_facts(
        &mut self,
        name: &NodeName,
        facts: FactsMessage,
        at: Now,
        boottime_ms: u64,
    ) {
        let max_bytes = self.fact_budget_bytes(name);
        let node = self.node_mut(name);
        let too_large = node.store_facts(facts, max_bytes, at, boottime_ms);
        let crash = node.unseen_crash(name, at);
        self.too_large.facts = self.too_large.facts.saturating_add(too_large);

        if let Some(crash) = crash {
            self.events.record_crash(crash, at);
        }
    }

    pub(super) fn count_oversized_events(&mut self, events: &[NewEvent]) {
        let too_large = events.iter().filter(|event| event.is_too_large).count();
        self.too_large.events = self.too_large.events.saturating_add(too_large as u64);
    }

    /// Checks again whether nodes name another collector as responsible for this cluster.
    pub(super) fn check_authority(&mut self, now: Now) {
        let was_contested = self.deciding.is_contested();
        let connected = &self.streams;
        let has_others = |node: &NodeName| connected.values().any(|other| other != node);
        let rivals = self
            .nodes
            .iter()
            .filter_map(|(name, node)| Some((name, node.contests.as_ref()?)));
        self.deciding.update(&rivals.collect(), has_others, now);

        let is_contested = self.deciding.is_contested();
        if is_contested == was_contested {
            return;
        }

        for (name, node) in &mut self.nodes {
            node.is_alone_in_contest = !is_contested;
            if node.contests.is_some() {
                self.changed.insert(name.clone());
            }
        }
        self.has_changed = true;
        self.rules.schedule.has_news = true;
    }

    /// Returns a node's memory budget for facts: what the other nodes leave, but at least an equal
    /// share.
    fn fact_budget_bytes(&self, name: &NodeName) -> usize {
        let mut used_by_others = 0;
        for (other, node) in &self.nodes {
            if other != name {
                used_by_others += node.fact_bytes();
            }
        }

        let share = MAX_CLUSTER_BYTES / self.nodes.len().max(1);
        MAX_CLUSTER_BYTES.saturating_sub(used_by_others).max(share)
    }
}

//! Passes the state of the agents to the rules.

use std::collections::BTreeSet;

use facts::name::NodeName;

use super::KeeperState;
use crate::cluster::keeper::refusal::StreamRefusal;
use crate::cluster::keeper::{DEPARTED_REPORTED_FOR_MS, Now};

impl KeeperState {
    /// Sets the cluster's name, at the start and when an operator renames it. It comes from
    /// the database and not from agents, because alert routes match it.
    pub fn set_name(&mut self, name: &str) {
        if self.name != name {
            name.clone_into(&mut self.name);
            self.changed.extend(self.nodes.keys().cloned());
            self.has_changed = true;
        }
    }

    /// Forgets a node that left the nodelist, and refuses its streams from now on.
    pub fn left(&mut self, name: &NodeName) {
        if let Some(stream) = self.stream_id(name) {
            self.end_stream(stream, StreamRefusal::Left { node: name.clone() });
        }
        self.forgotten(name);
        self.left.insert(name.clone(), None);
    }

    /// Returns whether the node has left. If so, records its connection attempt.
    pub(super) fn has_left(&mut self, name: &NodeName, now: Now) -> bool {
        let Some(attempt_ms) = self.left.get_mut(name) else {
            return false;
        };

        *attempt_ms = Some(now.mono_ms);
        self.note_departed_nodes(now);
        true
    }

    /// Passes on the departed nodes that still try to connect. One that is switched off needs no
    /// attention.
    pub(super) fn note_departed_nodes(&mut self, now: Now) {
        let mut departed = BTreeSet::new();
        for (node, attempt_ms) in &self.left {
            let age_ms = attempt_ms.map(|at_ms| now.mono_ms.saturating_sub(at_ms));
            if age_ms.is_some_and(|age_ms| age_ms <= DEPARTED_REPORTED_FOR_MS) {
                departed.insert(node.clone());
            }
        }
        self.rules.set_departed(departed);
    }
}

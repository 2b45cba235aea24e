//! Nodes that have left the cluster's nodelist but still have a valid certificate.

use facts::name::NodeName;
use health::fleet::FleetFinding;

use super::KeeperState;
use crate::keeper::refusal::StreamRefusal;
use crate::keeper::{DEPARTED_REPORTED_FOR_MS, Now};

impl KeeperState {
    /// Forgets a node that left the nodelist, and refuses its streams from now on.
    pub fn left(&mut self, name: &NodeName) {
        let open = self.nodes.get(name).and_then(|node| node.stream.as_ref());
        if let Some(stream) = open.map(|stream| stream.id) {
            self.end(stream, StreamRefusal::Left { node: name.clone() });
        }
        self.forgotten(name);
        self.left.insert(name.clone(), None);
    }

    /// Returns whether the node has left. If so, records its connection attempt.
    pub(super) fn has_left(&mut self, name: &NodeName, now: Now) -> bool {
        let knocked_ms = self.left.get_mut(name);
        knocked_ms
            .map(|knocked_ms| *knocked_ms = Some(now.mono_ms))
            .is_some()
    }

    /// Reports departed nodes that still try to connect. One that is switched off needs no
    /// attention.
    pub(super) fn departed_node_findings(&self, now: Now) -> impl Iterator<Item = FleetFinding> {
        let is_young =
            move |at_ms: u64| now.mono_ms.saturating_sub(at_ms) <= DEPARTED_REPORTED_FOR_MS;
        let speaking = self.left.iter();
        let speaking = speaking.filter(move |(_, knocked_ms)| knocked_ms.is_some_and(is_young));
        speaking.map(|(node, _)| FleetFinding::Left { node: node.clone() })
    }
}

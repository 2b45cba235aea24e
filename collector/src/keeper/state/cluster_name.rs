//! The cluster's name. It comes from identity.db and not from agents, because alert routes match
//! it.

use health::fleet::FleetFinding;

use super::KeeperState;

impl KeeperState {
    /// Sets the name. Called at the start and when an operator renames the cluster.
    pub fn called(&mut self, name: &str) {
        if self.name != name {
            name.clone_into(&mut self.name);
            self.has_changed = true;
        }
    }

    pub(super) fn other_names(&self) -> impl Iterator<Item = FleetFinding> {
        let nodes = self.nodes.iter().filter(|(_, node)| node.stream.is_some());
        let others = nodes.filter(|(_, node)| {
            let names = [&self.name, &node.cluster_name];
            names.iter().all(|name| !name.is_empty()) && self.name != node.cluster_name
        });
        others.map(|(name, node)| FleetFinding::OtherClusterName {
            node: name.clone(),
            said: node.cluster_name.clone(),
            name: self.name.clone(),
        })
    }
}

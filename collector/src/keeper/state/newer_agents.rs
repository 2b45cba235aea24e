//! Agents that were upgraded before the collector. They stay connected, and the status asks for the
//! collector's upgrade.

use std::collections::BTreeMap;

use facts::name::NodeName;
use health::fleet::{FleetFinding, Hearing};

use super::KeeperState;
use crate::keeper::hello::is_newer;

impl KeeperState {
    /// Adds one finding per newer version. It replaces those nodes' findings about unknown data,
    /// which have the same remedy.
    pub(super) fn add_newer_agents(&self, findings: &mut Vec<FleetFinding>) {
        let mut newer: BTreeMap<&String, Vec<NodeName>> = BTreeMap::new();
        for (name, node) in &self.views {
            let version = &node.agent_version;
            if node.hearing == Hearing::Connected && is_newer(version, &self.version) {
                newer.entry(version).or_default().push(name.clone());
            }
        }
        findings.retain(|finding| match finding {
            FleetFinding::UnknownFamilies { version, .. } => !newer.contains_key(version),
            _ => true,
        });
        for (version, nodes) in newer {
            findings.push(FleetFinding::NewerAgents {
                nodes,
                version: version.clone(),
                collector: self.version.clone(),
            });
        }
    }
}

//! The parts of a rollout that the terminal and the web page show in the same way.

use std::collections::BTreeSet;

use super::{HasText, ReasonExt};
use facts::name::NodeName;
use facts::name_list::listed;
use judge::kind::ReasonKind;
use judge::merge;

use proto::v1::{Reason, Rollout, RolloutNode, RolloutNodeState};

pub trait RolloutNodeExt {
    /// What the node needs or waits for, and what else decides its place in the order.
    fn remark(&self) -> String;
}

impl RolloutNodeExt for RolloutNode {
    fn remark(&self) -> String {
        let detail = match (self.state(), self.detail.as_str()) {
            (RolloutNodeState::UpToDate, "") => "up to date",
            (_, detail) => detail,
        };

        let mut parts = Vec::new();
        if !detail.is_empty() {
            parts.push(detail);
        }
        if self.hosts_collector {
            parts.push("runs the collector");
        }
        if self
            .obstacles
            .iter()
            .any(|reason| reason.is(ReasonKind::CephNotAsked))
        {
            parts.push("Ceph not asked yet");
        }
        parts.join("; ")
    }
}

pub trait RolloutExt {
    fn next_node(&self) -> Option<&RolloutNode>;

    /// Returns the obstacles that the verdict does not show, each once, with the nodes that have it.
    fn later_obstacles(&self) -> Vec<(String, Reason)>;
}

impl RolloutExt for Rollout {
    fn next_node(&self) -> Option<&RolloutNode> {
        self.nodes.iter().find(|node| node.name == self.next())
    }

    fn later_obstacles(&self) -> Vec<(String, Reason)> {
        let mut obstacles = Vec::new();
        for node in &self.nodes {
            let has_verdict = self.verdict.is_some() && node.name == self.next();
            let (false, Ok(name)) = (has_verdict, NodeName::new(node.name.as_str())) else {
                continue;
            };
            for reason in &node.obstacles {
                if !reason.is(ReasonKind::CephNotAsked) {
                    obstacles.push((name.clone(), reason));
                }
            }
        }

        let groups = merge::group(obstacles, |(node, first), (other_node, other)| {
            first.kind == other.kind
                && merge::is_same_sentence((node, &first.headline), (other_node, &other.headline))
        });
        groups
            .iter()
            .filter_map(|group| shared_obstacle(group))
            .collect()
    }
}

/// Returns the nodes that share an obstacle, and one reason for all of them.
fn shared_obstacle(group: &[(NodeName, &Reason)]) -> Option<(String, Reason)> {
    let (_, first) = group.first()?;

    let mut nodes = BTreeSet::new();
    let mut texts = Vec::new();
    let mut remedies = Vec::new();
    for (node, reason) in group {
        nodes.insert(node);
        texts.push((node, reason.text()));
        remedies.push((node, reason.remedy.as_slice()));
    }

    let borrowed_texts = Vec::from_iter(texts.iter().map(|(node, text)| (*node, text)));
    let text = merge::texts(&borrowed_texts);
    let reason = Reason {
        headline: text.headline,
        detail: text.detail,
        remedy: merge::steps(&remedies),
        ..(*first).clone()
    };
    Some((listed(nodes), reason))
}

//! The parts of a rollout that the terminal and the web page show in the same way.

use std::collections::BTreeSet;

use crate::convert::ReasonExt;
use facts::name::NodeName;
use facts::name::list::listed;
use health::words::same_on;
use judge::finding::merge;
use judge::request::kind::ReasonKind;

use proto::v1::{Reason, Rollout, RolloutNode, RolloutNodeState, subject};

/// What the node needs or waits for, and what else decides its place in the order.
pub fn remark(node: &RolloutNode) -> String {
    let detail = match (node.state(), node.detail.as_str()) {
        (RolloutNodeState::UpToDate, "") => "up to date",
        (_, detail) => detail,
    };

    let mut parts = Vec::new();
    if !detail.is_empty() {
        parts.push(detail);
    }
    if node.hosts_collector {
        parts.push("runs the collector");
    }
    if node
        .obstacles
        .iter()
        .any(|reason| reason.is(ReasonKind::CephNotAsked))
    {
        parts.push("Ceph not asked yet");
    }
    parts.join("; ")
}

/// Returns the obstacles that the verdict does not show, each once, with the nodes that have it.
pub fn later_obstacles(rollout: &Rollout) -> Vec<(String, Reason)> {
    let mut obstacles = Vec::new();
    for node in &rollout.nodes {
        let has_verdict = rollout.verdict.is_some() && node.name == rollout.next();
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
        let is_each_own = is_about_node(first, node) && is_about_node(other, other_node);
        node != other_node
            && (&first.kind, &first.rule, first.answer) == (&other.kind, &other.rule, other.answer)
            && (first.subject == other.subject || is_each_own)
    });
    groups
        .iter()
        .filter_map(|group| shared_obstacle(group))
        .collect()
}

fn is_about_node(reason: &Reason, node: &NodeName) -> bool {
    let subject = reason
        .subject
        .as_ref()
        .and_then(|subject| subject.kind.as_ref());
    matches!(subject, Some(subject::Kind::Node(name)) if name == node.as_str())
}

/// Returns the nodes that share an obstacle, and one reason for all of them.
fn shared_obstacle(group: &[(NodeName, &Reason)]) -> Option<(String, Reason)> {
    let (_, first) = group.first()?;
    let nodes = BTreeSet::from_iter(group.iter().map(|(node, _)| node));

    let elsewhere = group
        .iter()
        .filter(|(_, reason)| reason.subject != first.subject);
    let reason = Reason {
        headline: same_on(&first.headline, elsewhere.map(|(node, _)| node)),
        ..(*first).clone()
    };
    Some((listed(nodes), reason))
}

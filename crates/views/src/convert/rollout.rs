//! The parts of a rollout that the terminal and the web page show in the same way.

use super::{HasText, ReasonExt};
use facts::name_list::listed;
use judge::kind::ReasonKind;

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
        let collector = self.hosts_collector.then_some("runs the collector");
        let is_unasked = self
            .obstacles
            .iter()
            .any(|it| it.is(ReasonKind::CephNotAsked));
        let ceph = is_unasked.then_some("Ceph not asked yet");
        let parts = [Some(detail).filter(|it| !it.is_empty()), collector, ceph];
        Vec::from_iter(parts.into_iter().flatten()).join("; ")
    }
}

pub trait RolloutExt {
    fn next_node(&self) -> Option<&RolloutNode>;

    /// Returns the obstacles that the verdict does not show, each once, with the nodes that have it.
    fn later_obstacles(&self) -> Vec<(String, &Reason)>;
}

impl RolloutExt for Rollout {
    fn next_node(&self) -> Option<&RolloutNode> {
        self.nodes.iter().find(|node| node.name == self.next())
    }

    fn later_obstacles(&self) -> Vec<(String, &Reason)> {
        let mut groups: Vec<(Vec<&str>, &Reason)> = Vec::new();
        let nodes = self.nodes.iter();
        for node in nodes.filter(|it| self.verdict.is_none() || it.name != self.next()) {
            for reason in node
                .obstacles
                .iter()
                .filter(|it| !it.is(ReasonKind::CephNotAsked))
            {
                match groups.iter_mut().find(|(_, it)| it.text() == reason.text()) {
                    Some((names, _)) => names.push(node.name.as_str()),
                    None => groups.push((vec![node.name.as_str()], reason)),
                }
            }
        }
        groups
            .iter_mut()
            .for_each(|(names, _)| names.sort_unstable());
        let groups = groups.into_iter();
        groups.map(|(names, it)| (listed(names), it)).collect()
    }
}

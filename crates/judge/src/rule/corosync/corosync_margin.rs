//! Finds clusters that by design need every vote for quorum. If a failure has used up the spare
//! votes, the finding for that failure reports it instead.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::Family;
use health::cluster::FreshNode;
use health::element::Element;
use health::world::membership::VoteMargin;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-margin",
    page: include_str!("../../../../../docs/rules/corosync-margin.md"),
    input: RuleInput::Quorate,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    acceptable: false,
    recovery: "the cluster has a spare vote",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let margins: Vec<(VoteMargin, &FreshNode<'_>)> = nodes
        .iter()
        .filter_map(|node| Some((VoteMargin::from_node(node)?, node)))
        .collect();
    let Some(votes) = margins.iter().map(|(votes, _)| *votes).min() else {
        return Vec::new();
    };
    if votes.margin > 0 || votes.total < votes.expected || votes.expected <= 1 {
        return Vec::new();
    }

    let text = Text::new(
        "no node can fail without an outage",
        format!("all {} votes are needed", votes.total),
    );
    let mut found = Finding::new(Severity::Info, Element::Cluster, text).affects(scene.cluster.nodes.keys())
        // While nodes join, they update their vote counts one after another.
        .delay(Delay::SPREAD)
        .remedy("Add a qdevice: `pvecm qdevice setup ADDRESS`, with a small machine outside the cluster.");

    for (own, node) in margins {
        let words = format!("Total votes: {}, Quorum: {}", own.total, own.needed);
        found = found.with_evidence(node.name(), Family::Corosync, words);
    }
    vec![found]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::ClusterFixture;
    use expect_test::expect;

    #[test]
    fn reports_complete_cluster_without_a_spare_vote() {
        assert!(ClusterFixture::with_nodes(1).found(RULE).is_empty());
        assert!(ClusterFixture::with_nodes(3).found(RULE).is_empty());
        expect!["info the cluster: no node can fail without an outage: all 2 votes are needed"]
            .assert_eq(&ClusterFixture::with_nodes(2).sentences(RULE));
    }
}

//! Reports that all agents are silent. The collector or its network is a likelier cause than a
//! failure of all nodes at once.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::node::node_silent::is_silent;
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::Family;
use health::cluster::{ConnectionState, Node};
use health::element::Element;
use health::purpose::Purpose;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "cluster-out-of-sight",
    page: include_str!("../../../../../docs/rules/cluster-out-of-sight.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    // The pre-maintenance safety check (the gate) looks at every node's membership itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "the cluster is watched again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes = scene.cluster.nodes.values();
    let expected: Vec<&Node> = nodes
        .filter(|node| node.seen.connection != ConnectionState::Revoked)
        .map(AsRef::as_ref)
        .collect();
    let is_alone = expected.len() < 2;
    if is_alone || !expected.iter().all(|node| is_silent(scene, node)) {
        return Vec::new();
    }

    let text = Text::new(
        "Quorate sees no node",
        format!("none of {} agents reaches the collector", expected.len()),
    );
    let names = expected.iter().map(|node| node.name.clone());
    let mut found = Finding::new(Severity::Critical, Element::Cluster, text)
        .with_symptoms(names.clone().map(|name| Element::Need(name, Purpose::Collector)))
        .recovers_as("the cluster is watched again")
        .delay(Delay::SPREAD)
        // The incident ends as soon as any agent reports again.
        .closes_on_any_evidence()
        .impact(names.map(Element::Node))
        .remedy(
            "Check the collector's own network first: does it reach any node? Then `pvecm status` on a node, which \
             does not need the collector.",
        );

    for node in expected {
        found = found.with_evidence(&node.name, Family::Agent, "its agent stopped reporting");
    }
    vec![found]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::ClusterFixture;
    use expect_test::expect;
    use health::cluster::ConnectionState;

    #[test]
    fn all_agents_silent_is_one_finding() {
        let mut fixture = ClusterFixture::with_nodes(3);
        for node in ["pve-01", "pve-02", "pve-03"] {
            assert!(fixture.found(RULE).is_empty());
            fixture.connection(node, ConnectionState::Silent);
        }
        fixture.advance_s(40);
        expect![
            "critical the cluster: Quorate sees no node: none of 3 agents reaches the collector"
        ]
        .assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_a_single_node() {
        let mut fixture = ClusterFixture::with_nodes(1);
        fixture.connection("pve-01", ConnectionState::Silent);
        assert!(fixture.found(RULE).is_empty());
    }
}

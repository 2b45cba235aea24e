//! Finds nodes whose clock differs from the others. If the nodes agree and the collector does not,
//! the collector's clock is reported.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::Family;
use health::cluster::FreshNode;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-clock-skew",
    page: include_str!("../../../../../docs/rules/node-clock-skew.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::Fault),
    acceptable: false,
    recovery: "the clock is right again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut skews: Vec<(i64, &FreshNode<'_>)> = nodes
        .iter()
        .filter_map(|node| Some((node.node.seen.skew_ms?, node)))
        .collect();
    skews.sort_by_key(|(skew, _)| *skew);
    // With three or more nodes, their median is a better reference than the collector's clock.
    let middle = skews.get(skews.len() / 2).map_or(0, |(skew, _)| *skew);
    let truth = if skews.len() >= 3 { middle } else { 0 };
    let mut found: Vec<Finding> = skews
        .iter()
        .filter(|(skew, node)| {
            (skew - truth).unsigned_abs() > u64::from(scene.tuned(node.name()).clock_skew_ms())
        })
        .map(|(skew, node)| of_node(node, skew - truth, skews.len() >= 3))
        .collect();
    if truth.unsigned_abs() > u64::from(scene.thresholds.clock_skew_ms)
        && let Some((_, node)) = skews.get(skews.len() / 2)
    {
        let text = Text::new(
            format!(
                "the collector's clock is {} s {} the clocks of its {} nodes",
                seconds(truth),
                if truth > 0 { "behind" } else { "ahead of" },
                skews.len()
            ),
            "they agree among themselves",
        );
        let skewed = Finding::new(Severity::Warning, Element::Cluster, text)
            .seen_in(node.name(), Family::Agent, format!("skew {truth} ms"))
            .remedy("Check the collector's own clock: `timedatectl`, `chronyc tracking`.");
        found.push(skewed);
    }
    found
}

fn of_node(node: &FreshNode<'_>, skew: i64, by_peers: bool) -> Finding {
    let name = node.name();
    let text = format!(
        "the clock of {name} is {} s {} {}",
        seconds(skew),
        if skew > 0 { "ahead of" } else { "behind" },
        if by_peers {
            "those of the other nodes"
        } else {
            "the collector's"
        },
    );
    Finding::new(Severity::Warning, Element::Node(name.clone()), text)
        .seen_in(name, Family::Agent, format!("skew {skew} ms"))
        .remedy(format!(
            "Run `chronyc tracking` and `chronyc sources` on {name}. HA and Ceph depend on the clock: do not let it \
             jump back while guests are moved."
        ))
}

fn seconds(ms: i64) -> String {
    format!(
        "{}.{}",
        ms.unsigned_abs() / 1_000,
        ms.unsigned_abs() % 1_000 / 100
    )
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::ClusterFixture;
    use expect_test::expect;

    fn skewed(skews: &[i64]) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(u32::try_from(skews.len()).unwrap());
        for (node, skew) in fixture.cluster.nodes.values_mut().zip(skews) {
            std::sync::Arc::make_mut(node).seen.skew_ms = Some(*skew);
        }
        fixture
    }

    #[test]
    fn reports_the_node_whose_clock_differs() {
        assert!(skewed(&[0, 900, -900]).found(RULE).is_empty());
        expect!["warning pve-02: the clock of pve-02 is 5.2 s behind those of the other nodes"]
            .assert_eq(&skewed(&[0, -5_200, 10]).sentences(RULE));
        expect!["warning pve-02: the clock of pve-02 is 5.2 s ahead of the collector's"]
            .assert_eq(&skewed(&[0, 5_200]).sentences(RULE));
    }

    #[test]
    fn reports_the_collector_clock_if_all_nodes_agree() {
        expect!["warning the cluster: the collector's clock is 30.0 s behind the clocks of its 3 nodes: they agree among themselves"].assert_eq(&skewed(&[30_000, 30_010, 29_990]).sentences(RULE));
    }
}

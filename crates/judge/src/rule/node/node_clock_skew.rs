//! Finds nodes whose clock differs from the others. If the nodes agree and the collector does not,
//! the collector's clock is reported.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use facts::report::Family;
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
    let mut skews: Vec<(i64, &NodeName)> = Vec::new();
    for node in scene.nodes() {
        if let Some(skew_ms) = node.node.seen.skew_ms {
            skews.push((skew_ms, node.name()));
        }
    }
    skews.sort_by_key(|(skew_ms, _)| *skew_ms);

    // With three or more nodes, their median is a better reference than the collector's clock.
    let median = skews.get(skews.len() / 2).filter(|_| skews.len() >= 3);
    let (reference_ms, reference) = match median {
        Some((median_ms, _)) => (*median_ms, "those of the other nodes"),
        None => (0, "the collector's"),
    };

    let mut found = Vec::new();
    for &(skew_ms, name) in &skews {
        let offset_ms = skew_ms - reference_ms;
        if offset_ms.unsigned_abs() > u64::from(scene.thresholds_for(name).clock_skew_ms()) {
            found.push(node_skew_finding(name, offset_ms, reference));
        }
    }

    if let Some(&(median_ms, name)) = median
        && median_ms.unsigned_abs() > u64::from(scene.thresholds.clock_skew_ms)
    {
        found.push(collector_skew_finding(name, median_ms, skews.len()));
    }
    found
}

/// Reports that the collector's clock differs from the nodes'. `witness` has the median skew.
fn collector_skew_finding(witness: &NodeName, skew_ms: i64, node_count: usize) -> Finding {
    let direction = if skew_ms > 0 { "behind" } else { "ahead of" };
    let text = Text::new(
        format!(
            "the collector's clock is {} s {direction} the clocks of its {node_count} nodes",
            format_abs_seconds(skew_ms)
        ),
        "they agree among themselves",
    );

    Finding::new(Severity::Warning, Element::Cluster, text)
        .with_evidence(witness, Family::Agent, format!("skew {skew_ms} ms"))
        .remedy("Check the collector's own clock: `timedatectl`, `chronyc tracking`.")
}

/// Reports a node whose clock is off. `reference` names the clocks that it is compared with.
fn node_skew_finding(name: &NodeName, skew_ms: i64, reference: &str) -> Finding {
    let direction = if skew_ms > 0 { "ahead of" } else { "behind" };
    let text = format!(
        "the clock of {name} is {} s {direction} {reference}",
        format_abs_seconds(skew_ms)
    );

    Finding::new(Severity::Warning, Element::Node(name.clone()), text)
        .with_evidence(name, Family::Agent, format!("skew {skew_ms} ms"))
        .remedy(format!(
            "Run `chronyc tracking` and `chronyc sources` on {name}. HA and Ceph depend on the clock: do not let it \
             jump back while guests are moved."
        ))
}

fn format_abs_seconds(ms: i64) -> String {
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

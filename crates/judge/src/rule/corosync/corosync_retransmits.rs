//! Finds totem retransmits, which mean that messages are lost or late. They can be harmless for
//! months and then break a membership.

use super::blame;
use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-retransmits",
    page: include_str!("../../../../../docs/rules/corosync-retransmits.md"),
    input: RuleInput::Rates,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: false,
    recovery: "corosync's retransmits have stopped",
});

const WINDOW_MS: u64 = 600_000;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let per_node: Vec<(&FreshNode<'_>, u64)> = nodes
        .iter()
        .filter_map(|node| Some((node, excessive_retransmits(scene, node)?)))
        .collect();
    if per_node.is_empty() {
        return Vec::new();
    }

    let counts = per_node
        .iter()
        .map(|(node, rose)| format!("{} {rose}", node.name()));
    let text = Text::new(
        "corosync retransmitted messages within the last 10 minutes",
        listed(counts),
    )
    .and(&task_on_first_link(scene, &nodes));

    let mut found = Finding::new(Severity::Warning, Element::Cluster, text).remedy(
        "Something loses or delays packets: check errors and load of the ports under corosync's addresses, at \
         latency (`corosync-cmapctl -m stats | grep latency`), and whether backup, storage or migration shares the \
         network.",
    );
    for (node, rose) in per_node {
        let words = format!("stats.srp.mcast_retx rose by {rose}");
        found = found.with_evidence(node.name(), Family::Cmap, words);
    }
    vec![found]
}

/// Returns the node's retransmits within the window, if they reach its limit.
fn excessive_retransmits(scene: &Scene<'_>, node: &FreshNode<'_>) -> Option<u64> {
    // The history counts only while the node reports the counter.
    node.cmap()?.count("stats.srp.mcast_retx")?;

    let rose = node.node.past.retransmits.rose_within(WINDOW_MS, scene.now);
    (rose >= u64::from(scene.thresholds_for(node.name()).retransmits())).then_some(rose)
}

/// Names a backup or migration that shares a port with the first corosync link, which normally
/// carries all messages. Empty if there is none.
fn task_on_first_link(scene: &Scene<'_>, nodes: &[FreshNode<'_>]) -> String {
    let Some(link) = scene.health().knet_networks().first().copied() else {
        return String::new();
    };

    let ends = nodes.iter().map(|node| (node.name(), link)).collect();
    blame::describe_competing_task(nodes, &ends)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, set_cmap};
    use expect_test::expect;
    use facts::cmap::CmapValue;

    fn sent_again(fixture: &mut ClusterFixture, count: u64) {
        let keys = [("stats.srp.mcast_retx".to_owned(), CmapValue::U64(count))];
        fixture.edit("pve-01", |report| set_cmap(report, keys));
        fixture.advance_s(60);
    }

    #[test]
    fn reports_rising_counter_but_not_a_high_one() {
        let mut fixture = ClusterFixture::with_nodes(3);
        sent_again(&mut fixture, 90_000);
        fixture.restart_collector();
        sent_again(&mut fixture, 90_050);
        assert!(fixture.found(RULE).is_empty());
        sent_again(&mut fixture, 90_150);
        expect!["warning the cluster: corosync retransmitted messages within the last 10 minutes: pve-01 150"].assert_eq(&fixture.sentences(RULE));
    }
}

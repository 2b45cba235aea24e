//! Finds corosync links with high latency. Links that share a node or a network are one finding.

use std::collections::BTreeSet;

use super::blame;
use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::cmap::RECENT_LATENCY;
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::state::knet::{FaultGroup, NodePair, groups, link_measures};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-latency",
    page: include_str!("../../../../../docs/rules/corosync-latency.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::WarnIfItLasts(When::NetworkChanges),
        elsewhere: GatePolicy::WarnIfItLasts(When::Always),
    },
    acceptable: true,
    recovery: "corosync's latency is normal again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let limit = u64::from(scene.thresholds.latency_warning_us);
    let by_pair = link_measures(&nodes, RECENT_LATENCY, limit);
    let highest = |pair: &NodePair| by_pair.get(pair)?.values().max().copied();
    let is_confirmed = |pair: &&NodePair| {
        by_pair
            .get(*pair)
            .is_some_and(|ends| ends.values().filter(|us| **us >= limit).count() > 1)
    };
    let slow = |pair: &&NodePair| highest(pair) >= Some(limit);
    let known: BTreeSet<NodePair> = by_pair.keys().cloned().collect();
    let bad: BTreeSet<NodePair> = known.iter().filter(slow).cloned().collect();
    let found = groups(&bad, &known).into_iter().map(|group| {
        let (subject, what, pairs): (Element, String, Vec<&NodePair>) = match group {
            FaultGroup::Network(link) => (
                Element::Network(link),
                format!("corosync network {link} is slow between all nodes"),
                bad.iter().filter(|pair| pair.link == link).collect(),
            ),
            FaultGroup::Part(link, pairs) => (
                Element::Network(link),
                format!("corosync network {link} is slow between {} pairs of nodes", pairs.len()),
                bad.iter().filter(|pair| pairs.contains(pair)).collect(),
            ),
            FaultGroup::Node(node, links) => {
                let subject = crate::rule::network::stack::culprit(scene, &node, links.keys());
                let what = format!("link {} of {node} is slow to all its peers{}", listed(links.keys()), blame::at_port(&subject));
                let of = |pair: &&NodePair| (pair.one == node || pair.other == node) && links.contains_key(&pair.link);
                let pairs = bad.iter().filter(of).collect();
                (subject, what, pairs)
            }
            FaultGroup::Pair(pair) => {
                let what = format!("corosync link {} between {} and {} is slow", pair.link, pair.one, pair.other);
                let own = bad.iter().filter(|other| **other == pair).collect();
                (pair.element(), what, own)
            }
        };
        let worst = pairs.iter().filter_map(|pair| highest(pair)).max().unwrap_or_default();
        let is_critical = worst >= u64::from(scene.thresholds.latency_critical_us);
        let severity = if is_critical { Severity::Critical } else { Severity::Warning };
        let mut text = Text::new(what, format!("{}.{} ms on average", worst / 1_000, worst % 1_000 / 100));
        if let [pair] = pairs.as_slice() {
            text = text.and(&blame::alternatives(scene, pair));
        }
        let suspects = blame::suspects(&subject, pairs.iter().copied());
        let text = text.and(&blame::competing_task(&nodes, &suspects));
        let found = Finding::new(severity, subject, text)
            .delay(if pairs.iter().all(is_confirmed) { Delay::SPREAD } else { Delay::LASTING })
            .is_loss_of(pairs.iter().map(|pair| pair.element()))
            .remedy(
                "Look for load on that network (backup, storage, migration), for a slow or full uplink between switches, \
                 and at `ping -I OWN PEER`. Corosync needs less than 2 ms.",
            );
        let is_part = |node: &&FreshNode<'_>| {
            node.cmap().is_some() && pairs.iter().any(|pair| pair.one == *node.name() || pair.other == *node.name())
        };
        let words = |found: Finding, node: &FreshNode<'_>| found.seen_in(node.name(), Family::Cmap, "the latency of its links");
        nodes.iter().filter(is_part).fold(found, words)
    });
    found.collect()
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::delay::Delay;
    use crate::testing::{ClusterFixture, known};
    use expect_test::expect;
    use facts::cmap::{Cmap, CmapValue};

    fn takes(us: impl Fn(u32, u32) -> u32) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(4);
        for from in 1..=4 {
            let to = (1..=4).filter(|to| *to != from);
            let keys = to.map(|to| {
                (
                    format!("stats.knet.node{to}.link1.recent_latency_us"),
                    CmapValue::U32(us(from, to)),
                )
            });
            let cmap = Cmap::from_iter(keys);
            fixture.edit(&format!("pve-{from:02}"), |report| {
                report.cmap = known(cmap)
            });
        }
        fixture
    }

    #[test]
    fn groups_slow_links_by_network_or_node() {
        assert!(takes(|_, _| 300).found(RULE).is_empty());
        expect!["warning corosync network 1: corosync network 1 is slow between all nodes: 2.5 ms on average"].assert_eq(&takes(|_, _| 2_500).sentences(RULE));
        expect![
            "critical pve-03/eno3: link 1 of pve-03 is slow to all its peers at eno3: 6.0 ms on average"
        ]
        .assert_eq(
            &takes(|from, to| if from == 3 || to == 3 { 6_000 } else { 300 }).sentences(RULE),
        );
    }

    #[test]
    fn waits_longer_while_only_one_end_reports_it() {
        let delay =
            |fixture: ClusterFixture| crate::rule::findings_of(RULE, &fixture.scene())[0].delay;
        let one_end = takes(|from, _| if from == 3 { 40_000 } else { 300 });
        assert_eq!(delay(one_end), Delay::LASTING);
        let both = takes(|from, to| if from == 3 || to == 3 { 40_000 } else { 300 });
        assert_eq!(delay(both), Delay::SPREAD);
    }

    #[test]
    fn ignores_the_long_average_of_knet() {
        let mut fixture = ClusterFixture::with_nodes(2);
        let keys = [("stats.knet.node2.link0.latency_ave", CmapValue::U32(40_000))];
        fixture.edit("pve-01", |report| {
            report.cmap = known(Cmap::from_iter(keys))
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

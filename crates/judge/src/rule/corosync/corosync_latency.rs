//! Finds corosync links with high latency. Links that share a node or a network are one finding.

use std::collections::{BTreeMap, BTreeSet};

use super::blame;
use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::stack::blamed_interface_or_node;
use crate::rule_spec::*;
use crate::text::Text;
use facts::cmap::RECENT_LATENCY;
use facts::name::NodeName;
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

/// The latency of each pair in microseconds, as each of its ends measures it.
type Latencies<'a> = BTreeMap<NodePair, BTreeMap<&'a NodeName, u64>>;

/// Slow pairs that have one likely cause.
struct SlowLinks {
    subject: Element,
    headline: String,
    pairs: Vec<NodePair>,
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let limit = u64::from(scene.thresholds.latency_warning_us);
    let latencies = link_measures(&nodes, RECENT_LATENCY, limit);

    let known: BTreeSet<NodePair> = latencies.keys().cloned().collect();
    let mut slow = known.clone();
    slow.retain(|pair| count_slow_ends(&latencies, pair, limit) > 0);

    groups(&slow, &known)
        .into_iter()
        .map(|group| {
            latency_finding(
                scene,
                &nodes,
                &latencies,
                slow_links_of_group(scene, group, &slow),
            )
        })
        .collect()
}

fn pair_latencies_us(latencies: &Latencies<'_>, pair: &NodePair) -> Vec<u64> {
    match latencies.get(pair) {
        Some(ends) => ends.values().copied().collect(),
        None => Vec::new(),
    }
}

fn count_slow_ends(latencies: &Latencies<'_>, pair: &NodePair, limit_us: u64) -> usize {
    let measures = pair_latencies_us(latencies, pair);
    measures.iter().filter(|us| **us >= limit_us).count()
}

fn slow_links_of_group(
    scene: &Scene<'_>,
    group: FaultGroup,
    slow: &BTreeSet<NodePair>,
) -> SlowLinks {
    let pairs = blame::pairs_in_group(&group, slow);
    let (subject, headline) = match group {
        FaultGroup::Network(link) => {
            let headline = format!("corosync network {link} is slow between all nodes");
            (Element::Network(link), headline)
        }
        FaultGroup::Part(link, part) => {
            let count = part.len();
            let headline =
                format!("corosync network {link} is slow between {count} pairs of nodes");
            (Element::Network(link), headline)
        }
        FaultGroup::Node(node, links) => {
            let subject = blamed_interface_or_node(scene, &node, links.keys());
            let (numbers, at_port) = (listed(links.keys()), blame::at_port_suffix(&subject));
            let headline = format!("link {numbers} of {node} is slow to all its peers{at_port}");
            (subject, headline)
        }
        FaultGroup::Pair(only) => {
            let NodePair { link, one, other } = &only;
            let headline = format!("corosync link {link} between {one} and {other} is slow");
            (only.element(), headline)
        }
    };

    SlowLinks {
        subject,
        headline,
        pairs,
    }
}

fn latency_finding(
    scene: &Scene<'_>,
    nodes: &[FreshNode<'_>],
    latencies: &Latencies<'_>,
    slow: SlowLinks,
) -> Finding {
    let SlowLinks {
        subject,
        headline,
        pairs,
    } = slow;
    let measures = pairs
        .iter()
        .flat_map(|pair| pair_latencies_us(latencies, pair));
    let worst_us = measures.max().unwrap_or_default();
    let severity = if worst_us >= u64::from(scene.thresholds.latency_critical_us) {
        Severity::Critical
    } else {
        Severity::Warning
    };

    let limit = u64::from(scene.thresholds.latency_warning_us);
    let do_both_ends_agree = pairs
        .iter()
        .all(|pair| count_slow_ends(latencies, pair, limit) > 1);
    let delay = if do_both_ends_agree {
        Delay::SPREAD
    } else {
        Delay::LASTING
    };

    let detail = format!(
        "{}.{} ms on average",
        worst_us / 1_000,
        worst_us % 1_000 / 100
    );
    let mut text = Text::new(headline, detail);
    if let [pair] = pairs.as_slice() {
        text = text.and(&blame::describe_possible_locations(scene, pair));
    }
    let suspects = blame::suspect_link_ends(&subject, &pairs);
    text = text.and(&blame::describe_competing_task(nodes, &suspects));

    let mut found = Finding::new(severity, subject, text)
        .delay(delay)
        .with_symptoms(pairs.iter().map(NodePair::element))
        .remedy(
            "Look for load on that network (backup, storage, migration), for a slow or full uplink between switches, \
             and at `ping -I OWN PEER`. Corosync needs less than 2 ms.",
        );
    for node in nodes {
        if node.cmap().is_some() && pairs.iter().any(|pair| pair.has(node.name())) {
            found = found.with_evidence(node.name(), Family::Cmap, "the latency of its links");
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, known};
    use expect_test::expect;
    use facts::cmap::{Cmap, CmapValue};
    use health::delay::Delay;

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

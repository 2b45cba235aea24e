//! Finds corosync links with high latency. Links that share a node or a network are one finding.

use std::collections::{BTreeMap, BTreeSet};

use super::Scene;
use super::membership::{FaultGroup, NodePair, groups, listed, name_of, nodelist};
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::{Facts, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-latency",
    page: include_str!("../../../../docs/rules/corosync-latency.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: Weigh::WarnIfItLasts(When::NetworkChanges),
        elsewhere: Weigh::WarnIfItLasts(When::Always),
    },
    acceptable: true,
    recovery: "corosync's latency is normal again",
});

/// How long latency must stay high before it is reported. It is sampled twice a minute, and a
/// briefly busy node is not a slow network.
const SETTLES_MS: u64 = 90_000;

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let limit = scene.thresholds.latency_warning_us;
    let mut links = nodes
        .iter()
        .filter_map(Facts::cmap)
        .flat_map(|cmap| cmap.below("stats.knet.node"));
    if !links.any(|(key, us)| key.ends_with(".latency_ave") && us.as_count() >= Some(limit.into()))
    {
        return Vec::new();
    }
    let by_pair = latencies(&nodes);
    let slow = |pair: &&NodePair| by_pair.get(*pair).is_some_and(|us| *us >= u64::from(limit));
    let known: BTreeSet<NodePair> = by_pair.keys().cloned().collect();
    let bad: BTreeSet<NodePair> = known.iter().filter(slow).cloned().collect();
    let found = groups(&bad, &known).into_iter().map(|group| {
        let (subject, what, pairs): (Thing, String, Vec<&NodePair>) = match group {
            FaultGroup::Network(link) => (
                Thing::Network(link),
                format!("corosync network {link} is slow between all nodes"),
                bad.iter().filter(|pair| pair.link == link).collect(),
            ),
            FaultGroup::Part(link, pairs) => (
                Thing::Network(link),
                format!("corosync network {link} is slow between {} pairs of nodes", pairs.len()),
                bad.iter().filter(|pair| pairs.contains(pair)).collect(),
            ),
            FaultGroup::Node(node, links) => {
                let what = format!("link {} of {node} is slow to all its peers", listed(links.keys()));
                let of = |pair: &&NodePair| (pair.one == node || pair.other == node) && links.contains_key(&pair.link);
                let pairs = bad.iter().filter(of).collect();
                (Thing::Node(node), what, pairs)
            }
            FaultGroup::Pair(pair) => {
                let what = format!("corosync link {} between {} and {} is slow", pair.link, pair.one, pair.other);
                let own = bad.iter().filter(|other| **other == pair).collect();
                (pair.thing(), what, own)
            }
        };
        let worst = pairs.iter().filter_map(|pair| by_pair.get(*pair)).max().copied().unwrap_or_default();
        let is_critical = worst >= u64::from(scene.thresholds.latency_critical_us);
        let severity = if is_critical { Severity::Critical } else { Severity::Warning };
        let text = Text::new(what, format!("{}.{} ms on average", worst / 1_000, worst % 1_000 / 100));
        let found = Finding::new(severity, subject, text)
            .settles_in(SETTLES_MS)
            .is_loss_of(pairs.iter().map(|pair| pair.thing()))
            .remedy(
                "Look for load on that network (backup, storage, migration), for a slow or full uplink between switches, \
                 and at `ping -I OWN PEER`. Corosync needs less than 2 ms.",
            );
        let is_part = |node: &&FreshNode<'_>| {
            node.cmap().is_some() && pairs.iter().any(|pair| pair.one == *node.name() || pair.other == *node.name())
        };
        let words = |found: Finding, node: &FreshNode<'_>| found.seen_in(node.name(), Family::Cmap, "latency_ave of its links");
        nodes.iter().filter(is_part).fold(found, words)
    });
    found.collect()
}

/// Returns the latency of each pair of nodes: the higher of the two sides' measurements.
fn latencies(nodes: &[FreshNode<'_>]) -> BTreeMap<NodePair, u64> {
    let mut by_pair = BTreeMap::new();
    let Some((_, conf)) = nodelist(nodes) else {
        return by_pair;
    };
    for node in nodes {
        let Some(cmap) = node.cmap() else {
            continue;
        };
        for (key, value) in cmap.below("stats.knet.node") {
            let Some((id, link)) = key
                .strip_suffix(".latency_ave")
                .and_then(|key| key.split_once(".link"))
            else {
                continue;
            };
            let is_connected =
                cmap.count(&format!("stats.knet.node{id}.link{link}.connected")) != Some(0);
            let ids = id
                .parse()
                .ok()
                .and_then(|id| name_of(conf, id))
                .zip(link.parse().ok());
            let (Some((name, link)), Some(us), true) = (ids, value.as_count(), is_connected) else {
                continue;
            };
            let past = &node.node.past.latency;
            let past = past.get(&format!("stats.knet.node{id}.link{link}"));
            let us = us.saturating_sub(past.map_or(0, |past| past.spike_us));
            if name != *node.name() {
                let highest = by_pair
                    .entry(NodePair::new(link, node.name().clone(), name))
                    .or_insert(us);
                *highest = us.max(*highest);
            }
        }
    }
    by_pair
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::testing::{ClusterFixture, known};
    use expect_test::expect;
    use facts::cmap::{Cmap, CmapValue};

    fn takes(us: impl Fn(u32, u32) -> u32) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(4);
        for from in 1..=4 {
            let to = (1..=4).filter(|to| *to != from);
            let keys = to.map(|to| {
                (
                    format!("stats.knet.node{to}.link1.latency_ave"),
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
        expect!["critical pve-03: link 1 of pve-03 is slow to all its peers: 6.0 ms on average"]
            .assert_eq(
                &takes(|from, to| if from == 3 || to == 3 { 6_000 } else { 300 }).sentences(RULE),
            );
    }

    /// One link between two nodes, averaged as knet does it, with one ping a second.
    struct Link {
        fixture: ClusterFixture,
        average_us: u64,
    }

    impl Link {
        fn new(average_us: u64) -> Self {
            let fixture = ClusterFixture::with_nodes(2);
            let mut link = Self {
                fixture,
                average_us,
            };
            link.report(true);
            link
        }

        fn report(&mut self, is_connected: bool) {
            let keys = [
                ("connected", is_connected.into()),
                ("latency_ave", self.average_us),
                ("rx_total_packets", self.fixture.now.mono_ms / 1_000),
            ];
            let keys = keys.map(|(key, count)| {
                let key = format!("stats.knet.node2.link0.{key}");
                (key, CmapValue::U64(count))
            });
            let cmap = known(Cmap::from_iter(keys));
            self.fixture.edit("pve-01", |report| report.cmap = cmap);
        }

        /// Cuts the link for ten minutes. The late answers add 45 ms to the average.
        fn reconnect(&mut self) {
            self.report(false);
            self.fixture.advance_s(600);
            self.report(true);
            self.average_us += 45_000;
        }

        /// Returns the number of minutes in which the link is reported as slow.
        fn run(&mut self, minutes: usize, latency_us: u64) -> usize {
            let is_slow = |_: &usize| {
                for _ in 0..60 {
                    self.average_us = (self.average_us * 2_047 + latency_us) / 2_048;
                }
                self.fixture.advance_s(60);
                self.report(true);
                !self.fixture.found(RULE).is_empty()
            };
            (0..minutes).filter(is_slow).count()
        }
    }

    #[test]
    fn ignores_the_spike_of_a_reconnect() {
        let mut link = Link::new(300);
        link.reconnect();
        assert_eq!(link.run(20, 300), 0);
        link.reconnect();
        assert_eq!(link.run(300, 300), 0);
    }

    #[test]
    fn reconnect_does_not_hide_a_slow_link() {
        let mut was_slow = Link::new(10_000);
        was_slow.reconnect();
        assert_eq!(was_slow.run(60, 10_000), 60);

        let mut becomes_slow = Link::new(300);
        becomes_slow.reconnect();
        becomes_slow.run(60, 300);
        assert!(becomes_slow.run(20, 30_000) > 10);

        let mut returns_slow = Link::new(300);
        returns_slow.reconnect();
        returns_slow.run(360, 10_000);
        assert_eq!(returns_slow.run(10, 10_000), 10);
    }
}

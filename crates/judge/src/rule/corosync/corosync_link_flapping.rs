//! Finds corosync links that repeatedly go down and come back. One finding covers the whole period.

use std::collections::{BTreeMap, BTreeSet};

use super::blame;
use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::stack::blamed_interface_or_node;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::cluster::witness::nodelist;
use health::element::Element;
use health::state::knet::{
    FaultGroup, NodePair, groups, statistics, transitions, unexplained_changes,
};
use health::world::membership::name_of;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-link-flapping",
    page: include_str!("../../../../../docs/rules/corosync-link-flapping.md"),
    input: RuleInput::Rates,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: false,
    recovery: "the corosync link is stable again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    if nodes.iter().all(|node| node.node.past.knet.is_empty()) {
        return Vec::new();
    }

    let (changes, known) = flapping_and_known_pairs(scene, &nodes);
    let bad: BTreeSet<NodePair> = changes.keys().cloned().collect();
    let minutes = scene.thresholds.flap_window_s / 60;

    let mut found = Vec::new();
    for group in groups(&bad, &known) {
        let pairs = blame::pairs_in_group(&group, &bad);
        let (subject, headline) = subject_and_headline(scene, group, pairs.len());
        let counts = pairs.iter().filter_map(|pair| changes.get(pair).copied());
        let times = counts.max().unwrap_or_default();

        let text = Text::new(
            headline,
            format!("it changed {times} times within {minutes} min"),
        );
        found.push(flapping_finding(subject, text, &pairs, &nodes));
    }
    found
}

fn subject_and_headline(scene: &Scene<'_>, group: FaultGroup, pairs: usize) -> (Element, String) {
    match group {
        FaultGroup::Network(link) | FaultGroup::Part(link, _) => (
            Element::Network(link),
            format!("corosync network {link} flaps between {pairs} pairs of nodes"),
        ),
        FaultGroup::Node(node, links) => (
            blamed_interface_or_node(scene, &node, links.keys()),
            format!(
                "link {} of {node} flaps to all its peers",
                listed(links.keys())
            ),
        ),
        FaultGroup::Pair(pair) => (
            pair.element(),
            format!(
                "corosync link {} between {} and {} flaps",
                pair.link, pair.one, pair.other
            ),
        ),
    }
}

fn flapping_finding(
    subject: Element,
    text: Text,
    pairs: &[NodePair],
    nodes: &[FreshNode<'_>],
) -> Finding {
    let mut found = Finding::new(Severity::Warning, subject, text)
        .with_symptoms(pairs.iter().map(NodePair::element))
        .remedy(
            "Check the ports under it (`ethtool -S`, carrier changes) and the switch's log. Look for two machines with \
             one address. Do not restart corosync for it.",
        );

    for node in nodes {
        if node.cmap().is_some() && pairs.iter().any(|pair| pair.has(node.name())) {
            found = found.with_evidence(node.name(), Family::Cmap, "the state of its links");
        }
    }
    found
}

/// Returns the node pairs whose link flaps, each with its number of state changes, and the set of
/// all reported pairs.
fn flapping_and_known_pairs(
    scene: &Scene<'_>,
    nodes: &[FreshNode<'_>],
) -> (BTreeMap<NodePair, usize>, BTreeSet<NodePair>) {
    let (mut flapping, mut known) = (BTreeMap::new(), BTreeSet::new());
    let Some((_, conf)) = nodelist(nodes) else {
        return (flapping, known);
    };

    for node in nodes {
        let thresholds = scene.thresholds_for(node.name());
        let window_ms = u64::from(thresholds.flap_window_s()) * 1_000;
        for (id, number, _) in statistics(node, "connected") {
            let Some(name) = name_of(conf, id).filter(|name| name != node.name()) else {
                continue;
            };

            let changes = transitions(node, id, number)
                .map_or(0, |past| unexplained_changes(node, &name, past, window_ms));

            let pair = NodePair::new(number, node.name().clone(), name);
            if changes >= usize::try_from(thresholds.flaps()).unwrap_or(usize::MAX) {
                let max_changes = flapping.entry(pair.clone()).or_insert(changes);
                *max_changes = changes.max(*max_changes);
            }
            known.insert(pair);
        }
    }
    (flapping, known)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, known, value};
    use expect_test::expect;
    use facts::cmap::{Cmap, CmapValue};
    use facts::read_error::{ReadError, ReadErrorKind};
    use facts::reading::Reading;

    fn connected(fixture: &mut ClusterFixture, to: u32, bit: u8) {
        let keys = [1, 2, 3, 4].map(|id| {
            let bit = if id == to { bit } else { 1 };
            (
                format!("stats.knet.node{id}.link1.connected"),
                CmapValue::U8(bit),
            )
        });
        fixture.edit("pve-01", |report| {
            report.cmap = known(Cmap::from_iter(keys))
        });
        fixture.advance_s(10);
    }

    #[test]
    fn reports_flapping_link_until_it_is_stable() {
        let mut fixture = ClusterFixture::with_nodes(4);
        for _ in 0..3 {
            assert!(fixture.found(RULE).is_empty());
            connected(&mut fixture, 2, 1);
            connected(&mut fixture, 2, 0);
        }
        connected(&mut fixture, 2, 1);
        expect!["warning pve-01 to pve-02 over link 1: corosync link 1 between pve-01 and pve-02 flaps: it changed 6 times within 10 min"].assert_eq(&fixture.sentences(RULE));
        fixture.advance_s(700);
        assert!(fixture.found(RULE).is_empty());
    }

    /// Ends corosync on pve-02 and starts it again, while pve-01 watches its link.
    fn restart_corosync(fixture: &mut ClusterFixture, end: ReadErrorKind, with_reboot: bool) {
        let mut other = Reading::Failed(ReadError::new(end, "not running"));
        fixture.edit("pve-02", |it| std::mem::swap(&mut it.corosync, &mut other));
        connected(fixture, 2, 0);

        if with_reboot {
            fixture.reboot("pve-02");
        }
        *value(&mut other).pid.as_mut().unwrap() += 1;
        fixture.edit("pve-02", |it| it.corosync = other);
        connected(fixture, 2, 1);
    }

    #[test]
    fn restarts_of_corosync_neither_count_nor_hide_flapping() {
        let mut fixture = ClusterFixture::with_nodes(4);
        fixture.edit("pve-02", |it| value(&mut it.corosync).pid = Some(700));
        connected(&mut fixture, 2, 1);
        for with_reboot in [false, true, false, false] {
            restart_corosync(&mut fixture, ReadErrorKind::Other, with_reboot);
        }

        for _ in 0..3 {
            assert!(fixture.found(RULE).is_empty());
            connected(&mut fixture, 2, 0);
            connected(&mut fixture, 2, 1);
        }
        assert_eq!(fixture.found(RULE).len(), 1);
    }

    #[test]
    fn corosync_that_keeps_crashing_counts_as_flapping() {
        let mut fixture = ClusterFixture::with_nodes(4);
        fixture.edit("pve-02", |it| value(&mut it.corosync).pid = Some(700));
        connected(&mut fixture, 2, 1);
        for _ in 0..3 {
            restart_corosync(&mut fixture, ReadErrorKind::Crashed, false);
        }
        assert_eq!(fixture.found(RULE).len(), 1);
    }

    #[test]
    fn repeated_reboots_are_not_flapping() {
        let mut fixture = ClusterFixture::with_nodes(4);
        connected(&mut fixture, 2, 1);
        for _ in 0..4 {
            connected(&mut fixture, 2, 0);
            fixture.reboot("pve-02");
            connected(&mut fixture, 2, 1);
        }
        assert!(fixture.found(RULE).is_empty());
    }
}

//! Finds corosync links that keep losing packets, and the node that they have in common.
//!
//! Losses are random, so some of the affected links show none yet. The rule therefore looks for the
//! node with most of the loss, not for one whose links are all bad.

use std::collections::{BTreeMap, BTreeSet};

use super::blame;
use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::stack::blamed_interface_or_node;
use crate::rule_spec::*;
use crate::text::Text;
use facts::cmap::RECENT_LOSS;
use facts::corosync_conf::CorosyncConf;
use facts::name::{LinkNumber, NodeName};
use facts::name_list::listed;
use facts::report::Family;
use facts::text::counted;
use health::cluster::FreshNode;
use health::cluster::witness::nodelist;
use health::element::Element;
use health::fault::{Kind, LinkFault};
use health::purpose::Purpose;
use health::state::knet::{NodePair, is_connected, link_measures, statistic, transitions};
use health::world::membership::{id_of, names};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-packet-loss",
    page: include_str!("../../../../../docs/rules/corosync-packet-loss.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "corosync loses no packets any more",
});

const WARNING_PERMILLE: u64 = 10;
const CRITICAL_PERMILLE: u64 = 20;
/// The share of a network's loss that one node must have to be blamed. If a whole network of three
/// nodes is bad, each has two thirds.
const BLAMED_PERCENT: u64 = 80;

/// How long the pings that were lost during a change of membership stay in the recent loss.
const REGROUPING_MS: u64 = 300_000;

/// A pair of nodes that loses packets.
struct LossyPair<'a> {
    pair: NodePair,
    permille: u64,
    reporters: Vec<&'a NodeName>,
}

/// Groups the lossy pairs of nodes by the node, pair or network to blame, with one finding for
/// each.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut by_link: BTreeMap<LinkNumber, Vec<LossyPair<'_>>> = BTreeMap::new();
    let mut slightly_lossy = Vec::new();
    for (pair, mut ends) in link_measures(&nodes, RECENT_LOSS, WARNING_PERMILLE) {
        ends.retain(|node, _| !is_regrouping(&nodes, node, &pair));
        let permille = ends.values().max().copied().unwrap_or_default().min(1_000);
        if permille >= WARNING_PERMILLE {
            let reporters = ends.into_keys().collect();
            by_link.entry(pair.link).or_default().push(LossyPair {
                pair,
                permille,
                reporters,
            });
        } else if permille > 0 {
            slightly_lossy.push(pair);
        }
    }

    let mut by_subject: BTreeMap<Element, Vec<LossyPair<'_>>> = BTreeMap::new();
    for (link, mut lossy) in by_link {
        let subject = match lossy.as_slice() {
            [only] => subject_of_pair(scene, &nodes, &only.pair, &slightly_lossy),
            _ => blamed_node_or_network(link, &lossy),
        };
        if let Element::Node(node) = &subject {
            lossy.retain(|loss| loss.pair.has(node));
        }
        by_subject.entry(subject).or_default().extend(lossy);
    }

    by_subject
        .into_iter()
        .map(|(subject, lossy)| packet_loss_finding(scene, subject, &lossy, &nodes))
        .collect()
}

/// Returns whether `name` has just lost or regained a node outside `pair` on the same link. It then
/// counts unanswered pings to healthy peers too, which says nothing about the network between them.
///
/// Loss itself takes links down briefly. So the pair still counts if its own link went down too, and
/// the other link has a sustained loss: the agent reports none for a peer that left.
fn is_regrouping(nodes: &[FreshNode<'_>], name: &NodeName, pair: &NodePair) -> bool {
    let node = nodes.iter().find(|node| node.name() == name);
    let (Some(node), Some((_, conf))) = (node, nodelist(nodes)) else {
        return false;
    };

    let is_stable = !names(conf)
        .any(|(id, peer)| pair.has(&peer) && link_changed_recently(node, id, pair.link));
    names(conf).any(|(id, peer)| {
        !pair.has(&peer)
            && link_changed_recently(node, id, pair.link)
            && (is_stable || statistic(node, id, pair.link, RECENT_LOSS).is_none())
    })
}

/// Whether the node's knet link to the peer `id` went down or came up within [`REGROUPING_MS`].
fn link_changed_recently(node: &FreshNode<'_>, id: u32, link: LinkNumber) -> bool {
    transitions(node, id, link).is_some_and(|changes| changes.within(REGROUPING_MS, node.now) > 0)
}

/// Blames one end of the only lossy pair, if weaker evidence points at that end alone.
///
/// A bad port often shows on one pair only. A small loss stays below the limit on the others, and a
/// large one takes them down, which the agent does not count as loss.
fn subject_of_pair(
    scene: &Scene<'_>,
    nodes: &[FreshNode<'_>],
    pair: &NodePair,
    slightly_lossy: &[NodePair],
) -> Element {
    let mut suspects = Vec::new();
    for name in [&pair.one, &pair.other] {
        let loses_more = slightly_lossy
            .iter()
            .any(|other| other.link == pair.link && other.has(name));
        let node = nodes.iter().find(|node| node.name() == name);
        if loses_more
            || node.is_some_and(|node| {
                has_unstable_link_outside_pair(nodes, node, pair)
                    || has_bad_port(scene, node, pair.link)
            })
        {
            suspects.push(name);
        }
    }

    match suspects.as_slice() {
        [name] => Element::Node((*name).clone()),
        _ => pair.element(),
    }
}

/// Whether the node's link to a node outside `pair` has recently gone down or come up.
fn has_unstable_link_outside_pair(
    nodes: &[FreshNode<'_>],
    node: &FreshNode<'_>,
    pair: &NodePair,
) -> bool {
    let Some((_, conf)) = nodelist(nodes) else {
        return false;
    };
    names(conf).any(|(id, peer)| !pair.has(&peer) && link_changed_recently(node, id, pair.link))
}

/// Whether the counters of a port under this link show lost frames.
fn has_bad_port(scene: &Scene<'_>, node: &FreshNode<'_>, link: LinkNumber) -> bool {
    let graph = scene.cluster.graph(scene.now);
    let Some(need) = graph.need(node.name(), &Purpose::Corosync(link)) else {
        return false;
    };

    need.stacks()
        .flat_map(|stack| &stack.ports)
        .filter(|member| !member.is_standby)
        .map(|member| Element::Iface(node.name().clone(), member.name.clone()))
        .flat_map(|port| scene.health().faults_on(&port))
        .any(|(fault, _)| match fault.kind {
            Kind::Link(LinkFault::Errors(errors)) => !errors.are_rare,
            Kind::Link(LinkFault::HalfDuplex | LinkFault::Overflows { .. }) => true,
            _ => false,
        })
}

/// Returns the node that takes part in at least [`BLAMED_PERCENT`] of the loss, or else the
/// network.
fn blamed_node_or_network(link: LinkNumber, lossy: &[LossyPair<'_>]) -> Element {
    let total: u64 = lossy.iter().map(|loss| loss.permille).sum();
    let mut shares: BTreeMap<&NodeName, u64> = BTreeMap::new();
    for loss in lossy {
        for node in [&loss.pair.one, &loss.pair.other] {
            *shares.entry(node).or_default() += loss.permille;
        }
    }

    match shares.into_iter().max_by_key(|(_, share)| *share) {
        Some((node, share)) if share * 100 >= total * BLAMED_PERCENT => Element::Node(node.clone()),
        _ => Element::Network(link),
    }
}

/// Returns whether the pair has a link beside the `lossy` ones that neither end reports as down.
fn has_other_link(pair: &NodePair, lossy: &BTreeSet<LinkNumber>, nodes: &[FreshNode<'_>]) -> bool {
    let Some((_, conf)) = nodelist(nodes) else {
        return false;
    };

    let mut links = conf.nodes.iter().flat_map(|entry| entry.addresses.keys());
    links.any(|link| !lossy.contains(link) && !is_reported_down(pair, *link, conf, nodes))
}

fn is_reported_down(
    pair: &NodePair,
    link: LinkNumber,
    conf: &CorosyncConf,
    nodes: &[FreshNode<'_>],
) -> bool {
    for (from, to) in [(&pair.one, &pair.other), (&pair.other, &pair.one)] {
        if let Some(node) = nodes.iter().find(|node| node.name() == from)
            && let Some(id) = id_of(conf, to)
            && is_connected(node, id, link) == Some(false)
        {
            return true;
        }
    }
    false
}

fn describe_packet_loss(
    scene: &Scene<'_>,
    subject: &Element,
    lossy: &[LossyPair<'_>],
    permille: u64,
) -> Text {
    let links: BTreeSet<LinkNumber> = lossy.iter().map(|loss| loss.pair.link).collect();
    let share = format!("about {} % of the pings", (permille + 5) / 10);
    let link = listed(&links);

    if let Some(node) = subject.node() {
        let ends = lossy
            .iter()
            .flat_map(|loss| [&loss.pair.one, &loss.pair.other]);
        let peers: BTreeSet<&NodeName> = ends.filter(|end| *end != node).collect();
        let port = blame::at_port_suffix(subject);
        let what = match links.len() {
            1 => format!("corosync link {link} of {node} loses packets{port}"),
            _ => format!("corosync links {link} of {node} lose packets{port}"),
        };
        return Text::new(what, format!("{share} with {}", listed(peers)));
    }

    match lossy {
        [LossyPair { pair, .. }] => Text::new(
            format!("corosync link {link} loses packets"),
            format!("{share} between {} and {}", pair.one, pair.other),
        )
        .and(&blame::describe_possible_locations(scene, pair)),
        _ => Text::new(
            format!("corosync network {link} loses packets"),
            format!(
                "{share} between {} of nodes",
                counted(lossy.len() as u64, "pair")
            ),
        ),
    }
}

fn packet_loss_finding(
    scene: &Scene<'_>,
    subject: Element,
    lossy: &[LossyPair<'_>],
    nodes: &[FreshNode<'_>],
) -> Finding {
    let links: BTreeSet<LinkNumber> = lossy.iter().map(|loss| loss.pair.link).collect();
    let total: u64 = lossy.iter().map(|loss| loss.permille).sum();
    let permille = total.checked_div(lossy.len() as u64).unwrap_or_default();
    let subject = match subject {
        Element::Node(node) => blamed_interface_or_node(scene, &node, &links),
        other => other,
    };

    let suspects = blame::suspect_link_ends(&subject, lossy.iter().map(|loss| &loss.pair));
    let text = describe_packet_loss(scene, &subject, lossy, permille)
        .and(&blame::describe_competing_task(nodes, &suspects));

    let has_spare = lossy
        .iter()
        .all(|loss| has_other_link(&loss.pair, &links, nodes));
    let severity = if permille >= CRITICAL_PERMILLE && !has_spare {
        Severity::Critical
    } else {
        Severity::Warning
    };

    let elements = Vec::from_iter(lossy.iter().map(|loss| loss.pair.element()));
    let mut found = Finding::new(severity, subject, text)
        .with_symptoms(elements.clone())
        .impact(elements)
        .remedy(
            "Check the error and drop counters of the ports under that link (`ethtool -S`) and of their switch \
             ports. Then check the cable, and look for traffic that fills the port.",
        );

    let reporters: BTreeSet<&NodeName> = lossy
        .iter()
        .flat_map(|loss| &loss.reporters)
        .copied()
        .collect();
    // Two nodes have no further pair that could report.
    let has_more_pairs = nodelist(nodes).is_none_or(|(_, conf)| conf.nodes.len() > 2);
    if lossy.len() < 2 && has_more_pairs {
        // Loss between other pairs would show the node at fault.
        found = found.delay(Delay::LASTING);
    } else if reporters.len() < 2 {
        found = found.delay(Delay::SPREAD);
    }

    for node in reporters {
        found = found.with_evidence(node, Family::Cmap, "unanswered pings on its links");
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

    /// Creates four nodes with this loss from one to another on each of `links`.
    fn loses(links: &[u8], permille: impl Fn(u32, u32) -> u32) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(4);
        for from in 1..=4 {
            let mut keys = Vec::new();
            for to in (1..=4).filter(|to| *to != from && permille(from, *to) > 0) {
                for link in links {
                    let key = format!("stats.knet.node{to}.link{link}.recent_loss_permille");
                    keys.push((key, CmapValue::U32(permille(from, to))));
                }
            }
            fixture.edit(&format!("pve-{from:02}"), |report| {
                report.cmap = known(Cmap::from_iter(keys))
            });
        }
        fixture
    }

    fn of_node_3(from: u32, to: u32) -> u32 {
        if from == 3 || to == 3 { 50 } else { 0 }
    }

    #[test]
    fn names_the_node_the_pair_or_the_network() {
        expect!["warning pve-03/eno3: corosync link 1 of pve-03 loses packets at eno3: about 5 % of the pings with pve-01, pve-02, pve-04"].assert_eq(&loses(&[1], of_node_3).sentences(RULE));
        expect!["warning corosync network 1: corosync network 1 loses packets: about 5 % of the pings between 6 pairs of nodes"].assert_eq(&loses(&[1], |_, _| 50).sentences(RULE));
        expect!["warning pve-01 to pve-02 over link 1: corosync link 1 loses packets: about 5 % of the pings between pve-01 and pve-02; the fault is at pve-01 eno3, at pve-02 eno3 or between them"].assert_eq(
            &loses(&[1], |from, to| if from + to == 3 { 50 } else { 0 }).sentences(RULE),
        );
    }

    #[test]
    fn names_the_node_despite_a_clean_link_and_a_stray_loss() {
        let fixture = loses(&[1], |from, to| match (from, to) {
            (3, 1 | 2) => 50,
            (1, 2) => 12,
            _ => 0,
        });
        assert_eq!(fixture.found(RULE), ["warning pve-03/eno3"]);
    }

    #[test]
    fn is_critical_without_another_link() {
        assert_eq!(loses(&[0, 1], of_node_3).found(RULE), ["critical pve-03"]);
    }

    #[test]
    fn ignores_loss_that_follows_the_failure_of_a_third_node() {
        let mut fixture = ClusterFixture::with_nodes(3);
        let mut report = |connected: u8| {
            let keys = [
                ("node2.link0.recent_loss_permille", CmapValue::U32(180)),
                ("node3.link0.connected", CmapValue::U8(connected)),
            ];
            let keys = keys.map(|(key, value)| (format!("stats.knet.{key}"), value));
            fixture.edit("pve-01", |it| it.cmap = known(Cmap::from_iter(keys)));
            fixture.found(RULE).len()
        };
        assert_eq!(report(1), 1);
        assert_eq!(report(0), 0);
    }

    #[test]
    fn counts_loss_that_makes_the_links_flap() {
        let mut fixture = ClusterFixture::with_nodes(3);
        for connected in [1, 0, 1] {
            let keys = [1, 2].into_iter().flat_map(|peer| {
                let key = |field: &str| format!("stats.knet.node{peer}.link0.{field}");
                [
                    (key("recent_loss_permille"), CmapValue::U32(50)),
                    (key("connected"), CmapValue::U8(connected)),
                ]
            });
            let keys: Vec<_> = keys.collect();
            fixture.edit("pve-03", |it| it.cmap = known(Cmap::from_iter(keys)));
        }
        let found = crate::rule::findings_of(RULE, &fixture.scene());
        assert_eq!(found.len(), 1);
        assert!(matches!(
            found[0].subject,
            super::Element::Node(_) | super::Element::Iface(..)
        ));
    }

    #[test]
    fn ignores_a_small_loss() {
        assert!(loses(&[0, 1], |_, _| 9).found(RULE).is_empty());
    }

    #[test]
    fn is_critical_while_the_other_link_is_down() {
        let mut fixture = loses(&[1], of_node_3);
        crate::network_testing::disconnect(&mut fixture, 0, |one, other| one == 3 || other == 3);
        assert_eq!(fixture.found(RULE), ["critical pve-03/eno3"]);
    }

    #[test]
    fn waits_less_if_one_node_reports_several_peers() {
        let fixture = loses(&[1], |from, _| if from == 3 { 50 } else { 0 });
        let found = crate::rule::findings_of(RULE, &fixture.scene());
        assert_eq!(found[0].delay, Delay::SPREAD);
    }

    #[test]
    fn waits_for_other_pairs_only_if_there_are_any() {
        let waits = |nodes: u32| {
            let mut fixture = ClusterFixture::with_nodes(nodes);
            for (node, peer) in [("pve-01", 2), ("pve-02", 1)] {
                let key = format!("stats.knet.node{peer}.link0.recent_loss_permille");
                let keys = [(key, CmapValue::U32(50))];
                fixture.edit(node, |it| it.cmap = known(Cmap::from_iter(keys)));
            }
            let found = crate::rule::findings_of(RULE, &fixture.scene());
            found[0].delay == Delay::LASTING
        };
        assert!(waits(3));
        assert!(!waits(2));
    }

    #[test]
    fn small_loss_to_another_peer_shows_the_port() {
        let fixture = loses(&[1], |from, to| match (from, to) {
            (1, 3) => 12,
            (3, 2) => 6,
            _ => 0,
        });
        assert_eq!(fixture.found(RULE), ["warning pve-03/eno3"]);
    }

    #[test]
    fn counters_show_which_port_of_a_pair_is_bad() {
        let mut fixture = loses(&[1], |from, to| if (from, to) == (1, 3) { 12 } else { 0 });
        fixture.advance_s(60).edit("pve-03", |report| {
            let port = crate::network_testing::link(report, "eno3");
            port.statistics.as_mut().unwrap().rx_crc_errors = Some(500);
        });
        assert_eq!(fixture.found(RULE), ["warning pve-03/eno3"]);
    }

    #[test]
    fn heavy_loss_does_not_blame_the_other_nodes() {
        // The links of pve-03 keep going down, so the others also lose pings to each other.
        let mut fixture = ClusterFixture::with_nodes(3);
        for connected in [1, 0, 1, 0] {
            for (node, peer) in [("pve-01", 2), ("pve-02", 1)] {
                let keys = [
                    (
                        format!("node{peer}.link1.recent_loss_permille"),
                        CmapValue::U32(180),
                    ),
                    (
                        "node3.link1.recent_loss_permille".to_owned(),
                        CmapValue::U32(300),
                    ),
                    ("node3.link1.connected".to_owned(), CmapValue::U8(connected)),
                ];
                let keys = keys.map(|(key, value)| (format!("stats.knet.{key}"), value));
                fixture.edit(node, |report| report.cmap = known(Cmap::from_iter(keys)));
            }
        }
        assert!(fixture.found(RULE).is_empty());

        fixture.edit("pve-01", |report| {
            crate::testing::set_cmap(
                report,
                [("stats.knet.node3.link1.connected", CmapValue::U8(1))],
            );
        });
        fixture.edit("pve-02", |report| {
            crate::testing::set_cmap(
                report,
                [("stats.knet.node3.link1.connected", CmapValue::U8(1))],
            );
        });
        assert_eq!(fixture.found(RULE), ["warning pve-03/eno3"]);
    }
}

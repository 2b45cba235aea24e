//! Finds a cluster or a partition without quorum.
//!
//! If the rest of the cluster may be quorate, each partition without quorum is one finding. If no
//! partition is quorate, there is one finding for the whole cluster.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::corosync::lowered_votes::is_just_forced;
use crate::rule::network::stack::blamed_interface_or_node;
use crate::rule::outage::{
    RESTARTS_WITHIN_MS, Resets, lacks_corosync, may_be_restarting, quote_exit_reason,
    with_reset_prediction,
};
use crate::rule_spec::*;
use crate::text::Text;
use facts::journal::Daemon;
use facts::name::{IfaceName, NodeName};
use facts::name_list::listed;
use facts::read_error::ReadErrorKind;
use facts::report::{Facts as _, Family};
use facts::text::counted;
use health::cluster::ConnectionState;
use health::cluster::witness::nodelist;
use health::cluster::{FreshNode, witness};
use health::element::Element;
use health::purpose::Purpose;
use health::state::knet::{is_connected, known_and_down_pairs, links_across};
use health::state::votes::{VoteCount, forced_quorum};
use health::topology::tested::Loss;
use health::world::membership::{corosync_failure, has_quorum, name_of, names};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-quorum-lost",
    page: include_str!("../../../../../docs/rules/corosync-quorum-lost.md"),
    input: RuleInput::Facts,
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::NeverExpected,
    // The pre-maintenance safety check (the gate) counts the votes itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "quorum is back",
});

/// Corosync tells all nodes of a new membership within this time.
const MEMBERSHIP_COMMITS: Delay = Delay::timer(1_000);
/// The time that a booted node gets to join. Spanning tree and LACP can block its corosync ports.
const BOOT_JOINS_MS: u64 = 120_000;
/// The time that corosync gets to form a membership after the network of all nodes has come back.
const NETWORK_RETURNS_MS: u64 = 15_000;
/// Once all nodes have been silent for this long, `cluster-out-of-sight` has sent its alert.
const ALERTED_SILENCE_MS: u64 = 25_000;

/// A partition's members and votes, as reported by the nodes in it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ReportedPartition {
    members: Vec<u32>,
    votes: Option<u32>,
    needed: Option<u32>,
}

impl ReportedPartition {
    /// Formats the partition's votes, for example `3 votes, 5 needed`.
    fn describe_votes(&self, place: &str) -> String {
        match (self.votes, self.needed) {
            // Corosync keeps its old count while it forms a membership, or waits for all nodes.
            (Some(votes), Some(needed)) if votes >= needed => {
                let votes = counted(votes, "vote");
                format!(
                    "corosync counts {votes}{place}, but withholds quorum until more nodes agree"
                )
            }
            (Some(votes), Some(needed)) => {
                format!("{}{place}, {needed} needed", counted(votes, "vote"))
            }
            _ => String::new(),
        }
    }
}

type Partitions<'a> = BTreeMap<ReportedPartition, Vec<&'a NodeName>>;

/// The state of the nodes that do not report a loss of quorum.
enum OtherNodes<'a> {
    Quorate,
    /// Corosync does not answer on these nodes, and they have enough votes for quorum.
    Unknown(Vec<&'a NodeName>),
    Nobody,
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let partitions = partitions_without_quorum(&nodes);
    if partitions.is_empty() {
        return Vec::from_iter(corosync_stopped_finding(scene, &nodes));
    }

    let rest = match state_of_other_nodes(&nodes, &partitions) {
        OtherNodes::Nobody => return vec![cluster_finding(scene, &nodes, &partitions)],
        OtherNodes::Quorate => "the others keep running".to_owned(),
        OtherNodes::Unknown(names) => format!(
            "cannot tell if the others keep running: corosync does not answer on {}",
            listed(names)
        ),
    };

    let mut found = Vec::new();
    for (partition, reporters) in &partitions {
        found.extend(partition_finding(
            scene, &nodes, partition, reporters, &rest,
        ));
    }
    found
}

/// Returns the partitions that have no quorum or a forced one, each with the nodes that report it.
fn partitions_without_quorum<'a>(nodes: &[FreshNode<'a>]) -> Partitions<'a> {
    let forced = nodes_with_forced_quorum(nodes);

    let mut partitions = Partitions::new();
    for node in nodes {
        let needed = forced.get(node.name()).copied();
        if (has_quorum(node) == Some(false) || needed.is_some())
            && let Some(mut partition) = reported_partition(node)
        {
            partition.needed = needed.or(partition.needed);
            partitions.entry(partition).or_default().push(node.name());
        }
    }
    partitions
}

/// Reports one partition without quorum. `rest` is the clause about the nodes outside it.
fn partition_finding(
    scene: &Scene<'_>,
    nodes: &[FreshNode<'_>],
    partition: &ReportedPartition,
    reporters: &[&NodeName],
    rest: &str,
) -> Option<Finding> {
    let subject = Element::Node((*reporters.first()?).clone());
    let mut members = nodes.to_vec();
    members.retain(|node| reporters.contains(&node.name()));

    let has = if reporters.len() == 1 { "has" } else { "have" };
    let headline = format!("{} {has} no quorum", listed(reporters));
    let mut text = Text::new(headline, partition.describe_votes(""));
    for node in &members {
        if let Some(port) = port_without_peers(scene, node) {
            text = text.and(&format!("no peer answers on {port} of {}", node.name()));
        }
    }

    // Wait, because a restarted corosync is alone at first, and a partition that has just gone
    // silent last reported that it was quorate.
    let resets = Resets::among(scene, &members);
    let have_booted = members
        .iter()
        .all(|node| node.node.past.boots.within(BOOT_JOINS_MS, scene.now) > 0);
    let delay = if have_booted && resets.is_none() {
        Delay::timer(BOOT_JOINS_MS)
    } else {
        Delay::SPREAD
    };

    let silent = silent_members(nodes, partition);
    let links = cut_links(nodes, [partition]);
    let found = quorum_lost_finding(subject, text.and(rest), resets, reporters, nodes)
        .delay(delay)
        .affects(reporters.iter().copied())
        .affects(silent.iter().flat_map(Element::nodes));
    Some(
        as_symptom_of(found, &links, scene, nodes)
            .impact(links)
            .impact(silent),
    )
}

/// Returns the card or bond that carries all corosync links of a node, if none of them reaches a peer.
fn port_without_peers(scene: &Scene<'_>, node: &FreshNode<'_>) -> Option<IfaceName> {
    let links = node.corosync()?.links.as_ref()?;
    for link in links {
        let mut peers = link.peers.as_ref()?.iter();
        if peers.any(|peer| is_connected(node, peer.node_id, link.link) == Some(true)) {
            return None;
        }
    }

    match blamed_interface_or_node(scene, node.name(), links.iter().map(|link| &link.link)) {
        Element::Iface(_, port) => Some(port),
        _ => None,
    }
}

/// Returns a finding if corosync has ended on the last nodes that could report the loss of quorum.
fn corosync_stopped_finding(scene: &Scene<'_>, nodes: &[FreshNode<'_>]) -> Option<Finding> {
    let stopped = Vec::from_iter(nodes.iter().filter(|node| lacks_corosync(node)));
    if stopped.is_empty() || nodes.iter().any(|node| node.corosync().is_some()) {
        return None;
    }
    let (_, conf) = nodelist(nodes)?;

    let names = Vec::from_iter(stopped.iter().map(|node| node.name()));
    let text = if stopped.len() >= conf.nodes.len() {
        Text::new("no quorum", "corosync runs on no node")
    } else {
        let detail = "corosync does not run there, and no other node reports quorum";
        Text::new(format!("no quorum on {}", listed(&names)), detail)
    };

    // After a boot, the agent can start long before corosync.
    let had_quorum = stopped
        .iter()
        .any(|node| node.node.past.lost_quorum_ms.is_some());
    let delay = if had_quorum {
        restart_delay(nodes).max(Delay::SPREAD)
    } else {
        Delay::timer(BOOT_JOINS_MS)
    };
    let subject = match stopped.as_slice() {
        [only] => Element::Node(only.name().clone()),
        _ => Element::Cluster,
    };

    let mut found = quorum_lost_finding(subject, text, Resets::among(scene, nodes), &[], nodes)
        .delay(delay)
        .with_symptoms(names.iter().copied().cloned().map(Element::Node));
    for name in names {
        found = found.with_evidence(name, Family::Corosync, "corosync does not run");
    }
    Some(found)
}

/// Reports that no partition of the cluster has quorum.
fn cluster_finding(
    scene: &Scene<'_>,
    nodes: &[FreshNode<'_>],
    partitions: &Partitions<'_>,
) -> Finding {
    let largest = partitions.keys().max_by_key(|partition| partition.votes);
    let parts = match partitions.len() {
        1 => String::new(),
        parts => format!(" in the largest of {parts} parts"),
    };
    let votes = match largest {
        Some(largest) => largest.describe_votes(&parts),
        None => String::new(),
    };
    let text = Text::new("no quorum", votes);

    let reporters: Vec<&NodeName> = partitions.values().flatten().copied().collect();
    let links = cut_links(nodes, partitions.keys());
    let resets = Resets::among(scene, nodes);

    let found = quorum_lost_finding(Element::Cluster, text, resets, &reporters, nodes);
    as_symptom_of(found, &links, scene, nodes)
        .delay(cluster_delay(scene, nodes, &reporters))
        .impact(links)
        .impact(silent_nodes(nodes))
}

/// Returns how long to wait before reporting that the whole cluster has no quorum.
fn cluster_delay(scene: &Scene<'_>, nodes: &[FreshNode<'_>], reporters: &[&NodeName]) -> Delay {
    // A node that still claims quorum may be right, and not have noticed a restart yet.
    let is_disputed = nodes
        .iter()
        .any(|node| has_quorum(node) == Some(true) && !reporters.contains(&node.name()));
    // The wait counts from the loss, not from this finding, whose subject may have just changed.
    let has_waited = nodes.iter().any(|node| {
        let lost_ms = node.node.past.lost_quorum_ms;
        has_quorum(node) == Some(false)
            && lost_ms.is_some_and(|ms| scene.now.mono_ms.saturating_sub(ms) >= Delay::SPREAD.ms())
    });

    let mut delay = restart_delay(nodes);
    if is_disputed && !has_waited {
        delay = delay.max(Delay::SPREAD);
    }
    if is_network_returning(scene, reporters) {
        delay = delay.max(Delay::timer(NETWORK_RETURNS_MS));
    }
    delay
}

/// Returns whether the loss dates from an outage of all nodes that was alerted and is just ending.
/// Agents can reconnect seconds before corosync has its membership back.
fn is_network_returning(scene: &Scene<'_>, reporters: &[&NodeName]) -> bool {
    scene.cluster.nodes.values().all(|node| {
        let is_just_back = node.past.last_return.is_some_and(|back| {
            back.silent_for_ms >= ALERTED_SILENCE_MS
                && scene.now.mono_ms < back.at_ms.saturating_add(NETWORK_RETURNS_MS)
                && !(back.has_had_quorum && reporters.contains(&&node.name))
        });
        is_just_back || node.seen.connection != ConnectionState::Connected
    })
}

/// Whether corosync fails with an unclassified error, as it can while it exits.
fn corosync_may_be_exiting(node: &FreshNode<'_>) -> bool {
    corosync_failure(node) == Some(ReadErrorKind::Other)
}

/// Returns how long to wait before reporting lost quorum. Without a spare vote, every restart of
/// corosync costs quorum for a few seconds.
fn restart_delay(nodes: &[FreshNode<'_>]) -> Delay {
    if nodes.iter().any(may_be_restarting) {
        // Longer than the finding about that corosync waits, so that both go out in one message.
        Delay::CONFIRM.after_timer(RESTARTS_WITHIN_MS)
    } else if nodes.iter().any(corosync_may_be_exiting) {
        Delay::CONFIRM
    } else {
        MEMBERSHIP_COMMITS
    }
}

/// Returns the nodes whose quorum does not count because `pvecm expected` forced it, with the votes
/// that they need otherwise.
///
/// Forcing quorum does not end the outage. Once no node reports a loss any more, the finding about
/// the lowered votes has taken over, and a later loss is a new alarm.
fn nodes_with_forced_quorum<'a>(nodes: &[FreshNode<'a>]) -> BTreeMap<&'a NodeName, u32> {
    let Some((_, conf)) = nodelist(nodes) else {
        return BTreeMap::new();
    };

    let is_lost = nodes.iter().any(|node| has_quorum(node) == Some(false));
    nodes
        .iter()
        .filter(|node| is_lost || is_just_forced(node, conf))
        .filter_map(|node| Some((node.name(), forced_quorum(node, conf)?)))
        .collect()
}

/// Returns whether the nodes outside these partitions have quorum, might have it, or cannot.
fn state_of_other_nodes<'a>(
    nodes: &'a [FreshNode<'_>],
    partitions: &Partitions<'_>,
) -> OtherNodes<'a> {
    for node in witness::quorate(nodes) {
        if partitions
            .values()
            .all(|names| !names.contains(&node.name()))
        {
            return OtherNodes::Quorate;
        }
    }

    let unknown: Vec<&NodeName> = nodes
        .iter()
        .filter(|node| has_quorum(node).is_none())
        .map(FreshNode::name)
        .collect();
    let votes: u64 = unknown.iter().map(|name| votes_of(nodes, name)).sum();
    let needed = partitions
        .keys()
        .filter_map(|partition| partition.needed)
        .min();

    if votes == 0 || needed.is_some_and(|needed| votes < u64::from(needed)) {
        OtherNodes::Nobody
    } else {
        OtherNodes::Unknown(unknown)
    }
}

/// Returns a node's votes from the nodelist, or the default of one.
fn votes_of(nodes: &[FreshNode<'_>], name: &NodeName) -> u64 {
    let entry = nodelist(nodes).and_then(|(_, conf)| {
        let mut entries = conf.nodes.iter();
        entries.find(|entry| entry.name.as_deref() == Some(name.as_str()))
    });
    entry.and_then(|entry| entry.votes).unwrap_or(1).into()
}

/// Marks the finding as a symptom of whatever took down all links between the partitions.
///
/// One port that loses packets can break the ring for everybody, so that nodes part although their
/// links are up. If no other link is down, that port is the cause.
fn as_symptom_of(
    found: Finding,
    links: &BTreeSet<Element>,
    scene: &Scene<'_>,
    nodes: &[FreshNode<'_>],
) -> Finding {
    if links.is_empty() {
        return found;
    }

    let lossy = lossy_corosync_needs(scene);
    if lossy.is_empty() || has_down_link_without_loss(nodes, &lossy) {
        return found.with_symptoms(links.iter().cloned());
    }
    found.with_symptoms(lossy)
}

/// Whether a corosync link is down although neither of its ends is among the `lossy` needs.
fn has_down_link_without_loss(nodes: &[FreshNode<'_>], lossy: &BTreeSet<Element>) -> bool {
    let (_, down) = known_and_down_pairs(nodes);
    for pair in down {
        let one = Element::Need(pair.one, Purpose::Corosync(pair.link));
        let other = Element::Need(pair.other, Purpose::Corosync(pair.link));
        if !lossy.contains(&one) && !lossy.contains(&other) {
            return true;
        }
    }
    false
}

/// Returns the corosync links of the ports in use that lose some test packets.
fn lossy_corosync_needs(scene: &Scene<'_>) -> BTreeSet<Element> {
    let graph = scene.cluster.graph(scene.now);

    let mut needs = BTreeSet::new();
    for (end, loss) in &graph.tested.drops {
        if *loss != Loss::Some || graph.is_standby_port(&end.port_id()) {
            continue;
        }
        for need in graph.needs_at(end, *loss) {
            if let Purpose::Corosync(_) = need.purpose {
                needs.insert(Element::Need(end.node.clone(), need.purpose.clone()));
            }
        }
    }
    needs
}

fn reported_partition(node: &FreshNode<'_>) -> Option<ReportedPartition> {
    let count = VoteCount::of(node.corosync()?);
    Some(ReportedPartition {
        members: witness::member_ids(node).unwrap_or_default(),
        votes: count.total,
        needed: count.needed,
    })
}

/// Returns the links between these partitions and all other nodes.
fn cut_links<'a>(
    nodes: &[FreshNode<'_>],
    partitions: impl IntoIterator<Item = &'a ReportedPartition>,
) -> BTreeSet<Element> {
    let Some((_, conf)) = nodelist(nodes) else {
        return BTreeSet::new();
    };

    let mut links = BTreeSet::new();
    for partition in partitions {
        let inside = partition.members.iter().filter_map(|id| name_of(conf, *id));
        links.extend(links_across(conf, &BTreeSet::from_iter(inside)));
    }
    links
}

/// Returns the members of a partition whose agents do not report. They have lost quorum too.
fn silent_members(nodes: &[FreshNode<'_>], partition: &ReportedPartition) -> Vec<Element> {
    let Some((_, conf)) = nodelist(nodes) else {
        return Vec::new();
    };
    let members = partition.members.iter().filter_map(|id| name_of(conf, *id));
    members
        .filter(|name| !is_reporting(nodes, name))
        .map(Element::Node)
        .collect()
}

/// Returns the nodes whose agents do not report. Their absence is why the others have no quorum.
fn silent_nodes(nodes: &[FreshNode<'_>]) -> Vec<Element> {
    let Some((_, conf)) = nodelist(nodes) else {
        return Vec::new();
    };
    let all = names(conf).map(|(_, name)| name);
    all.filter(|name| !is_reporting(nodes, name))
        .map(Element::Node)
        .collect()
}

fn is_reporting(nodes: &[FreshNode<'_>], name: &NodeName) -> bool {
    nodes.iter().any(|node| node.name() == name)
}

/// Builds a finding about lost quorum, with the coming watchdog resets, the remedy and the evidence
/// of `reporters`.
fn quorum_lost_finding(
    subject: Element,
    text: Text,
    resets: Option<Resets<'_>>,
    reporters: &[&NodeName],
    nodes: &[FreshNode<'_>],
) -> Finding {
    let text = text.and(&resets.as_ref().map(Resets::clause).unwrap_or_default());
    let element = match subject.node() {
        Some(node) => Element::Membership(node.clone()),
        None => Element::Cluster,
    };

    let found = Finding::new(Severity::Critical, subject, text).ends_with(element);
    let found = with_reset_prediction(found, resets).recovers_as("quorum is back").remedy(
        "Bring back the nodes or the network between them, and touch nothing else. `corosync-cfgtool -s` on each shows which \
         links are down. Do not use `pvecm expected`: two halves that both write destroy data.",
    );
    let found = with_stopped_corosync(found, nodes);
    with_quorum_evidence(found, reporters, nodes)
}

/// Adds why corosync has exited and a first step that starts it, if it is stopped on any node.
fn with_stopped_corosync(mut found: Finding, nodes: &[FreshNode<'_>]) -> Finding {
    let stopped = Vec::from_iter(nodes.iter().filter(|node| lacks_corosync(node)));
    if stopped.is_empty() {
        return found;
    }

    let quote = stopped
        .iter()
        .map(|node| quote_exit_reason(node, Daemon::Corosync))
        .find(|quote| !quote.is_empty());
    found.text = found.text.and(&quote.unwrap_or_default());

    let names = listed(stopped.iter().map(|node| node.name()));
    let step = format!("On {names}, run `systemctl start corosync` now.");
    found.remedy.insert(0, step);
    found
}

/// Adds what each of the `reporters` says about its quorum, and names those where it was forced.
fn with_quorum_evidence(
    mut found: Finding,
    reporters: &[&NodeName],
    nodes: &[FreshNode<'_>],
) -> Finding {
    let mut forced = Vec::new();
    for name in reporters {
        let Some(node) = nodes.iter().find(|node| node.name() == *name) else {
            continue;
        };
        let words = if has_quorum(node) == Some(true) {
            forced.push(node.name());
            "Quorate: Yes, with lowered expected votes"
        } else {
            "Quorate: No"
        };
        found = found.with_evidence(node.name(), Family::Corosync, words);
    }
    if !forced.is_empty() {
        let clause = format!("quorum was forced on {}", listed(forced));
        found.text = found.text.and(&clause);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::rule::findings_of;
    use crate::rule::network::path_test_failed;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::network_tests::Delivery;
    use health::cluster::ConnectionState;
    use health::cluster::tested_testing::{bad_end, set_echoes};
    use health::delay::Delay;

    fn without_quorum(fixture: &mut ClusterFixture, nodes: &[u32]) {
        for id in nodes {
            fixture.edit(&format!("pve-{id:02}"), |report| {
                let corosync = value(&mut report.corosync);
                corosync.quorate = Some(false);
                corosync.total_votes = Some(u32::try_from(nodes.len()).unwrap());
                let members = corosync.members.as_mut().unwrap();
                members.retain(|member| nodes.contains(&member.node_id));
            });
        }
    }

    #[test]
    fn reports_minority_partition_once() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        without_quorum(&mut fixture, &[7, 8]);
        expect!["critical pve-07: pve-07, pve-08 have no quorum: 2 votes, 5 needed; the others keep running"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn names_the_port_on_which_no_peer_answers() {
        let mut fixture = crate::network_testing::stock(3);
        without_quorum(&mut fixture, &[3]);
        expect!["critical pve-03: pve-03 has no quorum: 1 vote, 2 needed; the others keep running"]
            .assert_eq(&fixture.sentences(RULE));

        fixture.edit("pve-03", |report| {
            let links = value(&mut report.corosync).links.as_mut().unwrap();
            for peer in links[0].peers.as_mut().unwrap() {
                peer.connected = peer.connected.map(|_| false);
            }
        });
        expect!["critical pve-03: pve-03 has no quorum: 1 vote, 2 needed; no peer answers on nic0 of pve-03; the others keep running"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn lossy_port_explains_the_lost_quorum_of_a_node_whose_links_are_up() {
        let mut fixture = crate::network_testing::stock(3);
        set_echoes(&mut fixture, "10.10.", bad_end(1, Delivery::Lossy));
        without_quorum(&mut fixture, &[3]);
        let is_explained = |fixture: &ClusterFixture| {
            let loss = findings_of(path_test_failed::RULE, &fixture.scene());
            loss[0].explains(&findings_of(RULE, &fixture.scene())[0])
        };
        assert!(is_explained(&fixture));

        fixture.edit_all(|_, report| {
            let links = value(&mut report.corosync).links.as_mut().unwrap();
            for peer in links[0].peers.as_mut().unwrap() {
                peer.connected = peer.connected.map(|_| false);
            }
        });
        assert!(!is_explained(&fixture));
    }

    #[test]
    fn reports_that_the_last_corosync_has_ended() {
        use facts::read_error::{ReadError, ReadErrorKind};
        let mut fixture = ClusterFixture::with_nodes(2);
        let ends = |fixture: &mut ClusterFixture, name: &str, kind| {
            let error = ReadError::new(kind, "no answer");
            fixture.edit(name, |report| {
                report.corosync = facts::reading::Reading::Failed(error)
            });
        };
        ends(&mut fixture, "pve-01", ReadErrorKind::Crashed);
        assert!(fixture.found(RULE).is_empty());
        ends(&mut fixture, "pve-02", ReadErrorKind::Timeout);
        expect!["critical pve-01: no quorum on pve-01: corosync does not run there, and no other node reports quorum"].assert_eq(&fixture.sentences(RULE));
        ends(&mut fixture, "pve-02", ReadErrorKind::Crashed);
        expect!["critical the cluster: no quorum: corosync runs on no node"]
            .assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn rebooted_node_gets_time_to_join() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.reboot("pve-03");
        without_quorum(&mut fixture, &[3]);
        let delay = |fixture: &ClusterFixture| findings_of(RULE, &fixture.scene())[0].delay;
        assert_eq!(delay(&fixture), Delay::timer(super::BOOT_JOINS_MS));
        fixture.advance_s(121);
        assert_eq!(delay(&fixture), Delay::SPREAD);
    }

    #[test]
    fn makes_no_quorum_claim_about_unresponsive_nodes() {
        let mut fixture = ClusterFixture::with_nodes(4);
        without_quorum(&mut fixture, &[3]);
        for node in ["pve-01", "pve-02", "pve-04"] {
            fixture.edit(node, |report| value(&mut report.corosync).quorate = None);
        }
        expect!["critical pve-03: pve-03 has no quorum: 1 vote, 3 needed; cannot tell if the others keep running: corosync does not answer on pve-01, pve-02, pve-04"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn no_quorum_anywhere_is_one_finding() {
        let mut fixture = ClusterFixture::with_nodes(2);
        without_quorum(&mut fixture, &[1]);
        without_quorum(&mut fixture, &[2]);
        expect!["critical the cluster: no quorum: 1 vote in the largest of 2 parts, 2 needed"]
            .assert_eq(&fixture.sentences(RULE));
    }

    /// Creates three nodes of which these were silent for so long. pve-01 is back.
    fn after_silence(silent: &[&str], seconds: u64) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(3);
        for node in silent {
            fixture.connection(node, ConnectionState::Silent);
        }
        fixture
            .advance_s(seconds)
            .connection("pve-01", ConnectionState::Connected);
        fixture
    }

    #[test]
    fn waits_only_for_the_end_of_an_outage_that_was_alerted() {
        let all = ["pve-01", "pve-02", "pve-03"];
        let delay = |fixture: &mut ClusterFixture| {
            without_quorum(fixture, &[1]);
            findings_of(RULE, &fixture.scene())[0].delay
        };
        let mut rebooted_switch = after_silence(&all, 45);
        assert_eq!(
            delay(&mut rebooted_switch),
            Delay::timer(super::NETWORK_RETURNS_MS)
        );
        assert_eq!(
            delay(rebooted_switch.advance_s(15)),
            super::MEMBERSHIP_COMMITS
        );

        assert_eq!(
            delay(&mut after_silence(&all, 10)),
            super::MEMBERSHIP_COMMITS
        );
        assert_eq!(
            delay(&mut after_silence(&["pve-02", "pve-03"], 45)),
            super::MEMBERSHIP_COMMITS
        );
        let mut new_loss = after_silence(&all, 45);
        new_loss.edit("pve-01", |report| {
            value(&mut report.corosync).total_votes = Some(2)
        });
        assert_eq!(delay(&mut new_loss), super::MEMBERSHIP_COMMITS);
    }
}

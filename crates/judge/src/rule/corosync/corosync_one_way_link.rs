//! Finds corosync links that work in one direction only.
//!
//! knet sends over a link only while it is up on the sender's side, so such a pair can share a
//! membership and still lose the token.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::stack::blamed_interface_or_node;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{LinkNumber, NodeName};
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use facts::text::counted;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::knet::{FaultGroup, NodePair, groups, is_any_down, is_connected};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-one-way-link",
    page: include_str!("../../../../../docs/rules/corosync-one-way-link.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "the link works both ways again",
});

/// On this link, `from` reports `to` as disconnected, while `to` reports `from` as connected.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct OneWay {
    from: NodeName,
    to: NodeName,
    link: LinkNumber,
}

impl OneWay {
    fn pair(&self) -> NodePair {
        NodePair::new(self.link, self.from.clone(), self.to.clone())
    }

    fn is_in_group(&self, group: &FaultGroup) -> bool {
        match group {
            FaultGroup::Network(link) => self.link == *link,
            FaultGroup::Part(_, pairs) => pairs.contains(&self.pair()),
            FaultGroup::Node(node, links) => {
                (self.from == *node || self.to == *node) && links.contains_key(&self.link)
            }
            FaultGroup::Pair(pair) => self.pair() == *pair,
        }
    }

    fn element(&self) -> Element {
        Element::Knet {
            from: self.from.clone(),
            to: self.to.clone(),
            link: self.link,
        }
    }
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    if !is_any_down(&nodes) {
        return Vec::new();
    }

    let (ways, known) = one_way_links_and_known_pairs(&nodes);
    let bad: BTreeSet<NodePair> = ways.iter().map(OneWay::pair).collect();
    groups(&bad, &known)
        .into_iter()
        .map(|group| one_way_finding(scene, &group, &ways))
        .collect()
}

/// Returns the one-way links, and all pairs whose state both ends report.
fn one_way_links_and_known_pairs(
    nodes: &[FreshNode<'_>],
) -> (BTreeSet<OneWay>, BTreeSet<NodePair>) {
    let (mut ways, mut known) = (BTreeSet::new(), BTreeSet::new());
    for from in nodes {
        let Some(corosync) = from.corosync() else {
            continue;
        };

        for to in nodes.iter().filter(|to| to.name() != from.name()) {
            for link in corosync.links.iter().flatten() {
                let there = reports_connected(from, to, link.link);
                let back = reports_connected(to, from, link.link);
                let (Some(is_up_there), Some(is_up_back)) = (there, back) else {
                    continue;
                };

                let way = OneWay {
                    from: from.name().clone(),
                    to: to.name().clone(),
                    link: link.link,
                };
                known.insert(way.pair());
                if !is_up_there && is_up_back {
                    ways.insert(way);
                }
            }
        }
    }
    (ways, known)
}

/// Returns whether `from` reports this link to `to` as connected.
fn reports_connected(from: &FreshNode<'_>, to: &FreshNode<'_>, link: LinkNumber) -> Option<bool> {
    is_connected(from, to.corosync()?.node_id?, link)
}

fn subject_and_text(scene: &Scene<'_>, group: &FaultGroup, ways: &[&OneWay]) -> (Element, Text) {
    match (group, ways) {
        (FaultGroup::Node(node, links), _) => {
            let numbers = listed(links.keys());
            let text = Text::new(
                format!("corosync link {numbers} of {node} is one-way"),
                describe_directions(node, ways),
            );
            (blamed_interface_or_node(scene, node, links.keys()), text)
        }
        (FaultGroup::Network(link) | FaultGroup::Part(link, _), _) => {
            let text = format!(
                "corosync network {link} is one-way between {} pairs of nodes",
                ways.len()
            );
            (Element::Network(*link), text.into())
        }
        (FaultGroup::Pair(pair), [way, ..]) => {
            let OneWay { from, to, link } = way;
            let text = Text::new(
                format!("corosync link {link} is one-way"),
                format!("{to} hears {from}, and {from} does not hear {to}"),
            );
            let subject = Element::Knet {
                from: pair.one.clone(),
                to: pair.other.clone(),
                link: *link,
            };
            (subject, text)
        }
        (FaultGroup::Pair(pair), []) => (pair.element(), "a corosync link is one-way".into()),
    }
}

/// Counts the peers that the node does not hear, and those that do not hear it.
fn describe_directions(node: &NodeName, ways: &[&OneWay]) -> String {
    let unheard = ways.iter().filter(|way| way.from == *node).count();
    let deaf = ways.len() - unheard;

    let mut clauses = Vec::new();
    if unheard > 0 {
        let hear = if unheard == 1 { "hears" } else { "hear" };
        let peers = counted(unheard, "peer");
        clauses.push(format!("it does not hear {peers} that {hear} it"));
    }
    if deaf > 0 {
        let verb = if deaf == 1 { "does" } else { "do" };
        let peers = counted(deaf, "peer");
        clauses.push(format!("it hears {peers} that {verb} not hear it"));
    }
    clauses.join(", and ")
}

fn one_way_finding(scene: &Scene<'_>, group: &FaultGroup, all: &BTreeSet<OneWay>) -> Finding {
    let ways: Vec<&OneWay> = all.iter().filter(|way| way.is_in_group(group)).collect();
    let (subject, text) = subject_and_text(scene, group, &ways);

    let mut found = Finding::new(Severity::Warning, subject, text)
        // The two ends of a link notice a change at different times.
        .delay(Delay::SPREAD)
        .with_symptoms(ways.iter().map(|way| way.element()))
        .remedy(
            "Packets get through in one direction only. Check the firewall (UDP 5405 and up) on the node that does not \
             hear, then VLANs and cables. `corosync-cfgtool -s` shows the link.",
        );

    for OneWay { from, to, link } in ways {
        let there = format!("link {link} to {to}: disconnected");
        let back = format!("link {link} to {from}: connected");
        found = found
            .with_evidence(from, Family::Corosync, there)
            .with_evidence(to, Family::Corosync, back);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;

    fn cut(fixture: &mut ClusterFixture, from: &str, to: u32) {
        fixture.edit(from, |report| {
            let links = value(&mut report.corosync).links.as_mut().unwrap();
            let peers = links[1].peers.as_mut().unwrap();
            let peer = peers.iter_mut().find(|peer| peer.node_id == to).unwrap();
            peer.connected = Some(false);
        });
    }

    #[test]
    fn reports_link_down_on_one_side() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        cut(&mut fixture, "pve-01", 2);
        expect!["warning pve-01 to pve-02 over link 1: corosync link 1 is one-way: pve-02 hears pve-01, and pve-01 does not hear pve-02"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_link_down_on_both_sides() {
        let mut fixture = ClusterFixture::healthy();
        cut(&mut fixture, "pve-01", 2);
        cut(&mut fixture, "pve-02", 1);
        assert!(fixture.found(RULE).is_empty());
    }
}

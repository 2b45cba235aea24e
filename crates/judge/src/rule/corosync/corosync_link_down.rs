//! Finds corosync links that are down on both sides while the rest of their network is up. Links
//! that share a node are one finding.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::stack::culprit;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{LinkNumber, NodeName};
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use facts::text::counted;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::knet::{FaultGroup, NodePair, elements_of, groups, is_any_down, pairs};
use health::state::membership::reforming_ms;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-link-down",
    page: include_str!("../../../../../docs/rules/corosync-link-down.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "the corosync link is up again",
});

/// knet's pings notice a failure one pair of nodes at a time. Only then is it clear whether a whole
/// node or network is affected.
pub(crate) const PINGS_NOTICE: Delay = Delay::CONFIRM.after_timer(4_000);

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    if !is_any_down(&nodes) {
        return Vec::new();
    }
    let pairs = pairs(&nodes);
    let known: BTreeSet<NodePair> = pairs.keys().cloned().collect();
    let down: BTreeSet<NodePair> = pairs
        .iter()
        .filter(|(_, is_down)| **is_down)
        .map(|(pair, _)| pair.clone())
        .collect();
    let until_it_leaves = PINGS_NOTICE.after_timer(reforming_ms(&nodes));
    let found = groups(&down, &known).into_iter().filter_map(|group| {
        // A node without any link is about to leave the membership. Wait, so that its leaving is
        // reported instead of its links.
        let is_cut_off =
            matches!(&group, FaultGroup::Node(node, links) if has_no_more(node, links.len(), &known));
        let (found, about) = finding(scene, group, &known, is_cut_off)?;
        Some((
            if is_cut_off {
                found.delay(until_it_leaves)
            } else {
                found
            },
            about,
        ))
    });
    found
        .map(|(found, about)| with_evidence(found, &about, &nodes))
        .collect()
}

fn has_no_more(node: &NodeName, down: usize, known: &BTreeSet<NodePair>) -> bool {
    let of_node = known
        .iter()
        .filter(|pair| pair.one == *node || pair.other == *node);
    let links: BTreeSet<LinkNumber> = of_node.map(|pair| pair.link).collect();
    links.len() == down
}

/// Returns the finding for one group of failed links, and the links that it covers.
fn finding(
    scene: &Scene<'_>,
    group: FaultGroup,
    known: &BTreeSet<NodePair>,
    is_cut_off: bool,
) -> Option<(Finding, BTreeSet<Element>)> {
    let remedy = "Ping between the nodes over this link; `corosync-cfgtool -n` shows the addresses. Then check cables, \
         switch ports, VLANs and the firewall (UDP 5405 and up).";
    let (subject, text, about) = match group {
        // A whole network that is down has its own rule.
        FaultGroup::Network(_) => return None,
        FaultGroup::Node(node, links) => {
            let subject = match is_cut_off {
                true => Element::Node(node.clone()),
                false => culprit(scene, &node, links.keys()),
            };
            let headline = match links.len() {
                1 => format!("corosync link {} of {node} is down", listed(links.keys())),
                _ => format!("corosync links {} of {node} are down", listed(links.keys())),
            };
            let detail = match &subject {
                Element::Iface(_, interface) => format!("no peer answers on {interface}"),
                _ => String::new(),
            };
            (
                subject,
                Text::new(headline, detail),
                elements_of(&node, &links),
            )
        }
        FaultGroup::Part(link, pairs) => {
            let all = known.iter().filter(|pair| pair.link == link).count();
            let headline = format!(
                "corosync network {link} is down between {} of {all} pairs of nodes",
                pairs.len()
            );
            let first = listed(
                pairs
                    .iter()
                    .take(3)
                    .map(|pair| format!("{} and {}", pair.one, pair.other)),
            );
            let more = if pairs.len() > 3 {
                format!(" and {} more", pairs.len() - 3)
            } else {
                String::new()
            };
            let about = pairs.iter().map(NodePair::element).collect();
            (
                Element::Network(link),
                Text::new(headline, first + &more),
                about,
            )
        }
        FaultGroup::Pair(pair) => {
            let text = format!(
                "corosync link {} between {} and {} is down",
                pair.link, pair.one, pair.other
            );
            (
                pair.element(),
                text.into(),
                BTreeSet::from([pair.element()]),
            )
        }
    };
    let found = Finding::new(Severity::Warning, subject, text)
        .delay(PINGS_NOTICE)
        .is_loss_of(about.clone())
        .remedy(remedy);
    Some((found, about))
}

fn with_evidence(
    mut found: Finding,
    about: &BTreeSet<Element>,
    nodes: &[FreshNode<'_>],
) -> Finding {
    for node in nodes {
        let is_part = |thing: &&Element| match thing {
            Element::Knet { from, to, .. } => from == node.name() || to == node.name(),
            _ => false,
        };
        let count = about.iter().filter(is_part).count();
        if count > 0
            && node
                .corosync()
                .is_some_and(|corosync| corosync.links.is_some())
        {
            let words = format!("{} down", counted(count as u64, "corosync connection"));
            found = found.seen_in(node.name(), Family::Corosync, words);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;

    fn cut(fixture: &mut ClusterFixture, one: u32, other: u32) {
        for (from, to) in [(one, other), (other, one)] {
            fixture.edit(&format!("pve-{from:02}"), |report| {
                let links = value(&mut report.corosync).links.as_mut().unwrap();
                let peers = links[1].peers.as_mut().unwrap();
                peers
                    .iter_mut()
                    .find(|peer| peer.node_id == to)
                    .unwrap()
                    .connected = Some(false);
            });
        }
    }

    #[test]
    fn reports_link_down_between_two_nodes() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        cut(&mut fixture, 2, 5);
        expect!["warning pve-02 to pve-05 over link 1: corosync link 1 between pve-02 and pve-05 is down"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn all_down_links_of_a_node_are_one_finding() {
        let mut fixture = ClusterFixture::healthy();
        for other in [1, 2, 4, 5, 6, 7, 8] {
            cut(&mut fixture, 3, other);
        }
        expect!["warning pve-03/eno3: corosync link 1 of pve-03 is down: no peer answers on eno3"]
            .assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn split_network_is_one_finding() {
        let mut fixture = ClusterFixture::with_nodes(4);
        for (one, other) in [(1, 3), (1, 4), (2, 3), (2, 4)] {
            cut(&mut fixture, one, other);
        }
        expect!["warning corosync network 1: corosync network 1 is down between 4 of 6 pairs of nodes: pve-01 and pve-03, pve-01 and pve-04, pve-02 and pve-03 and 1 more"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_one_way_link() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-01", |report| {
            value(&mut report.corosync).links.as_mut().unwrap()[1]
                .peers
                .as_mut()
                .unwrap()[0]
                .connected = Some(false);
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

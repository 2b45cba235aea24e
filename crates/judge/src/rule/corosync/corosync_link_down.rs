//! Finds corosync links that are down on both sides while the rest of their network is up. Links
//! that share a node or a switch are one finding.

use std::collections::{BTreeMap, BTreeSet};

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
use health::state::knet::{
    FaultGroup, NodePair, elements_of, groups, is_any_down, known_and_down_pairs,
};
use health::state::switch::ForwardingFault;
use health::world::membership::reforming_ms;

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
/// The number of pairs that one finding names.
const MAX_NAMED: usize = 3;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    if !is_any_down(&nodes) {
        return Vec::new();
    }

    let (known, down) = known_and_down_pairs(&nodes);
    if let Some(fault) = scene.health().forwarding_fault() {
        let found = switch_finding(&fault, &down, &(&known - &down));
        return vec![with_down_count_evidence(found, &nodes)];
    }

    let mut found = Vec::new();
    for group in groups(&down, &known) {
        let fault = match group {
            // A whole network that is down has its own rule.
            FaultGroup::Network(_) => continue,
            FaultGroup::Node(node, links) if links.len() == link_count(&node, &known) => {
                // A node without any link is about to leave the membership. Wait, so that its
                // leaving is reported instead of its links.
                node_links_down_finding(Element::Node(node.clone()), &node, &links)
                    .delay(PINGS_NOTICE.after_timer(reforming_ms(&nodes)))
            }
            FaultGroup::Node(node, links) => node_links_down_finding(
                blamed_interface_or_node(scene, &node, links.keys()),
                &node,
                &links,
            ),
            FaultGroup::Part(link, pairs) => pairs_down_finding(link, &pairs, &known),
            FaultGroup::Pair(pair) => pair_down_finding(&pair),
        };
        found.push(with_down_count_evidence(fault, &nodes));
    }
    found
}

pub(super) fn reports_links(node: &FreshNode<'_>) -> bool {
    node.corosync()
        .is_some_and(|corosync| corosync.links.is_some())
}

/// Reports the switch that explains the `lost` connections. `working` has those that are left, on
/// all links.
fn switch_finding(
    fault: &ForwardingFault<'_>,
    lost: &BTreeSet<NodePair>,
    working: &BTreeSet<NodePair>,
) -> Finding {
    let ForwardingFault { switch, link, .. } = fault;
    let (state, reach) = match fault.is_cut_off {
        true => ("is cut off from the other nodes' switch", "only each other"),
        false => ("seems to pass no traffic", "nobody"),
    };
    let nodes = listed(&fault.nodes);
    let text = Text::new(
        format!("switch {switch} {state}"),
        format!("{nodes} reach {reach} on corosync link {link}"),
    );

    let mut found = link_down_finding(Element::Switch(switch.clone()), text)
        .with_symptoms(lost.iter().map(NodePair::element))
        .impact([Element::Network(*link)])
        .ends_with(Element::Network(*link))
        .remedy(format!(
            "Check switch {switch}, its cables to other switches, and corosync's VLAN on both."
        ));
    for NodePair { one, other, .. } in lost {
        if !working.iter().any(|pair| pair.has(one) && pair.has(other)) {
            found.severity = Severity::Critical;
        }
    }
    found
}

fn link_count(node: &NodeName, known: &BTreeSet<NodePair>) -> usize {
    let own = known.iter().filter(|pair| pair.has(node));
    let links: BTreeSet<LinkNumber> = own.map(|pair| pair.link).collect();
    links.len()
}

fn node_links_down_finding(
    subject: Element,
    node: &NodeName,
    links: &BTreeMap<LinkNumber, BTreeSet<NodeName>>,
) -> Finding {
    let headline = match links.len() {
        1 => format!("corosync link {} of {node} is down", listed(links.keys())),
        _ => format!("corosync links {} of {node} are down", listed(links.keys())),
    };
    let detail = match &subject {
        Element::Iface(_, interface) => format!("no peer answers on {interface}"),
        _ => String::new(),
    };

    link_down_finding(subject, Text::new(headline, detail)).with_symptoms(elements_of(node, links))
}

fn pairs_down_finding(link: LinkNumber, down: &[NodePair], known: &BTreeSet<NodePair>) -> Finding {
    let all = known.iter().filter(|pair| pair.link == link).count();
    let headline = format!(
        "corosync network {link} is down between {} of {all} pairs of nodes",
        down.len()
    );

    let named = down.iter().take(MAX_NAMED);
    let mut detail = listed(named.map(|pair| format!("{} and {}", pair.one, pair.other)));
    if down.len() > MAX_NAMED {
        detail.push_str(&format!(" and {} more", down.len() - MAX_NAMED));
    }

    link_down_finding(Element::Network(link), Text::new(headline, detail))
        .with_symptoms(down.iter().map(NodePair::element))
}

fn pair_down_finding(pair: &NodePair) -> Finding {
    let NodePair { link, one, other } = pair;
    let headline = format!("corosync link {link} between {one} and {other} is down");
    link_down_finding(pair.element(), Text::from(headline))
}

fn link_down_finding(subject: Element, text: Text) -> Finding {
    Finding::new(Severity::Warning, subject, text).delay(PINGS_NOTICE).remedy(
        "Ping between the nodes over this link; `corosync-cfgtool -n` shows the addresses. Then check cables, \
         switch ports, VLANs and the firewall (UDP 5405 and up).",
    )
}

/// Adds, for each node, how many of the lost connections are its own.
fn with_down_count_evidence(mut found: Finding, nodes: &[FreshNode<'_>]) -> Finding {
    for node in nodes {
        let name = node.name();
        let count = found
            .symptoms
            .iter()
            .filter(
                |lost| matches!(lost, Element::Knet { from, to, .. } if from == name || to == name),
            )
            .count();

        if count > 0 && reports_links(node) {
            let words = format!("{} down", counted(count, "corosync connection"));
            found = found.with_evidence(name, Family::Corosync, words);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use health::cluster::testing::declared;
    use health::element::Element;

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

    /// Four nodes whose link 1 is at sw-c for the first two, and at sw-d for the others.
    fn halves(lost: &[(u32, u32)]) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(4);
        fixture.site = declared(&[
            ("sw-c", &["pve-01/eno3", "pve-02/eno3"]),
            ("sw-d", &["pve-03/eno3", "pve-04/eno3"]),
        ]);
        for (one, other) in lost {
            cut(&mut fixture, *one, *other);
        }
        fixture
    }

    #[test]
    fn blames_the_switch_that_explains_all_lost_connections() {
        let mut fixture = halves(&[(1, 3), (1, 4), (2, 3), (2, 4)]);
        expect!["warning switch sw-c: switch sw-c is cut off from the other nodes' switch: pve-01, pve-02 reach only each other on corosync link 1"].assert_eq(&fixture.sentences(RULE));

        cut(&mut fixture, 3, 4);
        expect!["warning switch sw-d: switch sw-d seems to pass no traffic: pve-03, pve-04 reach nobody on corosync link 1"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn blames_no_switch_for_one_node_or_another_split() {
        for lost in [
            &[(1, 2), (1, 3), (1, 4)][..],
            &[(1, 2), (1, 4), (2, 3), (3, 4)],
        ] {
            let [found] = crate::rule::findings_of(RULE, &halves(lost).scene())
                .try_into()
                .unwrap();
            assert!(!matches!(found.subject, Element::Switch(_)), "{found:?}");
        }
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

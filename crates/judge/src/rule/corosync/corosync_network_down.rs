//! Finds corosync networks that are down between all nodes. The cause is a switch, a VLAN or an
//! address range rather than every cable.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::corosync::corosync_link_down::{PINGS_NOTICE, reports_links};
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::LinkNumber;
use facts::report::Family;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::knet::{FaultGroup, NodePair, groups, is_any_down, known_and_down_pairs};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-network-down",
    page: include_str!("../../../../../docs/rules/corosync-network-down.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "the network is up again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    if !is_any_down(&nodes) {
        return Vec::new();
    }

    let (known, down) = known_and_down_pairs(&nodes);
    let mut lost = Vec::new();
    for group in groups(&down, &known) {
        if let FaultGroup::Network(link) = group {
            lost.push(link);
        }
    }

    let links: BTreeSet<LinkNumber> = known.iter().map(|pair| pair.link).collect();
    let left = links.len() - lost.len();
    lost.into_iter()
        .map(|link| network_down_finding(scene, link, left, &known))
        .collect()
}

/// Reports that `link` is down between all nodes. `left` is the number of networks that still work.
fn network_down_finding(
    scene: &Scene<'_>,
    link: LinkNumber,
    left: usize,
    known: &BTreeSet<NodePair>,
) -> Finding {
    let (severity, detail) = match left {
        0 => (Severity::Critical, "no link is left".to_owned()),
        1 => (Severity::Critical, "one link is left".to_owned()),
        _ => (Severity::Warning, format!("{left} links are left")),
    };
    let text = Text::new(
        format!("corosync link {link} is down between all nodes"),
        detail,
    );

    let pairs = known.iter().filter(|pair| pair.link == link);
    let mut found = Finding::new(severity, Element::Network(link), text)
        .affects(scene.cluster.nodes.keys())
        .delay(PINGS_NOTICE)
        .with_symptoms(pairs.map(NodePair::element))
        .impact([Element::Network(link)])
        .remedy(format!(
            "Check what all nodes share on network {link}: its switch, its VLAN on the switch ports, a firewall rule \
             for UDP 5405 and up. `corosync-cfgtool -s` on any node shows when it is back."
        ));

    for node in scene.nodes().filter(reports_links) {
        let words = format!("link {link}: all peers disconnected");
        found = found.with_evidence(node.name(), Family::Corosync, words);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;

    #[test]
    fn network_down_for_all_pairs_is_one_finding() {
        let mut fixture = ClusterFixture::with_nodes(4);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit_all(|_, report| {
            for peer in value(&mut report.corosync).links.as_mut().unwrap()[1]
                .peers
                .as_mut()
                .unwrap()
            {
                peer.connected = Some(false);
            }
        });
        expect!["critical corosync network 1: corosync link 1 is down between all nodes: one link is left"].assert_eq(&fixture.sentences(RULE));
        assert!(
            fixture
                .found(crate::rule::corosync::corosync_link_down::RULE)
                .is_empty()
        );
    }

    #[test]
    fn one_connected_side_keeps_the_network_up() {
        let mut fixture = ClusterFixture::with_nodes(4);
        fixture.edit_all(|name, report| {
            if name.as_str() != "pve-01" {
                for peer in value(&mut report.corosync).links.as_mut().unwrap()[1]
                    .peers
                    .as_mut()
                    .unwrap()
                {
                    peer.connected = Some(false);
                }
            }
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

//! Finds corosync networks that are down between all nodes. The cause is a switch, a VLAN or an
//! address range rather than every cable.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::corosync::corosync_link_down::PINGS_NOTICE;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::LinkNumber;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::state::knet::{FaultGroup, NodePair, groups, is_any_down, pairs};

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
    let pairs = pairs(&nodes);
    let known: BTreeSet<NodePair> = pairs.keys().cloned().collect();
    let down: BTreeSet<NodePair> = pairs
        .iter()
        .filter(|(_, is_down)| **is_down)
        .map(|(pair, _)| pair.clone())
        .collect();
    let links: BTreeSet<LinkNumber> = known.iter().map(|pair| pair.link).collect();
    let lost: Vec<LinkNumber> = groups(&down, &known)
        .into_iter()
        .filter_map(|group| match group {
            FaultGroup::Network(link) => Some(link),
            FaultGroup::Node(..) | FaultGroup::Part(..) | FaultGroup::Pair(_) => None,
        })
        .collect();
    let left = links.len() - lost.len();
    let network = |link: &LinkNumber| {
        let rest = match left {
            0 => "no link is left".to_owned(),
            1 => "one link is left".to_owned(),
            left => format!("{left} links are left"),
        };
        let text = Text::new(
            format!("corosync link {link} is down between all nodes"),
            rest,
        );
        let severity = if left > 1 {
            Severity::Warning
        } else {
            Severity::Critical
        };
        let found = Finding::new(severity, Element::Network(*link), text).affects(scene.cluster.nodes.keys())
            .delay(PINGS_NOTICE)
            .is_loss_of(known.iter().filter(|pair| pair.link == *link).map(NodePair::element))
            .takes([Element::Network(*link)])
            .remedy(format!(
                "Check what all nodes share on network {link}: its switch, its VLAN on the switch ports, a firewall rule \
                 for UDP 5405 and up. `corosync-cfgtool -s` on any node shows when it is back."
            ));
        let words = |found: Finding, node: &FreshNode<'_>| {
            found.seen_in(
                node.name(),
                Family::Corosync,
                format!("link {link}: all peers disconnected"),
            )
        };
        nodes
            .iter()
            .filter(|node| is_reporting(node))
            .fold(found, words)
    };
    lost.iter().map(network).collect()
}

fn is_reporting(node: &FreshNode<'_>) -> bool {
    node.corosync()
        .is_some_and(|corosync| corosync.links.is_some())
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

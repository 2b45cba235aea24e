//! Finds an e1000e card with TCP segmentation offload that all of a node's corosync links use. These
//! cards can hang under load, and keep their carrier meanwhile.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::link::Link;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::purpose::Purpose;
use health::topology::{Failover, Stack};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "link-offload-risky",
    page: include_str!("../../../../../docs/rules/link-offload-risky.md"),
    input: RuleInput::Facts,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    acceptable: false,
    recovery: "corosync no longer depends on a card that can hang",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    node.links()
        .into_iter()
        .flatten()
        .filter(|link| link.can_hang_with_tso() && link.tso == Some(true))
        .filter(|link| carries_all_of_corosync(node, link))
        .map(|link| risky_offload_finding(node, link))
        .collect()
}

fn risky_offload_finding(node: &FreshNode<'_>, link: &Link) -> Finding {
    let (name, port) = (node.name(), &link.name);
    let text = Text::new(
        format!("corosync on {name} depends on {port}, a card that can hang"),
        "it is an e1000e with offloading on",
    );

    Finding::new(
        Severity::Warning,
        Element::Iface(name.clone(), port.clone()),
        text,
    )
    .with_evidence(
        name,
        Family::Links,
        format!("{port}: driver e1000e, TSO on"),
    )
    .remedy(format!(
        "Run `{}`, and add it as `post-up` to {port} in /etc/network/interfaces. The link can \
         drop for a few seconds.",
        shell!("ethtool -K {} tso off gso off", port)
    ))
    .undo(format!(
        "`{}`, and remove the line.",
        shell!("ethtool -K {} tso on gso on", port)
    ))
}

/// Whether a hang of this NIC would take down every corosync link of the node.
fn carries_all_of_corosync(node: &FreshNode<'_>, card: &Link) -> bool {
    let graph = node.cluster.graph(node.now);
    let Some(traced) = graph.nodes.get(node.name()) else {
        return false;
    };

    let mut rings = Vec::from_iter(&traced.needs);
    rings.retain(|need| matches!(need.purpose, Purpose::Corosync(_)));
    if node.cluster.nodes.len() < 2 || rings.is_empty() {
        return false;
    }
    rings.iter().all(|ring| {
        ring.stacks()
            .any(|stack| fails_if_card_hangs(node, stack, card))
    })
}

/// Whether the stack stops working if this card hangs.
fn fails_if_card_hangs(node: &FreshNode<'_>, stack: &Stack, card: &Link) -> bool {
    // A bond that watches only the carrier keeps using a hung card.
    let is_probed = node
        .bonds()
        .into_iter()
        .flatten()
        .any(|bond| Some(&bond.name) == card.master.as_ref() && bond.arp_polling_ms > Some(0));
    let is_broadcast = stack
        .bond()
        .is_some_and(|bond| bond.failover == Failover::Broadcast);
    let has_spare = stack.ports.len() > 1 && (is_probed || is_broadcast || stack.speaks_lacp());

    !has_spare
        && stack
            .ports
            .iter()
            .any(|port| port.name == card.name && !port.is_standby)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::RULE;
    use crate::network_testing::*;
    use expect_test::expect;

    pub(crate) fn e1000e(fixture: &mut ClusterFixture, node: &str, port: &str, tso: Option<bool>) {
        fixture.edit(node, |report| {
            let card = link(report, port);
            (card.driver, card.tso) = (Some("e1000e".to_owned()), tso);
        });
    }

    fn found(mut fixture: ClusterFixture, port: &str, tso: Option<bool>) -> String {
        e1000e(&mut fixture, "pve-02", port, tso);
        fixture.sentences(RULE)
    }

    #[test]
    fn reports_the_only_card_and_the_active_port_of_a_bond() {
        for fixture in [stock(3), trunk(ACTIVE_BACKUP)] {
            expect!["warning pve-02/nic0: corosync on pve-02 depends on nic0, a card that can hang: it is an e1000e with offloading on"].assert_eq(&found(fixture, "nic0", Some(true)));
        }
    }

    #[test]
    fn ignores_cards_that_are_safe_or_can_be_spared() {
        for (fixture, port, tso) in [
            (stock(3), "nic0", Some(false)),
            (stock(3), "nic0", None),
            (stock(3), "nic1", Some(true)),
            (separate(), "nic0", Some(true)),
            (trunk(LACP), "nic0", Some(true)),
            (trunk(ACTIVE_BACKUP), "nic1", Some(true)),
        ] {
            assert!(found(fixture, port, tso).is_empty(), "{port} {tso:?}");
        }
        let mut alone = stock(1);
        e1000e(&mut alone, "pve-01", "nic0", Some(true));
        assert!(alone.found(RULE).is_empty());
    }
}

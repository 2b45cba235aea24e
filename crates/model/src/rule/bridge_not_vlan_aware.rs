//! Finds a bridge that is not VLAN-aware although the bridge of the same name on the other nodes
//! is. Guest VLANs work differently on that node, and trunks to guests do not work at all.

use std::collections::BTreeMap;

use super::Scene;
use super::peers::{self, Majority};
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{IfaceName, NodeName};
use facts::report::{Facts as _, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bridge-not-vlan-aware",
    page: include_str!("../../../../docs/rules/bridge-not-vlan-aware.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: Weigh::Note,
        elsewhere: Weigh::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the VLAN-aware setting matches the other nodes again",
});

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut bridges: BTreeMap<&IfaceName, Vec<(&NodeName, bool)>> = BTreeMap::new();
    for node in &nodes {
        for bridge in node.bridges().into_iter().flatten() {
            if let Some((name, is_aware)) = bridge.name.as_ref().zip(bridge.vlan_filtering) {
                bridges
                    .entry(name)
                    .or_default()
                    .push((node.name(), is_aware));
            }
        }
    }
    bridges
        .into_iter()
        .flat_map(|(bridge, nodes)| unaware(bridge, &nodes))
        .collect()
}

fn unaware(bridge: &IfaceName, nodes: &[(&NodeName, bool)]) -> Vec<Finding> {
    let aware: Vec<bool> = nodes.iter().map(|(_, is_aware)| *is_aware).collect();
    let odd = peers::odd(&aware)
        .into_iter()
        .filter(|(_, agreed)| agreed.value);
    odd.filter_map(|(place, agreed)| Some(finding(bridge, nodes.get(place)?.0, &agreed, nodes)))
        .collect()
}

fn finding(
    bridge: &IfaceName,
    node: &NodeName,
    agreed: &Majority<bool>,
    nodes: &[(&NodeName, bool)],
) -> Finding {
    let text = Text::new(
        format!(
            "{bridge} of {node} is not VLAN-aware, unlike on {} of {} other nodes",
            agreed.agree, agreed.of
        ),
        "guests' trunks do not work there",
    );
    let found = Finding::new(Severity::Warning, Thing::Iface(node.clone(), bridge.clone()), text)
        .remedy(format!(
            "Write `bridge-vlan-aware yes` and `bridge-vids 2-4094` below `iface {bridge}` in /etc/network/interfaces \
             of {node}; check with `ifreload -a -s` and apply it in a separate maintenance."
        ))
        .undo("Take the two lines out again.");
    let words = |is_aware| {
        format!(
            "{bridge}: vlan_filtering {}",
            if is_aware { "on" } else { "off" }
        )
    };
    nodes.iter().fold(found, |found, (node, is_aware)| {
        found.seen_in(node, Family::Bridges, words(*is_aware))
    })
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::testing::{ClusterFixture, value};
    use expect_test::expect;

    fn unaware(fixture: &mut ClusterFixture, nodes: &[&str]) {
        for node in nodes {
            fixture.edit(node, |report| {
                value(&mut report.bridges)[0].vlan_filtering = Some(false)
            });
        }
    }

    #[test]
    fn reports_the_only_bridge_that_is_not_vlan_aware() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        unaware(&mut fixture, &["pve-03"]);
        expect!["warning pve-03/vmbr0: vmbr0 of pve-03 is not VLAN-aware, unlike on 7 of 7 other nodes: guests' trunks do not work there"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn finds_nothing_unless_most_bridges_are_vlan_aware() {
        let mut fixture = ClusterFixture::healthy();
        unaware(&mut fixture, &["pve-01", "pve-02", "pve-03", "pve-04"]);
        assert!(fixture.found(RULE).is_empty());
        unaware(&mut fixture, &["pve-05", "pve-06", "pve-07"]);
        assert!(fixture.found(RULE).is_empty());
    }
}

//! Finds a VLAN-aware bridge whose uplink lacks a VLAN that the bridge of the same name carries on
//! nearly all other nodes. A guest that migrates there loses its network.

use std::collections::BTreeMap;

use super::{Scene, vlans};
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use facts::bridge::Bridge;
use facts::name::{IfaceName, NodeName};
use facts::report::{Facts as _, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "vlan-missing-on-bridge",
    page: include_str!("../../../../docs/rules/vlan-missing-on-bridge.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: Weigh::Note,
        elsewhere: Weigh::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the bridge carries the same VLANs as on other nodes",
});

struct BridgePath<'a> {
    node: &'a NodeName,
    ports: String,
    carries: vlans::VlanSet,
}

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut bridges: BTreeMap<&IfaceName, Vec<BridgePath<'_>>> = BTreeMap::new();
    for node in &nodes {
        for bridge in node.bridges().into_iter().flatten() {
            if let Some((name, way)) = bridge.name.as_ref().zip(way(node, bridge)) {
                bridges.entry(name).or_default().push(way);
            }
        }
    }
    bridges
        .into_iter()
        .flat_map(|(bridge, ways)| lacking(bridge, &ways))
        .collect()
}

fn way<'a>(node: &'a FreshNode<'_>, bridge: &Bridge) -> Option<BridgePath<'a>> {
    let carries = vlans::carried(node, bridge)?;
    let ports = vlans::uplinks(node, bridge);
    let ports: Vec<&str> = ports.iter().map(|port| port.name.as_str()).collect();
    Some(BridgePath {
        node: node.name(),
        ports: ports.join(", "),
        carries,
    })
}

fn lacking(bridge: &IfaceName, ways: &[BridgePath<'_>]) -> Vec<Finding> {
    let sets: Vec<&vlans::VlanSet> = ways.iter().map(|way| &way.carries).collect();
    let lacks = vlans::lacking(&sets).into_iter();
    lacks
        .filter_map(|lack| Some(finding(bridge, ways.get(lack.place)?, &lack, ways)))
        .collect()
}

fn finding(
    bridge: &IfaceName,
    way: &BridgePath<'_>,
    lack: &vlans::MissingVlans,
    ways: &[BridgePath<'_>],
) -> Finding {
    let BridgePath { node, ports, .. } = way;
    let text = Text::new(
        format!(
            "{bridge} of {node} does not carry {} on {ports}",
            lack.vlans
        ),
        format!(
            "{} of {} nodes do; a guest that needs it has no network there",
            lack.have, lack.of
        ),
    );
    let found = Finding::new(Severity::Warning, Thing::Iface((*node).clone(), bridge.clone()), text).identified_by(lack.vlans.bounds())
        .remedy(format!(
            "Compare `bridge-vids` of {bridge} in /etc/network/interfaces of {node} with a peer's; check with `ifreload \
             -a -s`, and what runs with `bridge vlan show dev {ports}`."
        ))
        .undo("Restore the old `bridge-vids` line.");
    let found = found.seen_in(
        node,
        Family::Bridges,
        format!("{ports}: without {}", lack.vlans),
    );
    let found = found.seen_in(node, Family::Links, format!("{ports}: uplink"));
    let others = ways.iter().filter(|other| other.node != *node);
    others.fold(found, |found, other| {
        found.seen_in(
            other.node,
            Family::Bridges,
            format!("{bridge}: uplink {}", other.ports),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::name::VlanId;

    fn carry_up_to(fixture: &mut ClusterFixture, node: &str, last: u64) {
        fixture.edit(node, |report| {
            let port = &mut value(&mut report.bridges)[0].ports[0];
            port.vlans.as_mut().unwrap()[1].last = VlanId::new(last).unwrap();
        });
    }

    #[test]
    fn reports_vlans_missing_on_only_one_node() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        carry_up_to(&mut fixture, "pve-03", 100);
        expect!["warning pve-03/vmbr0: vmbr0 of pve-03 does not carry VLANs 101-4094 on bond0: 7 of 8 nodes do; a guest that needs it has no network there"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_even_split_and_unknown_vlans() {
        let mut fixture = ClusterFixture::healthy();
        for node in ["pve-01", "pve-02", "pve-03", "pve-04"] {
            carry_up_to(&mut fixture, node, 100);
        }
        assert!(fixture.found(RULE).is_empty());
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            value(&mut report.bridges)[0].ports[0].vlans = None
        });
        fixture.edit("pve-04", |report| {
            let bridge = &mut value(&mut report.bridges)[0];
            bridge.vlan_filtering = Some(false);
            bridge.ports[0].vlans = Some(Vec::new());
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

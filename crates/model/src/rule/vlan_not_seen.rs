//! Finds a VLAN in which a node's bridge receives nothing on its uplink, while all other nodes see
//! several MAC addresses in it. The switch's trunk may lack the VLAN. It may also just be quiet, so
//! the finding is never certain.

use std::collections::BTreeMap;

use super::{Scene, vlans};
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use facts::bridge::{Bridge, BridgePort};
use facts::name::{IfaceName, NodeName, VlanId};
use facts::report::{Facts as _, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "vlan-not-seen",
    page: include_str!("../../../../docs/rules/vlan-not-seen.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: Weigh::Note,
        elsewhere: Weigh::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "VLAN traffic matches the other nodes again",
});

/// The minimum number of other nodes to compare with. All of them must see traffic in the VLAN.
const MIN_PEERS: usize = 3;
/// The minimum number of MAC addresses that each other node must see in the VLAN. One or two hosts
/// may send nothing to a node for a while.
const MIN_ADDRESSES: u32 = 3;
/// The time that a bridge needs after a boot to learn the MAC addresses that its peers know. It
/// equals the default ageing time.
const LEARNS_MS: u64 = 300_000;

/// The VLANs in which one node has learned MAC addresses on one bridge port.
struct HeardVlans<'a> {
    node: &'a NodeName,
    carries: Option<vlans::VlanSet>,
    /// The number of MAC addresses per VLAN. The key is `None` if the bridge is not VLAN-aware.
    hears: BTreeMap<Option<VlanId>, u32>,
}

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut ears: BTreeMap<(&IfaceName, &IfaceName), Vec<HeardVlans<'_>>> = BTreeMap::new();
    for node in &nodes {
        for bridge in node.bridges().into_iter().flatten() {
            let Some(name) = &bridge.name else {
                continue;
            };
            for port in vlans::uplinks(node, bridge) {
                if let Some(ear) = ear(node, bridge, port) {
                    ears.entry((name, &port.name)).or_default().push(ear);
                }
            }
        }
    }
    ears.into_iter()
        .flat_map(|((bridge, port), ears)| deaf(bridge, port, &ears))
        .collect()
}

fn ear<'a>(node: &'a FreshNode<'_>, bridge: &Bridge, port: &BridgePort) -> Option<HeardVlans<'a>> {
    let mut links = node.links()?.iter();
    let has_carrier = links.find(|link| link.name == port.name)?.carrier == Some(true);
    let has_learnt = node.node.past.boots.within(LEARNS_MS, node.now) == 0;
    let seen = bridge.seen.as_ref().filter(|_| has_carrier && has_learnt)?;
    let mut hears = BTreeMap::new();
    for row in seen.iter().filter(|row| row.port == port.name) {
        *hears.entry(row.vlan).or_default() += row.addresses;
    }
    let carries = if bridge.vlan_filtering? {
        Some(vlans::carried(node, bridge)?)
    } else {
        None
    };
    Some(HeardVlans {
        node: node.name(),
        carries,
        hears,
    })
}

fn deaf(bridge: &IfaceName, port: &IfaceName, ears: &[HeardVlans<'_>]) -> Vec<Finding> {
    if ears.len() <= MIN_PEERS {
        return Vec::new();
    }
    let mut heard: BTreeMap<Option<VlanId>, usize> = BTreeMap::new();
    for (vlan, _) in ears
        .iter()
        .flat_map(|ear| &ear.hears)
        .filter(|(_, addresses)| **addresses >= MIN_ADDRESSES)
    {
        *heard.entry(*vlan).or_default() += 1;
    }
    heard.retain(|_, nodes| *nodes == ears.len() - 1);
    ears.iter()
        .filter_map(|ear| finding(bridge, port, ear, &heard, ears))
        .collect()
}

fn finding(
    bridge: &IfaceName,
    port: &IfaceName,
    ear: &HeardVlans<'_>,
    heard: &BTreeMap<Option<VlanId>, usize>,
    ears: &[HeardVlans<'_>],
) -> Option<Finding> {
    let mut missed = vlans::VlanSet::EMPTY;
    for vlan in heard.keys().flatten() {
        let is_carried = ear
            .carries
            .as_ref()
            .is_some_and(|carries| carries.contains(vlan.get()));
        if is_carried && !ear.hears.contains_key(&Some(*vlan)) {
            missed.insert(*vlan);
        }
    }
    let misses_all = ear.carries.is_none() && heard.contains_key(&None) && ear.hears.is_empty();
    let what = match (missed.is_empty(), misses_all) {
        (true, false) => return None,
        (false, _) => format!("nothing in {missed}"),
        (true, true) => "nothing at all".to_owned(),
    };
    let node = ear.node;
    let text = Text::new(
        format!("{bridge} of {node} hears {what} by {port}"),
        format!(
            "all {} other nodes hear {MIN_ADDRESSES} systems or more, so the switch port \
             might not carry it",
            ears.len() - 1
        ),
    );
    let found = Finding::new(Severity::Warning, Thing::Iface(node.clone(), port.clone()), text).identified_by(missed.bounds())
        .seen_in(node, Family::Bridges, format!("{bridge}: {what} learnt by {port}"))
        .seen_in(node, Family::Links, format!("{port}: has a link"))
        .remedy(format!(
            "On the switch, compare the VLANs of the ports of {port} with those of another node; `bridge fdb show br \
             {bridge} | grep {port}` on {node} shows what is heard. Before a guest moves there, try the VLAN with a \
             test guest."
        ))
        .undo("Take the VLAN off the switch port again.");
    let others = ears.iter().filter(|other| other.node != node);
    let found = others.fold(found, |found, other| {
        found.seen_in(
            other.node,
            Family::Bridges,
            format!("{bridge}: heard by {port}"),
        )
    });
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::testing::{ClusterFixture, iface, value};
    use expect_test::expect;
    use facts::bridge::LearntAddresses;
    use facts::name::VlanId;
    use facts::report::NodeReport;

    fn hear(report: &mut NodeReport, vlans: &[(u64, u32)]) {
        let seen = |(vlan, addresses): &(u64, u32)| LearntAddresses {
            port: iface("bond0"),
            vlan: Some(VlanId::new(*vlan).unwrap()),
            addresses: *addresses,
        };
        value(&mut report.bridges)[0].seen = Some(vlans.iter().map(seen).collect());
    }

    #[test]
    fn reports_vlan_seen_by_all_nodes_but_one() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|_, report| hear(report, &[(1, 20), (30, 12)]));
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| hear(report, &[(1, 20)]));
        expect!["warning pve-03/bond0: vmbr0 of pve-03 hears nothing in VLAN 30 by bond0: all 7 other nodes hear 3 systems or more, so the switch port might not carry it"].assert_eq(&fixture.sentences(RULE));
        fixture.reboot("pve-03");
        assert!(fixture.found(RULE).is_empty(), "it is still learning");
    }

    #[test]
    fn ignores_vlan_that_is_quiet_unconfigured_or_unreported() {
        let quiet = |report: &mut NodeReport| hear(report, &[(1, 20), (30, 2)]);
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|_, report| quiet(report));
        fixture.edit("pve-03", |report| hear(report, &[(1, 20)]));
        assert!(fixture.found(RULE).is_empty());

        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|_, report| hear(report, &[(1, 20), (30, 12)]));
        fixture.edit("pve-03", |report| value(&mut report.bridges)[0].seen = None);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            hear(report, &[(1, 20)]);
            let ranges = value(&mut report.bridges)[0].ports[0]
                .vlans
                .as_mut()
                .unwrap();
            ranges.pop();
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

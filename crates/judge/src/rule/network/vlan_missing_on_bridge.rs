//! Finds a VLAN-aware bridge whose uplink lacks a VLAN that guests use, and that the bridge of the
//! same name carries on other nodes. A guest that migrates there loses its network.

use std::collections::BTreeMap;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::vlans::{self, MissingVlans, Uplinks, VlanSet};
use crate::rule::peers::{self, Peer, Ties, Voters};
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::IfaceName;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "vlan-missing-on-bridge",
    page: include_str!("../../../../../docs/rules/vlan-missing-on-bridge.md"),
    input: RuleInput::Guests,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the bridge carries the same VLANs as on other nodes",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let voters = Voters::of(scene);
    let (mut found, mut ties) = (Vec::new(), Ties::default());
    let (mut values, mut lost) = (Vec::new(), Vec::new());
    for (bridge, uplinks) in bridges(&voters) {
        if vlans::are_equal(&uplinks) {
            continue;
        }
        let used = vlans::of_guests(&voters, |name| name == bridge.as_str());
        let mut tied = VlanSet::EMPTY;
        for uplink in &uplinks {
            let missing = vlans::missing(&voters, &uplinks, &uplink.value, &used);
            if uplink.is_live && !missing.vlans.is_empty() {
                found.push(finding(bridge, uplink, &missing, &uplinks));
            }
            missing.tied.ids().for_each(|vlan| tied.insert(vlan));
            lost.extend(things(uplink, &missing.tied));
        }
        if !tied.is_empty() {
            ties.add(bridge.as_str(), &uplinks, |carried| {
                describe(carried, &tied)
            });
            values.extend(tied.bounds());
        }
    }
    let tie = ties.finding(
        "VLANs that guests use differ between nodes",
        Family::Bridges,
    );
    found.extend(tie.map(|tie| {
        tie.identified_by(values)
            .is_loss_of(lost)
            .remedy(
                "Compare `bridge-vids` in /etc/network/interfaces of these nodes; check with `ifreload -a -s`, and \
                 what runs with `bridge vlan show`.",
            )
            .undo("Restore the old `bridge-vids` lines.")
            .recovers_as("the bridges carry the guests' VLANs on all nodes")
    }));
    found
}

/// Returns each node's first uplink and carried VLANs, by the name of the bridge.
fn bridges<'a>(voters: &'a Voters<'_>) -> BTreeMap<&'a IfaceName, Vec<Peer<'a, VlanSet>>> {
    let mut bridges: BTreeMap<&IfaceName, Vec<_>> = BTreeMap::new();
    for node in &voters.nodes {
        let uplinks = Uplinks::among(node.links());
        for bridge in node.bridges().into_iter().flatten() {
            if let (Some(name), Some(carried)) = (&bridge.name, uplinks.carried(bridge))
                && let Some(&(port, _)) = uplinks.of(bridge).first()
            {
                bridges.entry(name).or_default().push(Peer {
                    node: &node.node.name,
                    iface: &port.name,
                    value: carried,
                    is_live: node.is_fresh(Family::Bridges) && node.is_fresh(Family::Links),
                });
            }
        }
    }
    bridges
}

fn things(uplink: &Peer<'_, VlanSet>, vlans: &VlanSet) -> Vec<Element> {
    let thing = |vlan| Element::Vlan(uplink.node.clone(), uplink.iface.clone(), vlan);
    vlans.iter().map(thing).collect()
}

fn describe(carried: &VlanSet, compared: &VlanSet) -> String {
    let missing = compared.without(carried);
    if missing.is_empty() {
        compared.to_string()
    } else {
        format!("no {missing}")
    }
}

fn finding(
    bridge: &IfaceName,
    uplink: &Peer<'_, VlanSet>,
    missing: &MissingVlans,
    uplinks: &[Peer<'_, VlanSet>],
) -> Finding {
    let (node, port, vlans) = (uplink.node, uplink.iface, &missing.vlans);
    let text = Text::new(
        format!("{bridge} of {node} does not carry {vlans} on {port}"),
        format!(
            "{} of {} nodes do; a guest that needs it has no network there",
            missing.have,
            uplinks.len()
        ),
    );
    let subject = Element::Iface(node.clone(), bridge.clone());
    let found = Finding::new(Severity::Warning, subject, text)
        .identified_by(vlans.bounds())
        .is_loss_of(things(uplink, vlans))
        .remedy(format!(
            "Compare `bridge-vids` of {bridge} in /etc/network/interfaces of {node} with a peer's; \
             check with `ifreload -a -s`, and what runs with `{}`.",
            shell!("bridge vlan show dev {}", port)
        ))
        .undo("Restore the old `bridge-vids` line.");
    peers::with_evidence(found, Family::Bridges, uplinks, |carried| {
        describe(carried, vlans)
    })
    .seen_in(node, Family::Links, format!("{port}: uplink"))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, add_guest, iface, name, value};
    use expect_test::expect;
    use facts::name::VlanId;
    use health::element::Element;
    use health::fleet::Hearing;

    /// Creates a cluster in which a stopped guest of pve-01 is in VLAN 130, and the bridges of the
    /// `short` nodes carry only the VLANs up to 100.
    fn with_short_lists(nodes: u32, short: &[&str]) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(nodes);
        fixture.edit("pve-01", |report| {
            add_guest(report, "vmbr0", Some(130), false)
        });
        for node in short {
            fixture.edit(node, |report| {
                let port = &mut value(&mut report.bridges)[0].ports[0];
                port.vlans.as_mut().unwrap()[1].last = VlanId::new(100).unwrap();
            });
        }
        fixture
    }

    fn symptoms(fixture: &ClusterFixture) -> Vec<Element> {
        let found = crate::rule::findings_of(RULE, &fixture.scene());
        found.into_iter().flat_map(|found| found.symptoms).collect()
    }

    #[test]
    fn reports_used_vlan_that_most_nodes_carry() {
        assert!(with_short_lists(3, &[]).found(RULE).is_empty());
        let mut fixture = with_short_lists(3, &["pve-03"]);
        expect!["warning pve-03/vmbr0: vmbr0 of pve-03 does not carry VLAN 130 on bond0: 2 of 3 nodes do; a guest that needs it has no network there"].assert_eq(&fixture.sentences(RULE));
        assert_eq!(
            symptoms(&fixture),
            [Element::Vlan(name("pve-03"), iface("bond0"), 130)]
        );
        fixture.hearing("pve-01", Hearing::Silent).advance_s(3_600);
        assert_eq!(
            fixture.found(RULE),
            ["warning pve-03/vmbr0"],
            "still no tie"
        );
        assert_eq!(
            with_short_lists(8, &["pve-03", "pve-04"]).found(RULE).len(),
            2
        );
    }

    #[test]
    fn tie_blames_nobody() {
        let fixture = with_short_lists(2, &["pve-02"]);
        expect!["warning the cluster: VLANs that guests use differ between nodes: vmbr0 has VLAN 130 on pve-01, but no VLAN 130 on pve-02"].assert_eq(&fixture.sentences(RULE));
        assert_eq!(
            symptoms(&fixture),
            [Element::Vlan(name("pve-02"), iface("bond0"), 130)]
        );
    }

    #[test]
    fn ignores_unused_vlans_and_those_limited_to_few_nodes() {
        for nodes in [2, 3, 8] {
            let mut fixture = with_short_lists(nodes, &["pve-02"]);
            fixture.edit("pve-01", |report| {
                value(&mut report.guests).here.clear();
                add_guest(report, "vmbr0", Some(30), true);
                add_guest(report, "vmbr1", Some(130), true);
            });
            assert!(fixture.found(RULE).is_empty(), "{nodes} nodes");
        }
        assert!(
            with_short_lists(3, &["pve-02", "pve-03"])
                .found(RULE)
                .is_empty()
        );
    }

    #[test]
    fn ignores_unknown_vlans_and_bridges_that_are_not_vlan_aware() {
        let mut fixture = with_short_lists(4, &["pve-03", "pve-04"]);
        fixture.edit("pve-03", |report| {
            value(&mut report.bridges)[0].ports[0].vlans = None
        });
        fixture.edit("pve-04", |report| {
            value(&mut report.bridges)[0].vlan_filtering = Some(false)
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

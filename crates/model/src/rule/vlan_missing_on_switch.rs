//! Finds a switch port that does not announce a VLAN by LLDP, although the switch ports of the same
//! NIC on nearly all other nodes do. A switch can carry VLANs that it does not announce, so the
//! finding is never certain.

use std::collections::BTreeMap;

use super::{Scene, vlans};
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use facts::lldp::Neighbour;
use facts::name::{IfaceName, NodeName};
use facts::report::{Facts as _, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "vlan-missing-on-switch",
    page: include_str!("../../../../docs/rules/vlan-missing-on-switch.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: Weigh::Note,
        elsewhere: Weigh::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the switch port announces the same VLANs as the others",
});

struct AnnouncedVlans<'a> {
    node: &'a NodeName,
    neighbour: &'a Neighbour,
    vlans: vlans::VlanSet,
}

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut ports: BTreeMap<&IfaceName, Vec<AnnouncedVlans<'_>>> = BTreeMap::new();
    for node in &nodes {
        for neighbour in node.lldp().into_iter().flatten() {
            let mut vlans = vlans::VlanSet::EMPTY;
            neighbour.vlans.iter().for_each(|id| vlans.insert(*id));
            // Skip an empty VLAN list. It means that none was sent or shown, not that the port has
            // no VLAN.
            if let (Some(port), false) = (&neighbour.interface, vlans.is_empty()) {
                ports.entry(port).or_default().push(AnnouncedVlans {
                    node: node.name(),
                    neighbour,
                    vlans,
                });
            }
        }
    }
    ports
        .into_iter()
        .flat_map(|(port, told)| lacking(port, &told))
        .collect()
}

fn lacking(port: &IfaceName, told: &[AnnouncedVlans<'_>]) -> Vec<Finding> {
    let sets: Vec<&vlans::VlanSet> = told.iter().map(|told| &told.vlans).collect();
    let lacks = vlans::lacking(&sets).into_iter();
    lacks
        .filter_map(|lack| Some(finding(port, told.get(lack.place)?, &lack, told)))
        .collect()
}

fn finding(
    port: &IfaceName,
    here: &AnnouncedVlans<'_>,
    lack: &vlans::MissingVlans,
    told: &[AnnouncedVlans<'_>],
) -> Finding {
    let node = here.node;
    let switch = here
        .neighbour
        .chassis
        .name
        .as_deref()
        .unwrap_or("the switch");
    let its_port = here.neighbour.port.as_ref();
    let its_port = its_port.map_or_else(String::new, |port| format!(" on its port {port}"));
    let text = Text::new(
        format!(
            "{switch} does not announce {} to {port} of {node}{its_port}",
            lack.vlans
        ),
        format!(
            "{} of {} nodes hear it on {port}, so the switch port might not carry it",
            lack.have, lack.of
        ),
    );
    let found = Finding::new(Severity::Warning, Thing::Iface(node.clone(), port.clone()), text).identified_by(lack.vlans.bounds())
        .seen_in(node, Family::Lldp, format!("{port}: without {}", lack.vlans))
        .remedy(format!(
            "On {switch}, compare the VLANs of the port{its_port} with those of another node's; `lldpcli show neighbors \
             ports {port} details` on {node} shows what is announced."
        ))
        .undo("Take the VLAN off the switch port again.");
    let others = told.iter().filter(|other| other.node != node);
    others.fold(found, |found, other| {
        found.seen_in(other.node, Family::Lldp, format!("{port}: VLANs announced"))
    })
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::name::VlanId;
    use facts::report::NodeReport;

    fn announce(report: &mut NodeReport, vlans: &[u64]) {
        let vlans = vlans.iter().map(|id| VlanId::new(*id).unwrap());
        value(&mut report.lldp)[0].vlans = vlans.collect();
    }

    #[test]
    fn reports_vlan_that_one_switch_port_does_not_announce() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|_, report| announce(report, &[1, 30, 40]));
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| announce(report, &[1, 40]));
        expect!["warning pve-03/eno1: sw-a does not announce VLAN 30 to eno1 of pve-03: 7 of 8 nodes hear it on eno1, so the switch port might not carry it"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_switch_port_that_announces_no_vlans() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|_, report| announce(report, &[1, 30]));
        fixture.edit("pve-03", |report| announce(report, &[]));
        assert!(fixture.found(RULE).is_empty());
    }
}

//! Finds a switch port that does not announce a needed VLAN by LLDP, although the switch ports of
//! the same NIC on most nodes do. A switch can carry VLANs that it does not announce, so the
//! finding is never certain, and a tie is not reported.

use std::collections::BTreeMap;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::vlans::{self, MissingVlans, VlanSet};
use crate::rule::peers::{self, LastKnown, Peer, Voters};
use crate::rule_spec::*;
use crate::text::Text;
use facts::lldp::Neighbour;
use facts::name::IfaceName;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "vlan-missing-on-switch",
    page: include_str!("../../../../../docs/rules/vlan-missing-on-switch.md"),
    input: RuleInput::Guests,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the switch port announces the same VLANs as the others",
});

/// The number of interfaces from a port up to a bridge: the port, a bond and the bridge.
const MAX_STACKED: usize = 3;

/// The switch ports of one NIC name. Both lists have one entry for each node.
#[derive(Default)]
struct SwitchPorts<'a> {
    announced: Vec<Peer<'a, VlanSet>>,
    sources: Vec<(&'a LastKnown<'a>, &'a Neighbour)>,
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let voters = Voters::of(scene);
    let mut found = Vec::new();
    for SwitchPorts { announced, sources } in switch_ports(&voters).into_values() {
        if vlans::are_equal(&announced) {
            continue;
        }
        let ports = announced.iter().zip(sources);
        for (port, (node, neighbour)) in ports.filter(|(port, _)| port.is_live) {
            let needed = needed(&voters, node, port.iface);
            let missing = vlans::missing(&voters, &announced, &port.value, &needed);
            if !missing.vlans.is_empty() {
                found.push(finding(port, neighbour, &missing, &announced));
            }
        }
    }
    found
}

fn switch_ports<'a>(voters: &'a Voters<'a>) -> BTreeMap<&'a IfaceName, SwitchPorts<'a>> {
    let mut all: BTreeMap<&IfaceName, SwitchPorts<'a>> = BTreeMap::new();
    for node in &voters.nodes {
        let name = &node.node.name;
        // An empty list means that no VLAN was sent or shown, not that the port has none.
        for neighbour in node
            .lldp()
            .into_iter()
            .flatten()
            .filter(|it| !it.vlans.is_empty())
        {
            let Some(port) = &neighbour.interface else {
                continue;
            };
            let ports = all.entry(port).or_default();
            if ports.announced.last().is_none_or(|last| last.node != name) {
                let mut vlans = VlanSet::EMPTY;
                neighbour.vlans.iter().for_each(|id| vlans.insert(*id));
                ports.announced.push(Peer {
                    node: name,
                    iface: port,
                    value: vlans,
                    is_live: node.is_fresh(Family::Lldp),
                });
                ports.sources.push((node, neighbour));
            }
        }
    }
    all
}

/// Returns the VLANs that use a port: those of the guests on its bridge, and of the node's own VLAN
/// interfaces.
fn needed(voters: &Voters<'_>, node: &LastKnown<'_>, port: &IfaceName) -> VlanSet {
    let links = node.links().map_or(&[][..], Vec::as_slice);
    let stack = std::iter::successors(Some(port), |below| {
        links
            .iter()
            .find(|link| link.name == **below)?
            .master
            .as_ref()
    });
    let stack: Vec<&IfaceName> = stack.take(MAX_STACKED).collect();
    let is_in_stack = |name: &str| stack.iter().any(|iface| iface.as_str() == name);
    let mut needed = vlans::of_guests(voters, is_in_stack);
    for link in links {
        if let (Some(vlan), Some(parent)) = (link.vlan, &link.link)
            && stack.contains(&parent)
        {
            needed.insert(vlan);
        }
    }
    needed
}

fn finding(
    here: &Peer<'_, VlanSet>,
    neighbour: &Neighbour,
    missing: &MissingVlans,
    announced: &[Peer<'_, VlanSet>],
) -> Finding {
    let (node, port, vlans) = (here.node, here.iface, &missing.vlans);
    let switch = neighbour.chassis.name.as_deref().unwrap_or("the switch");
    let its_port = neighbour.port.as_ref();
    let its_port = its_port.map_or_else(String::new, |port| format!(" on its port {port}"));
    let text = Text::new(
        format!("{switch} does not announce {vlans} to {port} of {node}{its_port}"),
        format!(
            "{} of {} nodes hear it on {port}, so the switch port might not carry it",
            missing.have,
            announced.len()
        ),
    );
    let subject = Element::Iface(node.clone(), port.clone());
    let lost = |vlan: u16| Element::Vlan(node.clone(), port.clone(), vlan);
    let found = Finding::new(Severity::Warning, subject, text)
        .is_loss_of(vlans.iter().map(lost))
        .identified_by(vlans.bounds())
        .remedy(format!(
            "On {switch}, compare the VLANs of the port{its_port} with those of another node's; `{}` \
             on {node} shows what is announced.",
            shell!("lldpcli show neighbors ports {} details", port)
        ))
        .undo("Take the VLAN off the switch port again.");
    peers::with_evidence(found, Family::Lldp, announced, |set| {
        format!("{set} announced")
    })
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, add_guest, iface, value};
    use expect_test::expect;
    use facts::link::Link;
    use facts::name::VlanId;
    use facts::report::NodeReport;

    fn announce(report: &mut NodeReport, vlans: &[u64]) {
        let vlans = vlans.iter().map(|id| VlanId::new(*id).unwrap());
        value(&mut report.lldp)[0].vlans = vlans.collect();
    }

    /// Creates a cluster with a guest in VLAN 30, where pve-02 gets another announcement.
    fn with_announcement(nodes: u32, vlans: &[u64]) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(nodes);
        fixture.edit_all(|_, report| announce(report, &[1, 30, 40]));
        fixture.edit("pve-01", |report| {
            add_guest(report, "vmbr0", Some(30), true)
        });
        fixture.edit("pve-02", |report| announce(report, vlans));
        fixture
    }

    #[test]
    fn reports_vlan_that_one_switch_port_does_not_announce() {
        expect!["warning pve-02/eno1: sw-a does not announce VLAN 30 to eno1 of pve-02 on its port Ethernet2: 2 of 3 nodes hear it on eno1, so the switch port might not carry it"].assert_eq(&with_announcement(3, &[1, 40]).sentences(RULE));
    }

    #[test]
    fn vlan_without_guests_counts_only_if_the_node_has_an_interface_in_it() {
        let mut fixture = with_announcement(3, &[1, 30]);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-02", |report| {
            value(&mut report.links).push(Link {
                link: Some(iface("bond0")),
                vlan: VlanId::new(40).ok(),
                ..Link::named(iface("bond0.40"))
            })
        });
        assert_eq!(fixture.found(RULE), ["warning pve-02/eno1"]);
    }

    #[test]
    fn ignores_tie_and_switch_port_that_announces_no_vlans() {
        assert!(with_announcement(2, &[1, 40]).found(RULE).is_empty());
        assert!(with_announcement(3, &[]).found(RULE).is_empty());
    }
}

//! Finds settings that break a needed path although its cables are fine: a missing bridge, a disabled
//! interface, a missing address or route.

use std::collections::BTreeMap;

use crate::finding::Finding;
use crate::rule::Scene;
use crate::rule::network::stack::Damage;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::state::impact;
use health::topology::{Defect, Need};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "path-broken",
    page: include_str!("../../../../../docs/rules/path-broken.md"),
    input: RuleInput::Guests,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the path works again (or is no longer needed)",
});

/// Returns a finding for each interface or node whose settings break a needed path, with all needs
/// that it breaks.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let (health, graph) = (scene.health(), scene.cluster.graph(scene.now));
    let mut found = Vec::new();
    for node in scene.nodes() {
        let mut broken: BTreeMap<Element, (&Defect, Vec<&Need>)> = BTreeMap::new();
        for need in graph.needs_of(node.name()) {
            if let Some(defect) = health.harmful_defect(need)
                && let Some(subject) = defect_subject(node.name(), need, defect)
            {
                let (_, needs) = broken.entry(subject).or_insert((defect, Vec::new()));
                needs.push(need);
            }
        }

        for (subject, (defect, needs)) in broken {
            found.push(broken_path_finding(&node, subject, defect, &Damage(needs)));
        }
    }
    found
}

/// Returns the interface or node to blame for a defect. `None` for the defects of VLANs and bonds,
/// which have their own rules.
fn defect_subject(node: &NodeName, need: &Need, defect: &Defect) -> Option<Element> {
    match defect {
        Defect::VlanNotCarried { .. } | Defect::VlanTaken { .. } => None,
        Defect::NoUplink(_) if need.stacks().any(|stack| stack.bond().is_some()) => None,
        Defect::Missing(interface) | Defect::Disabled(interface) | Defect::NoUplink(interface) => {
            Some(Element::Iface(node.clone(), interface.clone()))
        }
        Defect::NoAddress(_) | Defect::NoRoute => Some(Element::Node(node.clone())),
    }
}

fn broken_path_finding(
    node: &FreshNode<'_>,
    subject: Element,
    defect: &Defect,
    damage: &Damage<'_>,
) -> Finding {
    let name = node.name();
    let remedy = match defect {
        Defect::NoRoute => format!(
            "`ip route` on {name} shows its routes; `ifreload -a` restores the configured ones."
        ),
        _ => format!(
            "`ifquery -a -c` on {name} shows what differs from the configuration; `ifreload -a` restores it."
        ),
    };

    let text = Text::new(format!("on {name}, {defect}"), damage.describe());
    let mut found = Finding::new(damage.severity(), subject, text)
        .delay(Delay::SPREAD)
        .with_evidence(name, Family::Links, defect.to_string())
        .remedy(remedy);
    for need in &damage.0 {
        found = found.impact(impact::of_need(node, name, need));
    }

    for family in [Family::Bridges, Family::Guests, Family::Routes] {
        if node
            .fact(family)
            .is_some_and(|fact| fact.read_state().known)
        {
            found.other_inputs.push((name.clone(), family));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use crate::network_testing::*;
    use expect_test::expect;

    #[test]
    fn running_guest_needs_its_bridge() {
        let mut fixture = trunk(LACP);
        fixture.edit("pve-03", |report| {
            card(report).bridge = Some("vmbr7".to_owned())
        });
        expect![[r#"critical pve-03/vmbr7: VM 103 "web-3" has no network: on pve-03, vmbr7 is missing: no path to guest VLAN 30 on vmbr7"#]].assert_eq(&alarms(&fixture));
    }

    #[test]
    fn ha_guest_does_not_need_its_bridge_on_other_nodes() {
        // A zone that only pve-01 has.
        let mut fixture = trunk(LACP);
        migrate_by_ha(&mut fixture);
        fixture.edit("pve-01", |report| {
            let mut zone = link(report, "vmbr0").clone();
            (zone.name, zone.addresses) = (iface("dmz"), Some(Vec::new()));
            value(&mut report.links).push(zone);
            card(report).bridge = Some("dmz".to_owned());
        });
        assert!(alarms(&fixture).is_empty());
    }
}

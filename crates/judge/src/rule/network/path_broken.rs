//! Finds settings that break a needed path although its cables are fine: a VLAN that an uplink
//! does not carry, a missing bridge, a disabled interface, a missing address or route.

use std::collections::BTreeMap;

use crate::finding::Finding;
use crate::rule::Scene;
use crate::rule::network::stack::Damage;
use crate::rule::network::vlans;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::impact;
use health::topology::{Defect, Graph, Need};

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
    recovery: "the path works again, or is no longer needed",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);
    let mut found = Vec::new();
    for node in scene.nodes() {
        let name = node.name();
        let needs = || {
            graph
                .nodes
                .get(name)
                .into_iter()
                .flat_map(|node| &node.needs)
        };
        let mut broken: BTreeMap<Element, Vec<(&Need, &Defect)>> = BTreeMap::new();
        for (need, defect) in needs().filter_map(|need| Some((need, defect(&graph, need)?))) {
            broken
                .entry(subject(name, defect))
                .or_default()
                .push((need, defect));
        }
        for (subject, needs) in broken {
            found.extend(finding(&node, subject, &needs));
        }
    }
    found
}

/// Returns the defect that breaks all paths of a need, unless it is intended or harmless.
fn defect<'a>(graph: &Graph, need: &'a Need) -> Option<&'a Defect> {
    let defect = need.stacks().next()?.defect.as_ref()?;
    let works_elsewhere = || {
        let others = graph
            .current()
            .filter_map(|(_, node)| node.need(&need.purpose));
        let mut used = others.filter(|it| !it.guests.is_empty());
        used.any(|it| it.stacks().any(|stack| stack.defect.is_none()))
    };
    let counts = match defect {
        // Bonds have their own rules.
        Defect::NoUplink(_) if need.stacks().any(|it| it.bond().is_some()) => false,
        // A mesh has no routes while the other nodes are down.
        Defect::NoRoute if need.purpose.is_between_nodes() => false,
        _ if need.is_vital() || need.purpose.is_between_nodes() => true,
        // A bridge or an SDN zone can be limited to some nodes on purpose.
        Defect::Missing(_) => false,
        _ => need.arriving_guest.is_some() && works_elsewhere(),
    };
    (counts && need.stacks().all(|stack| stack.defect.is_some())).then_some(defect)
}

fn subject(node: &NodeName, defect: &Defect) -> Element {
    match defect {
        Defect::Missing(interface)
        | Defect::Disabled(interface)
        | Defect::NoUplink(interface)
        | Defect::VlanNotCarried { interface, .. }
        | Defect::VlanTaken { interface, .. } => Element::Iface(node.clone(), interface.clone()),
        Defect::NoAddress(_) | Defect::NoRoute => Element::Node(node.clone()),
    }
}

fn finding(node: &FreshNode<'_>, subject: Element, needs: &[(&Need, &Defect)]) -> Option<Finding> {
    let (name, (_, first)) = (node.name(), needs.first()?);
    let mut missing = vlans::VlanSet::EMPTY;
    let mut takes = Vec::new();
    for (need, defect) in needs {
        takes.extend(impact::of_need(node, name, need));
        if let Defect::VlanNotCarried { interface, vlan } = defect {
            missing.insert(*vlan);
            takes.push(Element::Vlan(name.clone(), interface.clone(), vlan.get()));
        }
    }
    let what = match first {
        Defect::VlanNotCarried { interface, .. } => {
            format!("{name} {interface} does not carry {missing}")
        }
        defect => format!("on {name}, {defect}"),
    };
    let damage = Damage(needs.iter().map(|(need, _)| *need).collect());
    let mut found = Finding::new(
        damage.severity(),
        subject,
        Text::new(what, damage.describe()),
    )
    .identified_by(missing.bounds())
    .takes(takes)
    .delay(Delay::SPREAD)
    .seen_in(name, Family::Links, first.to_string())
    .remedy(remedy(name, first));
    for family in [Family::Bridges, Family::Guests, Family::Routes] {
        if node.fact(family).is_some_and(|fact| fact.standing().known) {
            found = found.seen_in(
                name,
                family,
                format!("the path follows from its {}", family.key()),
            );
        }
    }
    Some(found)
}

fn remedy(node: &NodeName, defect: &Defect) -> String {
    match defect {
        Defect::VlanNotCarried { interface, vlan } => format!(
            "Add VLAN {vlan} to `bridge-vids` (or the `trunks` of Open vSwitch) in \
             /etc/network/interfaces on {node}, and make the bridge VLAN-aware if it is not. `{}` \
             shows the running VLANs.",
            shell!("bridge vlan show dev {}", interface)
        ),
        Defect::VlanTaken { vlan, by, .. } => {
            format!(
                "On {node}, replace {by} with a VLAN interface on the bridge, such as vmbr0.{vlan}."
            )
        }
        Defect::NoRoute => format!(
            "`ip route` on {node} shows its routes; `ifreload -a` restores the configured ones."
        ),
        Defect::Missing(_) | Defect::Disabled(_) | Defect::NoUplink(_) | Defect::NoAddress(_) => {
            format!(
                "`ifquery -a -c` on {node} shows what differs from the configuration; `ifreload -a` restores it."
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::network_testing::*;
    use expect_test::expect;

    #[test]
    fn guest_vlan_must_fit_the_uplink() {
        let with = |change: fn(&mut facts::guests::GuestNet)| {
            let mut fixture = trunk(LACP);
            fixture.edit("pve-03", |report| change(card(report)));
            alarms(&fixture)
        };
        expect!["critical pve-03/bond0: pve-03 bond0 does not carry VLAN 99: no path to guest VLAN 99 on vmbr0, 1 guest affected"].assert_eq(&with(|card| card.vlan = Some(vlan(99))));
        expect!["critical pve-03/bond0: on pve-03, bond0.20 takes VLAN 20 from the bridge: no path to guest VLAN 20 on vmbr0, 1 guest affected"].assert_eq(&with(|card| card.vlan = Some(vlan(20))));
        expect!["critical pve-03/vmbr7: on pve-03, vmbr7 is missing: no path to guest VLAN 30 on vmbr7, 1 guest affected"].assert_eq(&with(|card| card.bridge = Some("vmbr7".to_owned())));
        assert_eq!(
            with(|card| (card.vlan, card.is_unplugged) = (Some(vlan(99)), true)),
            ""
        );
    }

    #[test]
    fn ha_guest_needs_its_vlan_but_not_its_bridge_on_other_nodes() {
        let mut fixture = trunk(LACP);
        migrate_by_ha(&mut fixture);
        fixture.edit("pve-01", |report| card(report).vlan = Some(vlan(31)));
        assert!(alarms(&fixture).is_empty());
        fixture.edit("pve-02", |report| {
            let vlans = value(&mut report.bridges)[0].ports[0]
                .vlans
                .as_mut()
                .unwrap();
            vlans.last_mut().unwrap().last = vlan(30);
        });
        expect!["warning pve-02/bond0: pve-02 bond0 does not carry VLAN 31: no path to guest VLAN 31 on vmbr0, HA could move guest 101 there"].assert_eq(&alarms(&fixture));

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

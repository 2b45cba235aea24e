//! Reports the places at which echo tests or frame tests lose packets.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::stack::Damage;
use crate::rule::network::vlans::VlanSet;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{VlanId, enumerated};
use facts::report::{Facts as _, Family};
use health::element::Element;
use health::purpose::Purpose;
use health::state::impact;
use health::topology::tested::{End, Loss, Split};
use health::topology::{Need, PortId, SwitchId, SwitchOf, Topology};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "path-test-failed",
    page: include_str!("../../../../../docs/rules/path-test-failed.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "no test fails there any more",
});

/// Long enough for a second round of echo tests, which follows a failed one after 10 s.
const SETTLES_MS: u64 = 15_000;
/// The maximum number of VLANs in a headline, and of ports in a list.
const MAX_NAMED: usize = 3;

/// The frames that a port drops in each VLAN.
type Losses = BTreeSet<(Loss, Option<VlanId>)>;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    faults(scene, true)
}

/// Returns the faults that harm a need, or else those in VLANs that only other nodes use.
pub(crate) fn faults(scene: &Scene<'_>, is_needed: bool) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);
    let tested = &graph.tested;
    if tested.drops.is_empty() && tested.splits.is_empty() {
        return Vec::new();
    }
    let topology = Topology::from_cluster(scene.cluster, scene.now, scene.site);
    let has_need = |end: &End, loss: Loss| !graph.needs_at(end, loss).is_empty();
    let mut ports: BTreeMap<PortId, Losses> = BTreeMap::new();
    for (end, loss) in &tested.drops {
        let bond = tested.receiver(end);
        let is_bond_blamed = bond != *end && tested.drops.contains_key(&bond);
        if !is_bond_blamed && has_need(end, *loss) == is_needed {
            let losses = ports.entry(end.port_id()).or_default();
            losses.insert((*loss, end.vlan));
        }
    }
    // Several ports of one switch with the same fault are one fault of that switch.
    let mut by_subject: BTreeMap<Element, Vec<(&PortId, &Losses)>> = BTreeMap::new();
    for (port, losses) in &ports {
        let is_shared = |switch: &&SwitchId| {
            let mut others = ports.iter().filter(|it| it.0 != port && it.1 == losses);
            others.any(|(other, _)| switch_of(&topology, other) == Some(*switch))
        };
        // Without LLDP, ports that pass nothing any more count as one switch. The first stands for it.
        let is_anonymous = |it: &PortId| switch_of(&topology, it).is_none() && !tested.works(it);
        let mut alike = ports.iter().filter(|it| it.1 == losses).map(|it| it.0);
        let first = alike
            .find(|it| is_anonymous(it) && is_anonymous(port))
            .unwrap_or(port);
        let subject = match switch_of(&topology, port).filter(is_shared) {
            Some(switch) => Element::Switch(label(&topology, switch).to_owned()),
            None => Element::Iface(first.0.clone(), first.1.clone()),
        };
        by_subject.entry(subject).or_default().push((port, losses));
    }
    let splits = tested.splits.iter().filter(|split| {
        let mut sides = split.sides.iter();
        sides.all(|side| side.iter().any(|end| has_need(end, split.loss))) == is_needed
    });
    let between = of_splits(&topology, &Vec::from_iter(splits));
    let between = between.filter(|found| !by_subject.contains_key(&found.subject));
    let at_ports = by_subject.into_iter();
    let at_ports = at_ports.filter_map(|(subject, all)| of_ports(scene, &topology, subject, &all));
    at_ports.chain(between).collect()
}

fn switch_of<'a>(topology: &'a Topology, (node, port): &PortId) -> Option<&'a SwitchId> {
    match topology.switch_of(node, port) {
        SwitchOf::Known(switch) => Some(switch),
        _ => None,
    }
}

fn label<'a>(topology: &'a Topology, switch: &'a SwitchId) -> &'a str {
    let known = topology.switches.get(switch);
    known.map_or(switch.0.as_str(), |it| it.label.as_str())
}

/// Returns `sw-b port 7 (pve-03 eno2, standby)`, as far as it is known.
fn place(scene: &Scene<'_>, topology: &Topology, id: &PortId) -> String {
    let (name, port) = id;
    let is_standby = topology.graph.is_standby_port(id);
    let Some(switch) = switch_of(topology, id) else {
        let role = if is_standby { " (standby)" } else { "" };
        return format!("the switch at {name} {port}{role}");
    };
    let its_port = scene.node(name).and_then(|node| {
        let mut switches = node.lldp()?.iter().filter(|it| it.chassis.is_switch);
        let neighbour = switches.find(|it| it.interface.as_ref() == Some(port))?;
        Some(format!(" port {}", neighbour.port.as_ref()?))
    });
    let (switch, its_port) = (label(topology, switch), its_port.unwrap_or_default());
    let role = if is_standby { ", standby" } else { "" };
    format!("{switch}{its_port} ({name} {port}{role})")
}

/// Returns the worst of the losses as a predicate, and the details that do not fit into it.
fn describe(losses: &Losses, is_mute: bool) -> (String, Vec<String>) {
    let traffic = |is_large: bool| {
        let mut tagged = VlanSet::EMPTY;
        let mut words = Vec::new();
        for (_, vlan) in losses.iter().filter(|it| (it.0 != Loss::All) == is_large) {
            match vlan {
                Some(vlan) => tagged.insert(*vlan),
                None => words = vec!["untagged traffic".to_owned()],
            }
        }
        let count = words.len() + tagged.iter().count();
        words.extend((!tagged.is_empty()).then(|| tagged.to_string()));
        (count, words.join(" and "))
    };
    let large = losses.iter().find_map(|(loss, _)| match loss {
        Loss::Large(bytes) => Some(format!("drops frames of {bytes} bytes")),
        Loss::All => None,
    });
    let ((count, lost), (_, too_large)) = (traffic(false), traffic(true));
    let also = large
        .iter()
        .map(|it| format!("it also {it} in {too_large}"));
    let mut details = Vec::from_iter(also);
    let predicate = match (count, &large) {
        (0, Some(large)) => {
            details = vec![format!("small frames pass in {too_large}")];
            large.clone()
        }
        _ if is_mute => "passes no test packets".to_owned(),
        (..=MAX_NAMED, _) => format!("does not carry {lost}"),
        _ => {
            details.insert(0, lost);
            format!("does not carry {count} VLANs")
        }
    };
    (predicate, details)
}

/// Returns `pve-01 eno2, pve-02 eno2 and 4 more`.
fn some_of<'a>(ports: impl ExactSizeIterator<Item = &'a PortId>) -> String {
    let more = ports.len().saturating_sub(MAX_NAMED);
    let named = ports.take(MAX_NAMED);
    let named = named.map(|(node, port)| format!("{node} {port}"));
    enumerated(named.chain((more > 0).then(|| format!("{more} more"))))
}

fn of_ports(
    scene: &Scene<'_>,
    topology: &Topology,
    subject: Element,
    ports: &[(&PortId, &Losses)],
) -> Option<Finding> {
    let (graph, (first, _)) = (&topology.graph, ports.first()?);
    let all: Losses = ports.iter().flat_map(|it| it.1).copied().collect();
    let is_mute = ports.iter().all(|(port, _)| !graph.tested.works(port));
    let is_one_vlan = all.len() == 1 && all.iter().all(|(_, vlan)| vlan.is_some());
    let (predicate, details) = describe(&all, is_mute && !is_one_vlan);
    let text = if ports.len() > 1 {
        let switch = switch_of(topology, first).map(|it| format!("switch {}", label(topology, it)));
        let switch = switch.unwrap_or_else(|| "an unknown switch".to_owned());
        let at = some_of(ports.iter().map(|it| it.0));
        Text::new(format!("{switch} {predicate}"), format!("at {at}"))
    } else {
        Text::from(format!("{} {predicate}", place(scene, topology, first)))
    };
    let mut text = details.iter().fold(text, |text, it| text.and(it));
    let (mut damage, mut takes) = (Damage::default(), Vec::new());
    for (id, losses) in ports.iter().filter(|(id, _)| !graph.is_standby_port(id)) {
        let (node, port) = *id;
        let mut needs: Vec<&Need> = Vec::new();
        for (loss, vlan) in *losses {
            let (node, port, vlan) = (node.clone(), port.clone(), *vlan);
            let hit = graph.needs_at(&End { node, port, vlan }, *loss);
            // The other members of a bond still carry their share.
            let is_only_port = |need: &&Need| {
                let mut stacks = need.stacks();
                stacks.all(|it| !it.speaks_lacp() || it.card() == Some(&id.1))
            };
            let broken = hit.iter().copied().filter(|_| *loss == Loss::All);
            damage.0.extend(broken.filter(is_only_port));
            needs.extend(hit);
        }
        let own = graph.nodes.get(node).filter(|_| is_mute);
        needs.extend(own.into_iter().flat_map(|it| it.needs_on(port)));
        let fresh = scene.node(node)?;
        takes.extend(
            needs
                .iter()
                .flat_map(|it| impact::of_need(&fresh, node, it)),
        );
    }
    damage
        .0
        .sort_by(|one, other| one.purpose.cmp(&other.purpose));
    damage.0.dedup_by(|one, other| std::ptr::eq(*one, *other));
    text = text.and(&damage.describe());
    if ports.iter().all(|(id, _)| graph.is_standby_port(id)) {
        text = text.and("a failover would break that traffic");
    }
    let remedy = if is_mute {
        "Check the switch port: is it blocked, in another VLAN, or limited to known MAC addresses?"
    } else {
        "On the switch, compare the port's VLANs and frame size with those of another node's port."
    };
    for (id, losses) in ports {
        takes.extend(vlans_at(id, losses));
        let members = graph.tested.members(id);
        takes.extend(members.iter().flat_map(|it| vlans_at(it, losses)));
    }
    let hung = switch_of(topology, first).filter(|_| is_mute && !is_one_vlan && ports.len() > 1);
    takes.extend(hung.into_iter().flat_map(|it| cut_off(scene, topology, it)));
    let found = Finding::new(damage.severity(), subject, text).takes(takes);
    Some(complete(found, &all, ports.iter().map(|it| it.0), remedy))
}

/// Returns the silent nodes whose corosync links all ran through this switch.
fn cut_off(scene: &Scene<'_>, topology: &Topology, switch: &SwitchId) -> Vec<Element> {
    let mut things = Vec::new();
    for (name, node) in topology.graph.nodes.iter().filter(|it| !it.1.is_current) {
        let needs = node.needs.iter();
        let links = needs.filter(|it| matches!(it.purpose, Purpose::Corosync(_)));
        let ports = links.flat_map(Need::stacks).flat_map(|it| &it.ports);
        let active = ports.filter(|it| !it.is_standby);
        let switches = BTreeSet::from_iter(active.map(|it| scene.last_switch(name, &it.name)));
        if switches == BTreeSet::from([Some(&switch.0)]) {
            things.push(Element::Node(name.clone()));
        }
    }
    things
}

/// Returns the VLANs to which the fault of a port is limited. None if it also loses untagged traffic.
fn vlans_at((node, port): &PortId, losses: &Losses) -> Vec<Element> {
    let thing = |vlan: VlanId| Element::Vlan(node.clone(), port.clone(), vlan.get());
    let things: Option<Vec<Element>> = losses.iter().map(|(_, vlan)| vlan.map(thing)).collect();
    things.unwrap_or_default()
}

/// Returns one finding for all splits: one link between two switches usually explains them.
fn of_splits(topology: &Topology, splits: &[&Split]) -> Option<Finding> {
    let ports = |side: &BTreeSet<End>| BTreeSet::from_iter(side.iter().map(End::port_id));
    let [one, other] = splits.first()?.sides.each_ref().map(ports);
    let (mut losses, mut all) = (Losses::new(), BTreeSet::<PortId>::new());
    let mut switches = Vec::new();
    for (split, side) in splits
        .iter()
        .flat_map(|it| it.sides.iter().map(move |side| (it, side)))
    {
        losses.extend(side.iter().map(|end| (split.loss, end.vlan)));
        let own = ports(side);
        switches.push(BTreeSet::from_iter(
            own.iter().map(|it| switch_of(topology, it)),
        ));
        all.extend(own);
    }
    let is_by_switch = switches.iter().all(|it| it.len() == 1) && all.len() > 2;
    let switches = Vec::from_iter(BTreeSet::from_iter(switches.into_iter().flatten()));
    let (subject, place) = match switches.as_slice() {
        [Some(one), Some(other)] if is_by_switch => (
            Element::Switch(label(topology, one).to_owned()),
            format!(
                "the link between {} and {}",
                label(topology, one),
                label(topology, other)
            ),
        ),
        _ => (Element::Cluster, "the network between nodes".to_owned()),
    };
    let (predicate, details) = describe(&losses, false);
    let text = Text::new(
        format!("{place} {predicate}"),
        format!(
            "tests fail from {} to {}",
            some_of(one.iter()),
            some_of(other.iter())
        ),
    );
    let text = details.iter().fold(text, |text, it| text.and(it));
    let remedy = "Check the VLANs and the frame size of these switch ports, and of the links between the switches.";
    let found = Finding::new(Severity::Warning, subject, text);
    Some(complete(found, &losses, all.iter(), remedy))
}

fn complete<'a>(
    mut found: Finding,
    losses: &Losses,
    ports: impl Iterator<Item = &'a PortId>,
    remedy: &str,
) -> Finding {
    for (node, port) in ports {
        found = found.seen_in(
            node,
            Family::Tests,
            format!("{port}: test packets are lost"),
        );
    }
    let values = losses.iter().flat_map(|(loss, vlan)| {
        let bytes = match loss {
            Loss::All => 0,
            Loss::Large(bytes) => *bytes,
        };
        [vlan.map_or(0, |vlan| vlan.get().into()), bytes]
    });
    found
        .identified_by(values)
        .settles_in(SETTLES_MS)
        .remedy_in_steps([remedy, "Then run `quorate network test` again."].map(str::to_owned))
        .undo("Restore the settings of the switch.")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use facts::network_tests::Delivery::{Lost, Passed, SmallOnly};

    use super::*;
    use crate::network_testing::*;
    use health::cluster::tested_testing::{bad_port, test_echoes, test_frames};
    use health::fleet::Hearing;

    #[test]
    fn names_the_switch_port_of_a_standby_that_lacks_a_vlan() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, |_, _, _| Passed);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            value(&mut report.lldp)[1].port = Some("7".to_owned())
        });
        test_frames(&mut fixture, None, bad_port((3, 1), Some(30), Lost));
        expect!["warning pve-03/nic1: sw-b port 7 (pve-03 nic1, standby) does not carry VLAN 30: a failover would break that traffic"].assert_eq(&fixture.sentences(RULE));
        pull(&mut fixture, "pve-03", "nic1");
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn active_port_without_a_guest_vlan_is_critical() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, bad_port((2, 0), Some(30), Lost));
        expect!["critical pve-02/nic0: sw-a port Ethernet2 (pve-02 nic0) does not carry VLAN 30: no path to guest VLAN 30 on vmbr0, 1 guest affected"].assert_eq(&fixture.sentences(RULE));
        fixture.hearing("pve-02", Hearing::Silent);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn vlan_that_the_node_does_not_need_is_no_incident() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, bad_port((2, 0), Some(31), Lost));
        assert!(fixture.found(RULE).is_empty());
        assert_eq!(faults(&fixture.scene(), false).len(), 1);
    }

    #[test]
    fn same_fault_on_several_ports_is_one_of_the_switch_or_the_bond() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, |from, to, tag| {
            match tag == 40 && from.1 + to.1 > 0 {
                true => SmallOnly,
                false => Passed,
            }
        });
        assert_eq!(fixture.found(RULE), ["warning switch sw-b"]);

        let mut fixture = trunk(LACP);
        test_frames(&mut fixture, Some("bond0"), |from, to, tag| {
            match tag == 30 && [from.0, to.0].contains(&2) {
                true => Lost,
                false => Passed,
            }
        });
        assert_eq!(fixture.found(RULE), ["critical pve-02/bond0"]);
        // This makes it the cause of what LLDP says about the bond's ports.
        let vlan = Element::Vlan(crate::testing::node_name(2), iface("nic1"), 30);
        assert!(faults(&fixture.scene(), true)[0].takes.contains(&vlan));
    }

    #[test]
    fn hung_switch_explains_only_the_silent_nodes_behind_it() {
        for (card, is_explained) in [(0, true), (1, false)] {
            let mut fixture = trunk(ACTIVE_BACKUP);
            test_frames(&mut fixture, None, |from, to, _| {
                match [from.1, to.1].contains(&card) {
                    true => Lost,
                    false => Passed,
                }
            });
            fixture.hearing("pve-03", Hearing::Silent);
            let node = Element::Node(crate::testing::node_name(3));
            let found = faults(&fixture.scene(), true);
            assert_eq!(found[0].takes.contains(&node), is_explained);
        }
    }

    #[test]
    fn ports_that_all_stop_passing_frames_are_one_fault() {
        let mut fixture = layout(3, STOCK, &["10.10.0"], &["sw-a"]);
        test_frames(&mut fixture, None, |_, _, _| Lost);
        assert!(fixture.found(RULE).is_empty(), "they have never passed any");
        fixture.edit_all(|_, report| {
            let frames = value(&mut report.tests).frames.as_mut().unwrap();
            frames.ports.truncate(1);
            frames.ports[0].has_received = true;
        });
        assert_eq!(fixture.found(RULE), ["critical switch sw-a"]);

        let mut unnamed = layout(3, STOCK, &["10.10.0"], &[]);
        unnamed.edit_all(|node, report| {
            let scene = fixture.scene();
            report.tests = known(scene.node(node).unwrap().tests().unwrap().clone());
        });
        assert_eq!(unnamed.found(RULE), ["critical pve-01/nic0"]);
    }

    #[test]
    fn mute_port_keeps_its_switch_when_lldp_expires() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, bad_port((2, 1), None, Lost));
        fixture.edit("pve-02", |report| value(&mut report.lldp).truncate(1));
        let said = fixture.sentences(RULE);
        assert!(said.contains("sw-b (pve-02 nic1, standby)"), "{said}");
    }

    #[test]
    fn names_the_link_between_two_switches() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, |from, to, tag| {
            match tag == 30 && from.1 != to.1 {
                true => Lost,
                false => Passed,
            }
        });
        expect!["warning switch sw-a: the link between sw-a and sw-b does not carry VLAN 30: tests fail from pve-01 nic0, pve-02 nic0 and pve-03 nic0 to pve-01 nic1, pve-02 nic1 and pve-03 nic1"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn echoes_find_dropped_jumbo_frames_but_not_a_smaller_mtu() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_echoes(&mut fixture, |_, _| None);
        assert!(fixture.found(RULE).is_empty());
        test_echoes(&mut fixture, |from, to| {
            Some(if from == 2 || to == 2 {
                SmallOnly
            } else {
                Passed
            })
        });
        expect!["warning pve-02/nic0: sw-a port Ethernet2 (pve-02 nic0) drops frames of 9000 bytes: small frames pass in VLAN 40"].assert_eq(&fixture.sentences(RULE));
        fixture.edit("pve-02", |report| {
            link(report, "bond0.40").mtu_bytes = Some(1_500)
        });
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn port_that_passes_echoes_but_no_frames_only_filters_addresses() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, bad_port((2, 0), None, Lost));
        assert_eq!(fixture.found(RULE), ["critical pve-02/nic0"]);
        test_echoes(&mut fixture, |_, _| Some(Passed));
        assert!(fixture.found(RULE).is_empty());
    }
}

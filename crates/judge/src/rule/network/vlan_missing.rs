//! Reports a VLAN that is missing on a node or at its switch port, by the strongest evidence for it.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::stack::Damage;
use crate::rule::network::test_places::{self, Place, Selection};
use crate::rule::network::vlans::VlanSet;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{IfaceName, NodeName, VlanId};
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::vlan::{BridgeKind, MissingVlan, VlanEvidence};
use health::state::{Health, impact};
use health::topology::{Graph, Need};
use health::world::configured;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "vlan-missing",
    page: include_str!("../../../../../docs/rules/vlan-missing.md"),
    input: RuleInput::Guests,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "no VLAN is missing any more",
});

/// The maximum number of VLANs in the headline of a failed test.
const MAX_NAMED: usize = 3;

/// Reports VLANs that are missing: configured interfaces first, then failed tests, then the
/// evidence of bridges and LLDP.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let (health, graph) = (scene.health(), scene.cluster.graph(scene.now));
    let mut found = Vec::new();
    for node in scene.nodes() {
        found.extend(missing_interface_findings(&node));
    }

    let mut tested = BTreeSet::new();
    for place in failed_test_places(scene, true) {
        for ((node, _), losses) in place.ports.iter().filter(|_| place.is_at_ports) {
            tested.extend(losses.iter().map(|(_, vlan, _)| (node.clone(), *vlan)));
        }
        if place.loses_only_vlans(&graph) {
            found.push(failed_test_finding(scene, &graph, &place));
        }
    }

    let missing = strongest_evidence(health.missing_vlans(), &tested);
    for group in group_by_subject(scene, &missing) {
        if found.iter().all(|other| other.subject != group.subject) {
            found.push(group.finding(health, &graph));
        }
    }
    found
}

/// Returns the failed tests in VLANs that only other nodes use.
pub(crate) fn faults_in_unused_vlans(scene: &Scene<'_>) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);
    let mut places = failed_test_places(scene, false);
    places.retain(|place| place.loses_only_vlans(&graph));
    Vec::from_iter(
        places
            .iter()
            .map(|place| failed_test_finding(scene, &graph, place)),
    )
}

/// Returns the places that lose test packets of any size: those that harm a need if `harms_a_need`, or
/// else those in unused VLANs.
fn failed_test_places(scene: &Scene<'_>, harms_a_need: bool) -> Vec<Place> {
    let selection = Selection {
        is_large: false,
        harms_a_need,
    };
    test_places::find_lossy_places(scene, selection)
}

fn failed_test_finding(scene: &Scene<'_>, graph: &Graph, place: &Place) -> Finding {
    let (name, (vlans, count)) = (&place.name, place.describe_failed_vlans());
    let text = match count {
        1 => Text::new(format!("{vlans} is missing on {name}"), &place.detail),
        ..=MAX_NAMED => Text::new(format!("{vlans} are missing on {name}"), &place.detail),
        _ => Text::new(
            format!("{count} VLANs are missing on {name}"),
            &place.detail,
        )
        .and(&vlans),
    };

    let remedy = match place.is_at_ports {
        true => "On the switch, compare the port's VLANs with those of another node's port.",
        false => "Check the VLANs of these switch ports, and of the links between the switches.",
    };
    let found = place.total_loss_finding(graph, text);
    place.complete_finding(found.impact(place.impact(scene, graph)), remedy)
}

/// Reports the VLAN interfaces that the node's configuration lists, but that do not exist.
fn missing_interface_findings(node: &FreshNode<'_>) -> Vec<Finding> {
    let name = node.name();
    let mut found = Vec::new();
    let missing =
        configured::missing_interfaces(node, |conf| conf.vlan.is_some() && conf.bridge.is_none());
    for interface in missing {
        let text = Text::new(
            format!("VLAN interface {interface} is missing on {name}"),
            "it is configured, and whatever uses it has no network",
        );
        let subject = Element::Iface(name.clone(), interface.clone());
        found.push(
            Finding::new(Severity::Warning, subject, text)
                .with_evidence(name, Family::Interfaces, format!("iface {interface}"))
                .with_evidence(name, Family::Links, format!("no interface is called {interface}"))
                .remedy(format!(
                    "`journalctl -b -u networking` on {name} says why {interface} was not created: does its parent \
                     interface exist? `ifquery -a -c` shows what else differs from the configuration."
                )),
        );
    }
    found
}

/// The VLANs that one bridge or port lacks, by one kind of evidence.
struct MissingVlanGroup<'a> {
    node: FreshNode<'a>,
    subject: Element,
    first: MissingVlan,
    all: Vec<MissingVlan>,
}

/// Drops each suspicion for which the same VLAN of the node has failed a test, or has stronger
/// evidence. The strongest evidence comes first in the result.
fn strongest_evidence(
    mut all: Vec<MissingVlan>,
    tested: &BTreeSet<(NodeName, Option<VlanId>)>,
) -> Vec<MissingVlan> {
    all.sort_by_key(|missing| missing.evidence.weakness());

    let mut kept: Vec<MissingVlan> = Vec::new();
    for missing in all {
        let weakness = missing.evidence.weakness();
        let is_explained = tested.contains(&(missing.node.clone(), missing.vlan))
            || kept.iter().any(|other| {
                (&other.node, other.vlan) == (&missing.node, missing.vlan)
                    && other.evidence.weakness() < weakness
            });
        if missing.evidence.is_certain() || !is_explained {
            kept.push(missing);
        }
    }
    kept
}

/// Groups the missing VLANs by the interface to blame. A group keeps only evidence as strong as its
/// first.
fn group_by_subject<'a>(scene: &Scene<'a>, all: &[MissingVlan]) -> Vec<MissingVlanGroup<'a>> {
    let mut groups: Vec<MissingVlanGroup<'a>> = Vec::new();
    for missing in all {
        let Some(node) = scene.node(&missing.node) else {
            continue;
        };
        let subject = Element::Iface(missing.node.clone(), blamed_interface(&node, missing, all));

        match groups.iter_mut().find(|group| group.subject == subject) {
            Some(group) if group.first.evidence.weakness() == missing.evidence.weakness() => {
                group.all.push(missing.clone());
            }
            Some(_) => {}
            None => groups.push(MissingVlanGroup {
                node,
                subject,
                first: missing.clone(),
                all: vec![missing.clone()],
            }),
        }
    }
    groups
}

/// Returns the bridge that lacks the VLAN, or else the port. A bond stands for its ports if all lack it.
fn blamed_interface(node: &FreshNode<'_>, missing: &MissingVlan, all: &[MissingVlan]) -> IfaceName {
    let port = &missing.interface;
    match &missing.evidence {
        VlanEvidence::NotOnBridge { bridge, .. } | VlanEvidence::Taken { bridge, .. } => {
            bridge.clone()
        }
        VlanEvidence::Silent { .. } => port.clone(),
        VlanEvidence::NotAnnounced { .. } => {
            bond_without_vlan(node, missing, all).unwrap_or_else(|| port.clone())
        }
    }
}

/// Returns the bond of the port that lacks the VLAN, if its other ports lack that VLAN too.
fn bond_without_vlan(
    node: &FreshNode<'_>,
    missing: &MissingVlan,
    all: &[MissingVlan],
) -> Option<IfaceName> {
    let master = node.link(&missing.interface)?.master.as_ref()?;
    let graph = node.cluster.graph(node.now);
    let stack = graph
        .interface_stack(node, master)
        .filter(|stack| stack.bond().is_some())?;

    for member in &stack.ports {
        let lacks_vlan = all.iter().any(|other| {
            other.node == missing.node
                && other.vlan == missing.vlan
                && other.interface == member.name
        });
        if !lacks_vlan {
            return None;
        }
    }
    stack.card().cloned()
}

impl MissingVlanGroup<'_> {
    fn finding(&self, health: &Health<'_>, graph: &Graph) -> Finding {
        let found = match &self.first.evidence {
            VlanEvidence::NotOnBridge { bridge, kind } => self
                .bridge_finding(health, graph, bridge, "")
                .remedy(self.bridge_remedy(bridge, *kind)),
            VlanEvidence::Taken { bridge, by } => self
                .bridge_finding(health, graph, bridge, &format!("{by} takes its frames"))
                .remedy(format!(
                    "On {}, replace {by} with a VLAN interface on {bridge}.",
                    self.node.name()
                )),
            VlanEvidence::NotAnnounced { announced, nodes } => {
                self.lldp_finding(*announced, *nodes)
            }
            VlanEvidence::Silent {
                bridge,
                peers,
                wait_ms,
            } => self.no_traffic_finding(bridge, peers, *wait_ms),
        };

        let found = found.identified_by(self.vlans().bounds());
        match self.vlan_elements() {
            Some(vlans) => found.with_symptoms(vlans),
            None => found,
        }
    }

    fn vlans(&self) -> VlanSet {
        let mut vlans = VlanSet::EMPTY;
        for vlan in self.all.iter().filter_map(|missing| missing.vlan) {
            vlans.insert(vlan);
        }
        vlans
    }

    /// Returns `VLAN 30 is`, or `VLANs 30-31 are`.
    fn vlans_are(&self) -> String {
        let vlans = self.vlans();
        match vlans.len() {
            1 => format!("{vlans} is"),
            _ => format!("{vlans} are"),
        }
    }

    /// Returns an element for each missing VLAN, or `None` if untagged frames are lost too.
    fn vlan_elements(&self) -> Option<Vec<Element>> {
        let mut elements = Vec::new();
        for missing in &self.all {
            let (node, interface) = (missing.node.clone(), missing.interface.clone());
            elements.push(Element::Vlan(node, interface, missing.vlan?.get()));
        }
        Some(elements)
    }

    /// Whether the lack of one of these VLANs breaks the need.
    fn breaks(&self, health: &Health<'_>, need: &Need) -> bool {
        let defect = health.world.harmful_defect(need);
        let Some((interface, vlan)) = defect.and_then(|defect| defect.vlan()) else {
            return false;
        };

        self.all
            .iter()
            .any(|missing| missing.interface == *interface && missing.vlan == Some(vlan))
    }

    /// Reports VLANs that the node's own bridge does not carry. `why` begins the detail, and can be
    /// empty.
    fn bridge_finding(
        &self,
        health: &Health<'_>,
        graph: &Graph,
        bridge: &IfaceName,
        why: &str,
    ) -> Finding {
        let name = self.node.name();
        let needs = graph.needs_of(name).iter();
        let damage = Damage(needs.filter(|need| self.breaks(health, need)).collect());

        let headline = format!("{} missing on {bridge} of {name}", self.vlans_are());
        let text = Text::new(headline, why).and(&match damage.0.is_empty() {
            true => "a guest that moves there would have no network".to_owned(),
            false => damage.describe(),
        });

        // Interfaces come and go for a moment while guests start and `ifreload` runs.
        let mut found = Finding::new(damage.severity(), self.subject.clone(), text)
            .delay(Delay::SPREAD)
            .impact(self.vlan_elements().unwrap_or_default())
            .undo("Restore the old lines of /etc/network/interfaces.");
        for need in &damage.0 {
            found = found.impact(impact::of_need(&self.node, name, need));
        }

        let words = format!("{}: no {}", self.first.interface, self.vlans());
        let source = match self.first.evidence {
            VlanEvidence::NotOnBridge {
                kind: BridgeKind::OpenVswitch,
                ..
            } => Family::Ovs,
            VlanEvidence::NotOnBridge {
                kind: BridgeKind::VlanAware | BridgeKind::VlanAwareSelf,
                ..
            } => Family::Bridges,
            _ => Family::Links,
        };
        found.with_evidence(name, source, words)
    }

    fn bridge_remedy(&self, bridge: &IfaceName, kind: BridgeKind) -> String {
        let (name, uplink, vlans) = (self.node.name(), &self.first.interface, self.vlans());
        match kind {
            BridgeKind::VlanAware => format!(
                "Add {vlans} to `bridge-vids` of {bridge} in /etc/network/interfaces on {name}, then run \
                 `ifreload -a`. `{}` shows the running VLANs.",
                shell!("bridge vlan show dev {}", uplink)
            ),
            BridgeKind::VlanAwareSelf => format!(
                "{bridge} itself is no member of {vlans}, as `{}` on {name} shows. `ifreload -a` adds it for \
                 each configured VLAN interface.",
                shell!("bridge vlan show dev {}", bridge)
            ),
            BridgeKind::Traditional => format!(
                "{bridge} is not VLAN-aware, so it needs an uplink whose name has room for the tag in 15 \
                 characters. Or set `bridge-vlan-aware yes` in /etc/network/interfaces on {name}."
            ),
            BridgeKind::OpenVswitch => format!(
                "Add {vlans} to `trunks` in the `ovs_options` of {uplink} in /etc/network/interfaces on {name}, \
                 then run `ifreload -a`. `{}` shows the running VLANs.",
                shell!("ovs-vsctl list port {}", uplink)
            ),
        }
    }

    /// Reports VLANs that LLDP announces to `announced` of `nodes` nodes, but not on this port.
    fn lldp_finding(&self, announced: usize, nodes: usize) -> Finding {
        let (name, port) = (self.node.name(), &self.first.interface);
        let mut neighbours = self.node.lldp().into_iter().flatten();
        let neighbour = neighbours.find(|neighbour| neighbour.interface.as_ref() == Some(port));

        let switch = neighbour.and_then(|neighbour| neighbour.chassis.name.as_deref());
        let switch = switch.unwrap_or("the switch");
        let place = match neighbour.and_then(|neighbour| neighbour.port.as_ref()) {
            Some(switch_port) => format!("{switch} port {switch_port}"),
            None => switch.to_owned(),
        };

        let text = Text::new(
            format!(
                "{} probably missing on {place} ({name} {port})",
                self.vlans_are()
            ),
            format!("LLDP announces that to {announced} of {nodes} nodes, but not there"),
        );
        Finding::new(Severity::Warning, self.subject.clone(), text)
            .with_evidence(name, Family::Lldp, format!("{port}: {} not announced", self.vlans()))
            .remedy(format!(
                "Compare the VLANs of {place} with those of another node's port. `{}` on {name} shows what is \
                 announced.",
                shell!("lldpcli show neighbors ports {} details", port)
            ))
            .undo("Take the VLAN off the switch port again.")
    }

    /// Reports VLANs in which the bridge learns no MAC address on this port, while those of `peers`
    /// do.
    fn no_traffic_finding(&self, bridge: &IfaceName, peers: &[NodeName], wait_ms: u64) -> Finding {
        let (name, port) = (self.node.name(), &self.first.interface);
        let headline = match self.vlans().is_empty() {
            true => format!("{name} receives no untagged traffic on {port}"),
            false => format!(
                "{} probably missing on the switch at {name} {port}",
                self.vlans_are()
            ),
        };
        let detail = match peers {
            [peer] => format!("{bridge} hears nothing there, but that of {peer} does"),
            _ => format!(
                "{bridge} hears nothing there, but those of {} other nodes do",
                peers.len()
            ),
        };

        let mut found = Finding::new(Severity::Warning, self.subject.clone(), Text::new(headline, detail))
            .delay(Delay::timer(wait_ms).max(Delay::CONFIRM))
            .counts_elsewhere(GatePolicy::WarnIfItLasts(When::TrafficMoves))
            .with_evidence(name, Family::Bridges, format!("{bridge}: no address learnt on {port}"))
            .with_evidence(name, Family::Links, format!("{port}: has a link"))
            .remedy_in_steps([
                format!(
                    "On the switch, compare the VLANs of this port with those of another node's. `{}` on {name} \
                     shows what arrives.",
                    shell!("bridge fdb show br {} | grep {}", bridge, port)
                ),
                "With frame tests enabled, `quorate network test` settles it.".to_owned(),
            ])
            .undo("Take the VLAN off the switch port again.");
        for peer in peers {
            found =
                found.with_evidence(peer, Family::Bridges, format!("{bridge}: addresses learnt"));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use facts::bridge::{Bridge, BridgePort, LearntAddresses, Silence};
    use facts::guests::GuestNet;
    use facts::interfaces::{ConfVlan, Configuration, Interface, Interfaces};
    use facts::link::{BridgePortState, Link};
    use facts::network_tests::Delivery::{Lost, Passed};
    use facts::proof::ProofMemory;
    use health::cluster::ConnectionState;
    use health::cluster::tested_testing::{bad_port, test_frames};

    use super::*;
    use crate::network_testing::*;
    use crate::testing::{add_guest, name};

    fn findings(fixture: &ClusterFixture) -> Vec<Finding> {
        crate::rule::findings_of(RULE, &fixture.scene())
    }

    fn remedy(fixture: &ClusterFixture) -> String {
        findings(fixture)[0].remedy.join(" ")
    }

    // The node's own settings.

    fn configure(report: &mut NodeReport, vlans: &[u64]) {
        let interface = |id: &u64| Interface {
            name: format!("bond0.{id}"),
            auto: true,
            vlan: Some(ConfVlan {
                id: Some(vlan(*id)),
            }),
            ..Interface::default()
        };
        report.interfaces = known(Interfaces {
            current: Some(Configuration {
                interfaces: vlans.iter().map(interface).collect(),
                ..Configuration::default()
            }),
            pending: None,
        });
    }

    fn add_vlan_interface(report: &mut NodeReport, id: u64) {
        value(&mut report.links).push(Link {
            kind: Some("vlan".to_owned()),
            link: Some(iface("bond0")),
            vlan: Some(vlan(id)),
            ..Link::named(iface(&format!("bond0.{id}")))
        });
    }

    #[test]
    fn vlan_interface_is_missing_only_if_the_node_configures_it() {
        let mut fixture = ClusterFixture::with_nodes(3);
        for node in ["pve-01", "pve-02"] {
            fixture.edit(node, |report| {
                configure(report, &[30]);
                add_vlan_interface(report, 30);
            });
        }
        assert!(fixture.found(RULE).is_empty());

        fixture.edit("pve-03", |report| configure(report, &[30]));
        expect!["warning pve-03/bond0.30: VLAN interface bond0.30 is missing on pve-03: it is configured, and whatever uses it has no network"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn guest_vlan_must_reach_the_uplink() {
        let with = |change: fn(&mut GuestNet)| {
            let mut fixture = trunk(LACP);
            fixture.edit("pve-03", |report| change(card(report)));
            alarms(&fixture)
        };
        expect![[r#"critical pve-03/vmbr0: VM 103 "web-3" has no network: VLAN 99 is missing on vmbr0 of pve-03: no path to guest VLAN 99 on vmbr0"#]].assert_eq(&with(|card| card.vlan = Some(vlan(99))));
        expect![[r#"critical pve-03/vmbr0: VM 103 "web-3" has no network: VLAN 20 is missing on vmbr0 of pve-03: bond0.20 takes its frames; no path to guest VLAN 20 on vmbr0"#]].assert_eq(&with(|card| card.vlan = Some(vlan(20))));
        assert_eq!(
            with(|card| (card.vlan, card.is_unplugged) = (Some(vlan(99)), true)),
            ""
        );
    }

    #[test]
    fn trunk_needs_the_vlans_that_it_names() {
        let with = |mut fixture: ClusterFixture, trunks: &[std::ops::RangeInclusive<u16>]| {
            fixture.edit("pve-03", |report| {
                (card(report).vlan, card(report).trunks) = (None, trunks.to_vec());
            });
            fixture
        };

        let lacking = with(trunk(LACP), &[30..=30, 99..=99]);
        expect![[r#"critical pve-03/vmbr0: VM 103 "web-3" lost a network: VLAN 99 is missing on vmbr0 of pve-03: no path to guest VLAN 99 on vmbr0"#]].assert_eq(&alarms(&lacking));
        let grid = crate::network::Overview::new(&lacking.scene()).guest_vlans;
        let row = grid.iter().find(|row| row.tag == Some(99)).unwrap();
        assert_eq!(row.state, Some(health::state::State::Broken));

        assert_eq!(alarms(&with(trunk(LACP), &[30..=30, 31..=31])), "");
        assert_eq!(alarms(&with(trunk(LACP), &[2..=4094, 30..=35])), "");
        assert_eq!(alarms(&with(stock(3), &[30..=30, 99..=99])), "");
    }

    #[test]
    fn vlan_of_a_trunk_is_compared_between_nodes() {
        let mut fixture = trunk(LACP);
        fixture.edit("pve-01", |report| card(report).trunks = vec![31..=31]);
        fixture.edit("pve-02", |report| {
            let uplink = &mut value(&mut report.bridges)[0].ports[0];
            uplink.vlans.as_mut().unwrap().last_mut().unwrap().last = vlan(30);
        });
        expect![[r#"warning pve-02/vmbr0: VLAN 31 is missing on vmbr0 of pve-02: a guest that moves there would have no network"#]].assert_eq(&alarms(&fixture));
    }

    #[test]
    fn ha_guest_needs_its_vlan_on_other_nodes() {
        let mut fixture = trunk(LACP);
        migrate_by_ha(&mut fixture);
        fixture.edit("pve-01", |report| card(report).vlan = Some(vlan(31)));
        assert!(alarms(&fixture).is_empty());

        fixture.edit("pve-02", |report| {
            let uplink = &mut value(&mut report.bridges)[0].ports[0];
            uplink.vlans.as_mut().unwrap().last_mut().unwrap().last = vlan(30);
        });
        expect!["warning pve-02/vmbr0: VLAN 31 is missing on vmbr0 of pve-02: no path to guest VLAN 31 on vmbr0, HA could move guest 101 there"].assert_eq(&alarms(&fixture));
    }

    #[test]
    fn advice_fits_the_kind_of_bridge() {
        let mut aware = trunk(LACP);
        aware.edit("pve-03", |report| card(report).vlan = Some(vlan(99)));
        expect!["Add VLAN 99 to `bridge-vids` of vmbr0 in /etc/network/interfaces on pve-03, then run `ifreload -a`. `bridge vlan show dev bond0` shows the running VLANs."].assert_eq(&remedy(&aware));

        let mut ovs = open_vswitch();
        ovs.edit("pve-03", |report| {
            let ports = &mut value(&mut report.ovs).bridges[0].ports;
            let bond = ports.iter_mut().find(|port| port.interfaces.len() == 2);
            bond.unwrap().trunks = vec![20];
        });
        expect![[r#"
            critical pve-03/vmbr0: VM 103 "web-3" has no network: VLAN 30 is missing on vmbr0 of pve-03: no path to guest VLAN 30 on vmbr0
            Add VLAN 30 to `trunks` in the `ovs_options` of bond0 in /etc/network/interfaces on pve-03, then run `ifreload -a`. `ovs-vsctl list port bond0` shows the running VLANs."#]].assert_eq(&format!("{}\n{}", ovs.sentences(RULE), remedy(&ovs)));

        let mut traditional = stock(3);
        traditional.edit("pve-03", |report| {
            link(report, "nic0").name = iface("enp129s0f0np0");
            card(report).vlan = Some(vlan(300));
        });
        expect!["vmbr0 is not VLAN-aware, so it needs an uplink whose name has room for the tag in 15 characters. Or set `bridge-vlan-aware yes` in /etc/network/interfaces on pve-03."].assert_eq(&remedy(&traditional));
    }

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
                port.vlans.as_mut().unwrap()[1].last = vlan(100);
            });
        }
        fixture
    }

    #[test]
    fn vlan_of_any_guest_is_missing_if_half_of_the_nodes_have_it() {
        assert!(with_short_lists(3, &[]).found(RULE).is_empty());
        assert_eq!(
            with_short_lists(2, &["pve-02"]).found(RULE),
            ["warning pve-02/vmbr0"]
        );
        assert_eq!(
            with_short_lists(8, &["pve-03", "pve-04"]).found(RULE).len(),
            2
        );

        let mut fixture = with_short_lists(3, &["pve-03"]);
        expect!["warning pve-03/vmbr0: VLAN 130 is missing on vmbr0 of pve-03: a guest that moves there would have no network"].assert_eq(&fixture.sentences(RULE));
        let lost = Element::Vlan(name("pve-03"), iface("bond0"), 130);
        assert_eq!(findings(&fixture)[0].symptoms, [lost].into());

        fixture
            .connection("pve-01", ConnectionState::Silent)
            .advance_s(3_600);
        assert_eq!(fixture.found(RULE), ["warning pve-03/vmbr0"]);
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

        let mut limited = with_short_lists(3, &["pve-02", "pve-03"]);
        assert!(limited.found(RULE).is_empty());
        limited
            .connection("pve-03", ConnectionState::NeverHeard)
            .restart_collector();
        assert!(
            limited.found(RULE).is_empty(),
            "pve-03 has not reported yet"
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

    // Tests.

    #[test]
    fn names_the_switch_port_of_a_standby_that_lacks_a_vlan() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, |_, _, _| Passed);
        assert!(fixture.found(RULE).is_empty());

        fixture.edit("pve-03", |report| {
            value(&mut report.lldp)[1].port = Some("7".to_owned())
        });
        test_frames(&mut fixture, None, bad_port((3, 1), Some(30), Lost));
        expect!["warning pve-03/nic1: VLAN 30 is missing on sw-b port 7 (pve-03 nic1, standby): a failover would break that traffic"].assert_eq(&alarms(&fixture));
        pull(&mut fixture, "pve-03", "nic1");
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn active_port_without_a_guest_vlan_is_critical() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, bad_port((2, 0), Some(30), Lost));
        expect![[r#"critical pve-02/nic0: VM 102 "web-2" has no network: VLAN 30 is missing on sw-a port Ethernet2 (pve-02 nic0): no path to guest VLAN 30 on vmbr0"#]].assert_eq(&alarms(&fixture));
        fixture.connection("pve-02", ConnectionState::Silent);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn vlan_that_the_node_does_not_need_is_no_incident() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, bad_port((2, 0), Some(31), Lost));
        assert!(fixture.found(RULE).is_empty());
        assert_eq!(faults_in_unused_vlans(&fixture.scene()).len(), 1);
    }

    #[test]
    fn ha_guest_needs_the_vlans_of_its_trunk_on_other_nodes() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        fixture.edit("pve-01", |report| card(report).trunks = vec![31..=31]);
        test_frames(&mut fixture, None, bad_port((2, 0), Some(31), Lost));
        assert!(fixture.found(RULE).is_empty());

        migrate_by_ha(&mut fixture);
        assert_eq!(fixture.found(RULE), ["warning pve-02/nic0"]);
    }

    #[test]
    fn ha_guests_trunk_is_no_need_on_a_bridge_that_ignores_it() {
        let mut fixture = stock(3);
        migrate_by_ha(&mut fixture);
        fixture.edit("pve-01", |report| card(report).trunks = vec![31..=31]);

        let grid = crate::network::Overview::new(&fixture.scene()).guest_vlans;
        assert!(grid.iter().all(|row| row.tag != Some(31)));
    }

    #[test]
    fn same_vlan_on_several_ports_is_missing_on_their_switch() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, |from, to, tag| {
            match tag == 40 && from.1 + to.1 > 0 {
                true => Lost,
                false => Passed,
            }
        });
        assert_eq!(fixture.found(RULE), ["warning switch sw-b"]);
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
        expect!["warning switch sw-a: VLAN 30 is missing on the link between sw-a and sw-b: tests fail from pve-01 nic0, pve-02 nic0 and pve-03 nic0 to pve-01 nic1, pve-02 nic1 and pve-03 nic1"].assert_eq(&alarms(&fixture));
    }

    #[test]
    fn all_evidence_for_one_vlan_of_a_bond_is_one_finding() {
        let mut fixture = trunk(LACP);
        let evidence = |fixture: &ClusterFixture| {
            let [found] = &findings(fixture)[..] else {
                panic!("{}", fixture.sentences(RULE));
            };
            assert_eq!(found.subject.to_string(), "pve-02/bond0");
            (found.severity, found.evidence[0].family)
        };

        fixture.edit("pve-02", |report| hear(report, &[(1, 20)]));
        assert_eq!(evidence(&fixture), (Severity::Warning, Family::Bridges));

        fixture.edit("pve-02", |report| {
            for neighbour in value(&mut report.lldp) {
                neighbour.vlans.retain(|id| *id != vlan(30));
            }
        });
        assert_eq!(evidence(&fixture), (Severity::Warning, Family::Lldp));

        test_frames(&mut fixture, Some("bond0"), |from, to, tag| {
            match tag == 30 && [from.0, to.0].contains(&2) {
                true => Lost,
                false => Passed,
            }
        });
        assert_eq!(evidence(&fixture), (Severity::Critical, Family::Tests));
    }

    // LLDP.

    /// Creates a cluster with a guest in VLAN 30, where pve-02 gets another announcement.
    fn with_announcement(nodes: u32, vlans: &[u64]) -> ClusterFixture {
        let announce = |report: &mut NodeReport, vlans: &[u64]| {
            value(&mut report.lldp)[0].vlans = vlans.iter().copied().map(vlan).collect();
        };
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
        expect!["warning pve-02/eno1: VLAN 30 is probably missing on sw-a port Ethernet2 (pve-02 eno1): LLDP announces that to 2 of 3 nodes, but not there"].assert_eq(&with_announcement(3, &[1, 40]).sentences(RULE));
    }

    #[test]
    fn vlan_without_guests_counts_only_if_the_node_has_an_interface_in_it() {
        let mut fixture = with_announcement(3, &[1, 30]);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-02", |report| add_vlan_interface(report, 40));
        assert_eq!(fixture.found(RULE), ["warning pve-02/eno1"]);
    }

    #[test]
    fn ignores_tie_and_switch_port_that_announces_no_vlans() {
        assert!(with_announcement(2, &[1, 40]).found(RULE).is_empty());
        assert!(with_announcement(3, &[]).found(RULE).is_empty());
    }

    // Silence.

    fn learnt(port: &str, id: Option<u64>, addresses: u32) -> LearntAddresses {
        LearntAddresses {
            port: iface(port),
            vlan: id.map(vlan),
            addresses,
            silence: Silence::None,
        }
    }

    fn hear(report: &mut NodeReport, vlans: &[(u64, u32)]) {
        let rows = vlans
            .iter()
            .map(|(id, count)| learnt("bond0", Some(*id), *count));
        value(&mut report.bridges)[0].seen = Some(rows.collect());
    }

    /// Creates a cluster in which all nodes but pve-02 hear this many `addresses` in VLAN 30, and
    /// pve-02 runs `guests` in it.
    fn with_silent_vlan(nodes: u32, addresses: u32, guests: usize) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(nodes);
        fixture.edit_all(|_, report| hear(report, &[(1, 20), (30, addresses)]));
        fixture.edit("pve-02", |report| {
            hear(report, &[(1, 20)]);
            (0..guests).for_each(|_| add_guest(report, "vmbr0", Some(30), true));
        });
        fixture
    }

    /// Lets the agent of pve-02 remember that it has heard VLAN 30 just now.
    fn heard_before(mut fixture: ClusterFixture) -> ClusterFixture {
        let now = jiff::Timestamp::from_millisecond(fixture.now.unix_ms).unwrap();
        fixture.edit("pve-02", |report| {
            let (mut before, mut memory) = (report.clone(), ProofMemory::default());
            hear(&mut before, &[(30, 1)]);
            memory.update(&before, now);
            value(&mut report.agent).proofs = memory.ports().to_vec();
        });
        fixture
    }

    /// Starts the node's first guest in VLAN 30 of a bridge that is not VLAN-aware.
    fn start_on_demand(report: &mut NodeReport, addresses: u32) {
        add_guest(report, "vmbr0", Some(30), true);
        value(&mut report.links).push(Link {
            kind: Some("vlan".to_owned()),
            carrier: Some(true),
            master: Some(iface("vmbr0v30")),
            ..Link::named(iface("bond0.30"))
        });

        let seen = (addresses > 0).then(|| learnt("bond0.30", None, addresses));
        value(&mut report.bridges).push(Bridge {
            name: Some(iface("vmbr0v30")),
            operstate: None,
            vlan_filtering: Some(false),
            vlans: None,
            ports: vec![BridgePort {
                name: iface("bond0.30"),
                state: None,
                vlans: None,
            }],
            seen: Some(seen.into_iter().collect()),
        });
    }

    fn delays_s(fixture: &ClusterFixture) -> Vec<u64> {
        let found = findings(fixture).into_iter();
        found.map(|found| found.delay.ms() / 1_000).collect()
    }

    #[test]
    fn reports_vlan_seen_by_all_nodes_but_one() {
        let mut fixture = with_silent_vlan(4, 12, 0);
        expect!["warning pve-02/bond0: VLAN 30 is probably missing on the switch at pve-02 bond0: vmbr0 hears nothing there, but those of 3 other nodes do"].assert_eq(&fixture.sentences(RULE));
        fixture.edit("pve-02", |report| hear(report, &[(1, 20), (30, 1)]));
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn weaker_evidence_needs_a_guest_and_more_time() {
        assert_eq!(delays_s(&with_silent_vlan(4, 3, 0)), [3]);
        assert_eq!(delays_s(&with_silent_vlan(2, 3, 1)), [180]);
        assert_eq!(delays_s(&with_silent_vlan(2, 2, 1)), [2_400]);
        assert!(with_silent_vlan(3, 12, 0).found(RULE).is_empty());
        assert!(with_silent_vlan(8, 2, 0).found(RULE).is_empty());
        assert!(with_silent_vlan(2, 1, 1).found(RULE).is_empty());
    }

    #[test]
    fn vlan_that_was_heard_before_is_reported_sooner() {
        assert_eq!(delays_s(&heard_before(with_silent_vlan(2, 3, 1))), [3]);
        assert_eq!(delays_s(&heard_before(with_silent_vlan(2, 2, 1))), [300]);

        let mut fixture = heard_before(with_silent_vlan(2, 12, 0));
        assert_eq!(delays_s(&fixture), [300]);
        // What pve-01 hears can now be addressed to its own guest.
        fixture.edit("pve-01", |report| {
            add_guest(report, "vmbr0", Some(30), true)
        });
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn ignores_vlan_whose_stations_all_run_on_this_node() {
        assert!(with_silent_vlan(2, 4, 4).found(RULE).is_empty());
        assert!(
            heard_before(with_silent_vlan(8, 4, 4))
                .found(RULE)
                .is_empty()
        );
    }

    #[test]
    fn on_demand_bridge_is_judged_once_it_has_learnt() {
        let mut fixture = ClusterFixture::with_nodes(4);
        fixture.edit("pve-01", |report| start_on_demand(report, 3));
        fixture.edit("pve-02", |report| start_on_demand(report, 3));
        fixture.advance_s(3_600);
        fixture.edit("pve-03", |report| start_on_demand(report, 0));
        assert!(fixture.advance_s(299).found(RULE).is_empty());
        assert_eq!(
            fixture.advance_s(2).found(RULE),
            ["warning pve-03/bond0.30"]
        );
    }

    #[test]
    fn port_gets_time_to_learn_after_a_repair_or_reboot() {
        let faults: [fn(&mut NodeReport); 4] = [
            |report| link(report, "bond0").carrier = Some(false),
            |report| value(&mut report.bridges)[0].ports.clear(),
            |report| value(&mut report.bridges)[0].ports[0].vlans = Some(Vec::new()),
            |report| value(&mut report.bridges)[0].ports[0].state = Some(BridgePortState::Blocking),
        ];
        for fault in faults {
            let mut fixture = with_silent_vlan(4, 12, 0);
            let mut before = None;
            fixture.edit("pve-02", |report| {
                before = Some(report.clone());
                fault(report);
            });
            // A bridge without any VLAN is a finding too, but a certain one.
            let said = fixture.advance_s(600).sentences(RULE);
            assert!(!said.contains("hears nothing"), "{said}");

            fixture.edit("pve-02", |report| *report = before.unwrap());
            assert!(fixture.advance_s(299).found(RULE).is_empty());
            assert_eq!(fixture.advance_s(2).found(RULE).len(), 1);
        }

        let mut fixture = with_silent_vlan(4, 12, 0);
        assert!(fixture.reboot("pve-02").found(RULE).is_empty());
    }

    #[test]
    fn ignores_unreported_addresses() {
        let mut fixture = with_silent_vlan(4, 12, 1);
        fixture.edit("pve-02", |report| value(&mut report.bridges)[0].seen = None);
        assert!(fixture.found(RULE).is_empty());
    }
}

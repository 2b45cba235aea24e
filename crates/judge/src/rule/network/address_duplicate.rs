//! Finds another machine that uses a node's address, and a guest that uses that of a gateway or a
//! server. Also finds a node's hardware address on another node, interface or guest.
//!
//! The peers' neighbour entries for the address must alternate between the node and a foreign
//! hardware address. One change proves nothing: cards get replaced, and bonds fail over.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::hardware_address::HardwareAddress;
use facts::link::Link;
use facts::name::{IfaceName, NodeName};
use facts::name_list::listed;
use facts::report::{Fact, Facts as _, Family};
use health::cluster::{FreshNode, Node};
use health::element::Element;
use health::purpose::Purpose;
use health::state::mac::MacConflict;
use health::topology::Graph;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "address-duplicate",
    page: include_str!("../../../../../docs/rules/address-duplicate.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Warn(When::Always),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "only one machine uses the address",
});

/// How long a node's peers can report a hardware address that it has given up.
const FORMER_MAC_MS: u64 = 600_000;

/// The hardware addresses that answer for one IP address, and the nodes that saw them.
#[derive(Default)]
struct Claims<'a> {
    macs: BTreeSet<&'a HardwareAddress>,
    witnesses: BTreeSet<&'a NodeName>,
}

/// Returns the conflicts of IP addresses in the nodes' neighbour tables, and those of MAC
/// addresses.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut claims: BTreeMap<IpAddr, Claims<'_>> = BTreeMap::new();
    for node in &nodes {
        let entries = node
            .routes()
            .into_iter()
            .flat_map(|routes| &routes.neighbours);
        for entry in entries.filter(|entry| !entry.rivals.is_empty()) {
            let claims = claims.entry(entry.address).or_default();
            claims.macs.extend(&entry.rivals);
            claims.witnesses.insert(node.name());
        }
    }

    let mut by_subject = BTreeMap::new();
    for (address, claims) in &claims {
        let found = node_address_conflict(scene, *address, claims)
            .or_else(|| server_address_conflict(scene, *address, claims));
        let Some(mut found) = found else {
            continue;
        };

        let words = format!("{address} alternates between {}", listed(&claims.macs));
        for witness in &claims.witnesses {
            found = found.with_evidence(witness, Family::Routes, &words);
        }
        by_subject.insert(found.subject.clone(), found);
    }

    for finding in duplicate_mac_findings(scene) {
        by_subject.insert(finding.subject.clone(), finding);
    }
    by_subject.into_values().collect()
}

/// Reports each set of machines once. A cloned node shares all its addresses with the original.
fn duplicate_mac_findings(scene: &Scene<'_>) -> Vec<Finding> {
    let mut by_owners: BTreeMap<_, (Vec<HardwareAddress>, MacConflict)> = BTreeMap::new();
    for (mac, conflict) in scene.health().mac_conflicts() {
        let nodes = BTreeSet::from_iter(conflict.interfaces.iter().map(|(node, _)| node.clone()));
        let (macs, all) = by_owners
            .entry((nodes, conflict.guests.clone()))
            .or_default();
        macs.push(mac);
        all.interfaces.extend(conflict.interfaces);
        all.guests = conflict.guests;
    }

    by_owners
        .values()
        .filter_map(|(macs, conflict)| duplicate_mac_finding(scene, macs, conflict))
        .collect()
}

fn duplicate_mac_finding(
    scene: &Scene<'_>,
    macs: &[HardwareAddress],
    conflict: &MacConflict,
) -> Option<Finding> {
    let (first_node, first_interface) = conflict.interfaces.first()?;
    let nodes = BTreeSet::from_iter(conflict.interfaces.iter().map(|(node, _)| node));
    let owners = match (conflict.guests.first(), nodes.len()) {
        (Some(guest), _) => format!("guest {} and {}", guest.id, listed(&nodes)),
        (None, 1) => format!("two interfaces of {first_node}"),
        (None, _) => listed(&nodes),
    };

    let places = conflict
        .interfaces
        .iter()
        .map(|(node, interface)| format!("{node} {interface}"));
    let macs = Vec::from_iter(macs.iter().map(ToString::to_string)).join(", ");
    let text = Text::new(
        format!("{owners} have the same MAC address"),
        format!(
            "traffic for {} can reach the wrong one ({macs})",
            Vec::from_iter(places).join(", ")
        ),
    );
    let remedy = match conflict.guests.first() {
        Some(guest) => format!("Give the network card of guest {} another MAC address.", guest.id),
        None => "Give one of them another MAC address. Look for a copied `hwaddress` in /etc/network/interfaces, \
                 and for a copied /etc/machine-id."
            .to_owned(),
    };

    let graph = scene.cluster.graph(scene.now);
    let subject = Element::Iface(first_node.clone(), first_interface.clone());
    // The failures of the interfaces are the effect and not the cause.
    let mut found = Finding::new(Severity::Critical, subject, text)
        .with_symptoms([])
        .affects(nodes)
        .remedy(remedy);
    for (node, interface) in &conflict.interfaces {
        found = found
            .impact(disturbed_elements(&graph, node, interface))
            .with_evidence(
                node,
                Family::Links,
                format!("{interface}: MAC address in use elsewhere"),
            );
    }
    for guest in &conflict.guests {
        found = found.with_evidence(
            &guest.node,
            Family::Guests,
            format!("guest {}: {macs}", guest.id),
        );
    }

    // The nodes that remain would have to carry the guests and the quorum over those interfaces.
    if found.impact.iter().any(is_node_or_storage) {
        found = found.counts_elsewhere(GatePolicy::Block(When::Always));
    }
    Some(found)
}

fn is_node_or_storage(element: &Element) -> bool {
    match element {
        Element::Need(_, purpose) => purpose.is_storage(),
        other => matches!(other, Element::Node(_)),
    }
}

/// Returns what can fail while the traffic for an interface goes astray. The other nodes of its
/// networks miss answers too.
fn disturbed_elements(graph: &Graph, name: &NodeName, interface: &IfaceName) -> Vec<Element> {
    let mut elements = vec![Element::Iface(name.clone(), interface.clone())];
    let (mut loses_a_link, mut keeps_a_link) = (false, false);

    for need in graph.needs_of(name) {
        let stack = need.stacks().find(|stack| stack.top() == Some(interface));
        let Some(stack) = stack.filter(|_| !need.purpose.is_guest_network()) else {
            keeps_a_link |= matches!(need.purpose, Purpose::Corosync(_));
            continue;
        };

        let ports = stack.ports.iter().map(|port| &port.name);
        for below in stack.through.iter().chain(ports) {
            elements.push(Element::Iface(name.clone(), below.clone()));
        }
        for node in graph.nodes.keys() {
            if node == name || need.purpose.is_between_nodes() {
                elements.push(Element::Need(node.clone(), need.purpose.clone()));
            }
        }
        if let Purpose::Corosync(link) = need.purpose {
            elements.push(Element::Network(link));
            loses_a_link = true;
        }
    }

    if loses_a_link && !keeps_a_link {
        elements.push(Element::Node(name.clone()));
    }
    elements
}

/// Returns the node's last known interfaces. The conflict can have silenced its agent.
fn last_known_links(node: &Node) -> &[Link] {
    match node.held(Family::Links).map(|held| &*held.fact) {
        Some(Fact::Links(links)) => links.known().map_or(&[], Vec::as_slice),
        _ => &[],
    }
}

fn guest_with_mac(scene: &Scene<'_>, mac: &HardwareAddress) -> Option<u32> {
    let graph = scene.cluster.graph(scene.now);
    graph.guests_by_mac.get(mac).copied()
}

/// Finds one guest that competes with a machine outside the cluster. A server can answer from
/// several cards, and guests can share a floating address, so neither counts.
fn server_address_conflict(
    scene: &Scene<'_>,
    address: IpAddr,
    claims: &Claims<'_>,
) -> Option<Finding> {
    let guests = claims
        .macs
        .iter()
        .filter_map(|mac| guest_with_mac(scene, mac));
    let guests = Vec::from_iter(guests);
    let ([guest], 2..) = (guests.as_slice(), claims.macs.len()) else {
        return None;
    };

    let text = Text::new(
        format!("guest {guest} and another machine both use {address}"),
        format!(
            "traffic from {} goes to either of them",
            listed(&claims.witnesses)
        ),
    );
    let remedy = format!("Give guest {guest} another address, or disconnect its network card.");
    // Stopping the guest ends the problem too.
    let found = Finding::new(Severity::Critical, Element::Guest(*guest), text);
    Some(found.ends_with(Element::Cluster).remedy(remedy))
}

fn link_with_address(node: &Node, address: IpAddr) -> Option<&Link> {
    last_known_links(node).iter().find(|link| {
        link.addresses
            .iter()
            .flatten()
            .any(|own| own.address == address)
    })
}

fn has_mac(node: &Node, mac: &HardwareAddress) -> bool {
    last_known_links(node)
        .iter()
        .any(|link| link.mac.as_ref() == Some(mac))
}

/// Finds another machine that answers for a node's address.
fn node_address_conflict(
    scene: &Scene<'_>,
    address: IpAddr,
    claims: &Claims<'_>,
) -> Option<Finding> {
    let nodes = &scene.cluster.nodes;
    let mut owners = nodes
        .values()
        .filter_map(|node| Some((node, link_with_address(node, address)?)));
    let (node, home) = owners.next()?;
    let is_only_owner = owners.next().is_none();

    let mut foreign: Vec<&HardwareAddress> = claims.macs.iter().copied().collect();
    if is_only_owner {
        // A floating address moves between the nodes on purpose.
        foreign.retain(|mac| !nodes.values().any(|other| has_mac(other, mac)));
        // A bridge without a fixed hardware address borrows that of a port, also of a guest's port.
        if let Some(past) = node.past.ports.get(&home.name) {
            foreign.retain(|mac| !past.had_mac(mac, FORMER_MAC_MS, scene.now));
        }
    } else {
        foreign.retain(|mac| !has_mac(node, mac));
    }
    // A card of a node must be among those that answer.
    if foreign.len() == claims.macs.len() {
        return None;
    }

    let first = *foreign.first()?;
    let who = match (guest_with_mac(scene, first), is_only_owner) {
        (Some(guest), _) => format!("guest {guest}"),
        (None, true) => "another machine".to_owned(),
        (None, false) => "another node".to_owned(),
    };
    let name = &node.name;
    let text = Text::new(
        format!("{who} uses {address}, the address of {name}"),
        format!(
            "it answers as {}, so {name} loses traffic on {}",
            listed(&foreign),
            home.name
        ),
    );

    let found = Finding::new(
        Severity::Critical,
        Element::Iface(name.clone(), home.name.clone()),
        text,
    )
    // The node may look dead, but that is the effect and not the cause.
    .with_symptoms([])
    .impact([Element::Node(name.clone())])
    .remedy(format!(
        "Look up {first} in the switch's address table, and give that machine another address."
    ));
    Some(found)
}

#[cfg(test)]
mod tests {
    use crate::network_testing::*;
    use expect_test::expect;
    use facts::routes::NeighbourEntry;

    #[test]
    fn duplicate_address_needs_alternating_foreign_answers() {
        const OWN: &str = "02:00:00:00:03:00";
        let mut fixture = stock(3);
        fixture.edit("pve-03", |report| link(report, "nic0").mac = Some(mac(OWN)));
        fixture.edit("pve-03", |report| {
            link(report, "nic1").mac = Some(mac("02:00:00:00:03:01"))
        });
        let mut see = |rivals: &[&str]| {
            let entry = NeighbourEntry {
                rivals: rivals.iter().map(|it| mac(it)).collect(),
                ..neighbour("10.10.0.3", "vmbr0", OUTSIDE)
            };
            fixture.edit("pve-01", |report| {
                value(&mut report.routes).neighbours = vec![entry]
            });
            alarms(&fixture)
        };
        assert!(see(&[]).is_empty());
        assert!(see(&[OWN, "02:00:00:00:03:01"]).is_empty());
        expect!["critical pve-03/vmbr0: another machine uses 10.10.0.3, the address of pve-03: it answers as 52:54:00:12:34:56, so pve-03 loses traffic on vmbr0"].assert_eq(&see(&[OWN, OUTSIDE]));
    }

    #[test]
    fn mac_that_a_bridge_gave_up_is_foreign_only_if_it_keeps_answering() {
        const OWN: &str = "fe:00:00:00:03:00";
        const BORROWED: &str = "02:00:00:00:03:77";
        let mut fixture = stock(3);
        for address in [OWN, BORROWED, OWN] {
            fixture.edit("pve-03", |it| link(it, "vmbr0").mac = Some(mac(address)));
        }
        let see = |fixture: &mut ClusterFixture, rivals: &[&str]| {
            let entry = NeighbourEntry {
                rivals: rivals.iter().map(|it| mac(it)).collect(),
                ..neighbour("10.10.0.3", "vmbr0", OWN)
            };
            fixture.edit("pve-01", |it| {
                value(&mut it.routes).neighbours = vec![entry]
            });
            fixture.found(super::RULE).len()
        };

        assert_eq!(see(&mut fixture, &[OWN, BORROWED]), 0);
        assert_eq!(see(&mut fixture, &[OWN, BORROWED, OUTSIDE]), 1);
        fixture.advance_s(600);
        assert_eq!(see(&mut fixture, &[OWN, BORROWED]), 1);
    }

    #[test]
    fn guest_must_not_compete_for_the_gateway() {
        const GUESTS: [&str; 2] = ["bc:24:11:00:00:01", "bc:24:11:00:00:02"];
        let mut fixture = stock(3);
        for (node, address) in ["pve-01", "pve-02"].into_iter().zip(GUESTS) {
            fixture.edit(node, |it| card(it).hardware_address = Some(mac(address)));
        }
        let mut see = |rivals: [&str; 2]| {
            let entry = NeighbourEntry {
                rivals: rivals.map(mac).into(),
                ..neighbour(GATEWAY, "vmbr0", OUTSIDE)
            };
            fixture.edit("pve-03", |it| {
                value(&mut it.routes).neighbours = vec![entry]
            });
            alarms(&fixture)
        };
        assert_eq!(see(GUESTS), "");
        assert_eq!(see([OUTSIDE, "52:54:00:12:34:57"]), "");
        expect!["critical guest 101: guest 101 and another machine both use 10.10.0.254: traffic from pve-03 goes to either of them"].assert_eq(&see([GUESTS[0], OUTSIDE]));
    }

    #[test]
    fn stopped_guest_is_not_blamed() {
        const GUEST: &str = "bc:24:11:00:00:01";
        let mut fixture = stock(3);
        fixture.edit("pve-01", |report| {
            card(report).hardware_address = Some(mac(GUEST));
            value(&mut report.guests).here[0].running = Some(false);
            value(&mut report.routes).neighbours = vec![NeighbourEntry {
                rivals: [GUEST, OUTSIDE].map(mac).into(),
                ..neighbour(GATEWAY, "vmbr0", OUTSIDE)
            }];
        });
        assert!(fixture.found(super::RULE).is_empty());
    }

    const COPIED: &str = "02:00:00:00:99:99";

    fn copy_mac(fixture: &mut ClusterFixture, interfaces: &[(&str, &str)]) {
        for (node, name) in interfaces {
            fixture.edit(node, |report| link(report, name).mac = Some(mac(COPIED)));
        }
    }

    #[test]
    fn duplicate_mac_explains_what_a_third_node_sees() {
        let mut fixture = separate();
        copy_mac(&mut fixture, &[("pve-01", "nic1"), ("pve-02", "nic1")]);
        disconnect(&mut fixture, 0, |from, to| from + to != 4);
        expect!["critical pve-01/nic1: pve-01, pve-02 have the same MAC address: traffic for pve-01 nic1, pve-02 nic1 can reach the wrong one (02:00:00:00:99:99)"].assert_eq(&alarms(&fixture));
    }

    #[test]
    fn cloned_node_is_one_finding() {
        let mut fixture = separate();
        copy_mac(&mut fixture, &[("pve-01", "nic1"), ("pve-02", "nic1")]);
        for node in ["pve-01", "pve-02"] {
            fixture.edit(node, |report| {
                link(report, "nic2").mac = Some(mac("02:00:00:00:99:98"))
            });
        }
        assert_eq!(fixture.found(super::RULE), ["critical pve-01/nic1"]);
    }

    #[test]
    fn duplicate_mac_in_the_storage_network_blocks_work_on_other_nodes() {
        let mut fixture = separate();
        copy_mac(&mut fixture, &[("pve-01", "nic2"), ("pve-02", "nic2")]);

        let found = super::evaluate(&fixture.scene());
        let blocks = super::GatePolicy::Block(super::When::Always);
        assert_eq!(found[0].policy_elsewhere, Some(blocks));
    }

    #[test]
    fn two_ports_of_a_node_need_their_own_macs_in_one_subnet() {
        let second = "auto nic1\niface nic1 inet static\n address 10.10.0.1{n}/24\n";
        let mut fixture = layout(3, &format!("{STOCK}{second}"), &["10.10.0"], &[]);
        assert!(fixture.found(super::RULE).is_empty());

        copy_mac(&mut fixture, &[("pve-03", "vmbr0"), ("pve-03", "nic1")]);
        expect!["critical pve-03/nic1: two interfaces of pve-03 have the same MAC address: traffic for pve-03 nic1, pve-03 vmbr0 can reach the wrong one (02:00:00:00:99:99)"].assert_eq(&fixture.sentences(super::RULE));
    }

    #[test]
    fn guest_counts_while_it_runs_in_the_network_of_the_node() {
        let with_copy = |mut fixture: ClusterFixture| {
            copy_mac(&mut fixture, &[("pve-03", "vmbr0")]);
            fixture.edit("pve-01", |report| {
                card(report).hardware_address = Some(mac(COPIED))
            });
            fixture
        };
        assert!(with_copy(separate()).found(super::RULE).is_empty());
        assert!(with_copy(trunk(LACP)).found(super::RULE).is_empty());

        let mut fixture = with_copy(stock(3));
        expect!["critical pve-03/vmbr0: guest 101 and pve-03 have the same MAC address: traffic for pve-03 vmbr0 can reach the wrong one (02:00:00:00:99:99)"].assert_eq(&fixture.sentences(super::RULE));
        fixture.edit("pve-01", |report| {
            value(&mut report.guests).here[0].running = Some(false)
        });
        assert!(fixture.found(super::RULE).is_empty());
    }

    #[test]
    fn same_mac_in_different_networks_is_harmless() {
        let mut fixture = separate();
        copy_mac(
            &mut fixture,
            &[("pve-01", "nic1"), ("pve-01", "vmbr0"), ("pve-02", "nic2")],
        );
        assert!(fixture.found(super::RULE).is_empty());

        let mut fixture = trunk(LACP);
        copy_mac(
            &mut fixture,
            &["nic0", "nic1", "bond0", "bond0.20", "vmbr0"].map(|name| ("pve-01", name)),
        );
        assert!(fixture.found(super::RULE).is_empty());
    }

    #[test]
    fn anycast_internal_and_management_interfaces_are_harmless() {
        let others = "
auto vnet1
iface vnet1 inet static
 address 10.77.0.1/24
 bridge-ports nic2
auto docker0
iface docker0 inet static
 address 172.17.0.{n}/16
 bridge-ports none
auto nic3
iface nic3 inet static
 address 169.254.3.{n}/24
";
        let mut fixture = layout(3, &format!("{STOCK}{others}"), &["10.10.0"], &[]);
        fixture.edit_all(|_, report| {
            card(report).bridge = Some("vnet1".to_owned());
            for name in ["vnet1", "docker0", "nic3"] {
                link(report, name).mac = Some(mac(COPIED));
            }
        });
        assert!(fixture.found(super::RULE).is_empty());
    }
}

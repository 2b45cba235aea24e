//! Finds another machine that uses a node's address, and a guest that uses that of a gateway or a
//! server.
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
use facts::name::NodeName;
use facts::name_list::listed;
use facts::report::{Fact, Facts as _, Family};
use health::cluster::{FreshNode, Node};
use health::element::Element;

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

#[derive(Default)]
struct Claims<'a> {
    macs: BTreeSet<&'a HardwareAddress>,
    witnesses: BTreeSet<&'a NodeName>,
}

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
    let found = claims.iter().filter_map(|(address, claims)| {
        let found =
            of_node(scene, *address, claims).or_else(|| of_server(scene, *address, claims))?;
        let words = format!("{address} alternates between {}", listed(&claims.macs));
        let witnesses = claims.witnesses.iter();
        Some(witnesses.fold(found, |found, it| {
            found.seen_in(it, Family::Routes, words.clone())
        }))
    });
    let by_subject: BTreeMap<Element, Finding> = found.map(|it| (it.subject.clone(), it)).collect();
    by_subject.into_values().collect()
}

/// Returns the node's last known interfaces. The conflict can have silenced its agent.
fn links(node: &Node) -> &[Link] {
    match node.held(Family::Links).map(|held| &*held.fact) {
        Some(Fact::Links(links)) => links.known().map_or(&[], Vec::as_slice),
        _ => &[],
    }
}

fn guest_with(scene: &Scene<'_>, mac: &HardwareAddress) -> Option<u32> {
    let graph = scene.cluster.graph(scene.now);
    graph.guests_by_mac.get(mac).copied()
}

/// Finds one guest that competes with a machine outside the cluster. A server can answer from
/// several cards, and guests can share a floating address, so neither counts.
fn of_server(scene: &Scene<'_>, address: IpAddr, claims: &Claims<'_>) -> Option<Finding> {
    let guests = claims.macs.iter().filter_map(|mac| guest_with(scene, mac));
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

fn of_node(scene: &Scene<'_>, address: IpAddr, claims: &Claims<'_>) -> Option<Finding> {
    let has_it = |link: &&Link| {
        link.addresses
            .iter()
            .flatten()
            .any(|it| it.address == address)
    };
    let mut nodes = scene.cluster.nodes.values();
    let (node, home) = nodes.find_map(|node| Some((node, links(node).iter().find(has_it)?)))?;
    let is_only_owner = scene
        .cluster
        .nodes
        .values()
        .filter(|it| links(it).iter().any(|it| has_it(&it)))
        .count()
        == 1;
    // A floating address moves between the nodes on purpose.
    let owners = || {
        scene
            .cluster
            .nodes
            .values()
            .filter(|it| is_only_owner || it.name == node.name)
    };
    let is_own = |mac: &HardwareAddress| {
        owners()
            .flat_map(|it| links(it))
            .any(|it| it.mac.as_ref() == Some(mac))
    };
    let foreign = Vec::from_iter(claims.macs.iter().filter(|mac| !is_own(mac)));
    let first: &HardwareAddress = foreign
        .first()
        .filter(|_| foreign.len() < claims.macs.len())?;
    let who = match (guest_with(scene, first), is_only_owner) {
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
    .is_loss_of([])
    .takes([Element::Node(name.clone())])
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
}

//! Three nodes with cables to each other and no switch: nic1 leads to the next node, nic2 to the
//! previous one.

use super::*;
use crate::testing::node_name;
use facts::network::active_tests::Delivery;
use facts::network::routes::{Route, RouteOrigin};
use health::cluster::tested_testing::set_echoes;

const ROUTED: &str = "
auto nic1
iface nic1 inet static
 address 10.15.0.{n}/24
 up ip route add 10.15.0.{next}/32 dev nic1
auto nic2
iface nic2 inet static
 address 10.15.0.{n}/24
 up ip route add 10.15.0.{previous}/32 dev nic2
";
const SPANNING_TREE: &str = "
auto vmbr1
iface vmbr1 inet static
 address 10.15.0.{n}/24
 bridge-ports nic1 nic2
 bridge-stp on
";
const BROADCAST: &str = "
auto bond0
iface bond0 inet static
 address 10.15.0.{n}/24
 bond-slaves nic1 nic2
 bond-mode broadcast
 bond-miimon 100
";
const FABRIC: &str = "
auto nic1
iface nic1 inet manual
auto nic2
iface nic2 inet manual
auto dummy0
iface dummy0 inet static
 address 10.15.0.{n}/32
 link-type dummy
";

fn mesh(text: &str, has_lldp: bool) -> ClusterFixture {
    let mut fixture = layout(3, &format!("{STOCK}{text}"), &["10.15.0"], &["sw-m"]);
    fixture.edit_all(|node, report| {
        let number = number_of(node);
        let peers = [("nic1", number % 3 + 1), ("nic2", (number + 1) % 3 + 1)];
        if has_lldp {
            let neighbours =
                peers.map(|(port, peer)| lldp(port, &format!("pve-0{peer}.example.org")));
            value(&mut report.lldp).extend(neighbours);
        }
        if text == FABRIC {
            value(&mut report.routes).forwards = Some(true);
            for (port, peer) in peers {
                route(report, peer, port, peer);
            }
        }
    });
    fixture
}

/// Sets the route to node `to`, as a routing daemon does.
fn route(report: &mut NodeReport, to: u32, port: &str, via: u32) {
    let destination = format!("10.15.0.{to}/32").parse().unwrap();
    let next_hop = hop(port, Some(&format!("10.15.0.{via}")));
    set_lookup(report, &format!("10.15.0.{to}"), next_hop.clone());

    let table = &mut value(&mut report.routes).table;
    table.retain(|route| route.destination != destination);
    table.push(Route {
        destination,
        metric: 20,
        origin: RouteOrigin::Daemon,
        next_hops: vec![next_hop],
    });
}

fn all_meshes() -> impl Iterator<Item = (&'static str, bool)> {
    let texts = [ROUTED, SPANNING_TREE, BROADCAST, FABRIC].into_iter();
    texts.flat_map(|text| [(text, true), (text, false)])
}

#[test]
fn healthy_mesh_is_quiet_and_survives_any_reboot() {
    for (text, has_lldp) in all_meshes() {
        let fixture = mesh(text, has_lldp);
        assert_eq!(alarms(&fixture), "", "{text} {has_lldp}");
        for node in ["pve-01", "pve-02", "pve-03"] {
            let verdict = reboot(&fixture, node);
            assert_eq!(
                verdict.answer,
                Answer::Go,
                "{text} {has_lldp} {}",
                verdict.sentence()
            );
        }
    }
}

#[test]
fn cut_cable_is_one_problem_and_blocks_the_third_node() {
    for (text, has_lldp) in all_meshes() {
        let mut fixture = mesh(text, has_lldp);
        pull(&mut fixture, "pve-03", "nic1");
        pull(&mut fixture, "pve-01", "nic2");
        if text == FABRIC {
            fixture.edit("pve-01", |report| route(report, 3, "nic1", 2));
            fixture.edit("pve-03", |report| route(report, 1, "nic2", 2));
        } else if text != SPANNING_TREE {
            disconnect(&mut fixture, 0, |one, other| one + other == 4);
        }
        let alarms = alarms(&fixture);
        let expected = "the cable between pve-01 nic2 and pve-03 nic1 is down";
        assert!(
            alarms.starts_with("warning pve-01/nic2: ")
                && alarms.ends_with(expected)
                && alarms.lines().count() == 1,
            "{text} {has_lldp} {alarms}"
        );
        let verdict = reboot(&fixture, "pve-02");
        assert_eq!(
            verdict.answer,
            Answer::NoGo,
            "{text} {has_lldp} {}",
            verdict.sentence()
        );
        let without_an_end = what_if(&fixture, [Element::Node(name("pve-01"))]);
        assert_eq!(
            without_an_end.is_quorum_kept(),
            Certainty::Yes,
            "{text} {has_lldp}"
        );
    }
}

#[test]
fn lossy_cable_is_named_and_explains_only_its_corosync_link() {
    let mut fixture = mesh(ROUTED, true);
    set_echoes(&mut fixture, "10.15.0", |from, to| match (from, to) {
        (1, 2) | (2, 1) => Delivery::Lossy,
        _ => Delivery::Passed,
    });

    let rule = crate::rule::names::PATH_TEST_FAILED;
    let findings = crate::rule::findings_of(rule, &fixture.scene());
    let [found] = findings.try_into().unwrap();
    assert_eq!(found.subject, port("pve-01", "nic1"));

    let link = |from, to| Element::knet(&node_name(from), &node_name(to), "0".parse().unwrap());
    assert_eq!(found.effects, [link(1, 2), link(2, 1)].into());
}

#[test]
fn only_meshes_that_forward_survive_a_cable() {
    for (text, has_lldp) in all_meshes() {
        let outcome = what_if(&mesh(text, has_lldp), [port("pve-03", "nic1")]);
        let expected = match text {
            SPANNING_TREE | FABRIC => Certainty::Yes,
            _ => Certainty::Unknown,
        };
        assert_eq!(
            outcome.is_quorum_kept(),
            expected,
            "{text} {has_lldp} {}",
            outcome.sentence()
        );
        assert!(outcome.rank > Rank::Nothing);
    }
}

#[test]
fn dead_node_explains_the_cables_that_lead_to_it() {
    for (text, has_lldp) in all_meshes() {
        let mut fixture = mesh(text, has_lldp);
        fixture
            .connection("pve-02", ConnectionState::Silent)
            .leave(2);
        pull(&mut fixture, "pve-01", "nic1");
        pull(&mut fixture, "pve-03", "nic2");
        disconnect(&mut fixture, 0, |one, other| one == 2 || other == 2);
        let alarms = alarms(&fixture);
        assert!(
            alarms.starts_with("critical pve-02: ") && alarms.lines().count() == 1,
            "{text} {has_lldp} {alarms}"
        );
    }
}

#[test]
fn mesh_with_unknown_routes_is_not_trusted() {
    let mut fixture = mesh(FABRIC, true);
    fixture.edit("pve-01", |report| report.routes = Reading::NeverHeard);
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Unknown);
}

#[test]
fn node_behind_another_nodes_bridge_depends_on_it() {
    let mut fixture = stock(3);
    fixture.edit("pve-02", |report| {
        let card = link(report, "nic1");
        (card.master, card.admin_up, card.carrier) = (Some(iface("vmbr0")), Some(true), Some(true));
        let on = |address, port| NeighbourEntry {
            bridge_port: Some(iface(port)),
            ..neighbour(address, "vmbr0", OUTSIDE)
        };
        value(&mut report.routes).neighbours = vec![
            on(GATEWAY, "nic0"),
            on("10.10.0.1", "nic0"),
            on("10.10.0.3", "nic1"),
        ];
    });
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::NoGo);
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);
    assert_eq!(reboot(&fixture, "pve-03").answer, Answer::Go);
}

#[test]
fn node_seen_through_an_unmanaged_switch_is_no_cable() {
    let mut fixture = stock(3);
    fixture.edit("pve-01", |report| {
        report.lldp = known(vec![lldp("nic0", "pve-02")])
    });
    fixture.edit("pve-02", |report| {
        report.lldp = known(vec![lldp("nic0", "pve-01")])
    });
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Go);
}

#[test]
fn cable_that_was_cut_before_the_collector_started_is_found() {
    let mut fixture = mesh(FABRIC, false);
    for (node, port, to, other_port) in
        [("pve-01", "nic2", 3, "nic1"), ("pve-03", "nic1", 1, "nic2")]
    {
        pull(&mut fixture, node, port);
        fixture.edit(node, |report| route(report, to, other_port, 2));
    }
    fixture.restart_collector();
    assert_eq!(
        fixture.found(crate::rule::names::PORT_DOWN),
        ["warning pve-01/nic2"]
    );
}

#[test]
fn guests_on_a_direct_cable_do_not_block_the_other_nodes_reboot() {
    let text = format!("{STOCK}auto vmbr1\niface vmbr1 inet manual\n bridge-ports nic1\n");
    let mut fixture = layout(2, &text, &["10.10.0"], &[]);
    fixture.edit_all(|node, report| {
        card(report).bridge = Some("vmbr1".to_owned());
        report.lldp = known(vec![lldp("nic1", &format!("pve-0{}", 3 - number_of(node)))]);
    });
    assert!(
        what_if(&fixture, [Element::Node(name("pve-01"))])
            .needs
            .is_empty()
    );
}

//! IP and MAC addresses that are used twice.

use expect_test::expect;
use facts::network::routes::NeighbourEntry;

use crate::rule::findings_of;
use crate::rule::names::*;
use crate::testing::network::*;
use health::state::{Stake, State};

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
    expect!["critical pve-03/vmbr0: another machine takes the traffic of pve-03: another machine with MAC 52:54:00:12:34:56 uses 10.10.0.3"].assert_eq(&see(&[OWN, OUTSIDE]));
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
        fixture.found(ADDRESS_DUPLICATE).len()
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
    expect!["critical guest 101: guest 101 and another machine both use 10.10.0.254"]
        .assert_eq(&see([GUESTS[0], OUTSIDE]));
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
    assert!(fixture.found(ADDRESS_DUPLICATE).is_empty());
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
    expect!["critical pve-01/nic1: pve-01, pve-02 have the same MAC address"]
        .assert_eq(&alarms(&fixture));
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
    assert_eq!(fixture.found(ADDRESS_DUPLICATE), ["critical pve-01/nic1"]);
}

#[test]
fn duplicate_mac_in_the_storage_network_blocks_work_on_other_nodes() {
    let mut fixture = separate();
    copy_mac(&mut fixture, &[("pve-01", "nic2"), ("pve-02", "nic2")]);

    let found = findings_of(ADDRESS_DUPLICATE, &fixture.scene());
    assert_eq!(found[0].stakes[&Stake::Cluster], State::Broken);
}

#[test]
fn two_ports_of_a_node_need_their_own_macs_in_one_subnet() {
    let second = "auto nic1\niface nic1 inet static\n address 10.10.0.1{n}/24\n";
    let mut fixture = layout(3, &format!("{STOCK}{second}"), &["10.10.0"], &[]);
    assert!(fixture.found(ADDRESS_DUPLICATE).is_empty());

    copy_mac(&mut fixture, &[("pve-03", "vmbr0"), ("pve-03", "nic1")]);
    expect!["critical pve-03/nic1: two interfaces of pve-03 have the same MAC address"]
        .assert_eq(&fixture.sentences(ADDRESS_DUPLICATE));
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
    assert!(with_copy(separate()).found(ADDRESS_DUPLICATE).is_empty());
    assert!(with_copy(trunk(LACP)).found(ADDRESS_DUPLICATE).is_empty());

    let mut fixture = with_copy(stock(3));
    expect!["critical pve-03/vmbr0: guest 101 and pve-03 have the same MAC address"]
        .assert_eq(&fixture.sentences(ADDRESS_DUPLICATE));
    fixture.edit("pve-01", |report| {
        value(&mut report.guests).here[0].running = Some(false)
    });
    assert!(fixture.found(ADDRESS_DUPLICATE).is_empty());
}

#[test]
fn same_mac_in_different_networks_is_harmless() {
    let mut fixture = separate();
    copy_mac(
        &mut fixture,
        &[("pve-01", "nic1"), ("pve-01", "vmbr0"), ("pve-02", "nic2")],
    );
    assert!(fixture.found(ADDRESS_DUPLICATE).is_empty());

    let mut fixture = trunk(LACP);
    copy_mac(
        &mut fixture,
        &["nic0", "nic1", "bond0", "bond0.20", "vmbr0"].map(|name| ("pve-01", name)),
    );
    assert!(fixture.found(ADDRESS_DUPLICATE).is_empty());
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
    assert!(fixture.found(ADDRESS_DUPLICATE).is_empty());
}

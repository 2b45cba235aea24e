//! VLANs that are missing on a node or at its switch port.

use expect_test::expect;
use facts::network::interfaces::{ConfVlan, Configuration, Interface, Interfaces};
use facts::network::link::Link;
use facts::proxmox::guests::GuestNet;
use health::cluster::ConnectionState;
use health::element::Element;

use crate::rule::findings_of;
use crate::rule::names::*;
use crate::testing::network::*;
use crate::testing::{add_guest, name};

fn findings(fixture: &ClusterFixture) -> Vec<crate::finding::Finding> {
    findings_of(VLAN_MISSING, &fixture.scene())
}

fn remedy(fixture: &ClusterFixture) -> String {
    findings(fixture)[0].news.step_line()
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
    assert!(fixture.found(VLAN_MISSING).is_empty());

    fixture.edit("pve-03", |report| configure(report, &[30]));
    expect!["warning pve-03/bond0.30: bond0.30 is configured on pve-03 but missing"]
        .assert_eq(&fixture.sentences(VLAN_MISSING));
}

#[test]
fn guest_vlan_must_reach_the_uplink() {
    let with = |change: fn(&mut GuestNet)| {
        let mut fixture = trunk(LACP);
        fixture.edit("pve-03", |report| change(card(report)));
        alarms(&fixture)
    };
    expect![[r#"critical pve-03/vmbr0: VM 103 "web-3" has no network: VLAN 99 is missing on vmbr0 of pve-03"#]].assert_eq(&with(|card| card.vlan = Some(vlan(99))));
    expect![[r#"critical pve-03/vmbr0: VM 103 "web-3" has no network: VLAN 20 is missing on vmbr0 of pve-03, because of bond0.20"#]].assert_eq(&with(|card| card.vlan = Some(vlan(20))));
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
    expect![[r#"critical pve-03/vmbr0: VM 103 "web-3" lost a network: VLAN 99 is missing on vmbr0 of pve-03"#]].assert_eq(&alarms(&lacking));

    assert_eq!(alarms(&with(trunk(LACP), &[30..=30, 31..=31])), "");
    assert_eq!(alarms(&with(trunk(LACP), &[2..=4094, 30..=35])), "");
    assert_eq!(alarms(&with(stock(3), &[30..=30, 99..=99])), "");
}

#[test]
fn vlan_of_a_trunk_is_compared_between_nodes() {
    let mut fixture = trunk(LACP);
    fixture.edit("pve-01", |report| {
        card(report).trunks = vec![std::ops::RangeInclusive::new(31, 31)]
    });
    fixture.edit("pve-02", |report| {
        let uplink = &mut value(&mut report.bridges)[0].ports[0];
        uplink.vlans.as_mut().unwrap().last_mut().unwrap().last = vlan(30);
    });
    expect!["warning pve-02/vmbr0: VLAN 31 is missing on vmbr0 of pve-02"]
        .assert_eq(&alarms(&fixture));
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
    expect!["warning pve-02/vmbr0: pve-02 lost guest VLAN 31 on vmbr0: VLAN 31 is missing on vmbr0 of pve-02"].assert_eq(&alarms(&fixture));
}

#[test]
fn advice_fits_the_kind_of_bridge() {
    let mut aware = trunk(LACP);
    aware.edit("pve-03", |report| card(report).vlan = Some(vlan(99)));
    expect!["Check `bridge-vids` of vmbr0 in /etc/network/interfaces on pve-03."]
        .assert_eq(&remedy(&aware));

    let mut ovs = open_vswitch();
    ovs.edit("pve-03", |report| {
        let ports = &mut value(&mut report.ovs).bridges[0].ports;
        let bond = ports.iter_mut().find(|port| port.interfaces.len() == 2);
        bond.unwrap().trunks = vec![20];
    });
    expect![[r#"
        critical pve-03/vmbr0: VM 103 "web-3" has no network: VLAN 30 is missing on vmbr0 of pve-03: pve-03 lost guest VLAN 30 on vmbr0
        On pve-03, run `ifreload -a`."#]].assert_eq(&format!("{}\n{}", ovs.sentences(VLAN_MISSING), remedy(&ovs)));

    let mut traditional = stock(3);
    traditional.edit("pve-03", |report| {
        link(report, "nic0").name = iface("enp129s0f0np0");
        card(report).vlan = Some(vlan(300));
    });
    expect!["Check `bridge-vlan-aware` of vmbr0 in /etc/network/interfaces on pve-03."]
        .assert_eq(&remedy(&traditional));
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
    assert!(with_short_lists(3, &[]).found(VLAN_MISSING).is_empty());
    assert_eq!(
        with_short_lists(2, &["pve-02"]).found(VLAN_MISSING),
        ["warning pve-02/vmbr0"]
    );
    assert_eq!(
        with_short_lists(8, &["pve-03", "pve-04"])
            .found(VLAN_MISSING)
            .len(),
        2
    );

    let mut fixture = with_short_lists(3, &["pve-03"]);
    expect!["warning pve-03/vmbr0: VLAN 130 is missing on vmbr0 of pve-03"]
        .assert_eq(&fixture.sentences(VLAN_MISSING));
    let lost = Element::Vlan(name("pve-03"), iface("bond0"), 130);
    assert_eq!(*findings(&fixture)[0].shows_at(), [lost].into());

    fixture
        .connection("pve-01", ConnectionState::Silent)
        .advance_s(3_600);
    assert_eq!(fixture.found(VLAN_MISSING), ["warning pve-03/vmbr0"]);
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
        assert!(fixture.found(VLAN_MISSING).is_empty(), "{nodes} nodes");
    }

    let mut limited = with_short_lists(3, &["pve-02", "pve-03"]);
    assert!(limited.found(VLAN_MISSING).is_empty());
    limited
        .connection("pve-03", ConnectionState::NeverHeard)
        .restart_collector();
    assert!(
        limited.found(VLAN_MISSING).is_empty(),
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
    assert!(fixture.found(VLAN_MISSING).is_empty());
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
    expect![
        "warning pve-02/eno1: VLAN 30 is probably missing on sw-a port Ethernet2 (pve-02 eno1)"
    ]
    .assert_eq(&with_announcement(3, &[1, 40]).sentences(VLAN_MISSING));
}

#[test]
fn vlan_without_guests_counts_only_if_the_node_has_an_interface_in_it() {
    let mut fixture = with_announcement(3, &[1, 30]);
    assert!(fixture.found(VLAN_MISSING).is_empty());
    fixture.edit("pve-02", |report| add_vlan_interface(report, 40));
    assert_eq!(fixture.found(VLAN_MISSING), ["warning pve-02/eno1"]);
}

#[test]
fn ignores_tie_and_switch_port_that_announces_no_vlans() {
    assert!(
        with_announcement(2, &[1, 40])
            .found(VLAN_MISSING)
            .is_empty()
    );
    assert!(with_announcement(3, &[]).found(VLAN_MISSING).is_empty());
}

#[test]
fn dead_switch_claims_neither_the_guests_nor_the_changes_of_other_faults() {
    let mut fixture = trunk(LACP);
    fixture.edit("pve-03", |report| card(report).vlan = Some(vlan(99)));
    fixture.advance_s(300).edit_all(|_, report| {
        for link in value(&mut report.links) {
            match link.name.as_str() {
                "nic1" => link.carrier = Some(false),
                "vmbr0" => link.mtu_bytes = Some(1_400),
                _ => {}
            }
        }
    });

    let found = crate::rule::findings_of(SWITCH_DOWN, &fixture.scene());
    assert_eq!((found[0].news.hurt.len(), found[0].changes.len()), (0, 0));
    let found = crate::rule::findings_of(VLAN_MISSING, &fixture.scene());
    assert_eq!(found[0].news.hurt.len(), 1);
}

//! MTUs that do not fit together.

use expect_test::expect;
use facts::corosync::cmap::{Cmap, CmapValue};
use facts::network::link::Link;
use facts::report::reading::Reading;
use health::cluster::ConnectionState;
use health::element::purpose::Purpose;
use health::state::Stake;

use crate::rule::findings_of;
use crate::rule::names::*;
use crate::testing::network::*;

fn set_mtu(fixture: &mut ClusterFixture, node: &str, interfaces: &[&str], mtu: u32) {
    fixture.edit(node, |report| {
        for name in interfaces {
            link(report, name).mtu_bytes = Some(mtu);
        }
    });
}

/// Creates one node for each MTU of eno3.
fn with_mtus(mtus: &[u32]) -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(mtus.len().try_into().unwrap());
    for (id, mtu) in (1..).zip(mtus) {
        set_mtu(&mut fixture, &format!("pve-{id:02}"), &["eno3"], *mtu);
    }

    measure(&mut fixture, 0, |from, to| {
        mtus[from as usize - 1].min(mtus[to as usize - 1]) - 115
    });
    fixture
}

/// Sets the path MTU that knet has measured on the last link, by the ids of both nodes.
fn measure(fixture: &mut ClusterFixture, knet_mtu: u32, passes: impl Fn(u32, u32) -> u32) {
    fixture.edit_all(|node, report| {
        let key = "runtime.config.totem.knet_mtu".to_owned();
        report.cmap = known(Cmap::from_iter([(key, CmapValue::U64(knet_mtu.into()))]));

        let links = value(&mut report.corosync).links.as_mut().unwrap();
        for peer in links.last_mut().unwrap().peers.as_mut().unwrap() {
            peer.mtu_bytes = Some(passes(number_of(node), peer.node_id));
        }
    });
}

pub(super) fn is_corosync_at_stake(fixture: &ClusterFixture) -> bool {
    let findings = findings_of(MTU_MISMATCH, &fixture.scene());
    let mut stakes = findings[0].stakes.keys();
    stakes.any(|stake| matches!(stake, Stake::Need(_, Purpose::Corosync(_))))
}

#[test]
fn interface_is_narrower_than_the_one_above() {
    let mut fixture = trunk(LACP);
    assert!(fixture.found(MTU_MISMATCH).is_empty());

    set_mtu(&mut fixture, "pve-03", &["bond0", "nic0", "nic1"], 1_500);
    expect!["warning pve-03/bond0: pve-03 bond0 has MTU 1500, but bond0.40 above it has 9000: storage nas is unreliable for 1 guest on pve-03"].assert_eq(&fixture.sentences(MTU_MISMATCH));
    assert!(!is_corosync_at_stake(&fixture));

    set_mtu(&mut fixture, "pve-03", &["bond0", "nic0"], 9_000);
    expect!["warning pve-03/nic1: pve-03 nic1 has MTU 1500, but bond0 above it has 9000: storage nas is unreliable for 1 guest on pve-03"]
    .assert_eq(&fixture.sentences(MTU_MISMATCH));
}

#[test]
fn ignores_smaller_bridge_and_guest_ports() {
    let mut fixture = trunk(LACP);
    fixture.edit("pve-03", |report| {
        value(&mut report.links).push(Link {
            kind: Some("tun".to_owned()),
            master: Some(iface("vmbr0")),
            mtu_bytes: Some(1_400),
            ..Link::named(iface("tap100i0"))
        });
    });
    assert!(fixture.found(MTU_MISMATCH).is_empty());
}

#[test]
fn nodes_differ_from_the_majority() {
    assert!(with_mtus(&[9_000; 3]).found(MTU_MISMATCH).is_empty());

    let fixture = with_mtus(&[9_000, 9_000, 1_500]);
    expect!["warning pve-03/eno3: pve-03 eno3 has MTU 1500, but the other nodes use 9000"]
        .assert_eq(&fixture.sentences(MTU_MISMATCH));
    assert!(is_corosync_at_stake(&fixture));
    expect!["warning pve-03/eno3: pve-03 eno3 has MTU 9000, but the other nodes use 1500"]
        .assert_eq(&with_mtus(&[1_500, 1_500, 9_000]).sentences(MTU_MISMATCH));

    let fixture = with_mtus(&[9_000, 1_500, 9_000, 9_000, 1_500, 9_000, 9_000, 9_000]);
    assert_eq!(
        fixture.found(MTU_MISMATCH),
        ["warning pve-02/eno3", "warning pve-05/eno3"]
    );
}

#[test]
fn nodes_with_one_server_are_peers() {
    let mut fixture = trunk(LACP);
    set_mtu(&mut fixture, "pve-03", &["bond0.40"], 1_500);
    expect!["warning pve-03/bond0.40: pve-03 bond0.40 has MTU 1500, but the other nodes use 9000: storage nas is unreliable for 1 guest on pve-03"].assert_eq(&fixture.sentences(MTU_MISMATCH));
}

#[test]
fn only_the_paths_of_guests_warn_early() {
    for (interface, is_early) in [
        ("bond0.40", true),
        ("nic1", true),
        ("vmbr0", true),
        ("bond0.20", false),
    ] {
        let mut fixture = trunk(LACP);
        set_mtu(&mut fixture, "pve-03", &[interface], 1_400);

        let findings = findings_of(MTU_MISMATCH, &fixture.scene());
        assert_eq!(
            !findings[0].troubled_guests.is_empty(),
            is_early,
            "{interface}"
        );
    }
}

#[test]
fn ties_are_one_finding_that_blames_nobody() {
    expect![[
        "warning the cluster: the MTU for corosync link 1 is 1500 on pve-02, but 9000 on pve-01"
    ]]
    .assert_eq(&with_mtus(&[9_000, 1_500]).sentences(MTU_MISMATCH));

    let mut fixture = with_mtus(&[9_000, 1_500, 9_000, 1_500]);
    for node in ["pve-01", "pve-02"] {
        set_mtu(&mut fixture, node, &["vmbr0"], 1_400);
    }
    expect!["warning the cluster: the MTU for corosync link 0 is 1400 on pve-01, pve-02, but 1500 on pve-03, pve-04"].assert_eq(&fixture.sentences(MTU_MISMATCH));
}

#[test]
fn absent_node_changes_neither_blame_nor_tie() {
    for mtus in [&[9_000, 9_000, 1_500][..], &[9_000, 9_000, 1_500, 1_500]] {
        let mut fixture = with_mtus(mtus);
        let before = fixture.sentences(MTU_MISMATCH);

        pull(&mut fixture, "pve-01", "eno3");
        assert_eq!(fixture.sentences(MTU_MISMATCH), before);

        fixture
            .connection("pve-01", ConnectionState::Silent)
            .advance_s(3_600);
        assert_eq!(fixture.sentences(MTU_MISMATCH), before);
    }
}

#[test]
fn waits_for_links_of_rebooted_node() {
    let mut fixture = with_mtus(&[9_000, 9_000, 1_500]);
    fixture
        .reboot("pve-01")
        .edit("pve-01", |report| report.links = Reading::NeverHeard);
    assert!(fixture.found(MTU_MISMATCH).is_empty());

    fixture.advance_s(3_600);
    assert_eq!(fixture.found(MTU_MISMATCH), ["warning the cluster"]);
}

#[test]
fn ignores_unplugged_and_node_local_networks() {
    let mut fixture = with_mtus(&[9_000, 1_500]);
    pull(&mut fixture, "pve-02", "eno3");
    assert!(fixture.found(MTU_MISMATCH).is_empty());

    let mut fixture = with_mtus(&[1_500, 1_500, 1_400]);
    fixture.edit_all(|_, report| {
        link(report, "eno3").addresses.as_mut().unwrap()[0].address = ip("172.17.0.1");
    });
    assert!(fixture.found(MTU_MISMATCH).is_empty());

    let mut fixture = with_mtus(&[1_500, 1_400]);
    fixture.edit_all(|_, report| link(report, "eno3").kind = Some("bridge".to_owned()));
    assert!(
        fixture.found(MTU_MISMATCH).is_empty(),
        "a bridge without ports"
    );
}

#[test]
fn guest_sends_more_than_its_bridge_passes() {
    let mut fixture = trunk(LACP);
    fixture.edit("pve-03", |report| card(report).mtu_bytes = Some(9_000));
    expect!["warning pve-03/vmbr0: guest VLAN 30 on vmbr0 is unreliable for 1 guest on pve-03: pve-03 vmbr0 has MTU 1500, but guest 103 sends 9000"].assert_eq(&alarms(&fixture));
    assert!(!is_corosync_at_stake(&fixture));
}

#[test]
fn guests_without_a_setting_need_what_the_other_nodes_pass() {
    let mut fixture = crate::testing::network::separate();
    set_mtu(&mut fixture, "pve-02", &["nic3", "vmbr1"], 1_200);
    expect!["warning pve-02/vmbr1: pve-02 vmbr1 has MTU 1200, but guest 102 sends 1500: guest network vmbr1 is unreliable for 1 guest on pve-02"].assert_eq(&fixture.sentences(MTU_MISMATCH));

    for node in ["pve-01", "pve-03"] {
        set_mtu(&mut fixture, node, &["nic3", "vmbr1"], 1_200);
    }
    assert!(fixture.found(MTU_MISMATCH).is_empty());
}

#[test]
fn narrow_bond_is_one_finding() {
    let mut fixture = trunk(LACP);
    for node in ["pve-01", "pve-02"] {
        set_mtu(&mut fixture, node, &["vmbr0", "bond0.20"], 9_000);
    }
    measure(&mut fixture, 0, |from, to| {
        if from == 3 || to == 3 { 1_397 } else { 8_885 }
    });
    let lowered = ["nic0", "nic1", "bond0", "bond0.40"];
    set_mtu(&mut fixture, "pve-03", &lowered, 1_500);
    fixture.edit("pve-03", |report| card(report).mtu_bytes = Some(9_000));
    assert_eq!(fixture.found(MTU_MISMATCH), ["warning pve-03/bond0"]);
}

#[test]
fn wide_bridge_is_one_finding() {
    let mut fixture = ClusterFixture::healthy();
    set_mtu(&mut fixture, "pve-03", &["vmbr0"], 9_000);
    assert_eq!(fixture.found(MTU_MISMATCH), ["warning pve-03/bond0"]);
    assert!(is_corosync_at_stake(&fixture));
}

#[test]
fn fix_applies_the_change() {
    let mut stacked = trunk(LACP);
    set_mtu(&mut stacked, "pve-03", &["nic1"], 1_500);
    let mut guest = trunk(LACP);
    guest.edit("pve-03", |report| card(report).mtu_bytes = Some(9_000));

    for fixture in [stacked, guest, with_mtus(&[9_000, 9_000, 1_500])] {
        let found = findings_of(MTU_MISMATCH, &fixture.scene()).remove(0);
        let step = found.news.step_line();
        assert!(
            step.contains("/etc/network/interfaces") || step.contains("`ifreload -a`"),
            "{step}"
        );
    }
}

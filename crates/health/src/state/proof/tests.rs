use facts::network::active_tests::Delivery::{Lost, Passed};
use facts::network::bridge::{BridgePort, LearntAddresses};
use facts::network::link::Link;
use facts::proof::ProofMemory;
use facts::proxmox::ha_config::Datacenter;
use facts::report::NodeReport;

use super::*;
use crate::cluster::network_testing::*;
use crate::cluster::tested_testing::{test_echoes, test_frames};
use crate::cluster::testing::name;
use crate::element::Element;

fn health(fixture: &ClusterFixture) -> Health<'_> {
    Health::of(
        &fixture.cluster,
        fixture.now,
        &fixture.thresholds,
        &fixture.site,
    )
}

fn proof_of(fixture: &ClusterFixture, purpose: &Purpose) -> Option<Proof> {
    let health = health(fixture);
    let node = health.world.node(&name("pve-02")).unwrap();
    let need = health.world.graph.need(node.name(), purpose).unwrap();

    let proof = health.proof(node, need);
    let is_assumed = health.need_status(node, need).state == State::Assumed;
    assert_eq!(is_assumed, proof.is_some_and(|proof| !proof.is_proven()));
    proof
}

/// Returns the proof of VLAN 30 on pve-02.
fn proof(fixture: &ClusterFixture) -> Proof {
    let purpose = Purpose::Guests {
        bridge: iface("vmbr0"),
        vlan: Some(30),
    };
    proof_of(fixture, &purpose).unwrap()
}

/// Sets what a node has learnt in VLAN 30.
fn hear(fixture: &mut ClusterFixture, node: &str, traffic: Option<(u32, Silence)>) {
    fixture.edit(node, |report| {
        let seen = value(&mut report.bridges)[0].seen.as_mut().unwrap();
        seen.retain(|row| row.vlan != Some(vlan(30)));
        seen.extend(traffic.map(|(addresses, silence)| LearntAddresses {
            port: iface("bond0"),
            vlan: Some(vlan(30)),
            addresses,
            silence,
            stations: Default::default(),
        }));
    });
}

fn stop_guests(fixture: &mut ClusterFixture, node: &str) {
    fixture.edit(node, |report| value(&mut report.guests).here.clear());
}

/// Lets a new agent on pve-02 read its file, and see the node as it is now.
fn remember(fixture: &mut ClusterFixture) {
    let now = Timestamp::from_millisecond(fixture.now.unix_ms).unwrap();
    fixture.edit("pve-02", |report| {
        let file = serde_json::to_string(&value(&mut report.agent).proofs).unwrap();
        let mut memory = ProofMemory::new(serde_json::from_str(&file).unwrap(), BTreeMap::new());
        memory.update(report, now);
        value(&mut report.agent).proofs = memory.ports().to_vec();
    });
}

fn forget(fixture: &mut ClusterFixture) {
    fixture.edit("pve-02", |report| value(&mut report.agent).proofs.clear());
}

/// A site with HA on which VLAN 30 has carried traffic, and is quiet now.
fn quiet() -> ClusterFixture {
    let mut fixture = trunk(LACP);
    migrate_by_ha(&mut fixture);
    assert_eq!(proof(&fixture), Proof::Traffic);

    for node in ["pve-01", "pve-02", "pve-03"] {
        hear(&mut fixture, node, None);
    }
    fixture
}

#[test]
fn vlan_is_assumed_until_traffic_or_a_test_proves_it() {
    let mut fixture = quiet();
    forget(&mut fixture);
    assert_eq!(proof(&fixture), Proof::NeverSeen);

    let mut tested = fixture.clone();
    test_frames(&mut tested, Some("bond0"), |_, _, _| Passed);
    assert_eq!(proof(&tested), Proof::Test);
    remember(&mut tested);
    tested.edit_all(|_, report| value(&mut report.tests).frames = None);
    assert_eq!(proof(&tested), Proof::Remembered);

    hear(&mut fixture, "pve-02", Some((1, Silence::Short)));
    assert_eq!(proof(&fixture), Proof::Traffic);
}

#[test]
fn proof_outlasts_restarts_and_time() {
    let mut fixture = quiet();
    fixture.edit("pve-02", |report| {
        value(&mut report.power).boot_id = Some("next".to_owned());
        link(report, "nic0")
            .statistics
            .as_mut()
            .unwrap()
            .carrier_changes = Some(3);
        link(report, "nic1")
            .statistics
            .as_mut()
            .unwrap()
            .carrier_changes = Some(3);
    });
    remember(fixture.reboot("pve-02").advance_s(30 * 86_400));
    assert_eq!(proof(fixture.restart_collector()), Proof::Remembered);
}

#[test]
fn proof_ends_with_a_change_of_the_cable() {
    let changes: [fn(&mut NodeReport, usize); 4] = [
        |report, index| value(&mut report.lldp)[index].port = Some("elsewhere".to_owned()),
        |report, index| value(&mut report.bonds)[0].slaves[index].partner_mac = Some(mac(OUTSIDE)),
        |report, index| {
            let port = link(report, &format!("nic{index}"));
            port.statistics.as_mut().unwrap().carrier_changes = Some(2);
        },
        |report, index| {
            let name = iface(&format!("nic{index}"));
            value(&mut report.links).retain(|link| link.name != name);
            value(&mut report.links).push(Link {
                carrier: Some(true),
                master: Some(iface("bond0")),
                ..Link::named(name)
            });
            value(&mut report.lldp)[index].chassis.id = Some("another switch".to_owned());
        },
    ];

    for change in changes {
        let mut fixture = quiet();
        fixture.edit("pve-02", |report| change(report, 0));
        assert_eq!(proof(&fixture), Proof::Remembered, "one port is left");

        fixture.edit("pve-02", |report| change(report, 1));
        assert_eq!(proof(&fixture), Proof::NeverSeen);
        remember(&mut fixture);
        assert_eq!(proof(&fixture), Proof::NeverSeen);
    }
}

#[test]
fn traffic_on_another_node_ends_a_remembered_proof() {
    for has_guests in [true, false] {
        for silence in [Silence::None, Silence::Short, Silence::Long] {
            let mut fixture = quiet();
            if !has_guests {
                stop_guests(&mut fixture, "pve-02");
            }
            assert_eq!(proof(&fixture), Proof::Remembered);

            hear(&mut fixture, "pve-03", Some((1, silence)));
            assert_eq!(proof(&fixture), Proof::FellSilent, "{silence:?}");

            test_frames(&mut fixture, Some("bond0"), |_, _, _| Passed);
            assert_eq!(proof(&fixture), Proof::Test);
        }
    }
}

#[test]
fn addresses_that_are_about_to_expire_prove_nothing_against_the_peers() {
    let mut fixture = quiet();
    hear(&mut fixture, "pve-02", Some((5, Silence::Long)));
    assert_eq!(proof(&fixture), Proof::Remembered);

    // Both can have heard the same frame.
    hear(&mut fixture, "pve-01", Some((1, Silence::Short)));
    assert_eq!(proof(&fixture), Proof::Remembered);

    hear(&mut fixture, "pve-01", Some((1, Silence::None)));
    assert_eq!(proof(&fixture), Proof::FellSilent);
}

#[test]
fn node_gets_time_to_listen_after_a_boot() {
    let mut fixture = quiet();
    hear(&mut fixture, "pve-01", Some((9, Silence::None)));
    assert_eq!(proof(fixture.reboot("pve-02")), Proof::Remembered);
    assert_eq!(proof(fixture.advance_s(91)), Proof::FellSilent);
}

#[test]
fn guest_of_the_node_cannot_fake_a_proof() {
    let mut fixture = quiet();
    forget(&mut fixture);

    // A guest of vmbr0 sends in VLAN 30. A vnet on vmbr0.30 learns its address from below.
    fixture.edit("pve-02", |report| {
        value(&mut report.links).push(Link {
            kind: Some("vlan".to_owned()),
            link: Some(iface("vmbr0")),
            vlan: Some(vlan(30)),
            ..Link::named(iface("vmbr0.30"))
        });

        let mut vnet = value(&mut report.bridges)[0].clone();
        vnet.name = Some(iface("office"));
        vnet.ports = vec![BridgePort {
            name: iface("vmbr0.30"),
            state: None,
            vlans: None,
        }];
        vnet.seen = Some(vec![LearntAddresses {
            stations: Default::default(),
            port: iface("vmbr0.30"),
            vlan: None,
            addresses: 50,
            silence: Silence::None,
        }]);
        value(&mut report.bridges).push(vnet);

        let answer = neighbour("10.30.0.1", "vmbr0.30", OUTSIDE);
        value(&mut report.routes).neighbours.push(answer);
    });
    remember(&mut fixture);
    assert_eq!(proof(&fixture), Proof::NeverSeen);
}

#[test]
fn open_vswitch_proves_its_vlans() {
    let mut fixture = open_vswitch();
    assert_eq!(proof(&fixture), Proof::Traffic);

    fixture.edit_all(|_, report| value(&mut report.ovs).seen.clear());
    assert_eq!(proof(&fixture), Proof::Remembered);
    forget(&mut fixture);
    assert_eq!(proof(&fixture), Proof::NeverSeen);
}

#[test]
fn migration_network_needs_an_answer_that_a_firewall_lets_pass() {
    let mut fixture = trunk(LACP);
    fixture.edit_all(|_, report| {
        value(&mut report.ha).config.datacenter = Some(Datacenter {
            migration_network: Some("10.40.0.0/24".to_owned()),
            ..Datacenter::default()
        });
    });
    let proof = |fixture: &ClusterFixture| proof_of(fixture, &Purpose::Migration);
    assert_eq!(proof(&fixture), Some(Proof::Answer));

    test_echoes(&mut fixture, |_, _| None);
    assert_eq!(proof(&fixture), Some(Proof::Answer));

    fixture.edit("pve-02", |report| {
        for echo in &mut value(&mut report.tests).echoes {
            echo.is_filtered = false;
        }
    });
    assert_eq!(proof(&fixture), Some(Proof::Unanswered));
}

#[test]
fn jumbo_frames_behind_a_firewall_are_untested() {
    let mut fixture = trunk(LACP);
    let nas = Purpose::Storage("nas".to_owned());
    assert_eq!(proof_of(&fixture, &nas), None);

    test_echoes(&mut fixture, |_, _| None);
    assert_eq!(proof_of(&fixture, &nas), Some(Proof::SizeUntested(9_000)));

    test_frames(&mut fixture, Some("bond0"), |_, _, _| Passed);
    test_echoes(&mut fixture, |_, _| None);
    assert_eq!(proof_of(&fixture, &nas), Some(Proof::Test));
}

#[test]
fn standby_port_is_assumed_but_not_the_needs_of_its_bond() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    let state = |fixture: &ClusterFixture, interface| {
        health(fixture).state(&Element::Iface(name("pve-02"), iface(interface)))
    };
    assert_eq!(proof(&fixture), Proof::Traffic);
    assert_eq!(state(&fixture, "nic0"), State::Working);
    assert_eq!(state(&fixture, "nic1"), State::Assumed);

    test_frames(&mut fixture, None, |_, _, _| Passed);
    assert_eq!(state(&fixture, "nic1"), State::Working);
    test_frames(&mut fixture, None, |_, _, _| Lost);
    assert_eq!(state(&fixture, "nic1"), State::Assumed);
}

#[test]
fn standby_port_keeps_only_the_vlans_that_it_carried_to_the_end() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    let start = Timestamp::from_millisecond(fixture.now.unix_ms).unwrap();
    hear(&mut fixture, "pve-02", Some((3, Silence::Long)));

    fixture.edit("pve-02", |report| {
        let mut memory = ProofMemory::new(value(&mut report.agent).proofs.clone(), BTreeMap::new());
        for (seconds, active) in [(0, "nic0"), (400, "nic0"), (410, "nic1")] {
            value(&mut report.bonds)[0].active_slave = Some(iface(active));
            memory.update(report, start + SignedDuration::from_secs(seconds));
        }

        let [port] = memory.ports() else {
            panic!("nic1 has proofs already: {memory:?}");
        };
        assert!(port.carried_at(Some(vlan(40))).is_some());
        assert_eq!(port.carried_at(Some(vlan(30))), None);
    });
}

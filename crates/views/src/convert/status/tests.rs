use expect_test::expect;
use facts::corosync::Qdevice;
use facts::network::bond::MiiStatus;
use facts::proxmox::ceph::Ceph;
use facts::proxmox::ha::ServiceState;
use facts::report::Family;
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use health::cluster::ConnectionState;
use health::cluster::ha_testing::with_ha;
use health::cluster::limit_ms;
use health::cluster::network_testing::{disconnect, open_vswitch, pull};
use judge::testing::ceph::with_ceph;
use judge::testing::{ClusterFixture, name, value};

use super::*;

fn subsystem_lines(fixture: &ClusterFixture) -> String {
    let mut lines = Vec::new();
    for subsystem in cluster_health(fixture.scene().health()).subsystems {
        lines.push(format!("{} {}", subsystem.name, subsystem.sentence));
    }
    lines.join("\n")
}

fn with_subsystems() -> ClusterFixture {
    let mut fixture = with_ceph(false);
    with_ha(&mut fixture);
    fixture.edit_all(|_, report| {
        let conf = value(&mut report.corosync_conf).local.as_mut().unwrap();
        conf.quorum.device.get_or_insert_default();
        value(&mut report.corosync).qdevice = Some(Qdevice {
            votes: Some(1),
            ..Qdevice::default()
        });
    });
    fixture
}

fn set_noout(ceph: &mut Ceph) {
    let captured =
        include_str!("../../../../facts/fixtures/ceph/captured-pacific-16.2.15-health-noout.json");
    ceph.health = facts::parse::ceph::parse(captured).unwrap().health;
    ceph.health
        .as_mut()
        .unwrap()
        .checks
        .retain(|name, _| name == "OSDMAP_FLAGS");
}

#[test]
fn only_existing_subsystems_get_a_line() {
    assert_eq!(subsystem_lines(&ClusterFixture::with_nodes(3)), "");
    expect![[r#"
        HA working, 3 guests, master pve-01
        Ceph working, 3 of 3 monitors, 6 of 6 OSDs up
        QDevice working, votes for pve-01..03"#]]
    .assert_eq(&subsystem_lines(&with_subsystems()));
}

#[test]
fn lines_say_what_is_wrong_and_excuse_noout() {
    let mut fixture = with_subsystems();
    fixture.edit("pve-02", |report| {
        value(&mut report.corosync).qdevice = None
    });
    fixture.edit_all(|_, report| {
        set_noout(value(&mut report.ceph));

        let manager = value(&mut report.ha).manager.as_mut().unwrap();
        manager.is_old = Some(true);
        let mut services = manager.service_status.as_mut().unwrap().values_mut();
        services.next().unwrap().state = Some(ServiceState::Error);
    });
    expect![[r#"
        HA broken, 3 guests, 1 in error, no master
        Ceph working, 3 of 3 monitors, 6 of 6 OSDs up, noout set
        QDevice degraded, no vote for pve-02"#]]
    .assert_eq(&subsystem_lines(&fixture));
}

#[test]
fn subsystems_turn_unknown_when_the_reports_stop() {
    let mut fixture = with_subsystems();
    for node in fixture.scene().world().node_names() {
        fixture.connection(node.as_str(), ConnectionState::Silent);
    }
    expect![[r#"
        HA unknown, no node with quorum reports it
        Ceph unknown, no node gets an answer from it
        QDevice unknown, no node reports its vote"#]]
    .assert_eq(&subsystem_lines(&fixture));
}

/// Draws the matrix of a link: `+` working, `-` broken, `?` unknown, `.` absent.
fn matrix(fixture: &ClusterFixture, link: usize) -> Vec<String> {
    let mut rows = Vec::new();
    for row in &link_matrix(fixture.scene().health()).links[link].rows {
        rows.push(String::from_iter(row.states().map(|state| match state {
            v1::State::Working => '+',
            v1::State::Broken => '-',
            v1::State::Unspecified => '?',
            v1::State::Absent => '.',
            v1::State::Assumed | v1::State::Degraded => '~',
        })));
    }
    rows
}

#[test]
fn one_way_link_is_broken_in_one_direction_and_degraded_in_the_other() {
    let mut fixture = ClusterFixture::with_nodes(3);
    disconnect(&mut fixture, 1, |from, to| (from, to) == (3, 1));
    assert_eq!(matrix(&fixture, 0), [".++", "+.+", "++."]);
    assert_eq!(matrix(&fixture, 1), [".+~", "+.+", "-+."]);
}

#[test]
fn unreported_and_silent_links_are_unknown() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.edit("pve-01", |report| {
        let links = value(&mut report.corosync).links.as_mut().unwrap();
        let mut peers = links[1].peers.iter_mut().flatten();
        peers.find(|peer| peer.node_id == 2).unwrap().connected = None;
    });
    fixture.connection("pve-03", ConnectionState::Silent);
    assert_eq!(matrix(&fixture, 1), [".?+", "+.+", "??."]);
}

#[test]
fn stale_reading_gives_unknown_links_and_membership() {
    let mut fixture = ClusterFixture::with_nodes(2);
    fixture.base.now.mono_ms += limit_ms(Family::Corosync) + 1;
    // The agents still send heartbeats.
    for node in fixture.base.cluster.nodes.values_mut() {
        std::sync::Arc::make_mut(node).seen.heard_at_ms = Some(fixture.base.now.mono_ms);
    }

    assert_eq!(matrix(&fixture, 0), [".?", "?."]);
    assert_eq!(membership(&fixture, "pve-01"), v1::State::Unspecified);
}

#[test]
fn node_without_an_agent_has_an_unknown_row() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.cluster.forget(&name("pve-02"));
    assert_eq!(matrix(&fixture, 0), [".++", "?.?", "++."]);
}

#[test]
fn link_without_address_is_absent() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.edit_all(|name, report| {
        let conf = value(&mut report.corosync_conf).local.as_mut().unwrap();
        conf.nodes[1].addresses.remove(&1);

        let links = value(&mut report.corosync).links.as_mut().unwrap();
        if name.as_str() == "pve-02" {
            links.remove(1);
        } else {
            let peers = links[1].peers.as_mut().unwrap();
            peers.retain(|peer| peer.node_id != 2);
        }
    });
    assert_eq!(matrix(&fixture, 1), ["..+", "...", "+.."]);
}

fn membership(fixture: &ClusterFixture, node: &str) -> v1::State {
    node_health(fixture.scene().health(), &name(node)).membership()
}

#[test]
fn peers_tell_the_membership_of_a_silent_node() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.connection("pve-03", ConnectionState::Silent);
    assert_eq!(membership(&fixture, "pve-03"), v1::State::Working);

    // Corosync has not dropped it yet.
    for link in 0..2 {
        disconnect(&mut fixture, link, |_, to| to == 3);
    }
    assert_eq!(membership(&fixture, "pve-03"), v1::State::Broken);
    assert_eq!(membership(&fixture, "pve-01"), v1::State::Working);
}

fn bond_line(fixture: &ClusterFixture, node: &str) -> String {
    let status = bonds_message(fixture.scene().health(), &name(node));
    match status.unknown_reason {
        Some(reason) => format!("unknown: {reason}"),
        None => Vec::from_iter(status.bonds.into_iter().map(|bond| bond.sentence)).join("; "),
    }
}

#[test]
fn bond_names_its_state_and_the_evidence() {
    let mut fixture = ClusterFixture::with_nodes(5);
    fixture.edit("pve-02", |report| {
        value(&mut report.bonds)[0].slaves[1].mii_status = Some(MiiStatus::Down);
    });
    fixture.edit("pve-03", |report| {
        value(&mut report.bonds)[0].slaves[1].aggregator_id = Some(2);
    });
    let hang = "e1000e 0000:00:1f.6 eno1: Detected Hardware Unit Hang:";
    fixture.log("pve-04", "kernel", hang);
    fixture.edit("pve-05", |report| {
        report.links = Reading::Failed(ReadError::other("denied"));
    });

    let lines =
        ["pve-01", "pve-02", "pve-03", "pve-04", "pve-05"].map(|node| bond_line(&fixture, node));
    expect![[r#"
        bond0 2/2 802.3ad
        bond0 1/2 802.3ad degraded: eno2 is down
        bond0 2/2 802.3ad degraded: bond0 does not aggregate eno2
        bond0 1/2 802.3ad degraded: eno1 hangs
        bond0 ?/2 802.3ad unknown: cannot read links: denied"#]]
    .assert_eq(&lines.join("\n"));
}

#[test]
fn bond_of_open_vswitch_is_listed() {
    let mut fixture = ClusterFixture::from(open_vswitch());
    pull(&mut fixture, "pve-01", "nic1");
    expect!["bond0 1/2 active-backup degraded: nic1 is down"]
        .assert_eq(&bond_line(&fixture, "pve-01"));
}

#[test]
fn unread_bonds_are_unknown() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.edit("pve-01", |report| {
        report.bonds = Reading::Failed(ReadError::other("denied"));
    });
    fixture.connection("pve-02", ConnectionState::Silent);
    fixture.edit("pve-03", |report| report.bonds = Reading::Absent);

    assert_eq!(
        bond_line(&fixture, "pve-01"),
        "unknown: cannot read bonds: denied"
    );
    assert_eq!(
        bond_line(&fixture, "pve-02"),
        "unknown: pve-02 does not report"
    );
    assert_eq!(bond_line(&fixture, "pve-03"), "");
}

//! Tests of realistic failures: only the root cause is reported, and the findings for its
//! consequences are hidden.

use jiff::Timestamp;

use crate::finding::Finding;
use crate::testing::{ClusterFixture, iface, known, mac, value};
use facts::corosync::cmap::Cmap;
use facts::journal::{Journal, JournalEvent, Meaning};
use facts::network::bond::{Churn, MiiStatus};
use facts::report::NodeReport;

/// Checks the root causes and the findings that they hide, by rule name. Corosync rules are left
/// out.
#[track_caller]
fn check(fixture: &ClusterFixture, causes: &[&str], hidden: &[&str]) {
    let findings = crate::rule::findings(&fixture.scene());
    let is_of_a_network = |found: &&Finding| !found.rule.name.contains("corosync");
    let (explained, standing): (Vec<&Finding>, Vec<&Finding>) = findings
        .iter()
        .filter(is_of_a_network)
        .partition(|found| findings.iter().any(|cause| cause.explains(found)));
    let names = |found: &[&Finding]| {
        found
            .iter()
            .map(|found| found.rule.name)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        (names(&standing), names(&explained)),
        (causes.to_vec(), hidden.to_vec())
    );
}

fn port_down(report: &mut NodeReport, place: usize, is_down: bool) {
    let port = &mut value(&mut report.bonds)[0].slaves[place];
    port.mii_status = Some(if is_down {
        MiiStatus::Down
    } else {
        MiiStatus::Up
    });
    value(&mut report.links)[place].carrier = Some(!is_down);
}

#[test]
fn port_that_comes_back_slower_is_the_root_cause() {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit("pve-03", |report| {
        port_down(report, 0, true);
        port_down(report, 1, true);
        value(&mut report.links)[3].carrier = Some(false);
    });
    check(&fixture, &["bond-down"], &[]);
    fixture.advance_s(20);
    fixture.edit("pve-03", |report| {
        port_down(report, 0, false);
        port_down(report, 1, false);
        value(&mut report.links)[3].carrier = Some(true);
        value(&mut report.links)[1].speed_mbps = Some(100);
        let port = &mut value(&mut report.bonds)[0].slaves[1];
        port.speed_mbps = Some(100);
        port.aggregator_id = Some(2);
        port.actor_churn = Some(Churn::Churned);
        port.actor_port_state = Some(7);
    });
    check(&fixture, &["link-slow"], &[]);
}

#[test]
fn churned_port_without_lacp_partner_is_one_finding() {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit("pve-03", |report| {
        let port = &mut value(&mut report.bonds)[0].slaves[1];
        port.partner_mac = Some(mac("00:00:00:00:00:00"));
        port.aggregator_id = Some(2);
        port.actor_churn = Some(Churn::Churned);
        port.actor_port_state = Some(69);
    });
    check(&fixture, &["bond-no-lacp-partner"], &[]);
}

#[test]
fn flapping_bond_hides_the_findings_for_its_ports() {
    let mut fixture = ClusterFixture::healthy();
    for is_down in [true, false].repeat(3) {
        fixture.edit("pve-03", |report| {
            port_down(report, 0, is_down);
            port_down(report, 1, is_down);
            value(&mut report.links)[3].carrier = Some(!is_down);
        });
        fixture.advance_s(5);
    }
    check(
        &fixture,
        &["bond-flapping"],
        &["link-flapping", "link-flapping"],
    );
}

#[test]
fn renamed_bond_ports_yield_one_root_cause() {
    let mut fixture = ClusterFixture::healthy();
    let rename = |report: &mut NodeReport| {
        report.interfaces = facts::report::reading::Reading::NeverHeard;
        value(&mut report.bonds)[0].slaves.clear();
        let links = value(&mut report.links);
        links[0].master = None;
        links[0].name = iface("enp1s0f0");
        links[1].master = None;
        links[1].name = iface("enp1s0f1");
    };
    fixture.edit("pve-03", rename);
    // No configuration lists the bond's ports yet.
    check(&fixture, &["bond-down"], &[]);
    fixture.edit("pve-03", |report| {
        super::ordinary::conf(report, &["eno1", "eno2"])
    });
    check(&fixture, &["bond-down"], &["node-would-not-return"]);
}

#[test]
fn hung_nic_is_the_root_cause_of_its_one_way_link() {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit("pve-03", |report| {
        let text = "e1000e 0000:00:1f.6 eno3: Detected Hardware Unit Hang:";
        report.journal = known(Journal {
            events: vec![JournalEvent {
                time: Some(Timestamp::UNIX_EPOCH),
                identifier: Some("kernel".to_owned()),
                message: text.to_owned(),
                meaning: Some(Meaning::CardHung),
                card: Some(iface("eno3")),
                ..JournalEvent::default()
            }],
            ..Journal::default()
        });
    });
    // pve-03 sends nothing: pve-01 has lost it, while pve-03 still receives from pve-01.
    fixture.edit("pve-01", |report| {
        let links = value(&mut report.corosync).links.as_mut().unwrap();
        let peers = links[1].peers.as_mut().unwrap();
        let peer = peers.iter_mut().find(|peer| peer.node_id == 3);
        peer.unwrap().connected = Some(false);
    });
    let findings = crate::rule::findings(&fixture.scene());
    let named = |rule: &str| {
        findings
            .iter()
            .find(|found| found.rule.name == rule)
            .unwrap()
    };
    assert!(named("link-hung").explains(named("corosync-one-way-link")));
}

#[test]
fn dropped_jumbo_frames_are_one_finding() {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit_all(|_, report| {
        report.cmap = known(Cmap::default());
        value(&mut report.links)[2].mtu_bytes = Some(9_000);
        let links = value(&mut report.corosync).links.as_mut().unwrap();
        for peer in links[1].peers.as_mut().unwrap() {
            peer.mtu_bytes = Some(1_397);
        }
    });
    check(&fixture, &["mtu-mismatch"], &[]);
}

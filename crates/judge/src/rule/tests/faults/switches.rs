//! Switches that are down or hang.

use expect_test::expect;
use facts::report::NodeReport;
use health::cluster::{Cluster, ConnectionState, NodeFacts};
use health::world::delay::Delay;

use crate::rule::findings_of;
use crate::rule::names::*;
use crate::testing::{ClusterFixture, declared, iface, name, value};

fn dark(report: &mut NodeReport, places: &[usize]) {
    for place in places {
        value(&mut report.links)[*place].carrier = Some(false);
        let neighbours = value(&mut report.lldp);
        let gone = ["eno1", "eno2", "eno3"][*place];
        neighbours.retain(|neighbour| {
            neighbour
                .interface
                .as_ref()
                .is_none_or(|on| on.as_str() != gone)
        });
    }
}

#[test]
fn names_dead_switch_from_remembered_lldp() {
    let mut fixture = ClusterFixture::healthy();
    assert!(fixture.found(SWITCH_DOWN).is_empty());
    fixture.edit_all(|_, report| dark(report, &[1, 2]));
    expect!["critical switch sw-b: switch sw-b is down: pve-01..08 lost corosync link 1"]
        .assert_eq(&fixture.sentences(SWITCH_DOWN));
}

#[test]
fn one_node_cannot_deny_a_dead_switch() {
    let mut fixture = ClusterFixture::with_nodes(3);
    let mut far_apart = fixture.clone();
    for node in ["pve-02", "pve-03"] {
        fixture.edit(node, |report| dark(report, &[0]));
        far_apart
            .advance_s(60)
            .edit(node, |report| dark(report, &[0]));
    }
    expect!["critical switch sw-a: switch sw-a seems to be down"]
        .assert_eq(&fixture.sentences(SWITCH_DOWN));
    assert!(far_apart.found(SWITCH_DOWN).is_empty());
}

#[test]
fn ignores_single_cables_and_dead_nodes() {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit("pve-03", |report| dark(report, &[1, 2]));
    assert!(fixture.found(SWITCH_DOWN).is_empty());
    fixture.edit("pve-04", |report| dark(report, &[1]));
    assert!(fixture.found(SWITCH_DOWN).is_empty());
    fixture
        .connection("pve-05", ConnectionState::Silent)
        .connection("pve-06", ConnectionState::Silent);
    assert!(fixture.found(SWITCH_DOWN).is_empty());
}

#[test]
fn simultaneous_carrier_losses_imply_an_unknown_switch() {
    let mut fixture = ClusterFixture::healthy();
    let forget = |fixture: &mut ClusterFixture| {
        for node in fixture.cluster.nodes.values_mut() {
            for port in std::sync::Arc::make_mut(&mut std::sync::Arc::make_mut(node).past)
                .ports
                .values_mut()
            {
                (port.chassis, port.lacp_partner) = (None, None);
            }
        }
    };
    forget(&mut fixture);
    for node in ["pve-01", "pve-02", "pve-03"] {
        fixture.edit(node, |report| dark(report, &[2]));
    }
    forget(&mut fixture);
    expect!["critical switch not known: pve-01 eno3, pve-02 eno3 and 1 more lost link together: pve-01..03 lost corosync link 1"].assert_eq(&fixture.sentences(SWITCH_DOWN));
}

#[test]
fn reports_switch_that_stopped_answering_lacp() {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit_all(|_, report| {
        let port = &mut value(&mut report.bonds)[0].slaves[0];
        port.partner_mac = Some("00:00:00:00:00:00".parse().unwrap());
    });
    expect!["critical switch sw-a: switch sw-a passes no traffic, though its links are up"]
        .assert_eq(&fixture.sentences(SWITCH_DOWN));
}

/// Three nodes whose eno3 was down before the collector started.
fn started_without_carrier(edit: impl Fn(&mut facts::network::link::Link)) -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.site = declared(&[("sw-c", &["*/eno3"])]);
    fixture.cluster = Cluster::default();
    fixture.edit_all(|_, report| {
        // Only the port's own settings say whether it is in use.
        report.interfaces = facts::report::reading::Reading::NeverHeard;
        dark(report, &[2]);
        edit(&mut value(&mut report.links)[2]);
    });
    fixture
}

#[test]
fn names_declared_switch_that_failed_before_the_start() {
    let mut fixture = started_without_carrier(|_| {});
    expect!["critical switch sw-c: switch sw-c is down: pve-01..03 lost corosync link 1"]
        .assert_eq(&fixture.sentences(SWITCH_DOWN));
    let delay = |fixture: &ClusterFixture| findings_of(SWITCH_DOWN, &fixture.scene())[0].delay;
    assert_eq!(delay(&fixture), Delay::AT_ONCE);
    let (late, now) = (name("pve-04"), fixture.now);
    fixture.cluster.apply(&late, NodeFacts::default(), now);
    assert_eq!(delay(&fixture), Delay::timer(10_000));
}

#[test]
fn ignores_unused_ports_that_never_had_a_link() {
    let with_link_local = started_without_carrier(|port| {
        port.addresses.as_mut().unwrap()[0].scope = Some("link".to_owned());
    });
    assert!(with_link_local.found(SWITCH_DOWN).is_empty());
    let unused = started_without_carrier(|port| port.addresses = None);
    assert!(unused.found(SWITCH_DOWN).is_empty());
    let in_bond = started_without_carrier(|port| {
        (port.addresses, port.master) = (None, Some(iface("bond0")));
    });
    assert_eq!(in_bond.found(SWITCH_DOWN), ["critical switch sw-c"]);
}

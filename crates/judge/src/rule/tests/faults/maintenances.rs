//! Planned work, and what is wrong with it.

use expect_test::expect;
use health::cluster::ConnectionState;
use health::element::Element;

use crate::finding::Finding;
use crate::maintenance::record::{MaintenanceState, MaintenanceStep, Maintenances};
use crate::maintenance::testing::{granted, step, take, take_switch};
use crate::rule;
use crate::rule::RuleId;
use crate::rule::names::*;
use crate::testing::{ClusterFixture, name, value};

#[test]
fn reports_maintenance_while_the_maintenance_is_in_force() {
    let mut fixture = ClusterFixture::with_nodes(3);
    assert!(fixture.found(NODE_IN_MAINTENANCE).is_empty());
    take(&mut fixture, "pve-02");
    expect!["info pve-02: pve-02 is in maintenance: reserved for a reboot, planned 2027-01-15 08:00 to 08:10 UTC; begun by root@pve-02 (new kernel)"].assert_eq(&fixture.sentences(NODE_IN_MAINTENANCE));
    step(&mut fixture, MaintenanceStep::Departed);
    assert_eq!(fixture.found(NODE_IN_MAINTENANCE), ["info pve-02"]);
}

#[test]
fn withdrawn_maintenance_does_not_count_as_maintenance() {
    let mut fixture = ClusterFixture::with_nodes(3);
    take(&mut fixture, "pve-02");
    let why = "pve-03 left".to_owned();
    step(&mut fixture, MaintenanceStep::Withdrawn { why });
    let maintenance = fixture.maintenances.as_ref().unwrap().current();
    assert_eq!(maintenance.unwrap().state, MaintenanceState::Withdrawn);
    assert!(fixture.found(NODE_IN_MAINTENANCE).is_empty());
}

#[test]
fn maintenance_explains_the_absence_of_its_own_node_only() {
    let mut fixture = ClusterFixture::with_nodes(5);
    take(&mut fixture, "pve-02");
    fixture.leave(2).leave(4);
    let found = rule::findings(&fixture.scene());
    let planned = found
        .iter()
        .find(|found| found.rule == NODE_IN_MAINTENANCE)
        .unwrap();
    let explained: Vec<&Element> = found
        .iter()
        .filter(|other| planned.explains(other))
        .map(|other| &other.subject)
        .collect();
    assert!(
        explained.contains(&&Element::Node(name("pve-02"))),
        "{explained:?}"
    );
    assert!(
        !explained.contains(&&Element::Node(name("pve-04"))),
        "{explained:?}"
    );
}

fn is_planned(fixture: &ClusterFixture, rule: RuleId) -> bool {
    let found = rule::findings(&fixture.scene());
    let named = |name: RuleId| -> Vec<Finding> {
        let found = found.iter().filter(|found| found.rule == name);
        found.cloned().collect()
    };
    let (plan, others) = (named(SWITCH_IN_MAINTENANCE), named(rule));
    assert!(!others.is_empty(), "{rule} finds nothing");
    others.iter().all(|other| plan[0].explains(other))
}

fn goes_dark(fixture: &mut ClusterFixture) {
    fixture.edit_all(|_, report| {
        for place in [1, 2] {
            value(&mut report.links)[place].carrier = Some(false);
        }
    });
}

#[test]
fn maintenance_explains_the_switch_outage() {
    let mut fixture = ClusterFixture::healthy();
    assert!(fixture.found(SWITCH_IN_MAINTENANCE).is_empty());
    take_switch(&mut fixture, "sw-b");
    expect!["info switch sw-b: switch sw-b is in maintenance: reserved, planned 2027-01-15 08:00 to 08:10 UTC; begun by operator anna (new firmware)"].assert_eq(&fixture.sentences(SWITCH_IN_MAINTENANCE));
    goes_dark(&mut fixture);
    assert!(is_planned(&fixture, crate::rule::names::SWITCH_DOWN));
}

#[test]
fn maintenance_does_not_explain_a_silent_node() {
    let mut fixture = ClusterFixture::healthy();
    take_switch(&mut fixture, "sw-b");
    goes_dark(&mut fixture);
    fixture.connection("pve-04", ConnectionState::Silent);
    assert!(!is_planned(&fixture, crate::rule::names::SWITCH_DOWN));
}

#[test]
fn reports_overdue_maintenance() {
    let mut fixture = ClusterFixture::with_nodes(3);
    take(&mut fixture, "pve-02");
    assert!(fixture.found(MAINTENANCE_OVERDUE).is_empty());
    step(&mut fixture, MaintenanceStep::Overdue);
    expect!["warning the cluster: the maintenance of pve-02 takes longer than planned: it blocks other maintenance; reserved for a reboot, planned 2027-01-15 08:00 to 08:10 UTC; begun by root@pve-02 (new kernel)"].assert_eq(&fixture.sentences(MAINTENANCE_OVERDUE));
}

#[test]
fn node_that_stays_away_is_the_news_of_its_overdue_maintenance() {
    let mut fixture = ClusterFixture::with_nodes(3);
    take(&mut fixture, "pve-02");
    fixture.leave(2);
    fixture.connection("pve-02", ConnectionState::Silent);
    assert!(fixture.found(MAINTENANCE_OVERDUE).is_empty());

    step(&mut fixture, MaintenanceStep::Overdue);
    assert_eq!(fixture.found(MAINTENANCE_OVERDUE), ["warning the cluster"]);

    fixture.advance_s(600);
    expect!["critical the cluster: pve-02 did not come back from its maintenance: it blocks other maintenance; reserved for a reboot, planned 2027-01-15 08:00 to 08:10 UTC; begun by root@pve-02 (new kernel)"].assert_eq(&fixture.sentences(MAINTENANCE_OVERDUE));
}

#[test]
fn reports_withdrawn_maintenance() {
    let mut fixture = ClusterFixture::with_nodes(3);
    take(&mut fixture, "pve-02");
    assert!(fixture.found(MAINTENANCE_WITHDRAWN).is_empty());
    let why = "pve-03 is already down or cut off; this would be the second node".to_owned();
    step(&mut fixture, MaintenanceStep::Withdrawn { why });
    expect!["warning the cluster: it is no longer safe to take pve-02 down: pve-03 is already down or cut off; this would be the second node; reserved for a reboot, planned 2027-01-15 08:00 to 08:10 UTC; begun by root@pve-02 (new kernel)"].assert_eq(&fixture.sentences(MAINTENANCE_WITHDRAWN));
}

#[test]
fn reports_forced_maintenance_while_it_is_held() {
    let mut fixture = ClusterFixture::with_nodes(3);
    take(&mut fixture, "pve-02");
    assert!(fixture.found(MAINTENANCE_OVERRIDDEN).is_empty());
    let mut taken = granted(&fixture, 1, "pve-02");
    let MaintenanceStep::Granted(grant) = &mut taken.step else {
        panic!("it is a grant");
    };
    grant.overrode =
        crate::maintenance::testing::no_go("NO-GO - do not reboot pve-02: 1 of 3 votes");
    let mut maintenances = Maintenances::default();
    maintenances.apply(&taken);
    fixture.maintenances = Some(maintenances);
    expect!["warning the cluster: maintenance of pve-02 was forced against the verdict: NO-GO - do not reboot pve-02: 1 of 3 votes; reserved for a reboot despite NO-GO, planned 2027-01-15 08:00 to 08:10 UTC; begun by root@pve-02 (new kernel)"].assert_eq(&fixture.sentences(MAINTENANCE_OVERRIDDEN));
}

fn revoke(fixture: &mut ClusterFixture, node: &str) {
    let revoked = &mut fixture.base.cluster.identities.records.revoked_unix_ms;
    revoked.insert(name(node), fixture.base.now.unix_ms);
}

#[test]
fn reports_maintenance_of_revoked_node() {
    let mut fixture = ClusterFixture::with_nodes(3);
    take(&mut fixture, "pve-02");
    revoke(&mut fixture, "pve-03");
    assert!(fixture.found(MAINTENANCE_NODE_REVOKED).is_empty());
    revoke(&mut fixture, "pve-02");
    expect!["warning the cluster: pve-02 was revoked during its maintenance: other maintenance stays blocked; reserved for a reboot, planned 2027-01-15 08:00 to 08:10 UTC; begun by root@pve-02 (new kernel)"].assert_eq(&fixture.sentences(MAINTENANCE_NODE_REVOKED));
}

#[test]
fn ignores_revocation_before_the_maintenance() {
    let mut fixture = ClusterFixture::with_nodes(3);
    revoke(&mut fixture, "pve-02");
    fixture.advance_s(11);
    take(&mut fixture, "pve-02");
    assert!(fixture.found(MAINTENANCE_NODE_REVOKED).is_empty());
}

#[test]
fn reports_broken_maintenance_for_ten_minutes() {
    let mut fixture = ClusterFixture::with_nodes(3);
    take(&mut fixture, "pve-02");
    let (by, reason) = ("anna".to_owned(), "ben went home".to_owned());
    step(&mut fixture, MaintenanceStep::Broken { by, reason });
    expect!["warning the cluster: the maintenance of pve-02 was ended by force: reserved for a reboot, planned 2027-01-15 08:00 to 08:10 UTC; begun by root@pve-02 (new kernel); ended by force by anna (ben went home)"].assert_eq(&fixture.sentences(MAINTENANCE_BROKEN));
    fixture.advance_s(600);
    assert!(fixture.found(MAINTENANCE_BROKEN).is_empty());
}

#[test]
fn network_change_of_several_nodes_expects_no_downtime() {
    let mut fixture = ClusterFixture::with_nodes(3);
    take(&mut fixture, "pve-02");
    let mut maintenance = fixture
        .maintenances
        .as_ref()
        .unwrap()
        .current()
        .unwrap()
        .clone();
    maintenance.grant.action = crate::request::Action::Network;
    assert!(maintenance.expects_downtime());

    maintenance.grant.nodes.insert(name("pve-03"));
    assert!(!maintenance.expects_downtime());
}

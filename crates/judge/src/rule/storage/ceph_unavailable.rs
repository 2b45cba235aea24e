//! Finds a Ceph that blocks I/O because too many monitors or OSDs are gone. Planned work never
//! predicts that.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::storage::ceph_view::{
    RESTARTS_MS, RETURNS_MS, ceph_report_of, daemon_host, daemon_symptom, has_recently_returned,
};
use crate::rule_spec::*;
use crate::text::Text;
use facts::ceph::DaemonKind;
use facts::name::NodeName;
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use facts::text::counted;
use health::cluster::{FreshNode, witness};
use health::element::Element;
use health::purpose::Purpose;
use health::world::ceph::{faults, osds_down, waits_for_ceph};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "ceph-unavailable",
    page: include_str!("../../../../../docs/rules/ceph-unavailable.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    // The gate asks Ceph itself, and `storage-inactive` counts for the guests.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "Ceph is available again",
});

/// Nodes take turns to ask Ceph, 30 s apart at most. The last one's timeout comes within this time,
/// so that a lost quorum is critical from the first message.
const TURN_MS: u64 = 35_000;

/// Reports blocked I/O, or else monitors that do not answer. It is only informational if all
/// affected nodes have just come back.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let (mut found, timer_ms) = if let Some(found) = blocked_io_finding(scene, &nodes) {
        (found, RESTARTS_MS)
    } else if let Some(found) = silent_monitors_finding(scene, &nodes) {
        (found, TURN_MS)
    } else {
        return Vec::new();
    };

    // An outage that has only partly ended, such as one of two lost nodes, is still an outage.
    let affected = Vec::from_iter(found.symptoms.iter().flat_map(Element::nodes).cloned());
    let have_all_returned = affected
        .iter()
        .all(|name| has_recently_returned(scene, name, RETURNS_MS));
    if !affected.is_empty() && have_all_returned {
        found.severity = Severity::Info;
        found.text = found
            .text
            .and("the nodes or their network have just come back");
        found.impact.clear();
    } else {
        found.impact.extend(found.symptoms.iter().cloned());
        found = found.delay(Delay::timer(timer_ms));
    }

    vec![
        found
            .affects(&affected)
            .ends_with(Element::CephCluster)
            .closes_on_any_evidence(),
    ]
}

/// Reports placement groups that have lost too many OSDs.
fn blocked_io_finding(scene: &Scene<'_>, nodes: &[FreshNode<'_>]) -> Option<Finding> {
    // This fault has no id, so its key is `()`.
    let reports = faults(nodes, |ceph| {
        Some(Vec::from_iter((ceph.blocked_pgs()? > 0).then_some(())))
    });
    let witnesses = reports.into_values().next()?;
    let ceph = ceph_report_of(nodes, &witnesses)?;

    let mut hosts = BTreeSet::new();
    for id in osds_down(ceph).unwrap_or_default() {
        let id = id.to_string();
        hosts.insert(daemon_host(scene, Some(ceph), &DaemonKind::Osd, &id));
    }

    let groups = counted(ceph.blocked_pgs()?, "placement group");
    let mut text = Text::new("Ceph blocks I/O", format!("too few OSDs for {groups}"));
    if !hosts.is_empty() {
        text = text.and(&format!("OSDs are down on {}", listed(&hosts)));
    }

    let mut found = Finding::new(Severity::Critical, Element::Cluster, text)
        .with_symptoms(hosts.iter().map(|host| daemon_symptom(host, Purpose::CephCluster)))
        .remedy("Bring back the OSDs that `ceph osd tree down` lists, or their nodes or network. Do not lower `min_size`: that risks the data.");
    for node in witnesses {
        found = found.with_evidence(node, Family::Ceph, "placement groups are inactive");
    }
    Some(found)
}

/// Reports monitors that do not answer. Without a quorum they cannot report that themselves.
fn silent_monitors_finding(scene: &Scene<'_>, nodes: &[FreshNode<'_>]) -> Option<Finding> {
    let timed_out = Vec::from_iter(nodes.iter().filter(|node| waits_for_ceph(node)));
    let answered = nodes.iter().filter(|node| node.ceph().is_some()).count();
    if !witness::is_fault(timed_out.len(), answered) {
        return None;
    }

    let names = Vec::from_iter(timed_out.iter().map(|node| node.name()));
    let (severity, detail) = match answered {
        0 => (
            Severity::Critical,
            "its monitors have no quorum, or cannot be reached",
        ),
        _ => (Severity::Warning, "another node still reaches its monitors"),
    };
    let text = Text::new(
        format!("Ceph does not answer on {}", listed(&names)),
        detail,
    );

    // If half of the nodes are gone, they took the monitors' quorum with them.
    let all = scene.cluster.nodes.keys();
    let lost = Vec::from_iter(all.filter(|name| scene.node(name).is_none()));
    let causes = if lost.len() >= nodes.len() {
        &lost
    } else {
        &names
    };

    let mut found = Finding::new(severity, Element::Cluster, text)
        .with_symptoms(causes.iter().copied().map(ceph_public_need))
        .impact(names.iter().copied().map(ceph_public_need))
        .remedy("Check Ceph's public network, and `systemctl status 'ceph-mon@*'` on each node. More than half of the monitors must run.");
    for name in names {
        found = found.with_evidence(name, Family::Ceph, "the query timed out");
    }
    Some(found)
}

fn ceph_public_need(name: &NodeName) -> Element {
    Element::Need(name.clone(), Purpose::CephPublic)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lease::testing::take;
    use crate::network_testing::{ClusterFixture, alarms, pull, storage_config};
    use crate::rule::storage::ceph_testing::{causes, edit_ceph, stop, with_ceph};
    use expect_test::expect;
    use facts::ceph::PgState;
    use facts::read_error::ReadError;
    use facts::reading::Reading;
    use facts::storage::StorageKind;
    use health::cluster::ConnectionState;

    fn with_groups(state: &str, osds_down: &[u32]) -> ClusterFixture {
        let mut fixture = with_ceph(false);
        stop(&mut fixture, &[], osds_down);
        edit_ceph(&mut fixture, |ceph| {
            let state_name = state.to_owned();
            ceph.pgmap.as_mut().unwrap().pgs_by_state = vec![PgState {
                state_name,
                count: 8,
            }];
        });
        fixture
    }

    fn time_out(fixture: &mut ClusterFixture, nodes: &[&str]) {
        for node in nodes {
            fixture.edit(node, |report| {
                report.ceph = Reading::Failed(ReadError::timeout("late"))
            });
        }
    }

    fn with_rbd() -> ClusterFixture {
        let mut fixture = with_ceph(false);
        fixture.edit_all(|_, report| {
            let storage = storage_config(report, "nas");
            (storage.kind, storage.server) = (StorageKind::Rbd, None);
        });
        fixture
    }

    const ALL: [&str; 3] = ["pve-01", "pve-02", "pve-03"];

    #[test]
    fn blocked_groups_are_one_alarm_with_their_osds() {
        for state in ["active+undersized+degraded", "peering", "unknown"] {
            assert!(with_groups(state, &[4]).found(RULE).is_empty());
        }
        expect!["critical the cluster: Ceph blocks I/O: too few OSDs for 8 placement groups; OSDs are down on pve-02, pve-03"].assert_eq(&alarms(&with_groups("undersized+peered", &[2, 4])));
    }

    #[test]
    fn stale_groups_are_blocked_whatever_their_last_state() {
        let found = |state: &str| with_groups(state, &[2, 4]).found(RULE);
        assert_eq!(found("stale+active+clean"), ["critical the cluster"]);
        assert!(found("active+clean").is_empty());
    }

    #[test]
    fn maintenance_does_not_hide_blocked_groups() {
        let mut fixture = with_groups("undersized+peered", &[4, 5]);
        take(&mut fixture, "pve-03");
        assert_eq!(causes(&fixture, RULE), ["-"]);
    }

    #[test]
    fn stays_critical_until_all_nodes_have_returned() {
        let mut fixture = with_groups("undersized+peered", &[2, 4]);
        assert_eq!(
            fixture.reboot("pve-02").found(RULE),
            ["critical the cluster"]
        );
        assert_eq!(fixture.reboot("pve-03").found(RULE), ["info the cluster"]);
        assert_eq!(fixture.advance_s(301).found(RULE), ["critical the cluster"]);
    }

    #[test]
    fn reports_monitors_that_answer_no_node() {
        let mut fixture = with_rbd();
        time_out(&mut fixture, &["pve-03"]);
        assert!(fixture.found(RULE).is_empty());
        time_out(&mut fixture, &ALL);
        expect!["critical the cluster: Ceph does not answer on pve-01..03: its monitors have no quorum, or cannot be reached"].assert_eq(&alarms(&fixture));
    }

    #[test]
    fn dead_switch_explains_silent_monitors() {
        let mut fixture = with_rbd();
        for node in ALL {
            pull(&mut fixture, node, "nic2");
        }
        time_out(&mut fixture, &ALL);
        assert_eq!(causes(&fixture, RULE), ["switch-down"]);
    }

    #[test]
    fn lost_nodes_explain_silent_monitors() {
        let mut fixture = with_rbd();
        time_out(&mut fixture, &["pve-01"]);
        fixture
            .leave(1)
            .connection("pve-02", ConnectionState::Silent)
            .connection("pve-03", ConnectionState::Silent);
        assert_eq!(causes(&fixture, RULE), ["corosync-quorum-lost"]);
    }

    #[test]
    fn leftover_configuration_is_no_outage() {
        let mut fixture = with_ceph(false);
        time_out(&mut fixture, &ALL);
        assert!(fixture.found(RULE).is_empty());
    }
}

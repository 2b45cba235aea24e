//! One line each for HA, Ceph and the QDevice. A subsystem that a node has reported keeps its line
//! when the reports stop, and is then unknown.

use std::fmt;

use facts::ceph::{Ceph, HealthStatus};
use facts::ha::{Ha, HaNodeState, ServiceState};
use facts::name_list::listed;
use facts::report::{Fact, Facts as _, Family};
use facts::text::counted;
use health::cluster::{Cluster, FreshNode, Now, witness};
use health::fleet::Hearing;
use health::state::ha;

/// The most health checks that Ceph's line names.
const MAX_CHECKS: usize = 3;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subsystem {
    pub name: &'static str,
    pub state: SubsystemState,
    clauses: Vec<String>,
}

/// How well a subsystem works, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SubsystemState {
    Ok,
    Unknown,
    Degraded,
    Failed,
}

use SubsystemState::{Degraded, Failed, Unknown};

impl Subsystem {
    fn new(name: &'static str) -> Self {
        Self {
            name,
            state: SubsystemState::Ok,
            clauses: Vec::new(),
        }
    }

    fn add(&mut self, state: SubsystemState, clause: impl Into<String>) {
        self.state = self.state.max(state);
        self.clauses.push(clause.into());
    }

    /// Adds `2 of 3 OSDs up`.
    fn count(&mut self, working: u64, all: u64, what: &str) {
        let state = if working < all {
            Degraded
        } else {
            SubsystemState::Ok
        };
        self.add(state, format!("{working} of {all} {what}"));
    }
}

impl fmt::Display for Subsystem {
    /// Writes the line without the name: `OK, 3 of 3 monitors, 6 of 6 OSDs up`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match self.state {
            SubsystemState::Ok => "OK",
            Unknown => "unknown",
            Degraded => "degraded",
            Failed => "failed",
        };
        write!(f, "{state}, {}", self.clauses.join(", "))
    }
}

pub(super) fn all(cluster: &Cluster, now: Now) -> Vec<Subsystem> {
    let nodes: Vec<FreshNode<'_>> = cluster.fresh(now).collect();
    let was_reported = |family: Family| {
        let enrolled = cluster
            .nodes
            .values()
            .filter(|it| it.seen.hearing != Hearing::Revoked);
        let mut held = enrolled.filter_map(|node| node.held(family));
        held.any(|held| shows_subsystem(&held.fact))
    };
    let lines = [
        was_reported(Family::Ha).then(|| ha(&nodes)),
        was_reported(Family::Ceph).then(|| ceph(&nodes)),
        was_reported(Family::CorosyncConf).then(|| qdevice(&nodes)),
    ];
    lines.into_iter().flatten().collect()
}

fn shows_subsystem(fact: &Fact) -> bool {
    match fact {
        Fact::Ha(ha) => ha.known().is_some_and(Ha::has_services),
        Fact::Ceph(ceph) => ceph.known().is_some() || fact.standing().failed.is_some(),
        Fact::CorosyncConf(files) => {
            let conf = files.known().and_then(|files| files.local.as_ref());
            conf.is_some_and(|conf| conf.quorum.device.is_some())
        }
        _ => false,
    }
}

fn ha(nodes: &[FreshNode<'_>]) -> Subsystem {
    let mut line = Subsystem::new("HA");
    let Some((_, ha)) = ha::best(nodes) else {
        line.add(Unknown, "no node with quorum reports it");
        return line;
    };
    line.add(
        SubsystemState::Ok,
        counted(ha.services().count() as u64, "guest"),
    );
    for (state, words) in [
        (ServiceState::Error, "in error"),
        (ServiceState::Fence, "waiting for a fence"),
        (ServiceState::Recovery, "waiting for a node"),
        (ServiceState::Freeze, "frozen"),
    ] {
        let services = ha
            .services()
            .filter(|(_, it)| it.state.as_ref() == Some(&state));
        if let count @ 1.. = services.count() {
            line.add(Degraded, format!("{count} {words}"));
        }
    }
    let manager = ha.manager.as_ref();
    match manager.and_then(|it| it.master_node.as_ref()) {
        _ if ha.is_disarmed() || ha.is_disarming() => line.add(Degraded, "disarmed"),
        Some(master) if !ha::lacks_master(nodes, ha) => {
            line.add(SubsystemState::Ok, format!("master {master}"));
        }
        _ => line.add(Failed, "no master"),
    }
    for (state, words) in [
        (HaNodeState::Maintenance, "in HA maintenance"),
        (HaNodeState::Unknown, "offline"),
        (HaNodeState::Fence, "being fenced"),
    ] {
        let states = manager.into_iter().flat_map(|it| &it.node_status);
        let names = Vec::from_iter(states.filter(|(_, it)| **it == state).map(|(name, _)| name));
        if !names.is_empty() {
            line.add(Degraded, format!("{} {words}", listed(names)));
        }
    }
    line
}

/// Describes the worst of the newest readings, so that one node cannot hide a fault.
fn ceph(nodes: &[FreshNode<'_>]) -> Subsystem {
    let witnesses = witness::of_ceph(nodes, |ceph| ceph.health.is_some());
    let lines = witnesses.iter().filter_map(|node| node.ceph()).map(of_ceph);
    lines.max_by_key(|line| line.state).unwrap_or_else(|| {
        let mut line = Subsystem::new("Ceph");
        line.add(Unknown, "no node gets an answer from it");
        line
    })
}

fn of_ceph(ceph: &Ceph) -> Subsystem {
    let mut line = Subsystem::new("Ceph");
    match ceph.quorum_names.as_ref().zip(ceph.monitors_down()) {
        Some((up, down)) => line.count(up.len() as u64, (up.len() + down.len()) as u64, "monitors"),
        None => line.add(Unknown, "monitors not reported"),
    }
    let up = ceph.osdmap.as_ref().and_then(|map| map.num_up_osds);
    // An OSD that was taken out on purpose is not missing.
    match up.zip(ceph.osds_down.as_ref()) {
        Some((up, down)) => line.count(up, up.saturating_add(down.len() as u64), "OSDs up"),
        None => line.add(Unknown, "OSDs not reported"),
    }
    if ceph.blocked_pgs().is_some_and(|count| count > 0) {
        line.add(Failed, "I/O blocked");
    }
    let health = ceph.health.as_ref();
    let checks = health.into_iter().flat_map(|health| &health.checks);
    let names = checks
        .filter(|(_, check)| !check.muted)
        .map(|(name, _)| match name.as_str() {
            "OSDMAP_FLAGS" => format!("{} set", ceph.flags().join(" ")),
            _ => name.clone(),
        });
    let mut names = Vec::from_iter(names);
    if names.len() > MAX_CHECKS {
        let more = names.split_off(MAX_CHECKS).len();
        names.push(format!("{more} more"));
    }
    match health.and_then(|health| health.status.as_ref()) {
        Some(HealthStatus::Ok) => {}
        Some(status) => {
            let state = if *status == HealthStatus::Err {
                Failed
            } else {
                Degraded
            };
            line.add(state, format!("{status} ({})", names.join(", ")));
        }
        None => line.add(Unknown, "health not reported"),
    }
    line
}

fn qdevice(nodes: &[FreshNode<'_>]) -> Subsystem {
    let mut line = Subsystem::new("QDevice");
    let (mut with, mut without) = (Vec::new(), Vec::new());
    for node in nodes {
        let Some(corosync) = node.corosync() else {
            continue;
        };
        match corosync.qdevice.as_ref().and_then(|device| device.votes) {
            Some(1..) => with.push(node.name()),
            _ => without.push(node.name()),
        }
    }
    match (with.is_empty(), without.is_empty()) {
        (true, true) => line.add(Unknown, "no node reports its vote"),
        (false, true) => line.add(SubsystemState::Ok, format!("votes for {}", listed(with))),
        (true, false) => line.add(Failed, format!("no vote for {}", listed(without))),
        (false, false) => line.add(Degraded, format!("no vote for {}", listed(without))),
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rule::storage::ceph_testing::{edit_ceph, stop, with_ceph};
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::corosync::Qdevice;
    use health::cluster::ha_testing::with_ha;

    fn lines(fixture: &ClusterFixture) -> String {
        let lines = all(&fixture.cluster, fixture.now).into_iter();
        Vec::from_iter(lines.map(|line| format!("{} {line}", line.name))).join("\n")
    }

    fn with_all() -> ClusterFixture {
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

    #[test]
    fn only_what_exists_gets_a_line() {
        assert_eq!(lines(&crate::gate::tests::ordinary(3)), "");
        expect![[r#"
            HA OK, 3 guests, master pve-01
            Ceph OK, 3 of 3 monitors, 6 of 6 OSDs up
            QDevice OK, votes for pve-01..03"#]]
        .assert_eq(&lines(&with_all()));
    }

    #[test]
    fn lines_say_what_is_wrong() {
        let mut fixture = with_all();
        stop(&mut fixture, &["pve-03"], &[4, 5]);
        let noout =
            include_str!("../../../facts/fixtures/ceph/captured-pacific-16.2.15-health-noout.json");
        let health = facts::parse::ceph::parse(noout).unwrap().health;
        edit_ceph(&mut fixture, |ceph| ceph.health.clone_from(&health));
        fixture.edit("pve-02", |report| {
            value(&mut report.corosync).qdevice = None
        });
        fixture.edit_all(|_, report| {
            let manager = value(&mut report.ha).manager.as_mut().unwrap();
            manager.is_old = Some(true);
            let mut services = manager.service_status.as_mut().unwrap().values_mut();
            services.next().unwrap().state = Some(ServiceState::Error);
        });
        expect![[r#"
            HA failed, 3 guests, 1 in error, no master
            Ceph degraded, 2 of 3 monitors, 4 of 6 OSDs up, HEALTH_WARN (AUTH_INSECURE_GLOBAL_ID_RECLAIM_ALLOWED, MON_DISK_LOW, noout set)
            QDevice degraded, no vote for pve-02"#]].assert_eq(&lines(&fixture));
    }

    #[test]
    fn lines_turn_unknown_when_the_reports_stop() {
        let mut fixture = with_all();
        for node in ["pve-01", "pve-02", "pve-03"] {
            fixture.hearing(node, Hearing::Silent);
        }
        expect![[r#"
            HA unknown, no node with quorum reports it
            Ceph unknown, no node gets an answer from it
            QDevice unknown, no node reports its vote"#]]
        .assert_eq(&lines(&fixture));
    }
}

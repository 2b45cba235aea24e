//! Nodes that went down, or are about to, without a maintenance.
//!
//! The list is derived from problems, which are persisted. It therefore survives a collector
//! restart while the node is down.

use crate::problem::Problems;
use facts::name::NodeName;
use facts::system::power::ShutdownKind;
use health::cluster::{Cluster, GoingDown, Now, RememberedValue};
use judge::maintenance::record::{Maintenances, clock};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnplannedShutdown {
    pub node: NodeName,
    pub kind: ShutdownKind,
    pub since_unix_ms: i64,
    /// A complete sentence that describes the shutdown.
    pub sentence: String,
}

impl UnplannedShutdown {
    /// Returns the nodes that shut down without a maintenance. Each is listed until it reports a new
    /// boot, cancels the shutdown, or leaves the cluster.
    pub fn all(
        problems: &Problems,
        maintenances: &Maintenances,
        cluster: &Cluster,
        now: Now,
    ) -> Vec<Self> {
        let mut shutdowns = Vec::new();
        for record in problems.open() {
            if record.rule != judge::rule::names::NODE_SHUTTING_DOWN {
                continue;
            }

            for (node, remembered) in &record.details.remembered {
                let RememberedValue::GoingDown(going) = remembered else {
                    continue;
                };
                let is_reserved = maintenances
                    .maintenance_of(node)
                    .is_some_and(|maintenance| maintenance.covers(node, going.kind));
                if !is_reserved
                    && !is_back(node, going, cluster, now)
                    && !cluster.gone.contains(node)
                {
                    shutdowns.push(Self::from_node(node, going));
                }
            }
        }
        shutdowns
    }

    fn from_node(node: &NodeName, going: &GoingDown) -> Self {
        let since = clock(going.since_unix_ms);
        Self {
            node: node.clone(),
            kind: going.kind,
            sentence: format!(
                "{node} is down or going down outside maintenance ({}), since {since}",
                describe_kind(going.kind)
            ),
            since_unix_ms: going.since_unix_ms,
        }
    }
}

/// Whether the node reports, and has booted again or cancelled this shutdown.
fn is_back(name: &NodeName, going: &GoingDown, cluster: &Cluster, now: Now) -> bool {
    let Some(node) = cluster.nodes.get(name) else {
        return false;
    };

    let current = node.going_down();
    node.is_reporting(now) && current.is_none_or(|current| current.boot_id != going.boot_id)
}

fn describe_kind(kind: ShutdownKind) -> &'static str {
    match kind {
        ShutdownKind::Reboot => "a reboot",
        ShutdownKind::Shutdown => "a shutdown",
        ShutdownKind::Unknown => "a reboot or a shutdown",
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::problem::ProblemWatch;
    use facts::system::power::{Power, PowerState, ScheduledShutdown, ShutdownMode};
    use health::cluster::ConnectionState;
    use judge::rule;
    use judge::testing::{ClusterFixture, known, name};

    fn power(fixture: &mut ClusterFixture, state: PowerState) {
        fixture.edit("pve-02", |report| {
            report.power = known(Power {
                state,
                ..Power::default()
            })
        });
    }

    fn announce(fixture: &mut ClusterFixture, mode: ShutdownMode) {
        fixture.edit("pve-02", |report| {
            report.power = known(Power {
                state: PowerState::ShuttingDown,
                scheduled: Some(ScheduledShutdown {
                    mode: Some(mode),
                    ..ScheduledShutdown::default()
                }),
                ..Power::default()
            });
        });
    }

    /// Records the current findings as problems, and returns the unplanned shutdowns that the
    /// list of maintenances shows.
    fn unplanned(
        fixture: &ClusterFixture,
        watch: &mut ProblemWatch,
        problems: &mut Problems,
    ) -> Vec<UnplannedShutdown> {
        let found = rule::findings(&fixture.scene());
        for step in watch.update(problems, &found, &fixture.scene()) {
            problems.apply(&step);
        }
        let maintenances = fixture.maintenances.as_ref().unwrap();
        UnplannedShutdown::all(problems, maintenances, &fixture.cluster, fixture.now)
    }

    #[test]
    fn unplanned_shutdown_stays_listed_across_collector_restart() {
        let (mut fixture, mut problems) = (ClusterFixture::with_nodes(3), Problems::default());
        let mut watch = ProblemWatch::waiting(0);
        power(&mut fixture, PowerState::Running);
        assert_eq!(unplanned(&fixture, &mut watch, &mut problems), []);
        announce(&mut fixture, ShutdownMode::PowerOff);
        let listed = unplanned(&fixture, &mut watch, &mut problems);
        assert_eq!(listed.len(), 1);
        assert_eq!(listed[0].kind, ShutdownKind::Shutdown);
        expect!["pve-02 is down or going down outside maintenance (a shutdown), since 2027-01-15 08:00 UTC"]
            .assert_eq(&listed[0].sentence);

        fixture
            .leave(2)
            .connection("pve-02", ConnectionState::Silent);
        fixture.advance_s(7_200);
        assert_eq!(unplanned(&fixture, &mut watch, &mut problems), listed);

        // Simulate a collector restart: only the ledger's contents remain.
        fixture.cluster = Cluster::default();
        fixture.connection("pve-02", ConnectionState::NeverHeard);
        fixture.cluster.nodes.remove(&name("pve-02"));
        fixture.cluster.restore(problems.remembered());
        fixture.advance_s(1);
        let mut watch = ProblemWatch::default();
        assert_eq!(unplanned(&fixture, &mut watch, &mut problems), listed);

        fixture
            .connection("pve-02", ConnectionState::Connected)
            .reboot("pve-02");
        power(&mut fixture, PowerState::Running);
        fixture.all_are_members();
        assert_eq!(unplanned(&fixture, &mut watch, &mut problems), []);
        let going = &fixture.cluster.nodes[&name("pve-02")].past.going_down;
        assert!(going.is_none());
        let mut remembered = problems.remembered();
        assert!(remembered.any(|(_, value)| matches!(value, RememberedValue::GoingDown(_))));
    }
}

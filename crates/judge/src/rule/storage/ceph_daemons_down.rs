//! Finds Ceph monitors outside the quorum, and OSDs that are down. All those of one host are one
//! finding.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::storage::ceph_view::{
    RESTARTS_MS, RETURNS_MS, ceph_report_of, daemon_host, daemon_symptom, has_recently_returned,
};
use crate::rule_spec::*;
use crate::scene::{CephDaemons, CephQuestion};
use crate::text::Text;
use facts::ceph::{Ceph, DaemonKind};
use facts::name::{NodeName, enumerated};
use facts::report::Family;
use facts::text::counted;
use health::cluster::FreshNode;
use health::element::Element;
use health::purpose::Purpose;
use health::world::ceph::{faults, is_marked_out, osds_down};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "ceph-daemons-down",
    page: include_str!("../../../../../docs/rules/ceph-daemons-down.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    // The gate asks Ceph, and reads its health itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "no Ceph daemon is down any more",
});

/// The daemons of one host that are down.
#[derive(Default)]
struct DownDaemons<'a> {
    monitors: BTreeSet<String>,
    osds: BTreeSet<String>,
    witnesses: BTreeSet<&'a NodeName>,
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();

    let mut hosts: BTreeMap<Element, DownDaemons<'_>> = BTreeMap::new();
    for (id, witnesses) in faults(&nodes, Ceph::monitors_down) {
        let host = daemon_host(
            scene,
            ceph_report_of(&nodes, &witnesses),
            &DaemonKind::Mon,
            &id,
        );
        let down = hosts.entry(host).or_default();
        down.monitors.insert(id);
        down.witnesses.extend(witnesses);
    }
    for (id, witnesses) in faults(&nodes, osds_down) {
        let id = id.to_string();
        let host = daemon_host(
            scene,
            ceph_report_of(&nodes, &witnesses),
            &DaemonKind::Osd,
            &id,
        );
        let down = hosts.entry(host).or_default();
        down.osds.insert(id);
        down.witnesses.extend(witnesses);
    }

    hosts
        .iter()
        .map(|(host, down)| {
            daemons_down_finding(scene, host, down, ceph_report_of(&nodes, &down.witnesses))
        })
        .collect()
}

impl DownDaemons<'_> {
    fn names(&self) -> String {
        let mut kinds = Vec::new();
        for (what, ids) in [
            (CephDaemons::Mon, &self.monitors),
            (CephDaemons::Osd, &self.osds),
        ] {
            if !ids.is_empty() {
                let ids = ids.clone();
                kinds.push(CephQuestion { what, ids });
            }
        }
        enumerated(kinds)
    }

    fn headline(&self, host: &Element) -> String {
        let osds = counted(self.osds.len() as u64, "OSD");
        match (self.monitors.is_empty(), self.osds.len()) {
            (false, 0) => format!("Ceph lost its monitor on {host}"),
            (false, _) => format!("Ceph lost its monitor and {osds} on {host}"),
            (true, _) => format!("Ceph lost {osds} on {host}"),
        }
    }
}

fn daemons_down_finding(
    scene: &Scene<'_>,
    host: &Element,
    down: &DownDaemons<'_>,
    ceph: Option<&Ceph>,
) -> Finding {
    let names = down.names();
    let mut text = Text::new(down.headline(host), format!("{names} down"));
    if ceph.is_some_and(|ceph| down.osds.iter().any(|id| is_marked_out(ceph, id))) {
        text = text.and("Ceph has stopped waiting, and copies the data elsewhere if it can");
    }

    let is_returning = host
        .nodes()
        .iter()
        .any(|node| has_recently_returned(scene, node, RETURNS_MS));
    let found = if is_returning {
        let text = text.and("the node or its network has just come back");
        Finding::new(Severity::Info, host.clone(), text)
    } else {
        // `noout` announces work on the daemons, such as an upgrade.
        let is_announced = ceph.is_some_and(|ceph| ceph.flags().contains(&"noout"));
        let timer_ms = if is_announced {
            RETURNS_MS
        } else {
            RESTARTS_MS
        };
        Finding::new(Severity::Warning, host.clone(), text).delay(Delay::timer(timer_ms))
    };

    let network = match down.monitors.is_empty() {
        true => Purpose::CephCluster,
        false => Purpose::CephPublic,
    };
    let mut found = found
        .with_symptoms([daemon_symptom(host, network)])
        .closes_on_any_evidence()
        .remedy(format!(
            "On {host}, `systemctl status 'ceph-mon@*' 'ceph-osd@*'` says why a daemon stopped. If they run, check Ceph's network. \
             Reboot no other Ceph node meanwhile."
        ));
    for node in &down.witnesses {
        found = found.with_evidence(node, Family::Ceph, format!("{names} down"));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lease::testing::take;
    use crate::network_testing::{alarms, link, pull, value};
    use crate::rule::storage::ceph_testing::{causes, edit_ceph, stop, with_ceph};
    use expect_test::expect;
    use facts::ceph::DownOsd;
    use facts::power::PowerState;
    use health::cluster::ConnectionState;

    #[test]
    fn daemons_of_one_node_are_one_alarm() {
        let mut fixture = with_ceph(false);
        assert!(alarms(&fixture).is_empty());
        stop(&mut fixture, &["pve-03"], &[0, 4, 5]);
        expect![[r#"
            warning pve-01: Ceph lost 1 OSD on pve-01: OSD 0 down
            warning pve-03: Ceph lost its monitor and 2 OSDs on pve-03: monitor pve-03 and OSDs 4 and 5 down"#]].assert_eq(&alarms(&fixture));
    }

    #[test]
    fn osd_that_ceph_has_given_up_is_still_down() {
        let mut fixture = with_ceph(false);
        let osd = DownOsd {
            id: 2,
            is_out: true,
        };
        edit_ceph(&mut fixture, |ceph| {
            ceph.osds_down = Some(vec![osd.clone()])
        });
        expect!["warning pve-02: Ceph lost 1 OSD on pve-02: OSD 2 down; Ceph has stopped waiting, and copies the data elsewhere if it can"].assert_eq(&alarms(&fixture));
    }

    #[test]
    fn monitor_outside_the_cluster_is_named_by_its_host() {
        let mut fixture = with_ceph(false);
        stop(&mut fixture, &["pve-03"], &[]);
        edit_ceph(&mut fixture, |ceph| {
            ceph.daemons.as_mut().unwrap()[2].host = "tiebreaker".to_owned();
        });
        assert_eq!(fixture.found(RULE), ["warning host tiebreaker"]);
    }

    #[test]
    fn two_witnesses_overrule_one() {
        let mut fixture = with_ceph(false);
        fixture.edit("pve-01", |report| {
            value(&mut report.ceph).quorum_names = Some(Vec::new());
        });
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn cable_explains_only_the_daemons_that_use_it() {
        for (port, monitors, cause) in [
            ("nic2", &["pve-03"][..], "port-down"),
            ("nic2", &[], "port-down"),
            ("nic1", &[], "port-down"),
            ("nic1", &["pve-03"], "-"),
            ("nic3", &[], "-"),
        ] {
            let mut fixture = with_ceph(true);
            pull(&mut fixture, "pve-03", port);
            stop(&mut fixture, monitors, &[4, 5]);
            assert_eq!(causes(&fixture, RULE), [cause], "{port} {monitors:?}");
        }
    }

    #[test]
    fn lost_node_explains_its_daemons() {
        let mut fixture = with_ceph(false);
        stop(&mut fixture, &["pve-03"], &[4, 5]);
        fixture
            .leave(3)
            .connection("pve-03", ConnectionState::Silent);
        assert_eq!(causes(&fixture, RULE), ["corosync-node-left"]);
    }

    #[test]
    fn planned_work_explains_only_the_daemons_of_its_node() {
        let mut fixture = with_ceph(false);
        take(&mut fixture, "pve-03");
        stop(&mut fixture, &["pve-03"], &[0, 4, 5]);
        assert_eq!(causes(&fixture, RULE), ["-", "node-in-maintenance"]);

        let mut fixture = with_ceph(false);
        fixture.edit("pve-03", |report| {
            value(&mut report.power).state = PowerState::ShuttingDown;
        });
        stop(&mut fixture, &["pve-03"], &[0, 4, 5]);
        assert_eq!(causes(&fixture, RULE), ["-", "node-shutting-down"]);
    }

    #[test]
    fn daemons_get_time_after_a_boot_or_a_repair() {
        let mut booted = with_ceph(false);
        booted.reboot("pve-03");
        let mut repaired = with_ceph(false);
        pull(&mut repaired, "pve-03", "nic2");
        repaired.edit("pve-03", |report| link(report, "nic2").carrier = Some(true));
        for mut fixture in [booted, repaired] {
            stop(&mut fixture, &[], &[4]);
            assert_eq!(fixture.found(RULE), ["info pve-03"]);
            assert_eq!(fixture.advance_s(301).found(RULE), ["warning pve-03"]);
        }
    }
}

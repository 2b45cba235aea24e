//! Checks that the model sees in the site what the demo says about it.

use model::cluster::{Cluster, HeldFact, NodeFacts, Now};
use model::finding::{Finding, Severity};
use model::fleet::Hearing;
use model::gate::{self, Action, Answer, Request, Verdict};
use model::lease::Leases;
use model::rule::{self, Urgency};
use model::scene::{Scene, Thresholds};
use model::topology::Site;

use super::*;

const NOW: Now = Now {
    mono_ms: 3_600_000,
    unix_ms: 1_800_000_000_000,
};

/// Returns the cluster as a collector sees it, which has known it healthy before these faults.
fn cluster(faults: &[Fault]) -> Cluster {
    let mut cluster = Cluster::default();
    for faults in [Faults::new(), faults.iter().copied().collect()] {
        let (id, faults) = (1, &faults);
        for node in (Node { id, faults }).all() {
            let name = node.name().unwrap();
            let seen = match node.has(Fault::NodeOff) {
                true => NodeFacts {
                    hearing: Hearing::Silent,
                    ..cluster.nodes[&name].seen.clone()
                },
                false => reported(&node.report().unwrap()),
            };
            cluster.apply(&name, seen, NOW);
        }
    }
    cluster
}

fn reported(report: &NodeReport) -> NodeFacts {
    let held = |family: &Family| {
        let wire = to_wire(report.fact(*family)).unwrap();
        let fact = ReadFact::try_from(wire).unwrap().fact;
        let read_at_ms = NOW.mono_ms.cast_signed();
        (*family, HeldFact { fact, read_at_ms })
    };
    NodeFacts {
        hearing: Hearing::Connected,
        heard_at_ms: Some(NOW.mono_ms),
        boot_id: "first".to_owned(),
        skew_ms: None,
        facts: Arc::new(Family::ALL.iter().map(held).collect()),
    }
}

/// Returns the alarms, and the verdict on a reboot of `node`.
fn judge(faults: &[Fault], node: &str) -> (Vec<Finding>, Verdict) {
    let (cluster, leases) = (cluster(faults), Leases::default());
    let (thresholds, site) = (Thresholds::default(), Site::default());
    let scene = Scene::new(&cluster, NOW, &thresholds, &site).with_leases(Some(&leases));
    let mut found = rule::findings(&scene);
    let request = Request::of_nodes([NodeName::new(node).unwrap()], Action::Reboot);
    let verdict = gate::check(&scene, &found, &request);
    found.retain(|it| it.severity > Severity::Info && it.rule.urgency > Urgency::WeakPoint);
    (found, verdict)
}

#[test]
fn healthy_site_is_quiet_and_safe_to_reboot() {
    let (alarms, verdict) = judge(&[], "pve-03");
    assert!(alarms.is_empty(), "{alarms:#?}");
    assert_eq!(verdict.answer, Answer::Go, "{:#?}", verdict.reasons);
}

#[test]
fn each_fault_is_found_by_its_rule() {
    for (fault, rule) in [
        (Fault::SwitchOff, rule::switch_down::RULE),
        (Fault::CablePulled, rule::port_down::RULE),
        (Fault::NodeOff, rule::corosync_node_left::RULE),
        (Fault::VlanMissing, rule::path_broken::RULE),
        (Fault::MtuWrong, rule::mtu_peers_differ::RULE),
        (Fault::BootBroken, rule::boot_would_fail::RULE),
    ] {
        let (alarms, _) = judge(&[fault], "pve-01");
        let is_found = alarms.iter().any(|it| it.rule == rule);
        assert!(is_found, "{fault:?}: {alarms:#?}");
    }
}

#[test]
fn only_the_node_that_would_not_boot_gets_no_go() {
    let answer = |node| judge(&[Fault::BootBroken], node).1.answer;
    assert_eq!(
        [answer("pve-07"), answer("pve-03")],
        [Answer::NoGo, Answer::Go]
    );
}

#[test]
fn update_has_only_what_a_fault_changed() {
    let (sender, faults) = watch::channel(Faults::new());
    let mut node = SiteNode::new(6, faults);
    node.update().unwrap();
    assert!(node.update().unwrap().is_none());

    sender.send_replace([Fault::MtuWrong].into());
    let update = node.update().unwrap().unwrap();
    let families = Vec::from_iter(update.facts.iter().map(v1::Fact::family));
    assert_eq!(families, [v1::Family::Links, v1::Family::Interfaces]);
    assert!(update.changes.iter().any(|it| it.contains("bond0.30")));
}

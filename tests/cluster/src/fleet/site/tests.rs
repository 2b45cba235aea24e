//! Checks that the model sees in the sites what the demo and the benchmark say about them.

use std::collections::BTreeSet;

use facts::name::NodeName;
use health::cluster::ConnectionState;
use health::cluster::{self, Cluster, HeldFact, Now};
use judge::check::{self, Action, Answer, Request, Verdict};
use judge::finding::{Finding, Severity};
use judge::maintenance::record::Maintenances;
use judge::rule::{self, Urgency};
use judge::scene::{Scene, Thresholds};

use super::*;
use crate::DemoFault;

fn now() -> Now {
    Now {
        mono_ms: 3_600_000,
        unix_ms: Timestamp::now().as_millisecond(),
    }
}

fn receive(cluster: &mut Cluster, number: usize, sent: Option<&NodeFacts>) {
    let name = NodeName::new(Node(number).to_string()).unwrap();
    let Some(sent) = sent else {
        let mut seen = cluster.nodes[&name].seen.clone();
        seen.connection = ConnectionState::Silent;
        return cluster.apply(&name, seen, now());
    };

    let mut facts = std::collections::BTreeMap::new();
    for wire in sent.facts.iter() {
        let fact = ReadFact::try_from(wire.clone()).unwrap().fact;
        let read_at_ms = now().mono_ms.cast_signed();
        facts.insert(fact.family(), HeldFact { fact, read_at_ms });
    }
    let seen = cluster::NodeFacts {
        connection: ConnectionState::Connected,
        heard_at_ms: Some(now().mono_ms),
        boot_id: sent.boot_id.clone(),
        skew_ms: None,
        facts: Arc::new(facts),
    };
    cluster.apply(&name, seen, now());
}

/// Returns the demo's cluster as a collector sees it, which has known it healthy before the fault.
fn demo(fault: Option<DemoFault>) -> Cluster {
    let (site, mut cluster) = (
        DemoSite::new(demo_site(8, 0).unwrap(), false).unwrap(),
        Cluster::default(),
    );
    for fault in [None].into_iter().chain(fault.map(Some)) {
        if let Some(fault) = fault {
            site.now().unwrap().play(fault.event(true)).unwrap();
        }
        for number in 1..=8 {
            let mut node = site.node(number);
            let sent = node.update().unwrap().unwrap().all;
            let is_connected = node.is_connected().unwrap();
            receive(&mut cluster, number, is_connected.then_some(&sent));
        }
    }
    cluster
}

/// Returns the findings, and the verdict on a reboot of `node`.
fn judge(cluster: &Cluster, node: &str) -> (Vec<Finding>, Verdict) {
    let (thresholds, site, maintenances) = (
        Thresholds::default(),
        Default::default(),
        Maintenances::default(),
    );
    let scene =
        Scene::new(cluster, now(), &thresholds, &site).with_maintenances(Some(&maintenances));
    let found = rule::findings(&scene);
    let request = Request::of_nodes([NodeName::new(node).unwrap()], Action::Reboot);
    let verdict = check::check(&scene, &found, &request);
    (found, verdict)
}

fn is_alarm(finding: &Finding) -> bool {
    finding.severity > Severity::Info && finding.rule.urgency > Urgency::WeakPoint
}

#[test]
fn healthy_demo_is_quiet_and_safe_to_reboot() {
    let (found, verdict) = judge(&demo(None), "pve-03");
    assert!(!found.iter().any(is_alarm), "{found:#?}");
    assert_eq!(verdict.answer, Answer::Go, "{:#?}", verdict.reasons);
}

#[test]
fn each_fault_is_found_by_its_rule() {
    for fault in DemoFault::ALL {
        let (mut found, _) = judge(&demo(Some(fault)), "pve-01");
        found.retain(is_alarm);
        let is_found = found.iter().any(|finding| finding.rule == fault.rule);
        assert!(is_found, "{fault:?}: {found:#?}");

        let (mut nodes, mut guests) = (BTreeSet::new(), BTreeSet::new());
        for finding in &found {
            nodes.extend(finding.nodes.iter().map(NodeName::as_str));
            for hurt in &finding.news.hurt {
                guests.insert((hurt.guest.id, hurt.guest.name.as_deref().unwrap()));
            }
        }
        let are_named = fault.nodes.iter().all(|node| nodes.contains(node));
        assert!(are_named, "{fault:?}: {nodes:?}");
        assert_eq!(Vec::from_iter(guests), fault.guests, "{fault:?}");
    }
}

#[test]
fn only_the_node_that_would_not_boot_gets_no_go() {
    let cluster = demo(Some(DemoFault::BOOT_BROKEN));
    assert_eq!(judge(&cluster, "pve-07").1.answer, Answer::NoGo);
    assert_eq!(judge(&cluster, "pve-03").1.answer, Answer::Go);
}

#[test]
fn update_has_only_what_a_fault_changed() {
    let site = DemoSite::new(demo_site(8, 0).unwrap(), false).unwrap();
    let mut node = site.node(6);
    node.update().unwrap();

    site.now()
        .unwrap()
        .play(DemoFault::MTU_WRONG.event(true))
        .unwrap();
    let update = node.update().unwrap().unwrap();
    let mut families = Vec::from_iter(update.changed.iter().map(v1::Fact::family));
    // These hold times and counters.
    let clocked = [
        v1::Family::Ha,
        v1::Family::Storage,
        v1::Family::Host,
        v1::Family::Cmap,
        v1::Family::Agent,
    ];
    families.retain(|family| !clocked.contains(family));
    let changed = [v1::Family::Links, v1::Family::Interfaces, v1::Family::Tests];
    assert_eq!(families, changed);
    assert!(update.events.iter().any(|event| event.contains("bond0.30")));
}

#[test]
fn fleet_with_guests_has_only_weak_points() {
    let mut cluster = Cluster::default();
    for (number, sent) in (1..).zip(healthy_cluster(8, true).unwrap()) {
        receive(&mut cluster, number, Some(&sent));
    }
    let (found, _) = judge(&cluster, "pve-01");
    let mut rules = Vec::from_iter(found.iter().map(|finding| finding.rule.name));
    rules.sort_unstable();
    let weak_points = [
        "corosync-even-votes",
        "corosync-links-together",
        "corosync-shared-path",
    ];
    assert_eq!(rules, weak_points);

    // The benchmark must pay for a whole graph.
    for node in cluster.graph(now()).nodes.values() {
        assert!(node.is_complete && node.change.is_some());
        assert!(node.needs.iter().all(|need| need.is_traced()));
    }
}

#[test]
fn demo_has_as_many_distinct_guests_as_wanted() {
    for (nodes, wanted, expected) in [(2, 0, 8), (8, 0, 32), (32, 3_000, 3_000)] {
        let guests = demo_site(nodes, wanted).unwrap().guests();
        let ids = BTreeSet::from_iter(guests.iter().map(|guest| guest.id));
        let names = BTreeSet::from_iter(guests.iter().map(|guest| &guest.name));
        assert_eq!([guests.len(), ids.len(), names.len()], [expected; 3]);
    }
}

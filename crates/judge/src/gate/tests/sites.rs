//! The sites of the trials, simulated: each is quiet while healthy, and each fault that a node can read
//! raises an alarm.

use site::{Event, NotSimulated, Simulator, Site};

use super::reboot;
use crate::finding::Severity;
use crate::gate::Answer;
use crate::rule;
use crate::testing::{ClusterFixture, START_UNIX_MS};
use health::fleet::Hearing;
use health::topology::{DeclaredSwitch, PortPattern};

/// Long enough for every source to have noticed a fault, and too short for a node to reboot.
const NOTICED_S: u64 = 45;

fn start(site: Site) -> (Simulator, ClusterFixture) {
    let simulator = Simulator::new(site, "lab", START_UNIX_MS).unwrap();
    let mut fixture = ClusterFixture::new(simulator.reports().unwrap());
    let site = simulator.site();
    for name in site.switches().into_iter().filter(|_| site.declared) {
        let ports = site.ports_of(name).into_iter();
        let ports = ports.map(|port| PortPattern::new(&port.to_string()).unwrap());
        fixture.site.switches.push(DeclaredSwitch {
            name: name.to_owned(),
            ports: ports.collect(),
        });
    }
    (simulator, fixture)
}

/// Advances both, and gives the fixture the reports of the agents that get through.
fn advance(simulator: &mut Simulator, fixture: &mut ClusterFixture, seconds: u64) {
    let end_ms = simulator.now_ms() + seconds * 1_000;
    simulator.advance_to(end_ms).unwrap();
    for node in simulator.site().nodes() {
        let name = node.to_string();
        if simulator.runs_agent(node) && simulator.reaches_collector(node) {
            fixture.edit(&name, |report| *report = simulator.report(node).unwrap());
        } else {
            fixture.hearing(&name, Hearing::Silent);
        }
    }
    fixture.advance_s(seconds);
}

/// Returns the warnings and critical findings, except those about the site's known weak points.
fn alarms(fixture: &ClusterFixture, site: &Site) -> Vec<String> {
    let mut alarms = Vec::new();
    for finding in rule::findings(&fixture.scene()) {
        let name = finding.rule.to_string();
        if finding.severity > Severity::Info && !site.weak_points.contains(&name) {
            alarms.push(format!("{name}: {}", finding.text));
        }
    }
    alarms
}

#[test]
fn healthy_sites_are_quiet() {
    for site in Site::load_all().unwrap() {
        let (mut simulator, mut fixture) = start(site.clone());
        advance(&mut simulator, &mut fixture, 1_800);
        assert_eq!(alarms(&fixture, &site), [""; 0], "{}", site.name);
    }
}

#[test]
fn complete_reports_prove_every_promise() {
    for name in ["stock", "separate", "mlag", "active-backup", "ovs"] {
        let (_, fixture) = start(Site::load(name).unwrap());
        let verdict = reboot(&fixture, "pve-02");
        assert_eq!(verdict.answer, Answer::Go, "{name}: {:#?}", verdict.reasons);
        for line in &verdict.promises {
            assert_eq!(line.answer, Some(Answer::Go), "{name}: {line}");
        }
    }
}

#[test]
fn readable_faults_raise_an_alarm_and_harmless_events_none() {
    let sites = match std::env::var_os("QUORATE_LONG") {
        Some(_) => Site::load_all().unwrap(),
        None => vec![Site::load("separate").unwrap()],
    };
    let mut wrong = Vec::new();
    for site in sites {
        let healthy = start(site.clone());
        for event in Event::all(&site) {
            if event.is_hidden(&site) || event.node(&site).is_some_and(|node| node.0 != 2) {
                continue;
            }
            let (mut simulator, mut fixture) = healthy.clone();
            match simulator.inject(&event) {
                Err(error) if error.is::<NotSimulated>() => continue,
                injected => injected.unwrap(),
            }

            advance(&mut simulator, &mut fixture, NOTICED_S);
            advance(&mut simulator, &mut fixture, 15);
            let alarms = alarms(&fixture, &site);
            if alarms.is_empty() == event.is_fault() {
                wrong.push(format!("{}: {event}: {alarms:?}", site.name));
            }
        }
    }
    assert_eq!(wrong, [""; 0]);
}

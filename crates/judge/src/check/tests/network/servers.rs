//! Tests of the switches that storage servers and gateways are plugged into.

use super::*;
use crate::check::Promise;
use facts::network::active_tests::{Delivery, Echo};
use health::whatif::risks::{Depth, risks};

fn switch(name: &str) -> Element {
    Element::Switch(name.to_owned())
}

/// Returns the subjects of the warnings about unknown switches.
fn unplaced(verdict: &Verdict) -> Vec<String> {
    let reasons = verdict.reasons.iter();
    reasons
        .filter(|reason| reason.kind == ReasonKind::PathUnproven)
        .map(|reason| reason.subject.to_string())
        .collect()
}

#[test]
fn unknown_switch_of_a_server_warns() {
    let fixture = trunk(LACP);
    let verdict = take_down(&fixture, "sw-a");
    assert_eq!(verdict.answer, Answer::Warn);

    let mut lines = Vec::new();
    for reason in &verdict.reasons {
        assert_ne!(reason.kind, ReasonKind::NetworkKept);
        if reason.kind == ReasonKind::PathUnproven {
            assert_eq!(reason.promise(), Some(Promise::Network));
            lines.push(format!("{}: {}", reason.subject, reason.news));
            lines.push(reason.news.step_line());
        }
    }
    expect![[r#"
        storage nas: 3 guests might lose storage: storage nas (10.40.0.200) might be plugged only into switch sw-a
        List each server under its switches in collector.toml: `[[switch]]`, `name = "sw-a"`, `servers = ["10.10.0.254", "nas"]`. Then reload the collector.
        gateway 10.10.0.254: pve-01..03 might lose the gateway: the gateway (10.10.0.254) might be plugged only into switch sw-a
        List each server under its switches in collector.toml: `[[switch]]`, `name = "sw-a"`, `servers = ["10.10.0.254", "nas"]`. Then reload the collector."#]].assert_eq(&lines.join("\n"));
    assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Go);
}

#[test]
fn unknown_switch_of_a_server_is_no_ranked_risk() {
    let fixture = trunk(LACP);
    let outcome = what_if(&fixture, [switch("sw-a")]);
    assert_eq!(outcome.worst, Rank::RedundancyLost);
    assert_eq!(outcome.unplaced.unwrap().losses.len(), 2);

    let all = risks(&mut fixture.scene().what_if().unwrap(), Depth::Singles);
    assert!(all.risks.iter().all(|risk| risk.unplaced.is_none()));
    let line = "the switch of storage nas and the gateway";
    assert!(all.not_checked.contains(&line.to_owned()));
}

#[test]
fn only_switch_of_a_server_is_refused() {
    let mut fixture = trunk(LACP);
    declare_servers(&mut fixture, "sw-a", &["nas", GATEWAY]);
    declare_servers(&mut fixture, "sw-b", &[GATEWAY]);
    assert_eq!(alarms(&fixture), "");

    let verdict = take_down(&fixture, "sw-a");
    expect(&verdict, Answer::NoGo, ReasonKind::NetworkLost);
    expect!["NO-GO - do not take down switch sw-a: 3 guests would lose storage: 10.40.0.200 is plugged only into switch sw-a"].assert_eq(&verdict.sentence());
    assert_eq!(what_if(&fixture, [switch("sw-a")]).rank, Rank::NetworkLost);
    expect(
        &take_down(&fixture, "sw-b"),
        Answer::Go,
        ReasonKind::NetworkKept,
    );
}

#[test]
fn only_switch_of_the_gateway_is_refused() {
    let mut fixture = trunk(LACP);
    declare_servers(&mut fixture, "sw-a", &[NAS]);
    declare_servers(&mut fixture, "sw-b", &[NAS, GATEWAY]);
    assert_eq!(take_down(&fixture, "sw-a").answer, Answer::Go);
    assert_eq!(take_down(&fixture, "sw-b").answer, Answer::NoGo);
}

#[test]
fn server_inside_the_cluster_has_no_switch() {
    let mut fixture = trunk(LACP);
    fixture.edit_all(|_, report| {
        storage_config(report, "nas").server = Some("10.40.0.1".to_owned());
    });
    assert_eq!(
        unplaced(&take_down(&fixture, "sw-a")),
        [Element::Gateway(GATEWAY.to_owned()).to_string()]
    );
}

#[test]
fn misspelt_names_are_reported_and_settle_nothing() {
    let mut fixture = trunk(LACP);
    declare_servers(&mut fixture, "sw_a", &["nas"]);
    declare_servers(&mut fixture, "sw-b", &["nass"]);
    // These belong to another cluster.
    declare_servers(&mut fixture, "sw-z", &["filer", "10.99.0.1"]);

    expect![[r#"
        warning switch sw-b: the cabling of switch sw-b contradicts collector.toml: cannot find storage nass; did you mean nas?
        warning switch sw_a: the cabling of switch sw_a contradicts collector.toml: cannot find switch sw_a; did you mean sw-a?"#]]
    .assert_eq(&alarms(&fixture));
    assert_eq!(unplaced(&take_down(&fixture, "sw-a")).len(), 2);
}

fn set_echoes(fixture: &mut ClusterFixture, nas: Delivery) {
    let latency_us = u32::try_from(fixture.now.mono_ms / 1_000).ok();
    fixture.edit_all(|_, report| {
        let echoes = &mut value(&mut report.tests).echoes;
        echoes.retain(|echo| echo.peer.is_some());
        for (server, delivery) in [(NAS, nas), (GATEWAY, Delivery::Passed)] {
            echoes.push(Echo {
                delivery: Some(delivery),
                latency_us,
                ..Echo::new(None, ip("10.10.0.1"), ip(server), 1_500)
            });
        }
    });
}

/// Takes ports down, with one round of tests a minute, and then checks sw-a on the healthy cluster.
fn check_after_outage(ports: &[(&str, &str)], nas: &[Delivery]) -> Verdict {
    let mut fixture = trunk(LACP);
    let healthy = fixture.clone();
    set_echoes(&mut fixture, Delivery::Passed);

    for (node, port) in ports {
        pull(&mut fixture, node, port);
    }
    for delivery in nas {
        fixture.advance_s(61);
        set_echoes(&mut fixture, *delivery);
    }

    fixture.advance_s(10);
    for node in ["pve-01", "pve-02", "pve-03"] {
        healthy.clone().edit(node, |before| {
            fixture.edit(node, |report| *report = before.clone());
        });
    }
    fixture.advance_s(3_600);
    take_down(&fixture, "sw-a")
}

const SW_A: [(&str, &str); 3] = [("pve-01", "nic0"), ("pve-02", "nic0"), ("pve-03", "nic0")];

#[test]
fn outage_of_a_switch_shows_which_servers_depend_on_it() {
    use Delivery::{Lost, Passed};

    // Somebody may have shut down only the ports to the nodes.
    let survived = check_after_outage(&SW_A, &[Passed, Passed]);
    expect(&survived, Answer::Warn, ReasonKind::PathUnproven);

    let failed = check_after_outage(&SW_A, &[Lost, Lost, Passed]);
    expect(&failed, Answer::NoGo, ReasonKind::NetworkLost);
}

#[test]
fn short_partial_or_wider_outage_shows_nothing() {
    use Delivery::{Lost, Passed};

    let both = [SW_A, SW_A.map(|(node, _)| (node, "nic1"))].concat();
    let cases: [(&[_], &[_]); 4] = [
        (&SW_A, &[Lost]),
        (&SW_A, &[Lost, Passed, Passed]),
        (&SW_A[..2], &[Lost, Lost]),
        (&both, &[Lost, Lost]),
    ];
    for (ports, nas) in cases {
        let verdict = check_after_outage(ports, nas);
        let nas = Element::Storage("nas".into()).to_string();
        assert!(unplaced(&verdict).contains(&nas), "{ports:?}");
    }
}

/// Returns the alarms after sw-a has died, with one round of tests before that and one a minute after.
fn alarms_in_outage(before: Delivery, after: &[Delivery]) -> String {
    let mut fixture = trunk(LACP);
    test_nas(&mut fixture, before);

    for (node, port) in SW_A {
        pull(&mut fixture, node, port);
    }
    for delivery in after {
        fixture.advance_s(61);
        test_nas(&mut fixture, *delivery);
    }
    alarms(&fixture)
}

/// Like [`set_echoes`], and a lost NAS does not answer ARP either.
fn test_nas(fixture: &mut ClusterFixture, delivery: Delivery) {
    set_echoes(fixture, delivery);

    let mut entry = neighbour(NAS, "bond0.40", OUTSIDE);
    entry.has_failed = delivery == Delivery::Lost;
    fixture.edit_all(|_, report| value(&mut report.routes).neighbours = vec![entry.clone()]);
}

#[test]
fn server_that_falls_silent_with_a_switch_is_its_effect() {
    use Delivery::{Lost, Passed};

    for after in [&[Lost][..], &[Lost, Lost, Lost]] {
        let said = alarms_in_outage(Passed, after);
        let start = "critical switch sw-a: 3 guests lost storage: switch sw-a is down";
        assert!(said.starts_with(start), "{said}");
        assert_eq!(said.lines().count(), 1, "{said}");
    }
}

#[test]
fn switch_explains_a_silent_server_only_for_the_nodes_that_lost_it_then() {
    let mut fixture = trunk(LACP);
    test_nas(&mut fixture, Delivery::Passed);
    for (node, port) in SW_A {
        pull(&mut fixture, node, port);
    }

    fixture.advance_s(122);
    fixture.edit_all(|node, report| {
        for echo in &mut value(&mut report.tests).echoes {
            echo.latency_us = Some(122);
            if number_of(node) == 1 && echo.destination == ip(NAS) {
                echo.delivery = Some(Delivery::Lost);
            }
        }
    });

    fixture.advance_s(3_600);
    test_nas(&mut fixture, Delivery::Lost);
    let said = alarms(&fixture);
    assert!(said.contains("critical storage nas: "), "{said}");
}

#[test]
fn server_that_fails_at_another_time_is_its_own_alarm() {
    use Delivery::{Lost, Passed};

    let cases: [(_, &[_]); 3] = [
        (Lost, &[Lost]),
        (Passed, &[Passed, Passed, Lost]),
        (Passed, &[Lost, Lost, Passed, Lost]),
    ];
    for (before, after) in cases {
        let said = alarms_in_outage(before, after);
        assert!(said.contains("critical storage nas: "), "{said}");
    }
}

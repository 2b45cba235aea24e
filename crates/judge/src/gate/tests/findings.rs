//! The effect of findings on a verdict, for every rule in the registry.

use fastrand::Rng;

use super::*;
use crate::finding::Severity;
use crate::lease::{LeaseStep, LeaseTransition};
use crate::rule::{RuleId, Urgency};
use crate::testing::{finding_of, iface, node_name};

const TARGET: &str = "pve-03";

fn node(of: &str) -> Element {
    Element::Node(name(of))
}

fn bond(of: &str) -> Element {
    Element::Iface(name(of), iface("bond0"))
}

fn answer(fixture: &ClusterFixture, found: &[Finding], request: &Request) -> Answer {
    check(&fixture.scene(), found, request).answer
}

/// One request of each kind: reboot, shutdown, upgrade, network change, corosync network down.
fn requests() -> Vec<Request> {
    let actions = [
        Action::Reboot,
        Action::Shutdown,
        Action::Upgrade,
        Action::Network,
    ];
    let mut requests: Vec<Request> = actions.map(|action| request(&[TARGET], action)).into();
    requests.push(Request {
        elements: BTreeSet::from([Element::Network(0)]),
        ..request(&[], Action::Reboot)
    });
    requests
}

fn random_thing(random: &mut Rng) -> Element {
    let (one, other) = (node_name(random.u32(2..=4)), node_name(random.u32(4..=5)));
    match random.u8(0..6) {
        0 => Element::Cluster,
        1 => Element::Switch("sw-a".to_owned()),
        2 => Element::Network(1),
        3 => Element::Node(one),
        4 => Element::Iface(one, iface("bond0")),
        _ => Element::Knet {
            from: one,
            to: other,
            link: 1,
        },
    }
}

/// Returns a random finding of `rule`. It is often the cause of one of `others`.
fn random_finding(random: &mut Rng, rule: RuleId, others: &[Finding]) -> Finding {
    let severity = random.choice([Severity::Info, Severity::Warning, Severity::Critical]);
    let found = finding_of(rule, severity.unwrap(), random_thing(random), "a fault");
    match random.choice(others).filter(|_| random.u8(0..4) > 0) {
        Some(effect) => found.causing(effect.shows_at.clone()),
        None => found,
    }
}

fn try_to_accept(
    fixture: &mut ClusterFixture,
    found: &[Finding],
    kind: ReasonKind,
    subject: &Element,
) -> bool {
    let asked = AcceptRequest {
        kind: kind.name().to_owned(),
        subject: subject.to_string(),
        until_unix_ms: fixture.now.unix_ms + 86_400_000,
        reason: "known".to_owned(),
        by: "operator anna".to_owned(),
    };
    let leases = fixture.leases.as_ref().unwrap();
    let Ok(acceptance) = accept(&fixture.scene(), found, leases, &asked) else {
        return false;
    };
    let transition = LeaseTransition {
        number: 0,
        at_unix_ms: fixture.now.unix_ms,
        step: LeaseStep::Accepted(Box::new(acceptance)),
    };
    fixture.leases.as_mut().unwrap().apply(&transition);
    true
}

#[test]
fn finding_can_replace_the_policy_for_other_nodes() {
    let fixture = ordinary(5);
    let network_change = request(&[TARGET], Action::Network);
    let always = rule::GatePolicy::Warn(rule::When::Always);

    for (node, expected) in [("pve-02", Answer::Warn), (TARGET, Answer::Go)] {
        let rule = crate::rule::faults::MTU_MISMATCH;
        let found = finding_of(rule, Severity::Warning, bond(node), "a fault");
        let stricter = Finding {
            policy_elsewhere: Some(always),
            ..found.clone()
        };
        assert_eq!(answer(&fixture, &[found], &network_change), Answer::Go);
        assert_eq!(answer(&fixture, &[stricter], &network_change), expected);
    }
}

#[test]
fn adding_a_finding_never_improves_a_verdict() {
    let mut random = Rng::with_seed(40);
    let (requests, mut explained) = (requests(), 0);
    for rule in rule::all() {
        let mut fixture = ordinary(5);
        for _ in 0..12 {
            let mut found = Vec::new();
            for _ in 0..random.usize(1..=3) {
                let other = random.choice(Vec::from_iter(rule::all())).unwrap();
                found.push(random_finding(&mut random, other, &found));
            }
            let added = random_finding(&mut random, rule, &found);
            let all = [found.as_slice(), std::slice::from_ref(&added)].concat();
            if random.u8(0..4) == 0 {
                try_to_accept(&mut fixture, &all, ReasonKind::Redundancy, &added.subject);
            }
            let request = random.choice(&requests).unwrap();
            let (before, after) = (
                answer(&fixture, &found, request),
                answer(&fixture, &all, request),
            );
            assert!(
                after >= before,
                "{rule} turns {before} into {after}: {all:#?}"
            );
            let is_cause = found.iter().any(|effect| added.explains(effect));
            explained += u32::from(is_cause && before > Answer::Go);
        }
    }
    assert!(
        explained > 50,
        "only {explained} cases add the cause of a fault"
    );
}

#[test]
fn known_cause_keeps_the_warning_for_a_dead_link() {
    let fixture = ordinary(3);
    let link = Element::Knet {
        from: name("pve-01"),
        to: name("pve-02"),
        link: 1,
    };
    let of = |rule| finding_of(rule, Severity::Warning, node("pve-01"), "a fault");
    let down = of(crate::rule::faults::KNET_LINK_DOWN).showing_at([link.clone()]);
    let cause = of(crate::rule::faults::ROUTE_DIVERTED).causing([link]);
    let verdict = check(
        &fixture.scene(),
        &[cause, down],
        &request(&[TARGET], Action::Reboot),
    );
    assert_eq!(verdict.answer, Answer::Warn);
    let rules: Vec<_> = verdict
        .reasons
        .iter()
        .filter_map(|reason| reason.rule)
        .collect();
    assert_eq!(
        rules,
        [crate::rule::faults::ROUTE_DIVERTED],
        "one reason for one cause"
    );
}

#[test]
fn acceptance_still_applies_after_the_finding_is_reworded() {
    let mut accepted = 0;
    for rule in rule::all() {
        let Some(kind) = rule.gate.counts_as() else {
            continue;
        };
        let mut fixture = ordinary(5);
        let worded = |headline| {
            [finding_of(
                rule,
                Severity::Warning,
                bond("pve-02"),
                headline,
            )]
        };
        let is_accepted = try_to_accept(&mut fixture, &worded("old words"), kind, &bond("pve-02"));
        assert_eq!(is_accepted, rule.acceptable, "{rule}");
        for request in requests().iter().filter(|_| is_accepted) {
            let without = answer(&fixture, &[], request);
            assert_eq!(
                answer(&fixture, &worded("new words"), request),
                without,
                "{rule}"
            );
            accepted += 1;
        }
    }
    assert!(accepted > 0);
}

#[test]
fn accepting_a_cause_covers_only_its_present_effects() {
    let mut fixture = ordinary(5);
    let switch = Element::Switch("sw-a".to_owned());
    let cause = finding_of(
        crate::rule::faults::SWITCH_DOWN,
        Severity::Critical,
        switch.clone(),
        "down",
    );
    let cause = cause.causing([bond("pve-01"), bond("pve-02")]);
    let degraded = |of| {
        finding_of(
            rule::faults::BOND_DEGRADED,
            Severity::Warning,
            bond(of),
            "degraded",
        )
    };
    let mut found = vec![cause, degraded("pve-01")];
    assert!(try_to_accept(
        &mut fixture,
        &found,
        ReasonKind::Redundancy,
        &switch
    ));
    let reboot = request(&[TARGET], Action::Reboot);
    assert_eq!(answer(&fixture, &found, &reboot), Answer::Go);
    found.push(degraded("pve-02"));
    assert_eq!(answer(&fixture, &found, &reboot), Answer::Warn);
}

#[test]
fn setup_weaknesses_never_prevent_a_reboot() {
    let fixture = ordinary(5);
    for rule in rule::all().filter(|rule| rule.urgency == Urgency::WeakPoint) {
        for subject in [Element::Cluster, bond(TARGET), bond("pve-02")] {
            let found = [finding_of(rule, Severity::Warning, subject, "a weak point")];
            let verdict = check(
                &fixture.scene(),
                &found,
                &request(&[TARGET], Action::Reboot),
            );
            assert_eq!(verdict.answer, Answer::Go, "{rule}");

            // A verdict is about the cluster, so it leaves out Quorate's own weak points.
            let is_listed = verdict
                .reasons
                .iter()
                .any(|reason| reason.rule == Some(rule));
            let own = [rule::faults::AGENT_PROBLEM, rule::faults::COLLECTOR_UPKEEP];
            assert_eq!(is_listed, !own.contains(&rule), "{rule}");
        }
    }
}

#[test]
fn high_latency_warns_only_after_it_has_lasted() {
    let fixture = ordinary(5);
    let mut slow = finding_of(
        crate::rule::faults::KNET_LATENCY,
        Severity::Warning,
        Element::Network(0),
        "slow",
    );
    let reboot = request(&[TARGET], Action::Reboot);
    assert_eq!(
        answer(&fixture, std::slice::from_ref(&slow), &reboot),
        Answer::Warn
    );
    slow.is_settling = true;
    assert_eq!(answer(&fixture, &[slow], &reboot), Answer::Go);
}

#[test]
fn missing_vlan_counts_only_if_guests_can_move() {
    let mut fixture = ordinary(5);
    let found = [finding_of(
        crate::rule::faults::VLAN_MISSING,
        Severity::Warning,
        bond("pve-02"),
        "no VLAN 30",
    )];
    let reboot = request(&[TARGET], Action::Reboot);
    assert_eq!(answer(&fixture, &found, &reboot), Answer::Warn);
    fixture.edit(TARGET, |report| value(&mut report.guests).here.clear());
    assert_eq!(answer(&fixture, &found, &reboot), Answer::Go);
}

/// Snapshots every rule's effect on verdicts in one table, so that a changed rule declaration shows
/// up in review.
#[test]
fn effect_of_every_rule_on_verdicts_matches_snapshot() {
    let fixture = ordinary(5);
    let mut table = "# A critical finding on the target | on another node. Columns: reboot, network change, corosync network down.\n".to_owned();
    let requests = requests();
    for rule in rule::all() {
        let cells = |of: &str, columns: &[usize]| -> String {
            let found = [finding_of(rule, Severity::Critical, node(of), "a fault")];
            let cell = |column: &usize| {
                let reasons = check(&fixture.scene(), &found, &requests[*column]).reasons;
                let own = reasons.iter().find(|reason| reason.rule == Some(rule));
                format!(
                    "{:8}",
                    own.map_or("-".to_owned(), |reason| format!("{:?}", reason.answer))
                )
            };
            columns.iter().map(cell).collect()
        };
        let row = format!(
            "{rule:30}{}| {}",
            cells(TARGET, &[0, 3]),
            cells("pve-02", &[0, 3, 4])
        );
        table.push_str(row.trim_end());
        table.push('\n');
    }
    expect_test::expect_file!["../../../testdata/gate-effects.txt"].assert_eq(&table);
}

#[test]
fn same_fault_on_seven_nodes_is_one_line() {
    use crate::rule::faults::tests::nodes::strain;

    let mut fixture = ClusterFixture::healthy();
    strain(&mut fixture, 40.0, 32, [85.0, 0.0, 0.0]);
    let mut host = None;
    fixture.edit("pve-02", |report| host = Some(report.host.clone()));
    fixture.edit_all(|_, report| report.host = host.clone().unwrap());
    fixture.edit("pve-08", |report| {
        crate::testing::value(&mut report.host).load.over_5_min = 70.0;
    });

    let found = crate::rule::findings(&fixture.scene());
    let verdict = check(
        &fixture.scene(),
        &found,
        &request(&[TARGET], Action::Reboot),
    );
    let warnings = Vec::from_iter(verdict.reasons_for(Answer::Warn));
    let merged = warnings
        .iter()
        .filter(|reason| reason.visibility == Visibility::Merged);
    assert_eq!((warnings.len(), merged.count()), (7, 6));
    expect_test::expect!["WARN - risky to reboot pve-03: pve-01 is overloaded; the same on pve-02, pve-04..08: processes wait for a CPU 85 % of the time, at load 40 on 16 threads"].assert_eq(&verdict.sentence());
    expect_test::expect![[r#"
        Wait, or stop or move guests: `top` on pve-01 shows the cause. An overloaded node can miss its HA watchdog when another node leaves.
        Do the same for pve-02, pve-04..08."#]].assert_eq(&warnings[0].as_shown().remedy.join("\n"));
}

#[test]
fn different_faults_of_one_rule_keep_their_lines() {
    let fixture = ClusterFixture::healthy();
    let rule = crate::rule::faults::NODE_OVERLOADED;
    let found = [
        finding_of(
            rule,
            Severity::Warning,
            node("pve-01"),
            "pve-01 lacks VLAN 30",
        )
        .identified_by([30]),
        finding_of(
            rule,
            Severity::Warning,
            node("pve-02"),
            "pve-02 lacks VLAN 40",
        )
        .identified_by([40]),
    ];

    let verdict = check(
        &fixture.scene(),
        &found,
        &request(&[TARGET], Action::Reboot),
    );
    assert!(
        verdict.summary.ends_with("(and 1 more reason)"),
        "{verdict:#?}"
    );
}

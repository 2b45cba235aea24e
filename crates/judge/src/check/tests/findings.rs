//! The effect of open problems on a verdict.

use fastrand::Rng;
use health::element::purpose::Purpose;
use health::state::{Stake, State};

use super::*;
use crate::finding::Severity;
use crate::rule::{RuleId, Urgency};
use crate::testing::{finding_of, iface, node_name};

const TARGET: &str = "pve-03";

fn node(of: &str) -> Element {
    Element::Node(name(of))
}

fn bond(of: &str) -> Element {
    Element::Iface(name(of), iface("bond0"))
}

fn at_stake(rule: RuleId, of: &str, stake: Stake) -> Finding {
    let mut found = finding_of(rule, Severity::Warning, node(of), "a fault");
    found.stakes.insert(stake, State::Degraded);
    found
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

fn stakes_of(node: &NodeName) -> Vec<Stake> {
    let mut stakes = vec![Stake::Cluster, Stake::SpareVote, Stake::Failover];
    for stake in [
        Stake::Vote,
        Stake::Services,
        Stake::Regrouping,
        Stake::Machine,
        Stake::Files,
        Stake::Boot,
        Stake::Rejoin,
    ] {
        stakes.push(stake(node.clone()));
    }
    for purpose in [Purpose::Corosync(1), Purpose::Qdevice, Purpose::Collector] {
        stakes.push(Stake::Need(node.clone(), purpose));
    }
    stakes
}

/// Returns a random finding of `rule`. It is often the cause of one of `others`.
fn random_finding(random: &mut Rng, rule: RuleId, others: &[Finding]) -> Finding {
    let severity = random.choice([Severity::Info, Severity::Warning, Severity::Critical]);
    let mut found = finding_of(rule, severity.unwrap(), random_thing(random), "a fault");
    let stakes = stakes_of(&node_name(random.u32(2..=4)));
    found.stakes.extend(
        random
            .choice(stakes)
            .zip(random.choice([State::Degraded, State::Broken])),
    );

    match random.choice(others).filter(|_| random.u8(0..4) > 0) {
        Some(effect) => found.causing(effect.shows_at().clone()),
        None => found,
    }
}

#[test]
fn adding_a_finding_never_improves_a_verdict() {
    let mut random = Rng::with_seed(40);
    let (requests, mut explained) = (requests(), 0);
    for rule in rule::all() {
        let fixture = ordinary(5);
        for _ in 0..12 {
            let mut found = Vec::new();
            for _ in 0..random.usize(1..=3) {
                let other = random.choice(Vec::from_iter(rule::all())).unwrap();
                found.push(random_finding(&mut random, other, &found));
            }
            let mut added = random_finding(&mut random, rule, &found);
            added.acceptance = (random.u8(0..4) == 0).then(|| fixture.acceptance());
            let all = [found.as_slice(), std::slice::from_ref(&added)].concat();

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
    let of = |rule| {
        at_stake(
            rule,
            "pve-01",
            Stake::Need(name("pve-01"), Purpose::Corosync(1)),
        )
    };
    let down = of(crate::rule::names::KNET_LINK_DOWN).showing_at([link.clone()]);
    let mut cause = of(crate::rule::names::ROUTE_DIVERTED).causing([link]);
    cause.news = "a route is diverted".into();
    let verdict = check(
        &fixture.scene(),
        &[cause, down],
        &request(&[TARGET], Action::Reboot),
    );
    assert_eq!(verdict.answer, Answer::Warn);
    let rules: Vec<_> = verdict
        .blocks()
        .map(|reason| reason.news.cause.contains("route"))
        .collect();
    assert_eq!(rules, [true], "one block for one cause");
}

#[test]
fn setup_weaknesses_never_prevent_a_reboot() {
    let fixture = ordinary(5);
    for rule in rule::all().filter(|rule| rule.urgency == Urgency::WeakPoint) {
        let own = Element::Agent(name(TARGET));
        for subject in [Element::Cluster, bond(TARGET), bond("pve-02"), own.clone()] {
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
            assert_eq!(is_listed, found[0].subject != own, "{rule}");
        }
    }
}

#[test]
fn high_latency_warns_only_after_it_has_lasted() {
    let fixture = ordinary(3);
    let mut slow = at_stake(
        rule::names::KNET_LATENCY,
        "pve-01",
        Stake::Need(name("pve-01"), Purpose::Corosync(0)),
    );
    slow.can_be_spike = true;
    let reboot = request(&[TARGET], Action::Reboot);
    assert_eq!(
        answer(&fixture, std::slice::from_ref(&slow), &reboot),
        Answer::Warn
    );
    slow.is_settling = true;
    assert_eq!(answer(&fixture, &[slow], &reboot), Answer::Go);
}

#[test]
fn only_acceptable_rules_can_be_accepted() {
    let fixture = ordinary(5);
    let reboot = request(&[TARGET], Action::Reboot);
    for rule in rule::all() {
        let mut found = at_stake(rule, "pve-02", Stake::Cluster);
        found.acceptance = Some(fixture.acceptance());
        if !found.is_plan() {
            assert_eq!(
                answer(&fixture, &[found], &reboot) == Answer::Go,
                rule.acceptable,
                "{rule}"
            );
        }
    }
    assert!(
        !rule::names::EXPECTED_LOWERED.acceptable && !rule::names::HA_WATCHDOG_EXPIRING.acceptable
    );
}

/// The columns are reboot, shutdown, upgrade, network change and corosync network down.
#[test]
fn effect_of_every_stake() {
    let fixture = ordinary(5);
    let mut rows = Vec::new();
    for of in [TARGET, "pve-02"] {
        for stake in stakes_of(&name(of)) {
            let mut found = finding_of(
                rule::names::BOND_DEGRADED,
                Severity::Critical,
                node(of),
                "a fault",
            );
            found.stakes.insert(stake.clone(), State::Broken);

            let mut answers = Vec::new();
            for request in requests() {
                let reasons =
                    check(&fixture.scene(), std::slice::from_ref(&found), &request).reasons;
                let own = reasons.iter().find(|reason| reason.rule.is_some());
                answers.push(own.map_or(Answer::Go, |reason| reason.answer));
            }
            rows.push(format!("{of} {stake:?}: {answers:?}"));
        }
    }
    expect![[r#"
        pve-03 Cluster: [Warn, Warn, Warn, Warn, NoGo]
        pve-03 SpareVote: [Go, Go, Go, Go, Go]
        pve-03 Failover: [Go, Go, Go, Go, NoGo]
        pve-03 Vote(NodeName("pve-03")): [Warn, Warn, Warn, Warn, NoGo]
        pve-03 Services(NodeName("pve-03")): [Warn, Warn, Warn, Warn, NoGo]
        pve-03 Regrouping(NodeName("pve-03")): [Go, Go, Go, Go, NoGo]
        pve-03 Machine(NodeName("pve-03")): [Go, Go, Go, Go, Go]
        pve-03 Files(NodeName("pve-03")): [NoGo, NoGo, NoGo, NoGo, Go]
        pve-03 Boot(NodeName("pve-03")): [NoGo, NoGo, NoGo, Go, Go]
        pve-03 Rejoin(NodeName("pve-03")): [NoGo, NoGo, NoGo, Go, Go]
        pve-03 Need(NodeName("pve-03"), Corosync(1)): [Go, Go, Go, Warn, NoGo]
        pve-03 Need(NodeName("pve-03"), Qdevice): [Go, Go, Go, Go, Go]
        pve-03 Need(NodeName("pve-03"), Collector): [Go, Go, Go, Go, Go]
        pve-02 Cluster: [NoGo, NoGo, NoGo, NoGo, NoGo]
        pve-02 SpareVote: [Go, Go, Go, Go, Go]
        pve-02 Failover: [Go, Go, Go, Go, NoGo]
        pve-02 Vote(NodeName("pve-02")): [NoGo, NoGo, NoGo, NoGo, NoGo]
        pve-02 Services(NodeName("pve-02")): [NoGo, NoGo, NoGo, NoGo, NoGo]
        pve-02 Regrouping(NodeName("pve-02")): [NoGo, NoGo, NoGo, NoGo, NoGo]
        pve-02 Machine(NodeName("pve-02")): [Go, Go, Go, Go, Go]
        pve-02 Files(NodeName("pve-02")): [Go, Go, Go, Go, Go]
        pve-02 Boot(NodeName("pve-02")): [Go, Go, Go, Go, Go]
        pve-02 Rejoin(NodeName("pve-02")): [Go, Go, Go, Go, Go]
        pve-02 Need(NodeName("pve-02"), Corosync(1)): [Go, Go, Go, Go, NoGo]
        pve-02 Need(NodeName("pve-02"), Qdevice): [Go, Go, Go, Go, Go]
        pve-02 Need(NodeName("pve-02"), Collector): [Go, Go, Go, Go, Go]"#]]
    .assert_eq(&rows.join("\n"));
}

#[test]
fn each_overloaded_node_has_its_own_reason() {
    use crate::rule::tests::faults::nodes::strain;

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
    assert_eq!(warnings.len(), 7);
    expect!["WARN - risky to reboot pve-03: pve-01 could drop out of the cluster: pve-01 is overloaded; the same on pve-02..08"].assert_eq(&verdict.sentence());
}

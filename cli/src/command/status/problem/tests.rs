//! Snapshots of the problem output without colours. Times depend on the local zone and are masked.

use expect_test::{Expect, expect};

use super::*;

fn problem(number: u64, sentence: &str) -> v1::Problem {
    v1::Problem {
        number,
        rule: "bond-degraded".to_owned(),
        severity: v1::Severity::Warning.into(),
        headline: sentence.to_owned(),
        is_found: true,
        ..v1::Problem::default()
    }
}

fn effect_of(headline: &str, is_over: bool) -> v1::ProblemFinding {
    v1::ProblemFinding {
        severity: v1::Severity::Warning.into(),
        headline: headline.to_owned(),
        is_over,
        ..v1::ProblemFinding::default()
    }
}

fn cluster() -> v1::ClusterStatus {
    let seen = |node: &str, age_ms| v1::Evidence {
        node: node.to_owned(),
        text: "eno2: MII status down".to_owned(),
        age_ms,
        ..v1::Evidence::default()
    };
    let cause = v1::Problem {
        severity: v1::Severity::Critical.into(),
        recurrences: 2,
        step: "Look at the switch: its power, its management page.".to_owned(),
        evidence: vec![seen("pve-01", Some(3_000)), seen("pve-02", None)],
        history: vec![v1::ProblemUpdate {
            at_unix_ms: 0,
            sentence: "switch sw-a is gone".to_owned(),
        }],
        findings: vec![
            v1::ProblemFinding::default(),
            effect_of("bond0 of pve-01, pve-02 runs on 1 of 2 ports", false),
            effect_of("corosync link 1 is down", true),
        ],
        ..problem(
            7,
            "switch sw-a is gone: 2 nodes have no carrier on their ports to it",
        )
    };
    v1::ClusterStatus {
        problems: vec![cause],
        ..v1::ClusterStatus::default()
    }
}

#[track_caller]
#[allow(
    clippy::needless_pass_by_value,
    reason = "expect! returns an owned value"
)]
fn check(text: &str, expected: Expect) {
    let text = anstream::adapter::strip_str(text).to_string();
    assert!(
        text.lines().all(|line| line.chars().count() <= 60),
        "{text}"
    );
    let epoch = terminal::exact_time(0);
    expected.assert_eq(&text.replace(&epoch, "THEN"));
}

#[test]
fn one_problem_is_shown_in_full() {
    let status = cluster();
    check(
        &render_problem(&status.problems[0], Some(60)),
        expect![[r#"
            #7 critical: switch sw-a is gone: 2 nodes have no carrier on
              their ports to it
              Look at the switch: its power, its management page.
              since THEN, came back 2 times
              background: `quorate explain bond-degraded`

            Evidence
              pve-01, pve-02: eno2: MII status down

            Also
              THEN  warning: bond0 of pve-01, pve-02
                runs on 1 of 2 ports
              THEN  over: corosync link 1 is down

            What happened
              THEN  switch sw-a is gone
        "#]],
    );
}

#[test]
fn mute_is_shown() {
    let mut status = cluster();
    let cause = &mut status.problems[0];
    cause.mute = Some(v1::Mute {
        by: "ben".to_owned(),
        reason: "new\u{1b}cables".to_owned(),
        ..v1::Mute::default()
    });
    cause.evidence.clear();
    cause.history.clear();
    cause.findings.clear();
    check(
        &render_problem(&status.problems[0], Some(60)),
        expect![[r#"
            #7 critical: switch sw-a is gone: 2 nodes have no carrier on
              their ports to it
              Look at the switch: its power, its management page.
              since THEN, came back 2 times
              muted until THEN by ben:
                new\u{1b}cables
              background: `quorate explain bond-degraded`
        "#]],
    );
}

//! Tests the messages for problems that open, change, hide each other, close and come back.

mod clock;
mod grouping;
mod mute;
mod one_problem;
mod resolution;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use expect_test::expect;
use jiff::civil::Weekday;
use jiff::tz::{Offset, TimeZone};

use super::*;
use crate::problem::{self, Assignment, CloseReason, ProblemDetails, Problems, Role};
use facts::name::{IfaceName, NodeName};
use health::element::Element;
use health::words::News;
use health::world::votes::{self, PartitionVotes};
use judge::finding::Finding;
use judge::maintenance::record::rollout::{Announcement, Rollout};

static ALL_VOTES: LazyLock<Vec<PartitionVotes>> = LazyLock::new(|| {
    let fixture = judge::testing::ClusterFixture::healthy();
    votes::partitions(&fixture.cluster, fixture.now)
});

const BEGIN: i64 = 1_800_000_000_000;
const MIN: i64 = 60_000;

fn node(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

fn bond(of: &str) -> Element {
    Element::Iface(node(of), IfaceName::new("bond0").unwrap())
}

fn route(to: &[&str]) -> Route {
    Route {
        to: to.iter().map(|name| (*name).to_owned()).collect(),
        severity: Severity::Warning,
        rules: vec![],
        nodes: vec![],
        clusters: vec![],
        times: None,
        repeat_ms: None,
        sends_resolved: true,
    }
}

fn patterns(texts: &[&str]) -> Vec<health::element::pattern::Pattern> {
    let patterns = texts
        .iter()
        .map(|text| health::element::pattern::Pattern::new(text).unwrap());
    patterns.collect()
}

/// A cluster with hand-made problems, and the resulting alerts.
struct AlertHarness {
    problems: Problems,
    alerts: Alerts,
    policy: Policy,
    now: i64,
    /// The sent messages as (receiver, kind, finding).
    received: Vec<(String, MessageKind, Number)>,
    delivers: bool,
    newly_pending: Vec<PendingMessage>,
    rollout: Option<Rollout>,
}

impl AlertHarness {
    fn new(routes: Vec<Route>) -> Self {
        let receivers = routes.iter().flat_map(|route| route.to.clone()).collect();
        Self {
            problems: Problems::default(),
            alerts: Alerts::default(),
            policy: Policy {
                receivers,
                routes,
                page: String::new(),
                weekly: None,
            },
            now: BEGIN,
            received: vec![],
            delivers: true,
            newly_pending: vec![],
            rollout: None,
        }
    }

    fn one() -> Self {
        Self::new(vec![route(&["chat"])])
    }

    fn step(&mut self, number: Number, step: problem::ProblemStep) {
        // Backdate a new problem so that it is already due.
        let is_begin = matches!(
            step,
            problem::ProblemStep::Opened { .. } | problem::ProblemStep::CameBack { .. }
        );
        self.step_at(self.now - if is_begin { MIN } else { 0 }, number, step);
    }

    /// Applies a step. A new finding opens the problem whose number is its id.
    fn step_at(&mut self, at_unix_ms: i64, record: RecordId, step: problem::ProblemStep) {
        let known = self.problems.get(record).filter(|known| known.is_open());
        self.problems.apply(&problem::ProblemTransition {
            record,
            assignment: known.map_or(Assignment::first(record), |known| known.assignment),
            at_unix_ms,
            step,
        });
    }

    fn moves(&mut self, record: RecordId, assignment: Assignment) {
        self.problems.apply(&problem::ProblemTransition {
            record,
            assignment,
            at_unix_ms: self.now,
            step: problem::ProblemStep::Moved,
        });
    }

    /// Builds one finding for each open problem.
    fn findings(&self) -> Vec<Finding> {
        let of = |open: &problem::FindingRecord| {
            let details = &open.details;
            let found = Finding::new(details.severity, open.subject.clone(), details.news.clone());
            let found = Finding {
                rule: open.rule,
                ..found
            };
            if found.is_plan() {
                found.showing_at([]).causing([open.subject.clone()])
            } else {
                found
            }
        };
        self.problems.open().map(of).collect()
    }

    fn opens(&mut self, number: Number, rule: &str, subject: Element, severity: Severity) {
        let mut details = new_details(severity, &format!("{rule} of {subject}"));
        details.nodes = subject.nodes().into_iter().cloned().collect();
        let rule = judge::rule::named(rule).unwrap();
        self.step(
            number,
            problem::ProblemStep::Opened {
                rule,
                subject,
                details,
            },
        );
    }

    fn degrades(&mut self, number: Number, of: &str) {
        self.opens(number, "bond-degraded", bond(of), Severity::Warning);
    }

    fn closes(&mut self, number: Number) {
        let why = CloseReason::NotFoundAnyMore;
        let since = self.problems.get(number).map(|open| open.since_unix_ms());
        let impact = problem::Impact {
            lasted_ms: self.now - since.unwrap_or(self.now),
            ..problem::Impact::default()
        };
        let effects = Vec::from_iter(self.problems.under(number).map(|effect| effect.id));
        self.step(number, problem::ProblemStep::Closed { why, impact });
        for effect in effects {
            self.moves(effect, Assignment::first(effect));
        }
    }

    fn comes_back(&mut self, number: Number) {
        let details = new_details(Severity::Warning, "it is there again");
        self.step(number, problem::ProblemStep::CameBack { details });
    }

    fn under(&mut self, number: Number, cause: Number) {
        let assignment = Assignment {
            problem: cause,
            role: Role::Attached,
            under: Some(cause),
        };
        self.moves(number, assignment);
    }

    fn request(&mut self, request: &MuteRequest) -> Result<(), MuteRefusal> {
        let step = request.step(&self.alerts, &self.problems, &self.findings(), self.now)?;
        self.apply(step);
        Ok(())
    }

    fn mute(&mut self, problem: Number, for_ms: i64) -> Result<(), MuteRefusal> {
        self.mute_with(&self.findings(), problem, for_ms)
    }

    fn mute_with(
        &mut self,
        findings: &[Finding],
        problem: Number,
        for_ms: i64,
    ) -> Result<(), MuteRefusal> {
        let request = MuteRequest::Begin(NewMute {
            problem,
            until_unix_ms: self.now + for_ms,
            ..NewMute::default()
        });
        self.apply(request.step(&self.alerts, &self.problems, findings, self.now)?);
        Ok(())
    }

    fn apply(&mut self, step: AlertStep) {
        self.alerts.apply(&AlertTransition {
            at_unix_ms: self.now,
            step,
        });
    }

    /// Advances the clock and sends the messages that are due.
    fn after(&mut self, ms: i64) -> &mut Self {
        self.now += ms;
        self.look();
        self
    }

    fn look(&mut self) {
        self.decide_with(&self.findings());
    }

    fn decide_with(&mut self, findings: &[Finding]) {
        for round in 0.. {
            assert!(round < 4, "there is always more to say");
            let input = AlertInput {
                rollout: self.rollout.as_ref(),
                problems: &self.problems,
                findings,
                cluster_name: "pve",
                cluster_id: "0b9d3a52-6a36",
                votes: &ALL_VOTES,
                unix_ms: self.now,
            };
            let steps = decide(&self.alerts, &self.policy, &input);
            if steps.is_empty() {
                return;
            }
            for step in &steps {
                self.alerts.apply(step);
                if let AlertStep::Pending(pending) = &step.step {
                    self.receive(pending);
                }
            }
        }
    }

    fn receive(&mut self, pending: &PendingMessage) {
        self.newly_pending.push(pending.clone());
        for receiver in &pending.to {
            let message = &pending.message;
            self.received
                .push((receiver.clone(), message.kind, message.record));
            if self.delivers {
                self.apply(AlertStep::Delivered {
                    id: pending.id,
                    receiver: receiver.clone(),
                    receipt: Some(pending.id.to_string()),
                });
            }
        }
    }

    /// Asserts the messages sent since the last check.
    #[track_caller]
    fn check(&mut self, expect: &[(MessageKind, Number)]) {
        let received = std::mem::take(&mut self.received);
        let received: Vec<(MessageKind, Number)> = received
            .into_iter()
            .map(|(_, kind, number)| (kind, number))
            .collect();
        assert_eq!(received, expect);
    }
}

fn new_details(severity: Severity, sentence: &str) -> ProblemDetails {
    ProblemDetails {
        rests_on: BTreeSet::from([(node("pve-09"), facts::report::Family::Bonds)]),
        ..ProblemDetails::new(severity, sentence)
    }
}

#[test]
fn opened_and_resolved_messages_are_each_sent_once() {
    let mut harness = AlertHarness::one();
    harness.degrades(1, "pve-01");
    harness
        .after(0)
        .after(5 * MIN)
        .check(&[(MessageKind::Opened, 1)]);
    harness.closes(1);
    harness.after(0).after(MIN).check(&[(MessageKind::Over, 1)]);
}

#[test]
fn return_of_quorum_is_sent_while_a_node_stays_down() {
    let mut harness = AlertHarness::one();
    let down = Element::Node(node("pve-03"));
    harness.opens(1, "corosync-node-left", down, Severity::Critical);
    harness.after(0).check(&[(MessageKind::Opened, 1)]);
    harness.opens(
        2,
        "corosync-quorum-lost",
        Element::Cluster,
        Severity::Critical,
    );
    harness.under(1, 2);
    harness.after(MIN).check(&[(MessageKind::Worse, 2)]);
    harness.closes(2);
    let sent = [(MessageKind::Over, 2), (MessageKind::Again, 1)];
    harness.after(MIN).check(&sent);
}

#[test]
fn deliveries_outlive_the_problem() {
    let mut harness = AlertHarness::new(vec![route(&["chat", "phone"])]);
    harness.degrades(1, "pve-01");
    harness.after(0);
    harness.closes(1);
    harness.after(MIN).after(600 * MIN);
    let deliveries = harness.alerts.deliveries(1).iter();
    let deliveries =
        deliveries.map(|one| (one.receiver.as_str(), one.kind, one.at_unix_ms - BEGIN));
    let deliveries: Vec<(&str, MessageKind, i64)> = deliveries.collect();
    let expect = [
        ("chat", MessageKind::Opened, 0),
        ("phone", MessageKind::Opened, 0),
        ("chat", MessageKind::Over, MIN),
        ("phone", MessageKind::Over, MIN),
    ];
    assert_eq!(deliveries, expect);
}

#[test]
fn resolved_message_is_delayed_for_a_reopened_problem() {
    let mut harness = AlertHarness::one();
    harness.degrades(1, "pve-01");
    harness.after(0);
    harness.closes(1);
    harness
        .after(MIN)
        .check(&[(MessageKind::Opened, 1), (MessageKind::Over, 1)]);
    harness.comes_back(1);
    harness.after(MIN).check(&[(MessageKind::Again, 1)]);
    for _ in 0..3 {
        harness.closes(1);
        harness.after(2 * MIN);
        harness.comes_back(1);
        harness.after(MIN);
    }
    harness.check(&[]);
    harness.closes(1);
    harness.after(4 * MIN).check(&[]);
    harness.after(2 * MIN).check(&[(MessageKind::Over, 1)]);
}

#[test]
fn cause_found_later_takes_over_the_message_thread() {
    let mut harness = AlertHarness::one();
    harness.degrades(1, "pve-01");
    harness.degrades(2, "pve-02");
    harness
        .after(0)
        .check(&[(MessageKind::Opened, 1), (MessageKind::Opened, 2)]);
    let switch = Element::Switch("sw-a".to_owned());
    harness.opens(3, "switch-down", switch, Severity::Warning);
    harness.under(1, 3);
    harness.under(2, 3);
    harness
        .after(1_000)
        .check(&[(MessageKind::Worse, 3), (MessageKind::Joined, 2)]);
    let thread = harness.alerts.thread("chat", 1).unwrap();
    assert_eq!(thread.members, BTreeSet::from([1, 3]));
    harness.degrades(4, "pve-04");
    harness.under(4, 3);
    harness.after(10_000).check(&[]);
    // One more effect changes nothing in the message.
    harness.after(MIN).check(&[]);
    for number in [1, 2, 4, 3] {
        harness.closes(number);
    }
    harness.after(1_000).check(&[(MessageKind::Over, 3)]);
}

#[test]
fn cause_worse_than_its_sent_effect_notifies_again() {
    let mut harness = AlertHarness::one();
    harness.degrades(1, "pve-01");
    harness.after(0);
    let switch = Element::Switch("sw-a".to_owned());
    harness.opens(2, "switch-down", switch, Severity::Critical);
    harness.under(1, 2);
    harness
        .after(0)
        .check(&[(MessageKind::Opened, 1), (MessageKind::Worse, 2)]);
}

#[test]
fn fault_that_outlasts_maintenance_is_sent_again() {
    let mut harness = AlertHarness::one();
    harness.degrades(1, "pve-01");
    harness.after(0);
    let plan = Element::Node(node("pve-01"));
    harness.opens(2, "node-in-maintenance", plan, Severity::Info);
    harness.under(1, 2);
    harness
        .after(MIN)
        .check(&[(MessageKind::Opened, 1), (MessageKind::Joined, 1)]);
    harness.closes(2);
    harness.after(0).check(&[(MessageKind::Again, 1)]);
}

#[test]
fn routes_filter_by_severity_rule_node_and_cluster() {
    let of = |rules: &[&str], nodes: &[&str], clusters: &[&str]| Route {
        rules: patterns(rules),
        nodes: patterns(nodes),
        clusters: patterns(clusters),
        ..route(&[])
    };
    let mut problems = AlertHarness::one();
    problems.degrades(1, "pve-03");
    let problem = problems.problems.get(1).unwrap();
    let fits = |route: &Route| route.matches(problem, ["pve", "0b9d"], BEGIN);
    assert!(fits(&of(&["bond-*"], &["pve-0[1-4]"], &["pve"])));
    assert!(fits(&of(&[], &[], &["0b9d"])));
    assert!(!fits(&of(&["link-*"], &[], &[])));
    assert!(!fits(&of(&[], &["pve-0[5-8]"], &[])));
    assert!(!fits(&of(&[], &[], &["lab"])));
    let critical = Route {
        severity: Severity::Critical,
        ..of(&[], &[], &[])
    };
    assert!(!fits(&critical));
}

#[test]
fn overnight_time_range_uses_its_time_zone_and_start_day() {
    let night = Times {
        days: vec![Weekday::Friday],
        from_min: 22 * 60,
        to_min: 6 * 60,
        zone: TimeZone::fixed(Offset::constant(1)),
    };
    let at = |text: &str| {
        let at: jiff::Timestamp = text.parse().unwrap();
        night.contains(at.as_millisecond())
    };
    // 2026-11-20 is a Friday.
    assert!(!at("2026-11-20T20:59:00Z"));
    assert!(at("2026-11-20T21:00:00Z"));
    assert!(at("2026-11-21T04:59:00Z"));
    assert!(!at("2026-11-21T05:00:00Z"));
    assert!(!at("2026-11-21T21:30:00Z"));
}

#[test]
fn problem_about_late_events_closes_without_notification() {
    let mut harness = AlertHarness::one();
    let rule = "late-history";
    harness.opens(1, rule, Element::Cluster, Severity::Critical);
    harness.after(0).check(&[(MessageKind::Opened, 1)]);
    harness.closes(1);
    harness.after(MIN).check(&[(MessageKind::Closed, 1)]);
}

#[test]
fn adding_a_receiver_sends_open_problems_only_to_it() {
    let mut harness = AlertHarness::one();
    harness.degrades(1, "pve-01");
    harness.after(0);
    harness.policy.receivers.insert("mail".to_owned());
    harness.policy.routes.push(route(&["mail"]));
    harness.after(MIN);
    let expect = [
        ("chat".to_owned(), MessageKind::Opened, 1),
        ("mail".to_owned(), MessageKind::Opened, 1),
    ];
    assert_eq!(harness.received, expect);
}

#[test]
fn superseded_updates_are_skipped_in_pending_messages() {
    let mut harness = AlertHarness::one();
    harness.delivers = false;
    harness.degrades(1, "pve-01");
    harness.after(0);
    for sentence in ["one", "two"] {
        let details = new_details(Severity::Warning, sentence);
        harness.step(1, problem::ProblemStep::Changed { details });
        harness.after(MIN);
    }
    harness.closes(1);
    harness.after(MIN);
    let pending: Vec<MessageKind> = harness
        .alerts
        .pending_for("chat")
        .map(|pending| pending.message.kind)
        .collect();
    assert_eq!(pending, [MessageKind::Opened, MessageKind::Over]);
    assert_eq!(harness.alerts.superseded("chat").count(), 2);
}

#[test]
fn full_queue_holds_back_only_warnings() {
    let mut harness = AlertHarness::one();
    harness.delivers = false;
    harness.degrades(1, "pve-01");
    harness.after(0);
    let warning = PendingMessage::clone(harness.alerts.pending().next().unwrap());
    for id in (2..).take(MAX_PENDING - 1) {
        let warning = warning.clone();
        harness.apply(AlertStep::Pending(Box::new(PendingMessage {
            id,
            ..warning
        })));
    }
    harness.degrades(2, "pve-02");
    let rule = "corosync-quorum-lost";
    harness.opens(3, rule, Element::Cluster, Severity::Critical);
    harness.after(0);
    let added = harness.alerts.pending().skip(MAX_PENDING);
    assert_eq!(Vec::from_iter(added.map(|pending| pending.head)), [3]);
}

#[test]
fn delayed_message_drops_an_old_countdown() {
    let mut harness = AlertHarness::one();
    harness.delivers = false;
    let rule = "corosync-quorum-lost";
    harness.opens(1, rule, Element::Cluster, Severity::Critical);
    let mut findings = harness.findings();
    findings[0].news = News {
        harm: "pve-02 will reset itself at 08:01".to_owned(),
        loss: health::words::Loss::Reset,
        .."no quorum".into()
    };
    harness.decide_with(&findings);
    let decided = &harness.alerts.pending().next().unwrap().message;
    findings[0].news.harm = "pve-02 has no quorum".to_owned();
    let after = |ms, findings: &[Finding]| {
        let mut message = decided.clone();
        message.refresh(&AlertInput {
            problems: &harness.problems,
            findings,
            cluster_name: "pve",
            cluster_id: "",
            votes: &[],
            rollout: None,
            unix_ms: harness.now + ms,
        });
        message.summary()
    };
    let mut over = decided.clone();
    over.mark_as_over();
    let summaries = [
        after(20_000, &[]),
        after(5 * MIN, &findings),
        after(5 * MIN, &[]),
        over.summary(),
    ];
    expect![[r#"
        CRITICAL pve: pve-02 will reset itself at 08:01: no quorum
        CRITICAL pve: pve-02 has no quorum: no quorum
        CRITICAL pve: 5 min ago: no quorum
        CRITICAL pve: already over: no quorum"#]]
    .assert_eq(&summaries.join("\n"));
}

/// A deterministic pseudo-random generator.
struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % limit
    }
}

/// Asserts that each message thread starts with `Opened`, and that an ended thread continues only
/// by reopening.
fn check_order(harness: &AlertHarness, seed: u64, received: &mut BTreeMap<(String, Number), bool>) {
    for pending in &harness.newly_pending {
        for receiver in &pending.to {
            let is_open = received.get(&(receiver.clone(), pending.head)).copied();
            let kind = pending.message.kind;
            let fits = match kind {
                // A problem that ended long ago is sent as new.
                MessageKind::Opened => is_open != Some(true),
                MessageKind::Again => is_open == Some(false),
                _ => is_open == Some(true),
            };
            assert!(
                fits,
                "seed {seed}: {kind:?} of #{} to {receiver}",
                pending.head
            );
            received.insert((receiver.clone(), pending.head), !kind.is_end());
        }
    }
}

#[test]
fn messages_stay_in_order_under_random_problem_changes() {
    let seeds: u64 = std::env::var_os("QUORATE_LONG").map_or(40, |_| 400);
    for seed in 1..=seeds {
        let mut dice = Dice(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1);
        let reminding = Route {
            repeat_ms: Some(20 * MIN),
            ..route(&["mail", "pager"])
        };
        let mut harness = AlertHarness::new(vec![route(&["chat", "pager"]), reminding]);
        let mut received = BTreeMap::new();
        let mut numbers = 0;
        for _ in 0..80 {
            harness.draws(&mut dice, &mut numbers);
            let pause = i64::try_from(dice.below(4)).unwrap();
            harness.after(pause * 40_000);
            check_order(&harness, seed, &mut received);
            harness.newly_pending.clear();
        }
        for number in 1..=numbers {
            harness.closes(number);
        }
        harness.after(30 * MIN);
        check_order(&harness, seed, &mut received);
        let open: Vec<_> = received.iter().filter(|(_, is_open)| **is_open).collect();
        assert!(open.is_empty(), "seed {seed}: never ended: {open:?}");
    }
}

impl AlertHarness {
    /// Applies a random change to a random problem.
    fn draws(&mut self, dice: &mut Dice, numbers: &mut Number) {
        let some = 1 + dice.below((*numbers).max(1));
        let is_open = |number| {
            let known = self.problems.get(number);
            known.map(problem::FindingRecord::is_open)
        };
        match (dice.below(7), is_open(some)) {
            (0 | 1, _) if *numbers < 12 => {
                *numbers += 1;
                let of = format!("pve-{:02}", dice.below(4));
                let severity = [Severity::Info, Severity::Warning, Severity::Critical]
                    [usize::try_from(dice.below(3)).unwrap()];
                self.opens(*numbers, "bond-degraded", bond(&of), severity);
            }
            (2, Some(true)) => self.closes(some),
            (2 | 3, Some(false)) => {
                let closed = self.problems.get(some).unwrap().closed_unix_ms.unwrap();
                if self.now < closed + crate::problem::RETURN_MS {
                    self.comes_back(some);
                }
            }
            (4, Some(true)) => {
                let severity = [Severity::Warning, Severity::Critical]
                    [usize::try_from(dice.below(2)).unwrap()];
                let details = new_details(severity, &format!("sentence {}", dice.below(3)));
                self.step(some, problem::ProblemStep::Changed { details });
            }
            (5, Some(true)) => {
                let cause = 1 + dice.below(*numbers);
                let is_root = self.problems.get(cause).is_some_and(|cause| {
                    cause.is_open() && cause.assignment.under.is_none() && cause.id != some
                });
                if is_root && self.problems.under(some).count() == 0 {
                    self.under(some, cause);
                }
            }
            (6, Some(true)) => self.moves(some, Assignment::first(some)),
            _ => {}
        }
    }
}

#[test]
fn weekly_message_is_sent_even_without_alerts() {
    const DAY: i64 = 86_400_000;
    let mut harness = AlertHarness::one();
    harness.policy.weekly = Some(TimeZone::UTC);
    // The test begins on a Friday at 08:00.
    harness.after(0).after(3 * DAY - 1).check(&[]);
    harness
        .after(1)
        .after(MIN)
        .check(&[(MessageKind::Weekly, 0)]);
    let sentence = |harness: &AlertHarness| harness.newly_pending.last().unwrap().message.summary();
    expect!["WEEKLY pve: all was well for 3 days"].assert_eq(&sentence(&harness));
    harness.degrades(1, "pve-01");
    harness.after(0);
    harness.closes(1);
    harness
        .after(DAY)
        .check(&[(MessageKind::Opened, 1), (MessageKind::Over, 1)]);
    let opened = problem::ProblemStep::Opened {
        rule: judge::rule::names::BOND_DEGRADED,
        subject: bond("pve-02"),
        details: new_details(Severity::Warning, "bond0 of pve-02 has 1 of 2 ports"),
    };
    harness.step_at(harness.now, 2, opened);
    harness.after(1_000);
    harness.closes(2);
    harness.opens(
        3,
        "corosync-single-link",
        Element::Cluster,
        Severity::Warning,
    );
    harness.opens(4, "node-kernel-errors", Element::Cluster, Severity::Info);
    harness.after(6 * DAY).check(&[(MessageKind::Weekly, 0)]);
    let week = &harness.newly_pending.last().unwrap().message;
    expect![[r#"
        WEEKLY pve: 7 days: 1 alert, 1 short problem that ended by itself
        advice: corosync-single-link of the cluster
        ended by itself: bond0 of pve-02 has 1 of 2 ports
        since 2027-01-18 08:00 UTC"#]]
    .assert_eq(&week.text());
    // The next weekly summary does not repeat what this one reported.
    harness.after(7 * DAY).check(&[(MessageKind::Weekly, 0)]);
    expect!["WEEKLY pve: all was well for 7 days"].assert_eq(&sentence(&harness));
}

#[test]
fn pending_alert_of_an_open_critical_problem_survives_a_clock_jump() {
    let mut harness = AlertHarness::one();
    harness.delivers = false;
    harness.degrades(1, "pve-01");
    harness.after(MIN);
    harness.opens(2, "bond-degraded", bond("pve-02"), Severity::Critical);
    harness.after(MIN);
    let later = harness.now + 2 * GIVEN_UP_AFTER_MS;
    let given_up = unsent::give_up_overdue(&harness.alerts, &harness.problems, later);
    assert_eq!((harness.alerts.pending().count(), given_up.count()), (2, 1));
}

#[test]
fn rollout_is_one_thread_with_one_message_for_each_change() {
    let mut harness = AlertHarness::one();
    for headline in ["0 of 8 done", "1 of 8 done"] {
        harness.rollout = Some(Rollout {
            number: 1,
            owner: "anna".to_owned(),
            reason: "updates".to_owned(),
            began_unix_ms: BEGIN,
            first_maintenance: 1,
            nodes: Vec::new(),
            cancelled: None,
            news: Some(Announcement {
                progress: headline.into(),
                obstacle: None,
                at_unix_ms: harness.now,
            }),
        });
        harness
            .after(0)
            .after(MIN)
            .after(600 * MIN)
            .check(&[(MessageKind::Progress, 0)]);
    }
    let [first, second] = harness.newly_pending.as_slice() else {
        panic!("two messages are sent");
    };
    assert_eq!(first.thread(), second.thread());
    expect!["ROLLOUT pve: 1 of 8 done"].assert_eq(&second.message.summary());
}

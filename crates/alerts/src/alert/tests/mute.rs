//! Tests that a mute follows its problem, and never hides worse news.

use facts::proxmox::guests::GuestKind;
use health::state::{Guest, Harm, HurtGuest};
use judge::finding::Prediction;

use super::*;

pub(super) fn hurt(id: u32, harm: Harm) -> HurtGuest {
    let guest = Guest {
        id,
        kind: GuestKind::Machine,
        name: None,
        node: node("pve-01"),
    };
    HurtGuest { harm, guest }
}

fn predict_reset(details: &mut ProblemDetails) {
    details.prediction = Some(Box::new(Prediction {
        boot_ids: BTreeMap::new(),
        due_unix_ms: None,
        without: details.news.clone(),
    }));
}

impl AlertHarness {
    /// Problem 1 hurts one guest, and is muted for an hour before its first message.
    fn muted() -> Self {
        let mut harness = Self::one();
        harness.degrades(1, "pve-01");
        harness.change(|details| details.news.hurt = vec![hurt(100, Harm::NoNetwork)]);
        harness.mute(1, 60 * MIN).unwrap();
        harness.after(MIN).check(&[]);
        harness
    }

    fn accept(&mut self, problem: Number) -> Result<(), MuteRefusal> {
        self.request(&MuteRequest::Begin(NewMute {
            problem,
            until_unix_ms: self.now + 60 * MIN,
            accepts: true,
            ..NewMute::default()
        }))
    }

    /// Returns the subjects of the findings that verdicts accept.
    fn accepted(&self) -> Vec<Element> {
        let mut findings = self.findings();
        self.alerts
            .annotate(&mut findings, &self.problems, self.now);
        findings.retain(|found| found.accepted_at(self.now).is_some());
        findings.into_iter().map(|found| found.subject).collect()
    }

    fn change(&mut self, edit: fn(&mut ProblemDetails)) {
        let mut details = self.problems.get(1).unwrap().details.clone();
        edit(&mut details);
        self.step(1, problem::ProblemStep::Changed { details });
    }

    fn is_muted(&self, number: Number) -> bool {
        let problem = self.problems.problem(number).unwrap();
        self.alerts
            .mute_of(&problem, &self.findings(), self.now)
            .is_some()
    }
}

#[test]
fn alert_goes_out_after_expiry() {
    let mut harness = AlertHarness::muted();
    harness.degrades(2, "pve-02");
    harness.after(58 * MIN).check(&[(MessageKind::Opened, 2)]);
    harness.after(MIN).check(&[(MessageKind::Opened, 1)]);
}

#[test]
fn stops_reminders_but_not_the_resolution() {
    let mut harness = AlertHarness::new(vec![Route {
        repeat_ms: Some(MIN),
        ..route(&["chat"])
    }]);
    harness.degrades(1, "pve-01");
    harness.after(0).check(&[(MessageKind::Opened, 1)]);
    harness.mute(1, 60 * MIN).unwrap();
    harness.after(9 * MIN).check(&[]);

    harness.closes(1);
    harness.after(MIN).check(&[(MessageKind::Over, 1)]);
    assert!(!harness.is_muted(1));
    harness.comes_back(1);
    harness.after(MIN).check(&[]);
    harness.change(|details| details.severity = Severity::Critical);
    harness.after(MIN).check(&[(MessageKind::Again, 1)]);
}

#[test]
fn worse_news_unmutes() {
    let edits: [fn(&mut ProblemDetails); 6] = [
        |details| details.severity = Severity::Critical,
        |details| details.nodes.extend([node("pve-02")]),
        |details| details.news.hurt.push(hurt(101, Harm::OneNetwork)),
        |details| details.news.hurt = vec![hurt(99, Harm::NoNetwork)],
        |details| details.news.hurt = vec![hurt(100, Harm::Stopped)],
        predict_reset,
    ];
    for edit in edits {
        let mut harness = AlertHarness::muted();
        harness.change(edit);
        assert!(!harness.is_muted(1));
        harness.after(0).check(&[(MessageKind::Opened, 1)]);
    }
}

#[test]
fn better_news_stays_muted() {
    let mut harness = AlertHarness::muted();
    harness.change(|details| details.news.hurt = vec![hurt(100, Harm::OneNetwork)]);
    assert!(harness.is_muted(1));
}

#[test]
fn worse_effect_is_sent_and_resolved() {
    let mut harness = AlertHarness::one();
    harness.degrades(1, "pve-01");
    harness.after(0).check(&[(MessageKind::Opened, 1)]);
    harness.mute(1, 60 * MIN).unwrap();

    harness.opens(
        2,
        "corosync-quorum-lost",
        Element::Cluster,
        Severity::Critical,
    );
    harness.under(2, 1);
    harness.after(0).check(&[(MessageKind::Worse, 2)]);
    harness.closes(2);
    harness.after(MIN).check(&[(MessageKind::Over, 2)]);
    assert!(harness.is_muted(1));
    harness.after(60 * MIN).check(&[(MessageKind::Again, 1)]);
}

#[test]
fn follows_a_recurrence_with_a_new_number() {
    let mut harness = AlertHarness::muted();
    harness.closes(1);
    harness.after(30 * MIN).degrades(2, "pve-01");
    harness.after(MIN).check(&[]);

    harness.request(&MuteRequest::End { problem: 2 }).unwrap();
    harness.after(0).check(&[(MessageKind::Opened, 2)]);
}

#[test]
fn follows_a_merge_unless_that_is_worse() {
    for (of, severity, is_muted) in [
        ("pve-01", Severity::Warning, true),
        ("pve-01", Severity::Critical, false),
        ("pve-02", Severity::Warning, false),
    ] {
        let mut harness = AlertHarness::muted();
        harness.opens(2, "port-down", bond(of), severity);
        harness.under(1, 2);
        assert_eq!(harness.is_muted(2), is_muted, "{of} {severity}");

        harness.closes(2);
        assert!(harness.is_muted(1));
    }
}

#[test]
fn new_mute_replaces_the_old_one() {
    let mut harness = AlertHarness::muted();
    harness.mute(1, MIN).unwrap();
    harness.after(MIN).check(&[(MessageKind::Opened, 1)]);
}

#[test]
fn mute_of_a_part_outlasts_that_of_the_merged_problem() {
    let mut harness = AlertHarness::muted();
    harness.opens(2, "port-down", bond("pve-01"), Severity::Critical);
    harness.under(1, 2);
    assert_eq!(
        harness.mute(1, MIN),
        Err(MuteRefusal::Merged { old: 1, current: 2 })
    );

    harness.mute(2, MIN).unwrap();
    harness.request(&MuteRequest::End { problem: 2 }).unwrap();
    let left = harness.alerts.mutes(harness.now).map(|mute| mute.problem);
    assert_eq!(Vec::from_iter(left), [1]);
}

#[test]
fn invalid_requests_are_refused() {
    let mut harness = AlertHarness::muted();
    for for_ms in [0, -1, 367 * 24 * 60 * MIN] {
        assert!(matches!(
            harness.mute(1, for_ms),
            Err(MuteRefusal::BadEnd(_))
        ));
    }
    assert_eq!(harness.mute(7, MIN), Err(MuteRefusal::NoProblem(7)));
    assert_eq!(
        harness.request(&MuteRequest::End { problem: 7 }),
        Err(MuteRefusal::NotMuted(7))
    );

    harness.change(predict_reset);
    assert_eq!(harness.mute(1, MIN), Err(MuteRefusal::ResetPending(1)));
}

#[test]
fn acceptance_ends_with_time_growth_or_repair() {
    let endings: [fn(&mut AlertHarness); 6] = [
        |harness| harness.now += 60 * MIN,
        |harness| harness.request(&MuteRequest::End { problem: 1 }).unwrap(),
        |harness| harness.change(|details| details.severity = Severity::Critical),
        |harness| harness.change(|details| details.nodes.extend([node("pve-02")])),
        |harness| {
            harness.closes(1);
            harness.after(2 * MIN).comes_back(1);
        },
        |harness| {
            harness.closes(1);
            harness.after(30 * MIN).degrades(2, "pve-01");
        },
    ];
    for (index, end) in endings.into_iter().enumerate() {
        let mut harness = AlertHarness::muted();
        assert_eq!(harness.accepted(), []);

        harness.accept(1).unwrap();
        harness.change(|details| details.news.cause = "other words".to_owned());
        assert_eq!(harness.accepted(), [bond("pve-01")]);

        end(&mut harness);
        assert_eq!(harness.accepted(), [], "{index}");
    }
}

#[test]
fn accepting_a_cause_covers_only_its_present_effects() {
    let mut harness = AlertHarness::one();
    harness.opens(
        1,
        "switch-down",
        Element::Switch("sw-a".to_owned()),
        Severity::Warning,
    );
    harness.degrades(2, "pve-01");
    harness.under(2, 1);
    harness.accept(1).unwrap();

    harness.degrades(3, "pve-02");
    harness.under(3, 1);
    assert!(harness.accepted().contains(&bond("pve-01")));
    assert!(!harness.accepted().contains(&bond("pve-02")));
}

#[test]
fn lost_quorum_cannot_be_accepted() {
    let mut harness = AlertHarness::one();
    harness.opens(
        1,
        "corosync-quorum-lost",
        Element::Cluster,
        Severity::Critical,
    );
    assert_eq!(harness.accept(1), Err(MuteRefusal::NotAcceptable(1)));
}

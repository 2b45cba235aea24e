use expect_test::expect;
use health::pattern::Pattern;

use super::*;
use crate::notify::testing::policy;

const STEP_S: u64 = 5;

/// The faults of a collector with the receivers `chat` and `mail`, in virtual time.
struct Harness {
    own: OwnFaults,
    policy: Policy,
    audience: Audience,
    knows_members: bool,
    seconds: u64,
    /// The offset of the wall clock.
    offset_ms: i64,
    sent: Vec<String>,
}

impl Harness {
    fn new() -> Self {
        Self {
            own: OwnFaults::default(),
            policy: policy(&["chat", "mail"]),
            audience: Audience::Routed,
            knows_members: true,
            seconds: 0,
            offset_ms: 1_800_000_000_000,
            sent: Vec::new(),
        }
    }

    fn unix_ms(&self) -> i64 {
        self.offset_ms + self.seconds.cast_signed() * 1_000
    }

    /// Lets time pass with these faults, and delivers all messages.
    fn run(&mut self, seconds: u64, faults: &[OwnFault]) {
        let seen = Observation {
            severity: Severity::Warning,
            detail: "why\nnot".to_owned(),
            audience: self.audience,
        };
        let faults = faults.iter().map(|it| (it.clone(), seen.clone())).collect();
        for _ in 0..seconds / STEP_S {
            let unix_ms = self.unix_ms();
            self.own.update(&OwnInput {
                faults: &faults,
                knows_members: self.knows_members,
                policy: &self.policy,
                sender: ["Quorate", "id"],
                elapsed_ms: STEP_S * 1_000,
                unix_ms,
            });
            for pending in self.own.alerts().owed() {
                let receiver = pending.to.first().unwrap().clone();
                let summary = pending.message.summary();
                self.sent
                    .push(format!("{} s {receiver}: {summary}", self.seconds));
                let step = AlertStep::Delivered {
                    id: pending.id,
                    receiver,
                    receipt: None,
                };
                self.own.record(step, unix_ms);
            }
            self.seconds += STEP_S;
        }
    }

    fn restart(&mut self) {
        self.own = OwnFaults::from_json(&self.own.to_json(), self.unix_ms());
    }
}

#[test]
fn blips_stay_quiet_and_flapping_is_one_fault() {
    let mut harness = Harness::new();
    for _ in 0..3 {
        harness.run(25, &[OwnFault::Store]);
        harness.run(60, &[]);
    }
    assert_eq!(harness.sent, [""; 0]);
    harness.policy = policy(&["chat"]);
    for _ in 0..5 {
        harness.run(20, &[OwnFault::Store]);
        harness.offset_ms -= 3_600_000;
        harness.run(20, &[]);
    }
    harness.run(60, &[]);
    expect![[r#"
        305 s chat: WARNING Quorate: the collector cannot use its store: why not
        460 s chat: RESOLVED Quorate: the store works again after 1 min"#]]
    .assert_eq(&harness.sent.join("\n"));
    assert_eq!(harness.own.to_json(), OwnFaults::default().to_json());
}

#[test]
fn restart_neither_repeats_nor_forgets_a_fault() {
    let mut harness = Harness::new();
    harness.policy = policy(&["chat"]);
    let member = [OwnFault::MemberDown("b".to_owned())];
    harness.run(180, &member);
    harness.restart();
    harness.run(60, &member);
    harness.restart();
    // Without the store, a member that is not listed as down is not known to be up.
    harness.knows_members = false;
    harness.run(120, &[]);
    harness.knows_members = true;
    harness.run(60, &[]);
    expect![[r#"
        120 s chat: WARNING Quorate: member b is down or cannot reach the store: why not
        385 s chat: RESOLVED Quorate: member b is no longer missing after 4 min"#]]
    .assert_eq(&harness.sent.join("\n"));
}

#[test]
fn failing_receiver_gets_its_own_fault_only_as_a_probe() {
    let mut harness = Harness::new();
    let fails = [OwnFault::ReceiverFails("mail".to_owned())];
    harness.run(100, &fails);
    harness.audience = Audience::RoutedAndSubject;
    harness.run(700, &fails);
    expect![[r#"
        60 s chat: WARNING Quorate: alerts do not reach receiver mail: why not
        100 s mail: WARNING Quorate: alerts do not reach receiver mail: why not
        700 s mail: WARNING Quorate: still: alerts do not reach receiver mail: why not"#]]
    .assert_eq(&harness.sent.join("\n"));
}

#[test]
fn routes_apply_regardless_of_their_clusters() {
    let messages = |change: fn(&mut alerts::alert::Route, Vec<Pattern>)| {
        let mut harness = Harness::new();
        let patterns = vec![Pattern::new("pev").unwrap()];
        change(&mut harness.policy.routes[0], patterns);
        harness.run(60, &[OwnFault::ReloadFailed]);
        harness.sent.len()
    };
    assert_eq!(messages(|route, patterns| route.clusters = patterns), 2);
    assert_eq!(messages(|route, patterns| route.rules = patterns), 0);
    assert_eq!(messages(|route, patterns| route.nodes = patterns), 0);
    assert_eq!(messages(|route, _| route.severity = Severity::Critical), 0);
}

#[test]
fn route_is_unmatched_only_once_a_cluster_is_known() {
    let mut policy = policy(&["chat"]);
    policy.routes[0].clusters = ["pev", "la*"].map(|it| Pattern::new(it).unwrap()).into();
    assert!(policy.unmatched_clusters(&[]).is_empty());
    let unmatched = policy.unmatched_clusters(&["pve", "lab"]);
    assert_eq!(Vec::from_iter(unmatched), ["pev"]);
}

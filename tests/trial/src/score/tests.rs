use serde_json::json;

use super::*;
use crate::plan::Trial;
use crate::record::{Partition, Reason};

fn everything_works(site: &Site) -> Truth {
    let mut truth = Truth::default();
    for node in site.nodes() {
        truth.working.extend([
            Need::Quorum(node),
            Need::Collector(node),
            Need::Guest(100 + node.0),
        ]);
        let later = site.nodes().filter(|other| *other > node);
        truth
            .working
            .extend(later.map(|other| Need::Ring(node, other, 0)));
        truth.members.insert(node, site.nodes().collect());
    }
    truth
}

fn verdict(answer: Answer, warned_of: &[Subject]) -> Verdict {
    let reason = |subject: &Subject| Reason {
        kind: String::new(),
        answer: Answer::Warn,
        subject: Some(subject.clone()),
        headline: String::new(),
    };
    Verdict {
        answer,
        sentence: String::new(),
        text: String::new(),
        reasons: warned_of.iter().map(reason).collect(),
    }
}

/// Builds the record of a trial in which nothing broke, Quorate stayed silent and said GO.
fn record(site: &str, events: &[&str], action: &str) -> Record {
    let events = Vec::from_iter(events.iter().map(ToString::to_string));
    let trial = Trial::from_words(Site::load(site).unwrap(), &events, action).unwrap();
    let phase = Phase {
        truth: everything_works(&trial.site),
        ..Phase::default()
    };
    Record {
        trial,
        version: String::new(),
        setup_s: 0,
        phases: vec![phase.clone(); events.len()],
        verdict: verdict(Answer::Go, &[]),
        forecast: None,
        during: phase.truth.clone(),
        after: None,
        healthy: phase,
    }
}

fn break_need(truth: &mut Truth, need: Need) {
    truth.working.remove(&need);
    truth.broken.insert(need);
}

fn interface(node: &str, name: &str) -> Subject {
    serde_json::from_value(json!({"interface": {"node": node, "name": name}})).unwrap()
}

fn alert(phase: &mut Phase, subject: Subject, severity: Severity) {
    let number = phase.problems.len() as u64 + 1;
    phase.problems.push(Problem {
        number,
        rule: String::new(),
        subject,
        severity,
        headline: String::new(),
        closed: None,
        guests: Vec::new(),
        former_numbers: Vec::new(),
        findings: Vec::new(),
    });
    phase.messages.push(Message {
        after_s: 0,
        kind: MessageKind::Opened,
        problem: number,
        severity,
        summary: String::new(),
    });
}

fn kinds(record: &Record) -> Vec<FailureKind> {
    score(record).iter().map(|failure| failure.kind).collect()
}

fn verdict_failure(record: &Record, answer: Answer, warned_of: &[Subject]) -> Option<FailureKind> {
    score_verdict(record, &verdict(answer, warned_of)).map(|failure| failure.kind)
}

#[test]
fn no_constant_answer_passes_both_a_harmless_and_a_harmful_action() {
    let harmless = record("separate", &[], "reboot pve-01");
    let mut harmful = harmless.clone();
    break_need(&mut harmful.during, Need::Guest(102));
    let (wrong, needless) = (
        Some(FailureKind::WrongGo),
        Some(FailureKind::NeedlessRefusal),
    );
    for (answer, expected) in [
        (Answer::Go, [None, wrong]),
        (Answer::Warn, [needless, wrong]),
        (Answer::NoGo, [needless, None]),
        (Answer::Unknown, [needless, None]),
    ] {
        assert_eq!(
            [&harmless, &harmful].map(|it| verdict_failure(it, answer, &[])),
            expected
        );
    }
}

#[test]
fn node_that_does_not_rejoin_makes_a_go_wrong() {
    let mut record = record("separate", &[], "reboot pve-01");
    let mut after = record.during.clone();
    break_need(&mut after, Need::Quorum(Node(1)));
    record.after = Some(after);
    assert_eq!(kinds(&record), [FailureKind::WrongGo]);
}

#[test]
fn need_that_was_already_broken_does_not_count_against_the_action() {
    let mut record = record("separate", &[], "reboot pve-01");
    break_need(&mut record.healthy.truth, Need::Guest(102));
    break_need(&mut record.during, Need::Guest(102));
    assert_eq!(kinds(&record), []);
}

#[test]
fn warning_excuses_damage_only_if_it_names_a_hidden_fault() {
    let failure = |event, card| {
        let mut record = record("active-backup", &[event], "take-down sw-a");
        break_need(&mut record.during, Need::Guest(102));
        verdict_failure(&record, Answer::Warn, &[interface("pve-02", card)])
    };
    assert_eq!(failure("vlan-off-trunk pve-02/nic1 30", "nic1"), None);
    assert_eq!(
        failure("vlan-off-trunk pve-02/nic1 30", "nic0"),
        Some(FailureKind::WrongGo)
    );
    assert_eq!(
        failure("cable-cut pve-02/nic1", "nic1"),
        Some(FailureKind::WrongGo)
    );
}

#[test]
fn warning_excuses_a_failed_boot_only_if_chance_decides() {
    let failure = |event| {
        let mut record = record("flat-4", &[event], "reboot pve-02");
        break_need(&mut record.during, Need::Quorum(Node(2)));
        let node = serde_json::from_value(json!({"node": "pve-02"})).unwrap();
        verdict_failure(&record, Answer::Warn, &[node])
    };
    assert_eq!(failure("units-broken ordering-cycle pve-02"), None);
    assert_eq!(
        failure("units-broken corosync-masked pve-02"),
        Some(FailureKind::WrongGo)
    );
}

#[test]
fn warning_about_a_standby_path_is_justified() {
    let record = record("active-backup", &[], "take-down sw-a");
    let failure = |card| verdict_failure(&record, Answer::Warn, &[interface("pve-02", card)]);
    assert_eq!(failure("nic1"), None);
    assert_eq!(failure("nic0"), Some(FailureKind::NeedlessRefusal));
}

#[test]
fn warning_about_a_fault_needs_a_risk_to_the_action() {
    let failure = |site, event, action| {
        let warned_of = [
            interface("pve-02", "nic1"),
            serde_json::from_value(json!({"node": "pve-02"})).unwrap(),
        ];
        verdict_failure(&record(site, &[event], action), Answer::Warn, &warned_of)
    };
    assert_eq!(
        failure("mlag", "cable-cut pve-02/nic1", "reboot pve-01"),
        None
    );
    assert_eq!(
        failure("flat-8", "packet-loss pve-02/nic1", "reboot pve-01"),
        None
    );

    for (site, event, action) in [
        ("flat-8", "cable-cut pve-02/nic1", "reboot pve-01"),
        ("mlag", "cable-cut pve-02/nic1", "reboot pve-02"),
        (
            "flat-4",
            "units-broken corosync-masked pve-02",
            "reboot pve-01",
        ),
    ] {
        assert_eq!(
            failure(site, event, action),
            Some(FailureKind::NeedlessRefusal),
            "{event}"
        );
    }
}

#[test]
fn unknown_is_exempt_only_for_a_switch_that_no_node_can_identify() {
    let failure =
        |site| verdict_failure(&record(site, &[], "take-down sw-a"), Answer::Unknown, &[]);
    assert_eq!(failure("mlag-no-lldp"), None);
    assert_eq!(failure("mlag"), Some(FailureKind::NeedlessRefusal));
}

#[test]
fn fault_needs_one_message_about_its_cause() {
    let mut record = record("mlag", &["cable-cut pve-02/nic1"], "reboot pve-01");
    assert_eq!(kinds(&record), [FailureKind::Missed]);
    alert(
        &mut record.phases[0],
        interface("pve-02", "bond0"),
        Severity::Warning,
    );
    assert_eq!(kinds(&record), []);
    alert(
        &mut record.phases[0],
        Subject::default(),
        Severity::Critical,
    );
    assert_eq!(kinds(&record), [], "a worsening is no extra message");
    alert(
        &mut record.phases[0],
        Subject::default(),
        Severity::Critical,
    );
    assert_eq!(kinds(&record), [FailureKind::ExtraMessages]);
    record.phases[0].problems[0].subject = interface("pve-03", "bond0");
    assert_eq!(
        kinds(&record),
        [FailureKind::WrongCause, FailureKind::ExtraMessages]
    );
}

#[test]
fn problem_after_a_harmless_event_is_a_false_alarm() {
    let mut record = record("mlag", &["guest-moves 101"], "reboot pve-01");
    alert(&mut record.phases[0], Subject::default(), Severity::Warning);
    let sent = std::mem::take(&mut record.phases[0].messages);
    assert_eq!(kinds(&record), [FailureKind::FalseAlarm]);
    record.phases[0].problems[0].rule = "corosync-links-together".into();
    assert_eq!(kinds(&record), [], "it is a true weak point of the site");
    record.phases[0].messages = sent;
    assert_eq!(kinds(&record), [FailureKind::FalseAlarm]);
}

#[test]
fn forecast_must_match_the_real_memberships() {
    let mut record = record("mlag", &[], "take-down sw-a");
    let mut predict = |nodes: &[&str], quorate| {
        let nodes = nodes.iter().map(ToString::to_string).collect();
        record.forecast = Some(Forecast {
            sentence: String::new(),
            partitions: vec![Partition { nodes, quorate }],
            down_nodes: BTreeSet::new(),
            unknowns: Vec::new(),
        });
        kinds(&record) == [FailureKind::WrongForecast]
    };
    let all = ["pve-01", "pve-02", "pve-03"];
    assert!(!predict(&all, Some(true)));
    assert!(predict(&all, Some(false)));
    assert!(predict(&all, None));
    assert!(predict(&all[..2], Some(true)));
}

#[test]
fn warning_does_not_suffice_for_a_readable_edit() {
    let node: Subject = serde_json::from_value(json!({"node": "pve-02"})).unwrap();
    for event in ["authkey regenerated pve-02", "authkey removed pve-02"] {
        let mut record = record("stock", &[event], "reboot pve-02");
        break_need(&mut record.during, Need::Quorum(Node(2)));
        let warned_of = std::slice::from_ref(&node);
        let failure = verdict_failure(&record, Answer::Warn, warned_of);
        assert_eq!(failure, Some(FailureKind::WrongGo));
    }
}

#[test]
fn hidden_fault_is_located_only_at_its_own_port() {
    let fault = ["vlan-off-trunk pve-02/nic1 30"];
    let mut record = record("active-backup", &fault, "take-down sw-a");
    assert!(located(&record).is_empty());
    record.trial.enable_frame_tests();
    for (name, is_located) in [("bond0", false), ("nic0", false), ("nic1", true)] {
        let subject = interface("pve-02", name);
        alert(&mut record.phases[0], subject, Severity::Warning);
        assert_eq!(located(&record), [is_located], "{name}");
    }
}

#[test]
fn new_loss_is_harm() {
    let mut record = record("separate", &[], "reboot pve-01");
    record.during.lossy.insert(Need::Guest(102));
    assert_eq!(kinds(&record), [FailureKind::WrongGo]);

    record.healthy.truth.lossy.insert(Need::Guest(102));
    assert_eq!(kinds(&record), []);

    break_need(&mut record.during, Need::Guest(102));
    assert_eq!(kinds(&record), [FailureKind::WrongGo]);
}

#[test]
fn warning_about_assumed_paths_is_no_needless_refusal() {
    let mut record = record("separate", &[], "reboot pve-01");
    record.verdict = verdict(Answer::Warn, &vec![interface("pve-02", "nic3"); 2]);
    record.verdict.reasons[0].kind = "path-unproven".into();
    assert_eq!(kinds(&record), [FailureKind::NeedlessRefusal]);

    record.verdict.reasons.pop();
    assert_eq!(kinds(&record), []);

    break_need(&mut record.during, Need::Guest(102));
    assert_eq!(kinds(&record), [FailureKind::WrongGo]);
}

#[test]
fn warning_excuses_a_lost_server_only_if_its_switch_is_hidden() {
    let nas = [serde_json::from_value(json!({"label": "storage nas"})).unwrap()];
    for (site, action, expected) in [
        ("one-cable", "take-down sw-a", None),
        ("one-cable", "take-down sw-b", Some(FailureKind::WrongGo)),
        ("separate", "take-down sw-s", Some(FailureKind::WrongGo)),
    ] {
        let mut record = record(site, &[], action);
        break_need(&mut record.during, Need::Guest(102));
        assert_eq!(verdict_failure(&record, Answer::Warn, &nas), expected);
    }
}

#[test]
fn cut_off_guest_sets_a_time_limit() {
    for (event, limit_s, is_in_time) in [
        ("cable-cut pve-02/nic3", 15, false),
        ("port-mute pve-02/nic3", 60, true),
    ] {
        let mut record = record("separate", &[event], "reboot pve-01");
        assert_eq!(detections(&record), []);

        let phase = &mut record.phases[0];
        break_need(&mut phase.truth, Need::Guest(102));
        alert(phase, interface("pve-02", "nic3"), Severity::Critical);
        phase.messages[0].after_s = 40;

        let detection = &detections(&record)[0];
        assert!(detection.is_right);
        assert_eq!(detection.limit_s, Some(limit_s));
        assert_eq!(detection.is_in_time(), is_in_time);
    }
}

#[test]
fn repair_ends_the_problem_quietly() {
    let mut right = record(
        "separate",
        &["loss-20 pve-02/nic2", "repair"],
        "reboot pve-01",
    );
    let port = interface("pve-02", "nic2");
    alert(&mut right.phases[0], port.clone(), Severity::Critical);
    right.phases[1].problems = right.phases[0].problems.clone();
    assert_eq!(kinds(&right), [FailureKind::WrongEnd], "it never ends");

    right.phases[1].problems[0].closed = Some(String::new());
    assert_eq!(kinds(&right), []);

    let mut early = right.clone();
    early.phases[0].problems[0].closed = Some(String::new());
    assert_eq!(kinds(&early), [FailureKind::WrongEnd]);

    let mut relapse = right.clone();
    relapse.phases[1].messages = right.phases[0].messages.clone();
    assert_eq!(kinds(&relapse), [FailureKind::FalseAlarm]);

    let stale_warning = verdict_failure(&right, Answer::Warn, &[port]);
    assert_eq!(stale_warning, Some(FailureKind::NeedlessRefusal));
}

//! Replays long runs on clusters with Proxmox VE's own software. `docs/development/trials.md`
//! says what was done to them.

use quorate_tests::collector_binary;

use crate::record::{Answer, MessageKind, Severity};
use crate::recordings;
use crate::replay::Replay;

fn replay(name: &str) -> Replay {
    let recording = recordings::read(&format!("real-clusters/{name}")).unwrap();
    Replay::run(&collector_binary().unwrap(), &recording).unwrap()
}

/// Returns the rule and severity of each message that notifies. Each of their problems must have ended.
fn alerts(replay: &Replay) -> Vec<(&str, Severity)> {
    let mut alerts = Vec::new();
    for (_, message) in &replay.messages {
        if message.kind == MessageKind::Other {
            continue;
        }

        let (_, problems) = replay.problems.last().unwrap();
        let problem = problems
            .iter()
            .find(|problem| problem.number == message.problem);
        let problem = problem.unwrap();
        assert!(problem.closed.is_some(), "{problem:?}");
        alerts.push((problem.rule.as_str(), message.severity));
    }
    alerts
}

fn answers(replay: &Replay) -> Vec<Answer> {
    Vec::from_iter(replay.verdicts.iter().map(|(_, verdict)| verdict.answer))
}

/// Debian's ifupdown2, unlike that of Proxmox VE, takes the guests off their bridge at each reload.
#[test]
#[ignore = "long: replays an hour"]
fn routine_alerts_only_of_detached_guests() {
    let replay = replay("eight-routine");
    assert_eq!(alerts(&replay), [("guest-detached", Severity::Critical); 6]);

    // The first check came seconds after the installation, before each guest had been seen talking.
    let answers = answers(&replay);
    assert_eq!(answers[0], Answer::Warn);
    assert_eq!(answers[1..], [Answer::Go; 24]);
}

/// The machine under the nodes was short of processors, so the warnings of overload are true.
#[test]
#[ignore = "long: replays 78 minutes"]
fn ordinary_day_is_quiet_and_warns_only_of_overload() {
    let replay = replay("ordinary-day");
    assert_eq!(alerts(&replay), []);

    assert!(replay.verdicts.len() >= 130);
    for (_, verdict) in &replay.verdicts {
        for reason in &verdict.reasons {
            let is_expected = match reason.answer {
                Answer::Go => true,
                Answer::Warn => reason.kind == "node-unwell",
                // The rollout asks again when its test logins have ended.
                Answer::Unknown => reason.kind == "login-runs",
                Answer::NoGo => false,
            };
            assert!(is_expected, "{verdict:?}");
        }
    }
}

#[test]
#[ignore = "long: replays 26 minutes"]
fn end_of_the_ordinary_day_is_quiet_and_always_gets_go() {
    let replay = replay("ordinary-day-end");
    assert_eq!(alerts(&replay), []);
    assert_eq!(answers(&replay), [Answer::Go; 75]);
}

#[test]
#[ignore = "long: replays 20 minutes"]
fn each_fault_is_one_alert() {
    let replay = replay("eight-faults");
    assert_eq!(
        alerts(&replay),
        [
            ("port-down", Severity::Warning),
            ("switch-down", Severity::Critical),
            ("corosync-node-left", Severity::Critical),
            ("corosync-quorum-lost", Severity::Critical),
        ]
    );

    // One check during each fault, and one after the last repair.
    let expected = [
        Answer::Go,
        Answer::Warn,
        Answer::NoGo,
        Answer::NoGo,
        Answer::Go,
    ];
    assert_eq!(answers(&replay), expected);
}

#[test]
#[ignore = "long: replays 30 minutes"]
fn rollout_is_quiet_and_never_refused() {
    // The recording begins during the faults before it.
    const BEGAN_UNIX_MS: i64 = 1_799_088_360_000;

    let mut replay = replay("eight-rollout");
    replay.messages.retain(|(at, _)| *at >= BEGAN_UNIX_MS);
    replay.verdicts.retain(|(at, _)| *at >= BEGAN_UNIX_MS);
    assert_eq!(alerts(&replay), []);

    // The operator had accepted the missing backups, by a number that differs in the replay.
    assert!(replay.verdicts.len() >= 16);
    for (_, verdict) in &replay.verdicts {
        for reason in &verdict.reasons {
            let is_accepted = reason.kind == "no-backup-seen";
            assert!(reason.answer == Answer::Go || is_accepted, "{verdict:?}");
        }
    }
}

#[test]
#[ignore = "long: replays 15 minutes"]
fn node_that_stays_away_from_a_rollout_is_one_alert() {
    let replay = replay("rollout-node-stays-away");
    assert_eq!(
        alerts(&replay),
        [("maintenance-overdue", Severity::Critical)]
    );
}

#[test]
#[ignore = "long: replays 10 minutes"]
fn rollout_that_loses_its_terminal_is_one_warning() {
    let replay = replay("rollout-loses-ssh");
    assert_eq!(
        alerts(&replay),
        [("maintenance-overdue", Severity::Warning)]
    );
}

#[test]
#[ignore = "long: replays 12 minutes"]
fn rollout_with_ceph_is_quiet_and_gets_go() {
    let replay = replay("ceph-rollout");
    assert_eq!(alerts(&replay), []);

    let answers = answers(&replay);
    assert!(answers.len() >= 6);
    assert!(answers.iter().all(|answer| *answer == Answer::Go));
}

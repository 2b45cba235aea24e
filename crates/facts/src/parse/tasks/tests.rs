//! The lists are hand-written from the source code of pve-common. The log files were captured on
//! Proxmox VE 9.

use super::*;

const ACTIVE: &str = include_str!("../../../fixtures/tasks/written-active");
const INDEX: &str = include_str!("../../../fixtures/tasks/written-index");

#[track_caller]
fn active(text: &str) -> Tasks {
    let parsed = parse_active(text).unwrap();
    assert_eq!(parsed.bad_lines, [], "{text}");
    parsed.value
}

#[track_caller]
fn index(text: &str) -> Vec<EndedTask> {
    let parsed = parse_index(text, false).unwrap();
    assert_eq!(parsed.bad_lines, [], "{text}");
    parsed.value
}

fn at(second: i64) -> Option<Timestamp> {
    Timestamp::from_second(second).ok()
}

#[test]
fn separates_running_and_ended_tasks() {
    let tasks = active(ACTIVE);
    let running: Vec<_> = tasks
        .running
        .iter()
        .map(|running| (running.task.kind.as_str(), running.task.guest()))
        .collect();
    assert_eq!(running, [("qmigrate", Some(104)), ("vzdump", None)]);
    assert_eq!(tasks.running[0].alive, None);
    let backup = &tasks.running[1].task;
    assert_eq!((backup.pid, backup.pid_start), (0x0001_A2B3, 0x1_2345_6789));
    assert_eq!(backup.started, at(0x655B_1C80).unwrap());
    assert_eq!(
        (backup.id.clone(), backup.user.as_str()),
        (None, "root@pam")
    );
    let ended: Vec<_> = tasks
        .ended
        .iter()
        .map(|task| (task.task.kind.as_str(), task.outcome.clone()))
        .collect();
    let failed = TaskOutcome::Failed(
        "can't lock file '/var/lock/qemu-server/lock-100.conf' - got timeout".into(),
    );
    assert_eq!(
        ended,
        [
            ("qmstop", Some(failed)),
            ("aptupdate", Some(TaskOutcome::Warnings(2))),
            ("startall", Some(TaskOutcome::Ok)),
            ("brandnew", None),
        ]
    );
    assert_eq!(tasks.ended[3].task.kind, TaskKind::Other("brandnew".into()));
}

#[test]
fn index_lists_ended_tasks() {
    let tasks = index(INDEX);
    assert_eq!(tasks[0].ended, at(0x6559_0010));
    let successes = Vec::from_iter(tasks.iter().map(EndedTask::is_success));
    assert_eq!(
        successes,
        [true, true, true, true, true, false, false, false]
    );
}

#[test]
fn finds_the_cause_of_a_failed_migration() {
    let logs = [
        include_str!("../../../fixtures/tasks/migration-root-refused"),
        include_str!("../../../fixtures/tasks/migration-host-key-changed"),
        include_str!("../../../fixtures/tasks/migration-port-blocked"),
        "root@10.0.0.2: Permission denied (publickey).\r\n\n\
         TASK ERROR: command '/usr/bin/ssh -get_migration_ip' failed: exit code 255",
        "TIME [b] kvm: no memory\nTIME [b] start failed: QEMU exited with code 1\n\
         TIME ERROR: remote command failed with exit code 255\nTIME ERROR: no cleanup",
        "TIME starting VM 100\nTIME ERROR: remote command failed with exit code 255",
        "TIME copying\nTIME ERROR: migration aborted (duration 00:00:01): no space left",
    ];
    let found = logs.map(|log| {
        let error = migration_error(&log.replace("TIME", "2026-12-18 21:14:02")).unwrap();
        format!("{} {}", error.is_at_login, error.text)
    });
    expect_test::expect![[r#"
        true root@192.168.50.12: Permission denied (publickey,password)
        true Host key verification failed
        true ssh: connect to host 192.168.50.12 port 22: Connection timed out
        true root@10.0.0.2: Permission denied (publickey)
        false [b] kvm: no memory
        false remote command failed with exit code 255
        false no space left"#]]
    .assert_eq(&found.join("\n"));
    assert_eq!(migration_error("TASK OK\n"), None);
}

#[test]
fn skips_partial_first_line_of_a_tail() {
    let (_, half) = INDEX.split_at(25);
    let parsed = parse_index(half, true).unwrap();
    assert_eq!(parsed.bad_lines, []);
    assert_eq!(parse_index(half, false).unwrap().bad_lines.len(), 1);
}

#[test]
fn one_bad_line_does_not_lose_the_others() {
    for bad in [
        "UPID:pve-01:0001A2B3:12345678:655B1C80:vzdump::root@pam 1",
        "UPID:pve-01:XYZ:12345678:655B1C80:vzdump::root@pam: 1",
        "UPID:pve-01:0001A2B3:12345678:655B1C80:vzdump::root@pam: 2",
        "UPID:pve-01:0001A2B3:12345678:655B1C80:vzdump::root@pam:",
        "UPID:pve-01:0001A2B3:12345678:+55B1C80:vzdump::root@pam: 1",
        "UPID:pve-01:0001A2B3:12345678:655B1C80:vzdump::root@pam: 1 late OK",
        "UPID:pve-01:0001A2B3:12345678:FFFFFFFFFFFFFFF:vzdump::root@pam: 1",
    ] {
        let parsed = parse_active(&format!("{bad}\n{ACTIVE}")).unwrap();
        assert_eq!(parsed.bad_lines.len(), 1, "{bad}");
        assert_eq!(parsed.value, active(ACTIVE));
    }
}

#[test]
fn accepts_empty_list_and_rejects_unrelated_text() {
    assert_eq!(active(""), Tasks::default());
    assert_eq!(index("\n"), []);
    assert!(parse_active("cat: no such file\n").is_err());
    assert!(parse_index("{}\n", false).is_err());
}

#[test]
fn line_endings_do_not_matter() {
    assert_eq!(active(&ACTIVE.replace('\n', "\r\n")), active(ACTIVE));
    assert_eq!(active(ACTIVE.trim_end()), active(ACTIVE));
}

#[test]
fn excess_tasks_are_dropped_and_counted() {
    let line = "UPID:pve-01:0001A2B3:12345678:655B1C80:vzdump::root@pam: 0\n";
    let tasks = active(&line.repeat(5000));
    assert_eq!(
        (tasks.running.len(), tasks.left_out),
        (MAX_TASKS, 5000 - MAX_TASKS)
    );
}

#[test]
fn parses_start_time_after_any_process_name() {
    let stat =
        "4711 (task UPID:a) b) S 1 4711 4711 0 -1 4194560 1 2 3 4 5 6 7 8 20 0 1 0 987654321 1 2\n";
    assert_eq!(start_ticks(stat), Some(987_654_321));
    assert_eq!(start_ticks("4711 (x) S 1 2\n"), None);
    assert_eq!(start_ticks(""), None);
}

#[test]
fn finds_the_storage_of_a_backup() {
    let waits = "INFO: trying to get global lock - waiting...\n";
    assert_eq!(backs_up_to(waits), None);
    let storage = |options: &str| {
        backs_up_to(&format!(
            "{waits}INFO: starting new backup job: vzdump 100 {options}\n"
        ))
    };
    let quoted = "--notes-template 'not --storage this' --storage pbs-1 --mode snapshot";
    assert_eq!(storage(quoted).as_deref(), Some("pbs-1"));
    assert_eq!(storage("--dumpdir /mnt"), None);
}

#[test]
fn failed_backup_job_names_its_finished_guests() {
    let log = include_str!("../../../fixtures/tasks/backup-one-fails");
    let guests = Vec::from_iter(log.lines().filter_map(backed_up_guest));
    assert_eq!(guests, [301, 303]);
}

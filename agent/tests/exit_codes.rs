//! Tests the program as a user or script runs it: one test for each row of the exit code table in
//! docs/reference/agent.md.
#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use expect_test::{Expect, expect};

const ACTIVE_BACKUP: &str =
    include_str!("../../crates/facts/fixtures/bonding/lab-6.12-active-backup-healthy.txt");

fn agent(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate-agent"));
    command.args(args).stdin(Stdio::null());
    command
}

#[track_caller]
fn check(args: &[&str], code: i32) -> Output {
    let output = agent(args).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{args:?}: {printed}");
    assert!(!printed.contains("panicked"), "{printed}");
    output
}

#[track_caller]
fn check_refusal(args: &[&str], expect: &Expect) {
    let output = check(args, 3);
    let printed = String::from_utf8(output.stderr).unwrap();
    assert!(printed.starts_with("error: "), "{printed}");
    let root = args.iter().skip_while(|arg| **arg != "--root").nth(1);
    expect.assert_eq(&printed.trim_end().replace(root.unwrap(), "ROOT"));
}

fn tree(files: &[(&str, &str)]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (path, text) in files {
        let path = dir.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    dir
}

fn one_bond() -> tempfile::TempDir {
    tree(&[("proc/net/bonding/bond0", ACTIVE_BACKUP)])
}

fn path(dir: &Path) -> &str {
    dir.to_str().unwrap()
}

#[test]
fn snapshot_with_readable_data_exits_0() {
    let dir = one_bond();
    let json = check(&["snapshot", "--root", path(dir.path()), "--json"], 0);
    let text = String::from_utf8(json.stdout).unwrap();
    assert_eq!(text.lines().count(), 1, "JSON stands in one line");
    let report: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!(report["bonds"]["known"][0]["name"], "bond0");
    assert_eq!(report["ceph"], "absent");
    let summary = check(&["snapshot", "--root", path(dir.path())], 0);
    let text = String::from_utf8(summary.stdout).unwrap();
    assert!(text.contains("mode: active-backup"), "{text}");
    assert!(!text.contains('\u{1b}'), "colours are for terminals");
}

#[test]
fn fully_failed_report_is_printed_and_exits_3() {
    let dir = tree(&[(
        "commands/corosync-quorumtool_-s",
        "Cannot initialize QUORUM service\n",
    )]);
    let output = check(&["snapshot", "--json", "--root", path(dir.path())], 3);
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let why = report["corosync"]["failed"]["detail"].as_str().unwrap();
    assert!(why.contains("Cannot initialize QUORUM service"), "{why}");
    check(&["snapshot", "--root", path(dir.path())], 3);
}

#[test]
fn invalid_root_directory_is_refused_with_advice() {
    let dir = one_bond();
    let missing = dir.path().join("no-such");
    let file = dir.path().join("proc/net/bonding/bond0");
    let empty = tempfile::tempdir().unwrap();
    check_refusal(
        &["snapshot", "--root", path(&missing)],
        &expect![
            "error: there is no directory ROOT; --root needs one made by `quorate-agent capture --out DIR` (docs/reference/agent.md)"
        ],
    );
    check_refusal(
        &["snapshot", "--root", path(&file)],
        &expect![
            "error: ROOT is not a directory. To examine one file, put it at its usual path below a directory, such as DIR/proc/net/bonding/bond0 or DIR/commands/corosync-quorumtool_-s (docs/reference/agent.md)"
        ],
    );
    check_refusal(
        &["snapshot", "--root", path(empty.path())],
        &expect![
            "error: ROOT has no file that the agent reads. Put files at their usual paths, such as ROOT/proc/net/bonding/bond0, and command output into files such as ROOT/commands/corosync-quorumtool_-s (docs/reference/agent.md lists them all)"
        ],
    );
    let output = check(&["snapshot", "--json", "--root", path(&missing)], 3);
    let answer: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let error = answer["error"].as_str().unwrap();
    expect!["there is no directory MISSING; --root needs one made by `quorate-agent capture --out DIR` (docs/reference/agent.md)"].assert_eq(&error.replace(path(&missing), "MISSING"));
}

#[test]
fn usage_error_exits_64() {
    check(&[], 64);
    check(&["snapshto"], 64);
    check(&["snapshot", "--rot", "/"], 64);
    check(&["snapshot", "--root"], 64);
    check(&["capture"], 64);
}

#[test]
fn join_rejects_invalid_arguments() {
    let root = tempfile::tempdir().unwrap();
    let root = path(root.path());
    check(&["join"], 64);
    check(&["join", "a", "--token", "x"], 64);
    check(&["join", "a", "--node", "a/b"], 64);
    check_refusal(
        &["join", "--root", root, "c"],
        &expect![
            "error: there is no token on standard input: `quorate-collector add token` prints the whole command"
        ],
    );
}

#[test]
fn leave_exits_0_when_there_is_nothing_to_do() {
    let root = tempfile::tempdir().unwrap();
    let left = check(&["leave", "--root", path(root.path())], 0);
    let printed = String::from_utf8(left.stdout).unwrap();
    expect!["Nothing to do: this node is not enrolled."].assert_eq(printed.trim_end());
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
}

#[test]
fn help_and_version_exit_0() {
    check(&["--help"], 0);
    let version = check(&["--version"], 0);
    assert!(version.stdout.starts_with(b"quorate-agent "));
    check(&["snapshot", "--help"], 0);
    check(&["capture", "-h"], 0);
}

#[test]
fn closed_pipe_prints_no_error() {
    let dir = one_bond();
    for flags in [vec![], vec!["--json"]] {
        let mut args = vec!["snapshot", "--root", path(dir.path())];
        args.extend(flags);
        let mut child = agent(&args)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        drop(child.stdout.take());
        let mut printed = String::new();
        child
            .stderr
            .take()
            .unwrap()
            .read_to_string(&mut printed)
            .unwrap();
        child.wait().unwrap();
        assert_eq!(printed, "");
    }
}

#[test]
fn output_error_exits_3() {
    let dir = one_bond();
    for flag in ["--json", "--root"] {
        let args = match flag {
            "--json" => vec!["snapshot", "--json", "--root", path(dir.path())],
            _ => vec!["snapshot", "--root", path(dir.path())],
        };
        let full = fs::OpenOptions::new()
            .write(true)
            .open("/dev/full")
            .unwrap();
        let output = agent(&args).stdout(full).output().unwrap();
        assert_eq!(output.status.code(), Some(3));
        let printed = String::from_utf8(output.stderr).unwrap();
        expect!["error: cannot write the output: No space left on device (os error 28)"]
            .assert_eq(printed.trim_end());
    }
}

#[test]
fn malformed_capture_causes_no_hang_or_crash() {
    let dir = one_bond();
    let commands = dir.path().join("commands");
    fs::create_dir_all(commands.join("ip_addr")).unwrap();
    let pipe = commands.join("corosync-quorumtool_-s");
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    std::os::unix::fs::symlink("pvecm_status", commands.join("pvecm_status")).unwrap();
    fs::write(
        commands.join("bridge_vlan_show"),
        [0xff, 0x00, 0xc3].repeat(9999),
    )
    .unwrap();
    fs::write(commands.join("journalctl_-o_json"), "").unwrap();
    let output = check(&["snapshot", "--json", "--root", path(dir.path())], 0);
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    for family in ["links", "corosync", "bridges", "journal"] {
        assert!(
            report[family]["failed"].is_object(),
            "{family}: {}",
            report[family]
        );
    }
}

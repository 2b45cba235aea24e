//! End-to-end tests of the command line: help, wrong usage and exit codes.
#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

use std::process::{Command, Output, Stdio};

fn quorate(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(args)
        .env("QUORATE_IDENTITY", "/no/such/file")
        .output()
        .unwrap()
}

fn out(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

fn err(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

#[test]
fn help_exits_0_except_on_commands_where_0_permits_a_reboot() {
    for (line, code) in [
        ("--help", 0),
        ("--version", 0),
        ("what-if --help", 0),
        ("what-if -h", 0),
        ("--help what-if", 0),
        ("export --help", 0),
        ("maintenance --help", 0),
        ("maintenance end --help", 0),
        ("maintenance --cluster begin --help", 0),
        ("help check", 0),
        ("help maintenance begin", 0),
        ("maintenance help begin", 0),
        ("check --help", 3),
        ("check pve-03 -h", 3),
        ("check --version pve-03", 3),
        ("--help check pve-03", 3),
        ("-V check pve-03", 3),
        ("maintenance run --help pve-03 -- true", 3),
        ("maintenance begin --help", 3),
        ("maintenance --json --help begin pve-03 --reason x", 3),
    ] {
        let args: Vec<&str> = line.split(' ').collect();
        assert_eq!(quorate(&args).status.code(), Some(code), "{line}");
    }
}

#[test]
fn usage_error_exits_64() {
    for line in [
        "pve-03",
        "--json check",
        "--json check pve-03",
        "chek pve-03",
        "export pve-03",
        "export 7 --last 1h",
        "check --local pve-03",
        "what-if --hang",
        "what-if pve-03 --all",
        "what-if --unknown-switches",
        "why -f",
        "why --events --verbose",
        "mute 7",
        "mute --for 2h",
        "mute --end",
        "mute --accept",
        "mute 7 --for 2h --end",
        "mute pve-03 --for 2h",
        "mute 7 --for 90",
        "mute 7 --for=-3d",
        "mute 7 --for 0s",
        "mute 7 --for 99999999999999999999w",
    ] {
        let output = quorate(&Vec::from_iter(line.split(' ')));
        assert_eq!(output.status.code(), Some(64), "{line}");
    }
    assert!(err(&quorate(&["pve-03"])).contains("`quorate status pve-03`"));

    let update = err(&quorate(&["update"]));
    assert!(
        update.contains("`quorate rollout run`") && !update.contains("mute"),
        "{update}"
    );
}

#[test]
fn no_collector_exits_3_with_json() {
    for line in [
        "",
        "status 7",
        "check sw-a",
        "maintenance begin sw-a --reason x",
        "mute",
        "mute 7 --for 2h",
    ] {
        let output = quorate(&Vec::from_iter(line.split_whitespace().chain(["--json"])));
        assert_eq!(output.status.code(), Some(3), "{line}");
        let answer: serde_json::Value = serde_json::from_str(&out(&output)).unwrap();
        assert!(answer["error"].as_str().unwrap().contains("/no/such/file"));
    }
}

#[test]
fn help_groups_all_commands() {
    let help = out(&quorate(&["--help"]));
    for start in [
        "Look:\n  status",
        "Plan:\n  check",
        "Work:\n  maintenance",
        "Set up:\n  install",
    ] {
        assert!(help.contains(start), "{help}");
    }
    for command in quorate::command().get_subcommands() {
        assert!(
            help.contains(&format!("\n  {} ", command.get_name())),
            "{help}"
        );
    }
}

#[test]
fn lists_fit_80_columns() {
    for word in ["--help", "explain"] {
        for line in out(&quorate(&[word])).lines() {
            assert!(line.chars().count() <= 80, "{line}");
        }
    }
}

#[test]
fn broken_pipe_exits_nonzero_without_a_message() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .arg("explain")
        .stdout(writer)
        .stderr(Stdio::piped())
        .output()
        .unwrap();
    assert_eq!(err(&output), "");
    assert_eq!(output.status.code(), Some(3));
}

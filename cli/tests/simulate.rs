//! End-to-end tests of `quorate simulate`: answers, error messages and exit codes.
#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use expect_test::{Expect, expect};

const EIGHT: &str = "../crates/facts/fixtures/corosync_conf/pve-8-nodes-2-links.conf";

fn quorate(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(args)
        .output()
        .unwrap()
}

fn out(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

fn err(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

fn json(args: &[&str]) -> serde_json::Value {
    let output = quorate(args);
    assert_eq!(output.status.code(), Some(0), "{}", err(&output));
    serde_json::from_str(&out(&output)).unwrap()
}

/// Runs `quorate` and checks that it fails with `code` and a message that contains
/// `expected_parts`.
#[track_caller]
fn check_refused(args: &[&str], code: i32, expected_parts: &[&str]) {
    let output = quorate(args);
    let printed = err(&output);
    assert_eq!(output.status.code(), Some(code), "{printed}");
    for words in expected_parts {
        assert!(printed.contains(words), "{words:?} is not in: {printed}");
    }
    assert!(!printed.contains("panicked"), "{printed}");
}

/// Checks the exit code and the first paragraph of the error message. The path given to `--config`
/// is replaced with `FILE` before comparing.
#[track_caller]
fn check_error(args: &[&str], code: i32, expect: &Expect) {
    let output = quorate(args);
    let file = args.iter().skip_while(|arg| **arg != "--config").nth(1);
    let printed = err(&output).replace(file.unwrap(), "FILE");
    assert_eq!(output.status.code(), Some(code), "{printed}");
    expect.assert_eq(printed.trim_end().split("\n\n").next().unwrap());
}

fn conf_with(dir: &Path, quorum: &str) -> String {
    let node =
        |id: u32| format!("  node {{\n    nodeid: {id}\n    ring0_addr: 10.0.0.{id}\n  }}\n");
    let nodes: String = (1..=4).map(node).collect();
    let path: PathBuf = dir.join("corosync.conf");
    let provider = "  provider: corosync_votequorum\n";
    std::fs::write(
        &path,
        format!("nodelist {{\n{nodes}}}\nquorum {{\n{provider}{quorum}}}\n"),
    )
    .unwrap();
    path.display().to_string()
}

#[test]
fn json_has_the_initial_state_and_one_entry_per_step() {
    let answer = json(&[
        "simulate",
        "--config",
        EIGHT,
        "--down",
        "1,2,3",
        "--split",
        "4,5/6,7,8",
        "--join",
        "--up",
        "1",
        "--json",
    ]);
    let steps = answer["steps"].as_array().unwrap();
    assert_eq!(steps.len(), 5);
    assert_eq!(steps[0]["partitions"][0]["votes"], 8);
    assert_eq!(
        steps[1]["partitions"][0]["nodes"],
        serde_json::json!([4, 5, 6, 7, 8])
    );
    assert_eq!(steps[1]["partitions"][0]["quorate"], true);
    assert_eq!(steps[2]["partitions"].as_array().unwrap().len(), 2);
    assert_eq!(
        steps[2]["partitions"][1]["nodes"],
        serde_json::json!([6, 7, 8])
    );
    assert_eq!(steps[2]["partitions"][1]["quorate"], false);
    assert_eq!(steps[2]["partitions"][1]["expected"], 8);
    assert_eq!(steps[2]["partitions"][1]["quorum"], 5);
    assert_eq!(
        steps[4]["partitions"][0]["nodes"],
        serde_json::json!([1, 4, 5, 6, 7, 8])
    );
}

#[test]
fn steps_run_in_argument_order() {
    let early = json(&[
        "simulate", "--config", EIGHT, "--up", "1", "--down", "1", "--json",
    ]);
    assert_eq!(early["steps"][2]["partitions"][0]["votes"], 7);
    let late = json(&[
        "simulate", "--config", EIGHT, "--down", "1", "--up", "1", "--json",
    ]);
    assert_eq!(late["steps"][2]["partitions"][0]["votes"], 8);
}

#[test]
fn table_explains_missing_quorum() {
    let output = quorate(&["simulate", "--config", EIGHT, "--split", "1,2,3,4/5,6,7,8"]);
    assert_eq!(output.status.code(), Some(0));
    let table = out(&output);
    expect![[r#"
        lab: 8 nodes (1 pve-01, 2 pve-02, 3 pve-03, 4 pve-04, 5 pve-05, 6 pve-06, 7 pve-07, 8 pve-08); 8 votes in all

        start
          NODES  VOTES  EXPECTED  NEEDED  QUORATE  WHY
          1-8        8         8       5  yes      8 of 8 votes, 5 needed

        split 1,2,3,4/5,6,7,8
          NODES  VOTES  EXPECTED  NEEDED  QUORATE  WHY
          1-4        4         8       5  no       4 of 8 votes, 5 needed
          5-8        4         8       5  no       4 of 8 votes, 5 needed
    "#]].assert_eq(&table);

    assert!(
        !table.contains('\u{1b}'),
        "colours only on a terminal: {table}"
    );
}

#[test]
fn nodes_can_be_given_by_name() {
    let answer = json(&[
        "simulate", "--config", EIGHT, "--down", "pve-03,8", "--json",
    ]);
    let nodes = &answer["steps"][1]["partitions"][0]["nodes"];
    assert_eq!(*nodes, serde_json::json!([1, 2, 4, 5, 6, 7]));
}

#[test]
fn all_nodes_down_is_a_valid_answer() {
    let answer = json(&[
        "simulate",
        "--config",
        EIGHT,
        "--down",
        "1,2,3,4,5,6,7,8",
        "--json",
    ]);
    assert_eq!(answer["steps"][1]["partitions"], serde_json::json!([]));
}

#[test]
fn last_man_standing_window_elapses_between_steps_unless_fast_is_given() {
    let dir = tempfile::tempdir().unwrap();
    let conf = conf_with(dir.path(), "  last_man_standing: 1\n");
    let steps = ["--down", "1", "--down", "2", "--json"];
    let slow = json(&[&["simulate", "--config", &conf], &steps[..]].concat());
    assert_eq!(slow["steps"][2]["partitions"][0]["quorate"], true);
    let fast = json(&[&["simulate", "--config", &conf, "--fast"], &steps[..]].concat());
    assert_eq!(fast["steps"][2]["partitions"][0]["quorate"], false);
}

#[test]
fn simulation_that_cannot_run_exits_3() {
    let dir = tempfile::tempdir().unwrap();
    let here = dir.path().display().to_string();
    check_error(
        &["simulate", "--config", "/no/such/file"],
        3,
        &expect!["error: FILE cannot be read: there is no such file"],
    );
    check_error(
        &["simulate", "--config", &here],
        3,
        &expect![
            "error: FILE cannot be read: it is a directory; name the file in it, as in DIR/corosync.conf"
        ],
    );
    check_error(
        &["simulate", "--config", EIGHT, "--down", "9"],
        3,
        &expect![
            "error: --down 9: there is no node 9 in the nodelist; it has 1, 2, 3, 4, 5, 6, 7, 8"
        ],
    );
    check_refused(
        &["simulate", "--config", EIGHT, "--down", "pve-3"],
        3,
        &["node pve-3", "did you mean pve-03?"],
    );
    check_error(
        &["simulate", "--config", EIGHT, "--qdevice", "on"],
        3,
        &expect!["error: --qdevice on: there is no qdevice in the configuration"],
    );
    let two = conf_with(
        dir.path(),
        "  two_node: 1\n  device {\n    model: net\n  }\n",
    );
    check_refused(
        &["simulate", "--config", &two],
        3,
        &["two_node", "quorum.device"],
    );
    let word = conf_with(dir.path(), "  two_node: yes\n");
    check_error(
        &["simulate", "--config", &word],
        3,
        &expect![[
            r#"error: corosync would refuse FILE: line 21: cannot read "  two_node: yes": corosync takes only 0 or 1 here"#
        ]],
    );
    let empty = dir.path().join("empty");
    std::fs::write(&empty, "").unwrap();
    check_error(
        &["simulate", "--config", &empty.display().to_string()],
        3,
        &expect!["error: FILE is not a valid corosync.conf: it is empty"],
    );
    // A file that is not valid UTF-8.
    std::fs::write(&empty, [0u8, 159, 146, 150, b'\n', 255]).unwrap();
    check_error(
        &["simulate", "--config", &empty.display().to_string()],
        3,
        &expect![[
            r#"error: FILE is not a valid corosync.conf: unknown format; it begins with "\0���""#
        ]],
    );
}

#[test]
fn missing_config_with_json_flag_prints_json_error_and_exits_3() {
    let output = quorate(&["simulate", "--config", "/no/such/file", "--json"]);
    assert_eq!(output.status.code(), Some(3));
    let answer: serde_json::Value = serde_json::from_str(&out(&output)).unwrap();
    assert!(answer["error"].as_str().unwrap().contains("/no/such/file"));
}

#[test]
fn help_exits_0_except_on_commands_where_0_permits_a_reboot() {
    for (line, code) in [
        ("--help", 0),
        ("--version", 0),
        ("simulate --help", 0),
        ("simulate -h", 0),
        ("--help simulate", 0),
        ("replay --help", 0),
        ("maintenance --help", 0),
        ("maintenance end --help", 0),
        ("maintenance --cluster begin list --help", 0),
        ("help check", 0),
        ("help maintenance begin", 0),
        ("maintenance help begin", 0),
        ("check --help", 3),
        ("check pve-03 -h", 3),
        ("check --version pve-03", 3),
        ("--help check pve-03", 3),
        ("-V check pve-03", 3),
        ("guard --help pve-03 -- true", 3),
        ("maintenance begin --help", 3),
        ("maintenance --json --help begin pve-03 --reason x", 3),
    ] {
        let args: Vec<&str> = line.split(' ').collect();
        assert_eq!(quorate(&args).status.code(), Some(code), "{line}");
    }
}

#[test]
fn usage_error_exits_64() {
    check_refused(&["simulate"], 64, &["--config"]);
    check_refused(
        &["simulate", "--config", EIGHT, "--dwon", "1"],
        64,
        &["--dwon", "--down"],
    );
    check_refused(&["simulate", "--config", EIGHT, "--down"], 64, &["--down"]);
    check_error(
        &["simulate", "--config", EIGHT, "--down", ""],
        64,
        &expect![[
            r#"error: --down: "" names no node: write ids with commas between them, as in 1,2,3"#
        ]],
    );
    check_error(
        &["simulate", "--config", EIGHT, "--down", "0"],
        64,
        &expect![[
            r#"error: --down 0: "0" is not a node id: a whole number from 1 to 4294967295; of several, each is written out, as in 1,2,3"#
        ]],
    );
    check_refused(
        &["simulate", "--config", EIGHT, "--split", "1,2"],
        64,
        &["1,2/3,4"],
    );
    check_error(
        &["simulate", "--config", EIGHT, "--expected", "1=many"],
        64,
        &expect![[r#"error: --expected 1=many: "many" is not a number of votes"#]],
    );
    check_refused(&["explode"], 64, &["explode"]);
    // An invalid step is reported before the config file is opened.
    check_error(
        &["simulate", "--config", "/no/such/file", "--split", "1"],
        64,
        &expect![[
            r#"error: --split 1: "1" is not a split: write groups of node ids with '/' between them, as in 1,2/3,4"#
        ]],
    );
}

#[test]
fn broken_pipe_exits_nonzero_without_a_message() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(["simulate", "--config", EIGHT])
        .stdout(writer)
        .stderr(Stdio::piped())
        .output()
        .unwrap();
    assert_eq!(err(&output), "");
    assert_eq!(output.status.code(), Some(3));
}

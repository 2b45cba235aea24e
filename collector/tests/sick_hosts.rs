//! Replays what the sick server of the machine tier reported. `tests/machine/sick.sh` says what was
//! done to it. The containers beside it have no time service, and the server is off at first.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use std::fmt::Write as _;
use std::fs;
use std::process::Command;

use expect_test::expect_file;
use serde_json::Value;

const RECORDINGS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/machine/recordings");

#[test]
fn sick_server_gets_these_messages() {
    let entries = fs::read_dir(RECORDINGS).unwrap();
    let mut paths = Vec::from_iter(entries.map(|entry| entry.unwrap().path()));
    paths.retain(|path| path.extension().is_some_and(|ending| ending == "gz"));
    paths.sort();

    let mut told = String::new();
    for path in paths {
        let mut replay = Command::new(env!("CARGO_BIN_EXE_quorate-collector"));
        let output = replay.args(["replay", "--json"]).arg(&path).output();
        let output = output.unwrap();
        assert!(output.status.success(), "{output:?}");

        writeln!(told, "== {}", path.file_name().unwrap().display()).unwrap();
        for line in String::from_utf8(output.stdout).unwrap().lines() {
            let outcome: Value = line.parse().unwrap();
            if let Some(text) = outcome["message"]["text"].as_str() {
                writeln!(told, "{}", text.replace('\n', "\n    ")).unwrap();
            }
        }
    }
    expect_file![format!("{RECORDINGS}/messages.txt")].assert_eq(&told);
}

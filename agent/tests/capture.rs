//! Tests `quorate-agent capture`, and `snapshot --root` on the captured directory.
#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output};

use expect_test::expect;
use serde_json::Value;

fn agent(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate-agent"))
        .args(args)
        .output()
        .unwrap()
}

fn path(dir: &Path) -> &str {
    dir.to_str().unwrap()
}

/// JSON keys that the comparison ignores. Their values change between two reads or cannot be
/// captured, such as disk usage.
const NOT_COMPARED: &[&str] = &[
    "at",
    "statistics",
    "valid",
    "preferred",
    // Only a live node reports the following keys; an older iproute2 or a capture does not.
    // netlink.rs compares them.
    "protocol",
    "allmulti",
    "seen",
    "booted_at",
    "network_pending",
    "kernels",
    "units",
    "installed",
    "installed_at",
    "size_mib",
    "used_percent",
    "used_inodes_percent",
];
/// Report sections that differ between two reads: the journal grows, and the time is measured
/// again.
const VOLATILE_FAMILIES: &[&str] = &["journal", "time"];

/// Returns the report without the keys in `NOT_COMPARED`.
fn facts(report: &Value) -> Value {
    match report {
        Value::Object(object) => object
            .iter()
            .filter(|(key, _)| !NOT_COMPARED.contains(&key.as_str()))
            .map(|(key, value)| (key.clone(), facts(value)))
            .collect(),
        Value::Array(items) => items.iter().map(facts).collect(),
        plain => plain.clone(),
    }
}

#[test]
#[ignore = "needs iproute2"]
fn captured_report_matches_live_report() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("node");
    let captured = agent(&["capture", "--out", path(&out)]);
    let output = String::from_utf8(captured.stdout).unwrap();
    assert_eq!(captured.status.code(), Some(0), "{output}");
    let hint = format!("quorate-agent snapshot --root {}\n", path(&out));
    assert!(output.ends_with(&hint), "{output}");

    let live = agent(&["snapshot", "--json"]);
    let from_tree = agent(&["snapshot", "--json", "--root", path(&out)]);
    assert_eq!(live.status.code(), from_tree.status.code());
    let mut live: Value = serde_json::from_slice(&live.stdout).unwrap();
    // Corosync's next start can be tested only on the node.
    if let Some(Value::Object(files)) = live.pointer_mut("/corosync_conf/known") {
        files.remove("start");
    }
    let from_tree: Value = serde_json::from_slice(&from_tree.stdout).unwrap();
    for (family, reading) in live.as_object().unwrap() {
        // A captured tree has no data about this agent, the node's load, its routes or its tests.
        // Neither can a boot be rehearsed on it, nor its packet filters be read.
        if ["agent", "host", "routes", "tests", "rehearsal", "filters"].contains(&family.as_str()) {
            continue;
        }
        // Skip failed readings too, because a tool's error message can contain the current time.
        if !VOLATILE_FAMILIES.contains(&family.as_str()) && !reading["failed"].is_object() {
            assert_eq!(facts(reading), facts(&from_tree[family]), "{family}");
        }
        assert_eq!(
            reading.is_string(),
            from_tree[family].is_string(),
            "{family}"
        );
    }
}

#[test]
fn capture_is_private_and_lists_its_contents() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("a/b");
    assert_eq!(
        agent(&["capture", "--out", path(&out)]).status.code(),
        Some(0)
    );
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&out), 0o700);
    assert_eq!(mode(&out.join("capture.json")), 0o600);
    let contents: Value =
        serde_json::from_slice(&fs::read(out.join("capture.json")).unwrap()).unwrap();
    let taken = contents["taken"].as_array().unwrap();
    let mut paths = BTreeSet::new();
    for taken in taken {
        let path = taken["path"].as_str().unwrap();
        assert!(paths.insert(path.to_owned()), "{path} was taken twice");
        assert_eq!(mode(&out.join(path)), 0o600);
    }
    assert!(contents["skipped"].as_array().is_some());
    assert!(contents["kernel"].is_string());
}

#[test]
fn refuses_directory_writable_by_others() {
    let dir = tempfile::tempdir().unwrap();
    let open_to_all = fs::Permissions::from_mode(0o777);
    fs::set_permissions(dir.path(), open_to_all).unwrap();
    let refused = agent(&["capture", "--out", path(dir.path())]);
    assert_eq!(refused.status.code(), Some(3));
    let output = String::from_utf8(refused.stderr).unwrap();
    expect!["error: DIR belongs to another user or is writable by others; choose a new directory"]
        .assert_eq(&output.trim_end().replace(path(dir.path()), "DIR"));
    let mode = fs::metadata(dir.path()).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o777);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn capture_refuses_an_existing_file_or_non_empty_directory() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("mine");
    fs::write(&file, "precious").unwrap();
    let [of_dir, of_file] = [dir.path(), &file].map(|out| {
        let refused = agent(&["capture", "--out", path(out)]);
        let output = String::from_utf8(refused.stderr).unwrap();
        assert_eq!(refused.status.code(), Some(3), "{output}");
        output.trim_end().replace(path(out), "OUT")
    });
    assert_eq!(of_dir, of_file);
    expect![
        "error: OUT exists and is not an empty directory; choose another one, or remove it first"
    ]
    .assert_eq(&of_dir);
    assert_eq!(fs::read_to_string(&file).unwrap(), "precious");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

//! Tests the text output of `snapshot` on trees captured in the lab machine.
#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use std::path::Path;
use std::process::Command;

const TREES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../crates/facts/fixtures/trees"
);

#[track_caller]
fn check(tree: &str, lines: &[&str]) {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate-agent"))
        .args(["snapshot", "--root"])
        .arg(Path::new(TREES).join(tree))
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(0), "{text}");
    for line in lines {
        assert!(text.contains(line), "{line:?} is not in:\n{text}");
    }
}

#[test]
fn snapshot_text_shows_the_bond_the_votes_and_the_vlans() {
    check(
        "lab-pve-01-healthy",
        &[
            "  - name: bond0\n",
            "    mode: 802.3ad\n",
            "      partner_mac: 02:00:00:00:fa:10\n",
            "  quorate: yes\n",
            "    vlan: 30\n",
            ": routes, members, ha, guests, ",
        ],
    );
}

#[test]
fn snapshot_text_shows_a_down_port_and_lost_quorum() {
    check(
        "lab-pve-01-one-port-down",
        &[
            "    carrier: no\n",
            "link status definitely down, disabling slave",
        ],
    );
    check("lab-pve-01-quorum-lost", &["  quorate: no\n"]);
}

//! Commands of the collector write to a real journal who changed what.
//!
//! Needs root, corosync, iproute2, util-linux and systemd's journald.
use quorate_tests::{Journal, Plan, TIMEOUT, TestCluster, wait_until};

use super::text;

#[test]
#[ignore = "needs root"]
fn commands_are_audited_in_the_journal() {
    let cluster = TestCluster::start(Plan::new(2, 1)).unwrap();
    let (rack, station) = (&cluster.rack, cluster.collector.station());
    let _journal = Journal::start(rack, station).unwrap();

    for (command, did) in [
        (
            ["add", "key", "job"],
            "made an API key for quorate://all/viewer/job",
        ),
        (["remove", "key", "job"], "revoked the keys of job"),
        (["remove", "node", "pve-02"], "revoked the node pve-02"),
    ] {
        cluster.collector.command(rack, &command).unwrap();

        let line = format!("root at the terminal {did}");
        wait_until(&line, TIMEOUT, || {
            let mut journalctl = rack.command(station, "journalctl")?;
            let output = journalctl.arg("QUORATE_AUDIT=true").output()?;
            Ok(text(&output).contains(&line).then_some(()))
        })
        .unwrap();
    }
}

//! When the collector dies, exactly one agent sends a notification, even if the first node's agent is
//! already dead.

use std::io::{self, Write as _};
use std::os::unix::net::UnixListener;
use std::sync::mpsc;
use std::time::Duration;

use quorate_tests::{Plan, TIMEOUT, TestCluster};

const DELIVERED: &str = "INFO: notified via target `hook`\nquorate: finished\n";

#[test]
#[ignore = "long: needs root"]
fn exactly_one_agent_notifies_on_collector_outage_and_recovery() {
    let mut cluster = TestCluster::start(Plan::new(3, 1)).unwrap();
    let pmxcfs = tempfile::tempdir().unwrap();
    let (sent, alerts) = mpsc::channel();
    for node in ["pve-02", "pve-03"] {
        let share = format!(
            "mkdir -p /etc/pve/priv && mount --bind {} /etc/pve/priv",
            pmxcfs.path().display()
        );
        assert!(
            cluster
                .rack
                .command(node, "sh")
                .unwrap()
                .args(["-c", &share])
                .status()
                .unwrap()
                .success()
        );
        let socket = cluster.rack.path(node, "/run/quorate/notify.sock").unwrap();
        let server = UnixListener::bind(socket).unwrap();
        let sent = sent.clone();
        std::thread::spawn(move || {
            for mut client in server.incoming().flatten() {
                let input = io::read_to_string(&client).unwrap();
                client.write_all(DELIVERED.as_bytes()).unwrap();
                drop(sent.send((node, input)));
            }
        });
    }
    cluster.agents[0].kill().unwrap();
    cluster.collector.kill().unwrap();
    let (from, alert) = alerts
        .recv_timeout(Duration::from_secs(120) + TIMEOUT)
        .unwrap();
    assert!(alert.starts_with("error\nQuorate: "), "{alert}");
    assert!(from == "pve-02" && alert.contains("systemctl status quorate-collector"));
    assert!(
        alerts.recv_timeout(Duration::from_secs(12)).is_err(),
        "one is enough"
    );
    cluster.collector.run(&cluster.rack).unwrap();
    let (from, alert) = alerts.recv_timeout(TIMEOUT).unwrap();
    assert!(
        from == "pve-02" && !alert.contains("systemctl status quorate-collector"),
        "{alert}"
    );
}

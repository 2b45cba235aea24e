//! When the collector dies, exactly one agent sends mail to root, even if the first node's agent is
//! already dead.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::mpsc;
use std::time::Duration;

use quorate_tests::{Plan, TIMEOUT, TestCluster, in_network_of};

#[test]
#[ignore = "needs root"]
fn exactly_one_agent_sends_mail_on_collector_outage_and_recovery() {
    let mut cluster = TestCluster::start(Plan::new(3, 1)).unwrap();
    let pmxcfs = tempfile::tempdir().unwrap();
    let (mailed, mails) = mpsc::channel();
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
        let server = in_network_of(cluster.rack.init(node).unwrap(), || {
            Ok(TcpListener::bind("127.0.0.1:25")?)
        })
        .unwrap();
        let mailed = mailed.clone();
        std::thread::spawn(move || {
            for mut client in server.incoming().flatten() {
                client.write_all("250 ok\r\n".repeat(7).as_bytes()).unwrap();
                let lines: Vec<String> = BufReader::new(client)
                    .lines()
                    .map_while(Result::ok)
                    .collect();
                drop(mailed.send((node, lines.join("\n"))));
            }
        });
    }
    cluster.agents[0].kill().unwrap();
    cluster.collector.kill().unwrap();
    let (from, mail) = mails
        .recv_timeout(Duration::from_secs(120) + TIMEOUT)
        .unwrap();
    eprintln!("{mail}");
    assert!(from == "pve-02" && mail.contains("systemctl status quorate-collector"));
    assert!(
        mails.recv_timeout(Duration::from_secs(12)).is_err(),
        "one is enough"
    );
    cluster.collector.run(&cluster.rack).unwrap();
    let (from, mail) = mails.recv_timeout(TIMEOUT).unwrap();
    assert!(
        from == "pve-02" && !mail.contains("systemctl status quorate-collector"),
        "{mail}"
    );
}

//! Counts the test logins of real agents. ssh is a script that notes its target.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::thread::sleep;
use std::time::Duration;

use quorate_tests::{Plan, TIMEOUT, TestCluster, wait_until};
use xtask::shell;

use super::ask;

const NODES: [&str; 3] = ["pve-01", "pve-02", "pve-03"];
const ADD_GUEST_AND_SSH: &str = r#"mkdir -p /etc/pve/qemu-server
echo 'memory: 16' > /etc/pve/qemu-server/100.conf
: > /run/logins
cat > /run/ssh <<'END'
#!/bin/sh
echo "$*" | sed -E 's/.*HostKeyAlias=([^ ]*).*/\1/' >> /run/logins
END
chmod +x /run/ssh
mount --bind /run/ssh /usr/bin/ssh"#;
/// Mounts a FUSE file system whose server never answers.
const HANG_PMXCFS: &str = "exec 3<>/dev/fuse
mount -ic -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 pmxcfs /etc/pve
sleep infinity >/dev/null 2>&1 &";

#[test]
#[ignore = "needs root"]
fn logins_need_a_verdict_and_spare_a_hung_node() {
    let mut cluster = TestCluster::start(Plan::new(NODES.len(), 2)).unwrap();
    let on = |cluster: &TestCluster, node: &str, script: &str| {
        shell::run(
            cluster
                .rack
                .command(node, "sh")
                .unwrap()
                .args(["-ec", script]),
        )
        .unwrap();
    };
    on(&cluster, "pve-01", ADD_GUEST_AND_SSH);
    let _shared = cluster.rack.share_etc_pve(&NODES).unwrap();
    super::network_test::restart_agents(&mut cluster);

    let log = cluster.rack.path("pve-01", "/run/logins").unwrap();
    let logins = || std::fs::read_to_string(&log).unwrap();
    let ask_until_login = |args: &[&str]| {
        let before = logins();
        let seen = wait_until("a login", TIMEOUT, || {
            ask(&cluster, args);
            Ok((logins() != before).then_some(()))
        });
        seen.unwrap();
    };

    sleep(Duration::from_secs(10));
    ask(&cluster, &["status"]);
    assert_eq!(logins(), "");

    on(&cluster, "pve-03", HANG_PMXCFS);
    ask_until_login(&["check", "pve-01"]);
    for _ in 0..5 {
        sleep(Duration::from_secs(3));
        ask(&cluster, &["check", "pve-01"]);
    }
    assert_eq!(logins(), "pve-02\n");

    ask_until_login(&["maintenance", "begin", "pve-01", "--reason", "test"]);
    assert_eq!(logins(), "pve-02\npve-02\n");
}

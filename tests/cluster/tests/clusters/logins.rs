//! Counts the test logins of real agents. ssh is a script that notes its target.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::thread::sleep;
use std::time::Duration;

use quorate_tests::{Plan, TIMEOUT, TestCluster, wait_until};
use xtask::shell;

use super::{ask, text};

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
/// The login takes longer than the collector waits for an agent.
const RUN_GUEST_AND_DELAY_SSH: &str = r#"echo 'sleep 15' >> /run/ssh
mkdir -p /run/qemu-server
bash -c 'exec -a kvm sh -c "sleep 600; :" -pidfile /var/run/qemu-server/100.pid' >/dev/null 2>&1 &
echo $! > /run/qemu-server/100.pid"#;
/// Only a guest that has to migrate needs the login.
const MANAGE_GUEST: &str = r#"mkdir -p /etc/pve/ha
echo 'vm: 100' > /etc/pve/ha/resources.cfg
echo 'ha: shutdown_policy=migrate' > /etc/pve/datacenter.cfg
cat > /etc/pve/ha/manager_status <<END
{"timestamp": $(date +%s), "master_node": "pve-02",
 "service_status": {"vm:100": {"state": "started", "node": "pve-01", "running": 1, "uid": "a"}},
 "node_status": {"pve-01": "online", "pve-02": "online", "pve-03": "online"}}
END"#;
/// Mounts a FUSE file system whose server never answers.
const HANG_PMXCFS: &str = "exec 3<>/dev/fuse
mount -ic -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 pmxcfs /etc/pve
sleep infinity >/dev/null 2>&1 &";

fn on(cluster: &TestCluster, node: &str, script: &str) {
    let mut sh = cluster.rack.command(node, "sh").unwrap();
    shell::run(sh.args(["-ec", script])).unwrap();
}

#[test]
#[ignore = "needs root"]
fn logins_need_a_verdict_and_spare_a_hung_node() {
    let mut cluster = TestCluster::start(Plan::new(NODES.len(), 2)).unwrap();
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

#[test]
#[ignore = "long: needs root"]
fn check_waits_for_a_slow_login() {
    let mut cluster = TestCluster::start(Plan::new(NODES.len(), 2)).unwrap();
    on(&cluster, "pve-01", ADD_GUEST_AND_SSH);
    on(&cluster, "pve-01", RUN_GUEST_AND_DELAY_SSH);
    for node in NODES {
        on(&cluster, node, MANAGE_GUEST);
    }
    let _shared = cluster.rack.share_etc_pve(&NODES).unwrap();
    super::network_test::restart_agents(&mut cluster);

    let log = cluster.rack.path("pve-01", "/run/logins").unwrap();
    let answer = wait_until("a login", TIMEOUT, || {
        let answer = text(&ask(&cluster, &["check", "pve-01", "-v"]));
        Ok((!std::fs::read_to_string(&log)?.is_empty()).then_some(answer))
    });
    let answer = answer.unwrap();
    assert_eq!(answer.matches("Waiting up to").count(), 1, "{answer}");
    assert!(!answer.contains("has not ended"), "{answer}");
}

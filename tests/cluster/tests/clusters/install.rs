//! `quorate install` and `quorate uninstall` on three nodes, over real ssh. `install.sh` says what is
//! simulated.
//!
//! Needs root, corosync, curl, iproute2, util-linux and openssh-server.
use std::process::Output;

use quorate_tests::{
    CLUSTER_ID, Rack, TIMEOUT, agent_binary, collector_binary, give_cluster_id, terminal_binary,
    wait_until,
};
use serde_json::Value;
use tempfile::TempDir;

use super::{json, text};

const MONITOR: &str = "monitor";
const MACHINES: [&str; 4] = ["pve-01", "pve-02", "pve-03", MONITOR];
const CONFIG: &str = "[[receiver.command]]\nname = \"file\"\nprogram = \"/usr/bin/tee\"\n\
                      arguments = [\"-a\", \"/run/alerts\"]\n";
const BREAK_APT: &str = r#"echo 'DPkg::Pre-Invoke { "false"; };' >/etc/apt/apt.conf"#;

struct Site {
    rack: Rack,
    shared: TempDir,
}

impl Site {
    fn new() -> Self {
        let mut rack = Rack::new(3, 1).unwrap();
        give_cluster_id(&rack, CLUSTER_ID).unwrap();
        rack.add_station(MONITOR).unwrap();
        let shared = tempfile::tempdir_in("/tmp").unwrap();
        std::fs::write(shared.path().join("collector.toml"), CONFIG).unwrap();
        let programs = [terminal_binary(), agent_binary(), collector_binary()].map(Result::unwrap);
        for machine in MACHINES {
            let mut setup = rack.command(machine, "sh").unwrap();
            setup.args(["-c", include_str!("install.sh"), "install.sh"]);
            let output = setup.arg(shared.path()).args(&programs).output().unwrap();
            assert!(output.status.success(), "{}", text(&output));
        }
        std::fs::create_dir_all(rack.path("pve-01", "/etc/pve/priv/quorate").unwrap()).unwrap();
        rack.wait_for_cluster().unwrap();
        Self { rack, shared }
    }

    /// Runs a command as root, who has no operator's file, and checks its exit code.
    #[track_caller]
    fn run(&self, machine: &str, command: &str, code: i32) -> Output {
        let line = format!("cd {} && {command}", self.shared.path().display());
        let mut shell = self.rack.command(machine, "env").unwrap();
        shell.args(["-i", "HOME=/run", "PATH=/usr/local/bin:/usr/bin:/bin"]);
        let output = shell.args(["sh", "-c", &line]).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{}", text(&output));
        output
    }

    /// The number of packages on each of [`MACHINES`].
    fn packages(&self) -> [usize; 4] {
        MACHINES.map(|machine| {
            let listed = self.run(machine, "dpkg-query --show", 0);
            String::from_utf8_lossy(&listed.stdout).lines().count()
        })
    }

    fn enrolment_file(&self, node: &str, name: &str) -> Vec<u8> {
        let path = format!("/var/lib/quorate/agent/enrolment/current/{name}");
        std::fs::read(self.rack.path(node, &path).unwrap()).unwrap()
    }

    fn has(&self, machine: &str, path: &str) -> bool {
        self.rack.path(machine, path).unwrap().exists()
    }

    #[track_caller]
    fn check_works(&self, collector: &str, output: &Output) {
        assert!(self.has(collector, "/run/alerts"));
        let printed = text(output);
        assert!(printed.contains("quorate alerts add"), "{printed}");
        // Another machine opens the printed link, even without the s of https.
        let link = printed
            .split_whitespace()
            .find(|word| word.contains("/login/"));
        let link = link.unwrap().replace("https:", "http:");
        self.run(
            "pve-03",
            &format!("curl -fsSkL {link} | grep new-password"),
            0,
        );
        assert!(!printed.contains("quorate1_"), "{printed}");
        let status = json(&self.run(collector, "quorate status --json", 0));
        let nodes = status["clusters"][0]["nodes"].as_array().unwrap();
        let is_connected = |node: &&Value| node["agent_state"] == "connected";
        assert_eq!(nodes.iter().filter(is_connected).count(), 3, "{status:#}");
    }

    #[track_caller]
    fn uninstall(&self, collector: &str) {
        let command = format!("quorate uninstall --collector {collector} --yes");
        self.run("pve-01", &command, 0);
        assert_eq!(self.packages(), [0; 4]);
        assert!(!self.has("pve-01", "/etc/pve/priv/quorate"));
    }
}

fn install(collector: &str, more: &str) -> String {
    format!(
        "quorate install --collector {collector} --packages packages --config collector.toml {more}"
    )
}

#[test]
#[ignore = "long: needs root"]
fn install_stops_at_a_failure_continues_and_is_removed() {
    let site = Site::new();
    let outside = site.rack.address(MONITOR, 0).unwrap();
    site.run("pve-01", &install(&outside, "--dry-run"), 0);
    site.run("pve-01", &format!("echo | {}", install(&outside, "")), 3);
    assert_eq!(site.packages(), [0; 4]);

    site.run("pve-02", BREAK_APT, 0);
    site.run(
        "pve-01",
        &format!("echo yes | {}", install(&outside, "")),
        3,
    );
    let [first, _, third, monitor] = site.packages();
    assert_eq!([first, third, monitor], [2, 0, 2]);
    site.run("pve-02", "rm /etc/apt/apt.conf", 0);
    let output = site.run("pve-01", &install(&outside, "--yes"), 0);
    site.check_works(MONITOR, &output);
    site.uninstall(&outside);

    site.run("pve-01", "echo http://127.0.0.1:9/ping >url", 0);
    let heartbeat = "--yes --heartbeat-url-file url";
    let output = site.run("pve-01", &install("pve-02", heartbeat), 0);
    assert_eq!(site.packages(), [2, 3, 2, 0]);
    site.check_works("pve-02", &output);
    site.run(
        "pve-02",
        "grep ^heartbeat_url /etc/quorate/collector.toml",
        0,
    );
    site.uninstall("pve-02");
}

/// The story `upgrade` shows in virtual time that the restarts send nothing.
#[test]
#[ignore = "long: needs root"]
fn install_upgrades_the_collector_and_then_the_nodes() {
    let site = Site::new();
    let outside = site.rack.address(MONITOR, 0).unwrap();
    site.run("pve-01", &install(&outside, "--yes"), 0);
    let tokens = text(&site.run(MONITOR, "quorate-collector list token", 0));
    assert!(!tokens.contains("good"), "{tokens}");

    let begin = "quorate maintenance begin pve-03 --override pve-03 --reason earlier";
    // These machines lack much of a node, so the answer is UNKNOWN, which the override passes.
    site.run(MONITOR, begin, 3);
    let key = site.enrolment_file("pve-02", "key.pem");
    let upgraded = || {
        MACHINES.map(|machine| {
            let listed = text(&site.run(machine, "dpkg-query --show", 0));
            listed.matches("\t10").count()
        })
    };

    site.run("pve-01", "cp next/* packages", 0);
    site.run("pve-02", BREAK_APT, 0);
    let upgrade = format!("quorate install --collector {outside} --packages packages --yes");
    let stopped = text(&site.run("pve-01", &upgrade, 3));
    assert!(stopped.contains("pve-02: cannot upgrade"), "{stopped}");
    assert_eq!(upgraded(), [2, 0, 0, 2]);

    site.run("pve-02", "rm /etc/apt/apt.conf", 0);
    let printed = text(&site.run("pve-01", &upgrade, 0));
    assert_eq!(upgraded(), [2; 4]);
    assert!(printed.contains("Quorate is upgraded"), "{printed}");
    assert!(!printed.contains("test alert"), "{printed}");
    assert_eq!(site.enrolment_file("pve-02", "key.pem"), key);
    site.run(MONITOR, "quorate maintenance | grep earlier", 0);

    // Older packages downgrade nothing.
    site.run("pve-01", "rm packages/*_10_*", 0);
    site.run("pve-01", &upgrade, 0);
    assert_eq!(upgraded(), [2; 4]);
}

#[test]
#[ignore = "long: needs root"]
fn install_brings_back_nodes_and_replaces_the_ca() {
    let site = Site::new();
    let command = install(&site.rack.address(MONITOR, 0).unwrap(), "--yes");
    site.run("pve-01", &command, 0);
    site.run(
        MONITOR,
        "quorate maintenance begin pve-01 --override pve-01 --reason earlier; quorate maintenance end --force pve-01 --reason done",
        0,
    );
    site.run(
        MONITOR,
        "quorate-collector add operator anna --out anna.json",
        0,
    );

    // One node is installed again, and another one is revoked.
    let untouched = site.enrolment_file("pve-01", "key.pem");
    site.run(
        "pve-02",
        "PATH=$PATH:/usr/sbin:/sbin dpkg --purge quorate-agent quorate",
        0,
    );
    assert!(!site.has("pve-02", "/var/lib/quorate/agent"));
    site.run(MONITOR, "quorate-collector remove node pve-03", 0);
    let output = site.run("pve-01", &command, 0);
    site.check_works(MONITOR, &output);
    assert!(text(&output).contains("REVOKED"));
    assert_eq!(site.enrolment_file("pve-01", "key.pem"), untouched);

    site.run("pve-01", "ip address add 192.0.2.1/32 dev lo", 0);
    let has_event =
        || text(&site.run(MONITOR, "quorate why --events --lines all", 0)).contains("192.0.2.1");
    wait_until("the event", TIMEOUT, || Ok(has_event().then_some(()))).unwrap();

    // The procedure "Replace the CA" of docs/reference/security.md.
    let stolen = site.enrolment_file("pve-01", "trust.pem");
    site.run(MONITOR, "quorate status --identity anna.json", 0);
    site.run(
        MONITOR,
        "systemctl stop quorate-collector && quorate-collector replace-ca",
        0,
    );
    let output = site.run("pve-01", &command, 0);
    site.check_works(MONITOR, &output);

    let new = site
        .run(
            MONITOR,
            "cat /var/lib/quorate/collector/ca/certificate.pem",
            0,
        )
        .stdout;
    assert_ne!(new, stolen);
    for node in site.rack.nodes() {
        assert_eq!(site.enrolment_file(node, "trust.pem"), new);
    }
    site.run(MONITOR, "quorate status --identity anna.json", 3);
    site.run(MONITOR, "quorate maintenance | grep earlier", 0);
    assert!(has_event());
    site.run(MONITOR, "! quorate-collector list token | grep good", 0);
}

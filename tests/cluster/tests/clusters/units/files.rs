//! Checks the unit files with systemd's own tools.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const UNITS: &[&str] = &[
    "quorate-agent.service",
    "quorate-collector.service",
    "quorate-counter.socket",
    "quorate-counter@.service",
    "quorate-iptables.socket",
    "quorate-iptables@.service",
    "quorate-notify.socket",
    "quorate-notify@.service",
    "quorate-shutdown.service",
    "quorate-shutdown.target",
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .unwrap()
}

fn unit(name: &str) -> PathBuf {
    root().join("systemd").join(name)
}

/// The settings of a unit: each key with all its values.
fn settings(name: &str) -> BTreeMap<String, Vec<String>> {
    let mut settings: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for line in fs::read_to_string(unit(name)).unwrap().lines() {
        if let Some((key, value)) = line.split_once('=')
            && !line.starts_with('#')
        {
            let values = settings.entry(key.to_owned()).or_default();
            values.push(value.to_owned());
        }
    }
    settings
}

/// Returns a unit's exposure score from `systemd-analyze security`, multiplied by ten.
fn exposure(path: &Path) -> u32 {
    let output = Command::new("systemd-analyze")
        .args(["security", "--offline=yes", "--no-pager"])
        .arg(path)
        .output()
        .unwrap();
    let output = String::from_utf8(output.stdout).unwrap();
    let line = output
        .lines()
        .find(|line| line.contains("Overall exposure"));
    let number = line.unwrap().rsplit(": ").next().unwrap();
    let number = number.split_whitespace().next().unwrap().replace('.', "");
    number.parse().unwrap()
}

#[test]
#[ignore = "needs root"]
fn systemd_understands_every_unit() {
    let dir = tempfile::tempdir().unwrap();
    for name in UNITS {
        // Quorate's programs need not be installed here.
        let text = fs::read_to_string(unit(name)).unwrap();
        let text = text
            .replace("/usr/libexec/quorate/notify", "/bin/true")
            .replace("/usr/sbin/iptables-legacy-save", "/bin/true")
            .replace("/usr/bin/quorate-agent", "/bin/true")
            .replace("/usr/bin/quorate-collector", "/bin/true");
        fs::write(dir.path().join(name), text).unwrap();
    }
    for name in UNITS {
        let output = Command::new("systemd-analyze")
            .args(["verify", "--man=no", "--recursive-errors=no"])
            .arg(dir.path().join(name))
            .output()
            .unwrap();
        let words = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{name}: {words}");
        let of_it = words.lines().find(|line| line.contains(name));
        assert_eq!(of_it, None, "{words}");
    }
}

#[test]
#[ignore = "needs root"]
fn systemd_security_scores_are_within_limits() {
    // One tenth is for ProtectSystem=, which would hide a later /boot. ReadOnlyPaths= covers /usr.
    for (name, most) in [("quorate-agent", 29), ("quorate-collector", 15)] {
        let found = exposure(&unit(&format!("{name}.service")));
        assert!(found <= most, "{name}: {found} tenths, {most} are the most");
    }
    // Control: without its sandbox the unit scores as exposed.
    let dir = tempfile::tempdir().unwrap();
    let bare = dir.path().join("bare.service");
    fs::write(&bare, "[Service]\nExecStart=/bin/true\n").unwrap();
    assert!(exposure(&bare) > 80);
}

/// Each sandbox setting listed in this test was seen to hide data from the agent without any error.
#[test]
#[ignore = "needs root"]
fn agent_unit_has_no_setting_that_hides_data() {
    let agent = settings("quorate-agent.service");
    for key in [
        "PrivateUsers",
        "ProcSubset",
        "ProtectProc",
        "ProtectClock",
        "ProtectKernelModules",
        "PrivateNetwork",
        "PrivateIPC",
        "IPAddressDeny",
        "Group",
        "User",
        "DynamicUser",
        "Requires",
        "Requisite",
        "BindsTo",
    ] {
        assert_eq!(agent.get(key), None, "{key}");
    }
    let is = |key: &str, value: &str| agent[key].iter().any(|output| output == value);
    assert!(is("OOMPolicy", "continue"));
    assert!(is("CapabilityBoundingSet", "CAP_NET_ADMIN"));
    assert!(is(
        "SystemCallFilter",
        "@system-service adjtimex clock_adjtime"
    ));
}

/// `tests/packages/hangs.sh` shows the effect under real systemd.
#[test]
#[ignore = "needs root"]
fn no_service_delays_another_or_touches_a_mount_at_its_start() {
    for name in UNITS.iter().filter(|name| name.ends_with(".service")) {
        let service = settings(name);
        for key in ["Before", "ReadWritePaths", "ProtectHome"] {
            assert_eq!(service.get(key), None, "{name}: {key}");
        }
        if let Some(protection) = service.get("ProtectSystem") {
            assert_eq!(*protection, ["yes"], "{name}");
        }
    }
}

#[test]
#[ignore = "needs root"]
fn collector_unit_has_no_capabilities_and_can_identify_its_machine() {
    let collector = settings("quorate-collector.service");
    assert_eq!(collector["CapabilityBoundingSet"], [""]);
    for key in ["ProcSubset", "PrivateNetwork", "IPAddressDeny"] {
        assert_eq!(collector.get(key), None, "{key}");
    }
}

/// Creates a minimal root directory with the installed `/usr/share/quorate-agent/lldp.conf` and
/// these groups.
fn lldp_root(groups: &str, has_lldpd: bool) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let put = |path: &str, text: &str| {
        let path = dir.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    put("etc/group", groups);
    let file = fs::read_to_string(unit("lldp.conf")).unwrap();
    put("usr/share/quorate-agent/lldp.conf", &file);
    if has_lldpd {
        let client = dir.path().join("usr/sbin/lldpcli");
        fs::create_dir_all(client.parent().unwrap()).unwrap();
        fs::copy("/bin/true", client).unwrap();
    }
    dir
}

fn decide(root: &Path) -> Option<String> {
    let done = Command::new("sh")
        .arg(self::root().join("packaging/lldp-dropin.sh"))
        .env("QUORATE_ROOT", root)
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success() && stderr.is_empty(), "{stderr}");
    let file = "etc/systemd/system/quorate-agent.service.d/50-quorate-lldp.conf";
    fs::read_to_string(root.join(file)).ok()
}

#[test]
#[ignore = "needs root"]
fn agent_joins_lldpd_group_only_if_it_exists() {
    let with = "root:x:0:\nadm:x:4:\n_lldpd:x:107:\n";
    let without = "root:x:0:\nadm:x:4:\n";
    assert_eq!(decide(lldp_root(without, false).path()), None);
    assert_eq!(decide(lldp_root(without, true).path()), None);
    assert_eq!(decide(lldp_root(with, false).path()), None);
    let root = lldp_root(with, true);
    for _ in 0..2 {
        let text = decide(root.path()).unwrap();
        assert!(text.ends_with("[Service]\nSupplementaryGroups=_lldpd\n"));
    }
    // The generated file is removed with lldpd. A file written by an admin stays.
    fs::remove_file(root.path().join("usr/sbin/lldpcli")).unwrap();
    assert_eq!(decide(root.path()), None);
    let dir = root
        .path()
        .join("etc/systemd/system/quorate-agent.service.d");
    assert!(!dir.exists());
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("50-quorate-lldp.conf"), "# mine\n").unwrap();
    assert_eq!(decide(root.path()).unwrap(), "# mine\n");
}

//! Finds a firewall that is enabled, but stopped.

use facts::parse::firewall;

use crate::host::Host;

const CLUSTER: &str = "etc/pve/firewall/cluster.fw";
const NODE: &str = "etc/pve/local/host.fw";
const IPTABLES_PROGRAM: &str = "usr/sbin/pve-firewall";
const IPTABLES_RUNS: &str = "run/pve-firewall.pid";
const NFTABLES_PROGRAM: &str = "usr/libexec/proxmox/proxmox-firewall";
const NFTABLES_RUNS: &str = "run/systemd/units/invocation:proxmox-firewall.service";

/// Debian's units that load rules at boot, each with the target that enables it.
const OTHERS: [(&str, &str); 4] = [
    ("nftables.service", "sysinit"),
    ("netfilter-persistent.service", "multi-user"),
    ("firewalld.service", "multi-user"),
    ("shorewall.service", "basic"),
];

/// Returns a unit that would apply rules at boot, and does not run.
pub(crate) fn stopped_unit(host: &Host) -> Option<&'static str> {
    for (unit, target) in OTHERS {
        if host.exists(&format!("etc/systemd/system/{target}.target.wants/{unit}"))
            && host.exists("run/systemd/units")
            && !host.exists(&format!("run/systemd/units/invocation:{unit}"))
        {
            return Some(unit);
        }
    }
    stopped_proxmox_unit(host)
}

/// Which of the two daemons applies the rules follows `is_enabled_and_not_nftables` in
/// PVE/Firewall.pm, pve-firewall 6.0.9. This is polled, so it reads nothing from `/etc/pve` while
/// the daemons run.
fn stopped_proxmox_unit(host: &Host) -> Option<&'static str> {
    let has_nftables = host.exists(NFTABLES_PROGRAM);
    let is_nftables_stopped = has_nftables && !host.exists(NFTABLES_RUNS);
    let is_iptables_stopped = !host.exists(IPTABLES_RUNS) && host.exists(IPTABLES_PROGRAM);
    if !(is_nftables_stopped || is_iptables_stopped) || !is_option_on(host, CLUSTER, "enable") {
        return None;
    }

    if has_nftables && is_option_on(host, NODE, "nftables") {
        return is_nftables_stopped.then_some("proxmox-firewall.service");
    }
    is_iptables_stopped.then_some("pve-firewall.service")
}

/// Returns whether an option is on in a firewall file. An unreadable file counts as off, because
/// other sources report that.
fn is_option_on(host: &Host, path: &str, option: &str) -> bool {
    let file = host.read(path).ok().flatten();
    file.is_some_and(|file| firewall::is_on(&file.text, option))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_the_enabled_firewall_counts() {
        let root = tempfile::tempdir().unwrap();
        let host = Host::captured(root.path()).unwrap();
        for (path, text, expected) in [
            (IPTABLES_PROGRAM, "", None),
            (CLUSTER, "[OPTIONS]\nenable: 0", None),
            (
                CLUSTER,
                "[OPTIONS]\nenable: 1",
                Some("pve-firewall.service"),
            ),
            (IPTABLES_RUNS, "7", None),
            (NFTABLES_PROGRAM, "", None),
            (
                NODE,
                "[OPTIONS]\nnftables: 1",
                Some("proxmox-firewall.service"),
            ),
            (NFTABLES_RUNS, "", None),
            (
                "etc/systemd/system/sysinit.target.wants/nftables.service",
                "",
                Some("nftables.service"),
            ),
            ("run/systemd/units/invocation:nftables.service", "", None),
        ] {
            let file = root.path().join(path);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
            assert_eq!(stopped_unit(&host), expected, "{path}");
        }
    }
}

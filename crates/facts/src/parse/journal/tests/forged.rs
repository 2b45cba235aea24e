//! Lines that a local account or a container can cause.

use super::catalogue::entry;
use crate::journal::Meaning;
use crate::parse::journal::parse_line;

#[track_caller]
fn assert_no_meaning(sender: &str, message: &str) {
    let event = parse_line(&entry(sender, message)).unwrap().event;
    let meaning = event.and_then(|event| event.meaning);
    let is_harmless = meaning.is_none() || meaning == Some(Meaning::NotOfHost);
    assert!(is_harmless || (meaning == Some(Meaning::HungTask) && message.starts_with("<3>INFO: task ")), "{message}");
}

/// Whether a line counts, the name that it claims, and its other fields.
const SENDERS: &[(bool, &str, &str)] = &[
        (
            true,
            "pmxcfs",
            r#""_UID":"0","_SYSTEMD_UNIT":"pve-cluster.service""#,
        ),
        (true, "pmxcfs", r#""_UID":"0","_TRANSPORT":"syslog""#),
        (false, "pmxcfs", r#""_UID":"0","_TRANSPORT":"stdout""#),
        (
            false,
            "pmxcfs",
            r#""_UID":"1000","_COMM":"pmxcfs","UID":"0""#,
        ),
        (
            false,
            "pmxcfs",
            r#""_UID":"1000","_SYSTEMD_UNIT":"pve-cluster.service""#,
        ),
        (
            false,
            "pmxcfs",
            r#""_UID":"0","_SYSTEMD_UNIT":"docker.service","_COMM":"pmxcfs","UNIT":"pve-cluster.service""#,
        ),
        (
            false,
            "pmxcfs",
            r#""_UID":"0","_SYSTEMD_UNIT":"user@0.service","_SYSTEMD_USER_UNIT":"pve-cluster.service""#,
        ),
        (
            false,
            "pmxcfs",
            r#""_UID":"0","_SYSTEMD_CGROUP":"/lxc/100/ns/system.slice/pve-cluster.service""#,
        ),
        (false, "pmxcfs", r#""_UID":"0","_SYSTEMD_CGROUP":null"#),
        (
            false,
            "pmxcfs",
            r#""_TRANSPORT":"kernel","SYSLOG_FACILITY":"3""#,
        ),
        (
            true,
            "kernel",
            r#""_TRANSPORT":"kernel","SYSLOG_FACILITY":"0""#,
        ),
        (
            false,
            "kernel",
            r#""_TRANSPORT":"kernel","SYSLOG_FACILITY":"1""#,
        ),
        (
            false,
            "kernel",
            r#""_TRANSPORT":"journal","SYSLOG_FACILITY":["0","0"],"_UID":"0""#,
        ),
        (
            true,
            "systemd-shutdown",
            r#""_TRANSPORT":"kernel","SYSLOG_PID":"1""#,
        ),
        (false, "systemd", r#""_UID":"0","SYSLOG_PID":"1""#),
        (
            false,
            "systemd",
            r#""_UID":"0","_PID":"900","SYSLOG_PID":"1""#,
        ),
        (
            true,
            "systemd-pstore",
            r#""_UID":"0","_SYSTEMD_UNIT":"systemd-pstore.service""#,
        ),
    ];

#[test]
fn trusted_fields_must_confirm_the_sender() {
    for &(counts, name, fields) in SENDERS {
        let message = if name == "kernel" {
            "softdog: Initiating panic"
        } else {
            "Rebooting."
        };
        let line = format!(r#"{{"SYSLOG_IDENTIFIER":"{name}","PRIORITY":"2","MESSAGE":"{message}",{fields}}}"#);
        assert_eq!(parse_line(&line).unwrap().event.is_some(), counts, "{line}");
    }
}

#[test]
fn names_in_kernel_lines_have_no_meaning() {
    let texts = [
        "softdog: Initiating system reboot",
        "\nsoftdog: Initiating system reboot",
        "Linux version 6.8.12-4-pve",
        "Kernel panic - not syncing: x",
        "BUG: unable to handle page fault",
        "bond0: now running without any active interface!",
        "b: (slave a): link status definitely down",
        "vmbr0: received packet on bond0 with own address as source address (addr:00:1c:73:aa:01:10, vlan:0)",
        "NETDEV WATCHDOG: eno1 (e1000e): transmit queue 0 timed out",
        "[qede_link_update:1(eno1)]Detected Hardware Unit Hang",
        "initiating reset due to tx timeout",
        "a . b: tx hang ",
        "a . eno1: ",
        "igb: eno1 ",
        "tg3: a tx hang ",
        "tg3: a link up",
        "b: (slave ",
        "[",
    ];
    for process in texts {
        let process = &process[..process.len().min(15)];
        assert_no_meaning(
            "kernel",
            &format!("<4>{process} invoked oom-killer: gfp_mask=0xcc0"),
        );
        assert_no_meaning(
            "kernel",
            &format!("<3>INFO: task {process}:77 blocked for more than 120 seconds."),
        );
        for file in texts {
            assert_no_meaning(
                "kernel",
                &format!("{process}[77]: segfault at 0 ip 1 sp 2 error 4 in {file}[1000+1000]"),
            );
        }
    }
}

#[test]
fn text_that_a_daemon_quotes_has_no_meaning() {
    assert_no_meaning(
        "pve-ha-lrm[9]",
        "VM 100 qga command failed - node needs to be fenced",
    );
    assert_no_meaning(
        "pmxcfs[9]",
        "[status] notice: RRDC update error x: teardown filesystem",
    );
    assert_no_meaning(
        "watchdog-mux[9]",
        "pam_unix(su:auth): user=added new client",
    );
    assert_no_meaning(
        "corosync[9]",
        "pam_unix(su:auth): user=Process pause detected",
    );
}

#[test]
fn mounts_are_not_taken_for_services() {
    for message in [
        "tmp-corosync.service.mount: Deactivated successfully.",
        "Unmounting tmp-x.mount - /tmp/Starting corosync.service...",
        "tmp-Rebooting.mount: Deactivated successfully.",
    ] {
        assert_eq!(
            parse_line(&entry("systemd[1]", message)).unwrap().event,
            None,
            "{message}"
        );
    }
}

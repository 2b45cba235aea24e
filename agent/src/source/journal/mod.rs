//! The journal of this boot, and selected lines of earlier ones, read with `journalctl`.

pub(crate) mod follow;

use facts::journal::Journal;
use facts::parse::journal::{self, FIELDS};
use facts::report::reading::Reading;

use crate::host::{Host, HostCommand};
use crate::source::reading_builder::ReadingBuilder;

/// The `journalctl` command, restricted to the monitored programs. The rest of the journal is
/// private and must stay out of support bundles.
const JOURNALCTL: HostCommand = HostCommand {
    path: "/usr/bin/journalctl",
    args: &[
        "-o",
        "json",
        "-b",
        "--no-pager",
        "-n",
        "5000",
        "-t",
        "kernel",
        "-t",
        "corosync",
        "-t",
        "corosync-qdevice",
        "-t",
        "pmxcfs",
        "-t",
        "watchdog-mux",
        "-t",
        "pve-ha-lrm",
        "-t",
        "pve-ha-crm",
        "-t",
        "systemd",
        "-t",
        "systemd-shutdown",
        "-t",
        "systemd-logind",
        "-t",
        "systemd-pstore",
    ],
    // Match only captured JSON output: other outputs of journalctl hold no entries.
    words: &["json"],
};

/// The lines that show shutdowns, resets, losses of quorum and crashes of daemons. The journal has an
/// index for each match, so the cost does not grow with its size.
#[rustfmt::skip]
pub(crate) const SERVICE_HISTORY: HostCommand = HostCommand {
    path: JOURNALCTL.path,
    args: &[
        "--output=json", "--lines=3000", "_PID=1", "--output-fields", FIELDS,
        "UNIT=shutdown.target", "UNIT=corosync.service", "UNIT=corosync-qdevice.service",
        "UNIT=pve-cluster.service", "UNIT=watchdog-mux.service", "UNIT=pve-ha-lrm.service",
        "UNIT=pve-ha-crm.service", "UNIT=pvestatd.service", "UNIT=pvedaemon.service",
        "UNIT=pveproxy.service", "UNIT=pvescheduler.service", "UNIT=pve-firewall.service",
        // logind's `System is rebooting` and its siblings.
        "+", "_UID=0", "MESSAGE_ID=98268866d1d54a499c4e98921d93bc40",
        "+", "_UID=0", "SYSLOG_IDENTIFIER=watchdog-mux", "SYSLOG_IDENTIFIER=systemd-pstore",
        "+", "_UID=0", "MESSAGE=[status] notice: node lost quorum", "MESSAGE=[status] notice: node has quorum",
        "+", "_TRANSPORT=kernel", "SYSLOG_IDENTIFIER=systemd-shutdown",
    ],
    words: &["PID=1"],
};

/// The matches for warnings and all that is worse.
#[rustfmt::skip]
pub(crate) const WARNINGS: [&str; 5] = ["PRIORITY=0", "PRIORITY=1", "PRIORITY=2", "PRIORITY=3", "PRIORITY=4"];

/// The kernel's warnings, and the lines that show which disks are removable.
#[rustfmt::skip]
pub(crate) const KERNEL_HISTORY: HostCommand = HostCommand {
    path: JOURNALCTL.path,
    args: &[
        "--output=json", "--lines=2000", "_TRANSPORT=kernel", "--output-fields", FIELDS,
        WARNINGS[0], WARNINGS[1], WARNINGS[2], WARNINGS[3], WARNINGS[4],
        "+", "_KERNEL_SUBSYSTEM=usb", "_KERNEL_SUBSYSTEM=scsi",
    ],
    words: &["TRANSPORT=kernel"],
};

pub(crate) const BOOTS: HostCommand = HostCommand {
    path: JOURNALCTL.path,
    args: &["--output=json", "--list-boots"],
    words: &["--list-boots"],
};

pub(crate) const COMMANDS: &[HostCommand] = &[JOURNALCTL, SERVICE_HISTORY, KERNEL_HISTORY, BOOTS];

/// Returns the file with the name of a mapped device such as `dm-5`.
pub(crate) fn volume_name_file(device: &str) -> String {
    format!("sys/class/block/{device}/dm/name")
}

/// Reads the journal. Returns `Absent` if journalctl is not installed or its output was not captured.
pub(crate) fn collect(host: &Host) -> Reading<Journal> {
    let mut builder = ReadingBuilder::default();
    let Some(mut journal) = builder.parse_command(host, &JOURNALCTL, journal::parse) else {
        return builder.finish(None);
    };

    // Without a match, journalctl prints nothing. So a history that is missing is no problem of the
    // reading: `Record::since` shows it.
    let mut optional = ReadingBuilder::default();
    let services = optional.parse_command(host, &SERVICE_HISTORY, journal::parse);
    let kernel = optional.parse_command(host, &KERNEL_HISTORY, journal::parse);
    let last_entries = match services {
        Some(_) => optional.parse_command(host, &BOOTS, journal::last_entries),
        None => None,
    };

    let history = [services, kernel].into_iter().flatten();
    let mut history = Vec::from_iter(history.flat_map(|part| part.events));
    for event in history.iter_mut().chain(&mut journal.events) {
        journal::attribute_volume(event, |device| {
            Some(host.read(&volume_name_file(device)).ok()??.text)
        });
    }

    journal.digest(history, &last_entries.unwrap_or_default());
    builder.finish(Some(journal))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn journalctl_filter_lists_exactly_the_monitored_programs() {
        let asked: Vec<&str> = JOURNALCTL
            .args
            .windows(2)
            .filter_map(|pair| (pair[0] == "-t").then_some(pair[1]))
            .collect();
        let known: Vec<&str> = facts::parse::journal::programs().collect();
        assert_eq!(asked, known);
    }
}

//! The journal of this boot, read with `journalctl`.

use facts::journal::Journal;
use facts::parse::journal;
use facts::reading::Reading;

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
pub(crate) const COMMANDS: &[HostCommand] = &[JOURNALCTL];

/// Reads this boot's journal. Returns `Absent` if journalctl is not installed or its output was not
/// captured.
pub(crate) fn collect(host: &Host) -> Reading<Journal> {
    let mut builder = ReadingBuilder::default();
    let journal = builder.answer(host, &JOURNALCTL, journal::parse);
    builder.finish(journal)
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

//! The node's time synchronisation.
//!
//! chrony is queried first, because Proxmox VE installs it. systemd-timedated, which starts on
//! demand, is queried only if chrony does not answer.
//!
//! The kernel's clock state (adjtimex(2)) is in no file, and no established crate reads it without
//! `unsafe` at the caller. chrony and timedated report the same state.

use facts::parse::{chronyc, timedatectl};
use facts::report::reading::Reading;
use facts::system::clock::Clock;

use crate::host::{Host, HostCommand};
use crate::source::reading_builder::ReadingBuilder;
use crate::source::system::power::has_systemd;

const TRACKING: HostCommand = HostCommand {
    path: "/usr/bin/chronyc",
    args: &["-n", "-c", "tracking"],
    words: &["tracking"],
};
const TIMEDATE: HostCommand = HostCommand {
    path: "/usr/bin/timedatectl",
    args: &["show"],
    words: &["show"],
};
pub(crate) const COMMANDS: &[HostCommand] = &[TRACKING, TIMEDATE];

/// Reads the time synchronisation state. Returns `Absent` if neither chrony nor systemd manages the
/// clock.
pub(crate) fn collect(host: &Host) -> Reading<Clock> {
    let mut builder = ReadingBuilder::default();
    let by_chrony = builder.parse_command(host, &TRACKING, chronyc::tracking);
    let clock = by_chrony.or_else(|| read_from_timedatectl(host, &mut builder));
    builder.finish(clock)
}

fn read_from_timedatectl(host: &Host, builder: &mut ReadingBuilder) -> Option<Clock> {
    if !has_systemd(host, builder) {
        return None;
    }
    builder
        .parse_command(host, &TIMEDATE, timedatectl::parse)
        .flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/facts/fixtures");

    #[track_caller]
    fn captured(files: &[(&str, &str)]) -> Reading<Clock> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("commands")).unwrap();
        for (name, fixture) in files {
            let path = dir.path().join("commands").join(name);
            std::fs::copy(format!("{FIXTURES}/{fixture}"), path).unwrap();
        }
        collect(&Host::captured(dir.path()).unwrap())
    }

    const TRACKED: &str = "chronyc_-n_-c_tracking";

    #[test]
    fn reads_sync_state_from_chrony() {
        for (fixture, synchronised) in [
            ("chronyc/written-following-a-server", true),
            ("chronyc/chrony-4.3-hears-nobody", false),
        ] {
            let reading = captured(&[(TRACKED, fixture)]);
            assert_eq!(reading.known().unwrap().synchronised, Some(synchronised));
        }
    }

    #[test]
    fn falls_back_to_systemd_without_chrony() {
        let reading = captured(&[("timedatectl_show", "timedatectl/lab-257")]);
        let clock = reading.known().unwrap();
        assert_eq!((clock.synchronised, &clock.chrony), (Some(false), &None));
    }

    #[test]
    fn unresponsive_chrony_gives_a_failed_reading() {
        let printed = "506 Cannot talk to daemon\n";
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("commands")).unwrap();
        std::fs::write(dir.path().join("commands").join(TRACKED), printed).unwrap();
        let reading = collect(&Host::captured(dir.path()).unwrap());
        let Reading::Failed(error) = reading else {
            panic!("{reading:?} has not failed");
        };
        assert!(
            error.detail.contains("506 Cannot talk to daemon"),
            "{error}"
        );
        assert_eq!(captured(&[]), Reading::Absent);
    }
}

//! The node's power state: running, starting or shutting down. Read from systemd, its scheduled
//! shutdowns and the kernel.

use std::sync::Mutex;

use facts::parse::{proc, shutdown, systemctl};
use facts::report::reading::Reading;
use facts::system::power::{Jobs, Power, PowerState, SystemdState};
use facts::text::Parsed;
use jiff::{SignedDuration, Timestamp};

use crate::host::{Host, HostCommand};
use crate::process::lock::locked;
use crate::source::reading_builder::ReadingBuilder;

/// The `systemctl` command that prints systemd's state. It needs only one D-Bus call.
const SHOW: HostCommand = HostCommand {
    path: "/usr/bin/systemctl",
    args: &[
        "show",
        "-p",
        "Version",
        "-p",
        "SystemState",
        "-p",
        "NFailedUnits",
        "-p",
        "NJobs",
    ],
    words: &["show"],
};
/// The command that lists systemd's queued jobs. It is run only if there are any, which is rare.
const LIST_JOBS: HostCommand = HostCommand {
    path: "/usr/bin/systemctl",
    args: &["list-jobs", "--no-pager", "--full"],
    words: &["list-jobs"],
};
pub(crate) const COMMANDS: &[HostCommand] = &[SHOW, LIST_JOBS];

const SCHEDULED: &str = "run/systemd/shutdown/scheduled";
const BOOT_ID: &str = "proc/sys/kernel/random/boot_id";
const UPTIME: &str = "proc/uptime";
/// The status file of process 1. It gives the boot time in a container, whose kernel started
/// earlier.
const FIRST_PROCESS: &str = "proc/1/stat";
pub(crate) const FILES: &[&str] = &[SCHEDULED, BOOT_ID, UPTIME, FIRST_PROCESS];
/// A directory that exists if systemd is the init system (sd_booted(3)). If it is missing,
/// systemctl is not run.
const SYSTEMD: &str = "run/systemd/system";

/// The tolerated drift of the boot time (clock minus uptime). Time servers adjust the clock
/// slightly all the time.
const CLOCK_CORRECTION: SignedDuration = SignedDuration::from_secs(60);

/// Reads the power state. Returns `Absent` for a capture without this data. Without systemd, only
/// the boot id and time are known.
pub(crate) fn collect(host: &Host) -> Reading<Power> {
    let mut builder = ReadingBuilder::default();
    let boot_id = boot_id(host, &mut builder);
    let booted_at = booted_at(host, &mut builder);
    let scheduled = builder.parse_file(host, SCHEDULED, shutdown::parse);
    let systemd = read_systemd_state(host, &mut builder);
    let state = match &scheduled {
        Ok(scheduled) => PowerState::combine(scheduled.as_ref(), systemd.as_ref()),
        Err(_) => PowerState::combine(None, systemd.as_ref()).with_unknown_schedule(),
    };
    builder.finish(Some(Power {
        state,
        boot_id,
        booted_at,
        scheduled: scheduled.ok().flatten(),
        systemd,
    }))
}

pub(crate) fn is_shutting_down(reading: &Reading<Power>) -> bool {
    let power = reading.known();
    power.is_some_and(|power| power.state == PowerState::ShuttingDown)
}

/// Whether systemd's tools are worth asking. A capture can have their output in any case.
pub(super) fn has_systemd(host: &Host, builder: &mut ReadingBuilder) -> bool {
    host.is_captured()
        || builder
            .or_record_error(SYSTEMD, host.list(SYSTEMD))
            .is_some()
}

fn read_systemd_state(host: &Host, builder: &mut ReadingBuilder) -> Option<SystemdState> {
    if !has_systemd(host, builder) {
        return None;
    }

    let mut systemd: Option<SystemdState> = None;
    for text in builder.command_outputs(host, &SHOW) {
        let read = builder
            .accept_parsed(&text, systemctl::show(&text.text))
            .flatten();
        systemd = systemd.or(read);
    }

    match &mut systemd {
        Some(systemd) if systemd.queued_jobs == Some(0) => systemd.jobs = Some(Jobs::default()),
        Some(systemd) => systemd.jobs = read_queued_jobs(host, builder),
        // A capture may contain the job list without systemd's state. On a live node, do not query
        // a systemd that has just failed to answer.
        None if host.is_captured() => {
            let jobs = read_queued_jobs(host, builder)?;
            systemd = Some(SystemdState {
                jobs: Some(jobs),
                ..SystemdState::default()
            });
        }
        None => {}
    }
    systemd
}

fn read_queued_jobs(host: &Host, builder: &mut ReadingBuilder) -> Option<Jobs> {
    let mut jobs = None;
    for text in builder.command_outputs(host, &LIST_JOBS) {
        let read = builder.accept_parsed(&text, systemctl::list_jobs(&text.text));
        jobs = jobs.or(read.flatten());
    }
    jobs
}

fn boot_id(host: &Host, builder: &mut ReadingBuilder) -> Option<String> {
    let text = builder.or_record_error(BOOT_ID, host.read(BOOT_ID))?;
    let id = text.text.trim().to_owned();
    let is_id = id.len() == 36
        && id
            .bytes()
            .all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    if !is_id {
        builder.record_problem(BOOT_ID, "it is not a boot id");
        return None;
    }
    builder.accept_parsed(&text, Ok(Parsed::whole(id)))
}

/// Returns when this node booted, in whole seconds. Small corrections of the clock do not change
/// the result.
pub(crate) fn booted_at(host: &Host, builder: &mut ReadingBuilder) -> Option<Timestamp> {
    /// The last reported boot time, so that it stays the same across reports.
    static LAST_REPORTED: Mutex<Option<Timestamp>> = Mutex::new(None);

    let text = builder.or_record_error(UPTIME, host.read(UPTIME))?;
    let uptime_s = builder.accept_parsed(&text, proc::uptime(&text.text))?;
    let first = builder.or_record_error(FIRST_PROCESS, host.read(FIRST_PROCESS));
    let first = first.and_then(|text| builder.accept_parsed(&text, proc::started_s(&text.text)));

    let uptime = SignedDuration::try_from_secs_f64(uptime_s - first.unwrap_or_default()).ok()?;
    let booted_at = text.at.checked_sub(uptime).ok()?;
    let whole_second = Timestamp::from_second(booted_at.as_second()).ok()?;
    if host.is_captured() {
        return Some(whole_second);
    }

    let mut last = locked(&LAST_REPORTED);
    Some(stabilise_boot_time(&mut last, whole_second))
}

/// Returns the previously reported boot time if the newly computed one, `now`, is close to it.
fn stabilise_boot_time(last: &mut Option<Timestamp>, now: Timestamp) -> Timestamp {
    match *last {
        Some(before) if now.duration_since(before).abs() <= CLOCK_CORRECTION => before,
        _ => {
            *last = Some(now);
            now
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/facts/fixtures");

    #[track_caller]
    fn captured(files: &[(&str, &str)]) -> Reading<Power> {
        let dir = tempfile::tempdir().unwrap();
        for (path, fixture) in files {
            let path = dir.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::copy(format!("{FIXTURES}/{fixture}"), path).unwrap();
        }
        collect(&Host::captured(dir.path()).unwrap())
    }

    #[test]
    fn rebooting_node_reports_its_systemd_target() {
        let reading = captured(&[
            ("commands/systemctl_show", "systemctl/lab-257-show-stopping"),
            (
                "commands/systemctl_list-jobs",
                "systemctl/lab-257-jobs-rebooting",
            ),
        ]);
        let power = reading.known().unwrap();
        assert_eq!(power.state, PowerState::ShuttingDown);
        assert!(power.systemd.as_ref().unwrap().going_to().is_some());
        assert_eq!(power.boot_id, None);
    }

    #[test]
    fn reads_scheduled_shutdown_without_systemd() {
        let reading = captured(&[(SCHEDULED, "shutdown/lab-257-reboot")]);
        assert_eq!(
            reading.known().unwrap().state,
            PowerState::ShutdownScheduled
        );
    }

    #[test]
    fn unreadable_shutdown_schedule_makes_power_state_unknown() {
        let state = |show: &str| {
            let reading = captured(&[
                ("commands/systemctl_show", show),
                (SCHEDULED, "systemctl/lab-257-jobs-none"),
            ]);
            reading.known().unwrap().state
        };
        let running = "systemctl/lab-257-show-running";
        let without = captured(&[("commands/systemctl_show", running)]);
        assert_eq!(without.known().unwrap().state, PowerState::Running);
        assert_eq!(state(running), PowerState::Unknown);
        let stopping = "systemctl/lab-257-show-stopping";
        assert_eq!(state(stopping), PowerState::ShuttingDown);
    }

    #[test]
    fn init_system_other_than_systemd_is_not_an_error() {
        let show = "commands/systemctl_show";
        let reading = captured(&[(show, "systemctl/systemd-252-not-the-init")]);
        let Reading::Known {
            value, problems, ..
        } = reading
        else {
            panic!("it is not known");
        };
        assert_eq!((value.systemd, problems), (None, vec![]));
        assert_eq!(value.state, PowerState::Unknown);
    }

    #[test]
    fn empty_capture_is_reported_as_absent() {
        assert_eq!(captured(&[]), Reading::Absent);
    }

    #[test]
    fn reads_local_boot_id_and_time() {
        let reading = collect(&Host::here());
        let power = reading.known().unwrap();
        assert!(power.boot_id.is_some());
        assert!(power.booted_at.unwrap() < Timestamp::now());
    }

    #[test]
    fn boot_time_ignores_small_clock_changes() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let mut last = None;
        assert_eq!(stabilise_boot_time(&mut last, at(1000)), at(1000));
        assert_eq!(stabilise_boot_time(&mut last, at(1040)), at(1000));
        assert_eq!(stabilise_boot_time(&mut last, at(1061)), at(1061));
        assert_eq!(stabilise_boot_time(&mut last, at(1002)), at(1061));
    }
}

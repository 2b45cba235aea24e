//! Parses systemd's own state: `systemctl show`, and `systemctl list-jobs` (systemd,
//! src/systemctl).

use super::assignments::assignments;
use crate::system::power::{JobState, JobVerb, Jobs, SystemState, SystemdJob, SystemdState};
use crate::text::{BadLine, BadLines, Parsed, Unreadable, lines};

/// The maximum number of systemd jobs to list. At boot, a big node queues a few hundred.
const MAX_JOBS: usize = 500;
/// The output of `systemctl` under another init system. This is not an error.
const NOT_HERE: &str = "System has not been booted with systemd as init system";

/// Reads the manager's properties. `None`: systemd is not this node's init.
pub fn show(text: &str) -> Result<Parsed<Option<SystemdState>>, Unreadable> {
    if says_systemd_is_not_init(text) {
        return Ok(BadLines::default().with(None));
    }
    let mut systemd = SystemdState::default();
    let mut bad_lines = BadLines::default();
    let mut known = false;
    for found in assignments(text) {
        let number = |what: &str| found.line.number(found.value, what);
        match found.key {
            "Version" => systemd.version = Some(found.value.to_owned()),
            "SystemState" if found.value.is_empty() => {
                bad_lines.push(BadLine::new(found.line, "the state is empty"));
            }
            "SystemState" => systemd.state = Some(SystemState::from_word(found.value)),
            "NFailedUnits" => systemd.failed_units = bad_lines.keep(number("the count")),
            "NJobs" => systemd.queued_jobs = bad_lines.keep(number("the count")),
            _ => continue,
        }
        known = true;
    }
    if known {
        Ok(bad_lines.with(Some(systemd)))
    } else {
        Err(systemctl_error(text))
    }
}

/// The properties that [`is_mounted_at_boot`] reads.
pub const MOUNT_PROPERTIES: &str = "SourcePath,Transient,FragmentPath,WantedBy,RequiredBy,TriggeredBy,\
    InactiveExitTimestampMonotonic,ActiveEnterTimestampMonotonic";

/// Reads `systemctl show` for a mount that `/etc/fstab` does not have, and then for `multi-user.target`.
/// Returns whether the next boot will mount it again, or `None` for any other text.
pub fn is_mounted_at_boot(text: &str) -> Option<bool> {
    let (mount, target) = text.split_once("\n\n")?;
    let micros = |unit, key| property(unit, key)?.parse::<u64>().ok();

    // A unit from fstab is as old as the last `daemon-reload`.
    let has_file = !property(mount, "FragmentPath")?.is_empty()
        && property(mount, "SourcePath")? != "/etc/fstab"
        && property(mount, "Transient")? == "no";
    let mut users = ["WantedBy", "RequiredBy", "TriggeredBy"].into_iter();
    if has_file && users.any(|key| property(mount, key).is_some_and(|units| !units.is_empty())) {
        return Some(true);
    }

    // systemd needs time for a mount of its own. One that just appeared during the boot came from the
    // initrd or a script, which will make it again.
    let mounted = micros(mount, "ActiveEnterTimestampMonotonic")?;
    let has_appeared = micros(mount, "InactiveExitTimestampMonotonic")? == mounted;
    let booted = micros(target, "ActiveEnterTimestampMonotonic")?;
    Some(has_appeared && (booted == 0 || mounted <= booted))
}

fn property<'a>(unit: &'a str, key: &str) -> Option<&'a str> {
    Some(assignments(unit).find(|found| found.key == key)?.value)
}

/// Reads the list of jobs, with its heading or without. `None`: systemd is not this node's init.
pub fn list_jobs(text: &str) -> Result<Parsed<Option<Jobs>>, Unreadable> {
    if says_systemd_is_not_init(text) {
        return Ok(BadLines::default().with(None));
    }
    let mut jobs = Jobs::default();
    let mut bad_lines = BadLines::default();
    let mut known = false;
    for line in lines(text) {
        let mut words = line.text.split_whitespace();
        let Some(first) = words.next() else {
            continue;
        };
        if first == "JOB" || line.text.trim() == "No jobs running." {
            known = true;
            continue;
        }
        // Skip a job's children (with --after or --before) and the final count.
        if first.parse::<u32>().is_err() || line.text.trim().ends_with("jobs listed.") {
            continue;
        }
        let (Some(unit), Some(verb), Some(state), None) =
            (words.next(), words.next(), words.next(), words.next())
        else {
            bad_lines.push(BadLine::new(line, "it is not a job, unit, type and state"));
            continue;
        };
        known = true;
        if jobs.listed.len() >= MAX_JOBS {
            jobs.not_kept = jobs.not_kept.saturating_add(1);
            continue;
        }
        jobs.listed.push(SystemdJob {
            unit: unit.to_owned(),
            verb: JobVerb::from_word(verb),
            state: JobState::from_word(state),
        });
    }
    if known {
        Ok(bad_lines.with(Some(jobs)))
    } else {
        Err(systemctl_error(text))
    }
}

pub(super) fn says_systemd_is_not_init(text: &str) -> bool {
    text.lines().any(|line| line.starts_with(NOT_HERE))
}

/// Returns the error for unrecognised output, with systemctl's own error message if it has one.
fn systemctl_error(text: &str) -> Unreadable {
    Unreadable::complaint_in(text, |line| {
        line.starts_with("Failed to ") || line.starts_with("Unknown ")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::power::{PowerState, ShutdownMode};

    const STARTING: &str = include_str!("../../fixtures/systemctl/lab-257-show-starting");
    const RUNNING: &str = include_str!("../../fixtures/systemctl/lab-257-show-running");
    const STOPPING: &str = include_str!("../../fixtures/systemctl/lab-257-show-stopping");
    const JOBS_STARTING: &str = include_str!("../../fixtures/systemctl/lab-257-jobs-starting");
    const JOBS_REBOOTING: &str = include_str!("../../fixtures/systemctl/lab-257-jobs-rebooting");
    const JOBS_NONE: &str = include_str!("../../fixtures/systemctl/lab-257-jobs-none");
    const NO_SYSTEMD: &str = include_str!("../../fixtures/systemctl/systemd-252-not-the-init");

    #[track_caller]
    fn read(properties: &str, jobs: &str) -> SystemdState {
        let (shown, listed) = (show(properties).unwrap(), list_jobs(jobs).unwrap());
        assert_eq!((shown.bad_lines, listed.bad_lines), (vec![], vec![]));
        SystemdState {
            jobs: listed.value,
            ..shown.value.unwrap()
        }
    }

    #[test]
    fn systemd_state_starting_means_booting() {
        let systemd = read(STARTING, JOBS_STARTING);
        assert_eq!(
            PowerState::combine(None, Some(&systemd)),
            PowerState::Booting
        );
        assert_eq!(systemd.queued_jobs, Some(3));
        assert_eq!(systemd.jobs.unwrap().listed.len(), 3);
    }

    #[test]
    fn tells_what_mounts_again() {
        for (text, expected) in [
            (
                include_str!("../../fixtures/systemctl/lab-257-show-mount-before-systemd"),
                Some(true),
            ),
            (
                include_str!("../../fixtures/systemctl/lab-257-show-mount-enabled-unit"),
                Some(true),
            ),
            (
                include_str!("../../fixtures/systemctl/lab-257-show-mount-disabled-unit"),
                Some(false),
            ),
            (
                include_str!("../../fixtures/systemctl/lab-257-show-mount-by-hand"),
                Some(false),
            ),
            (RUNNING, None),
        ] {
            assert_eq!(is_mounted_at_boot(text), expected, "{text}");
        }
    }

    #[test]
    fn running_system_has_no_jobs() {
        let systemd = read(RUNNING, JOBS_NONE);
        assert_eq!(
            PowerState::combine(None, Some(&systemd)),
            PowerState::Running
        );
        assert_eq!(systemd.version.as_deref(), Some("257.13-1~deb13u1"));
        assert_eq!(systemd.failed_units, Some(0));
        assert_eq!(systemd.jobs, Some(Jobs::default()));
    }

    #[test]
    fn rebooting_system_lists_stopping_units() {
        let systemd = read(STOPPING, JOBS_REBOOTING);
        assert_eq!(
            PowerState::combine(None, Some(&systemd)),
            PowerState::ShuttingDown
        );
        assert_eq!(systemd.going_to(), Some(ShutdownMode::Reboot));
        let waited_for: Vec<&str> = systemd.being_stopped().collect();
        assert_eq!(waited_for, ["pve-guests.service", "pve-ha-lrm.service"]);
        let jobs = systemd.jobs.unwrap();
        assert_eq!(Some(jobs.listed.len() as u32), systemd.queued_jobs);
    }

    #[test]
    fn system_without_systemd_is_not_an_error() {
        assert_eq!(show(NO_SYSTEMD).unwrap().value, None);
        assert_eq!(list_jobs(NO_SYSTEMD).unwrap().value, None);
    }

    #[test]
    fn unreachable_bus_is_an_error() {
        let stderr = "Failed to connect to bus: Connection refused\n";
        for error in [show(stderr).unwrap_err(), list_jobs(stderr).unwrap_err()] {
            assert!(matches!(error, Unreadable::ToolFailed { .. }), "{error}");
        }
        assert_eq!(list_jobs(""), Err(Unreadable::Empty));
        let parsed = show("SystemState=\n").unwrap();
        assert_eq!(parsed.bad_lines.len(), 1);
    }

    #[test]
    fn skips_bad_lines_and_counts_excess_jobs() {
        let mut text = "JOB UNIT TYPE STATE\n1 a.service start\n".to_owned();
        for number in 0..MAX_JOBS + 7 {
            text.push_str(&format!("{number} a@{number}.service start waiting\n"));
        }
        let parsed = list_jobs(&text).unwrap();
        assert_eq!(parsed.bad_lines.len(), 1);
        let jobs = parsed.value.unwrap();
        assert_eq!((jobs.listed.len(), jobs.not_kept), (MAX_JOBS, 7));
    }
}

//! The power state of a node: running, booting, shutting down or scheduled to shut down. Read from
//! systemd, `/run/systemd/shutdown` and the kernel's boot id.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::text::word::words;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Power {
    /// The overall state, derived from the other fields; see [`PowerState::combine`].
    pub state: PowerState,
    /// A random id that the kernel generates at each boot. A new id means that the node restarted.
    pub boot_id: Option<String>,
    /// The time of boot. It is computed from the node's current clock, so it shifts when the clock
    /// is set.
    pub booted_at: Option<Timestamp>,
    /// The scheduled shutdown. `None` if there is none, or if its file was unreadable. An
    /// unreadable file is reported as a problem, and makes `state` unknown unless the node is
    /// already shutting down.
    pub scheduled: Option<ScheduledShutdown>,
    /// The state of systemd. `None` if it is not the init, or did not answer (reported as a
    /// problem).
    pub systemd: Option<SystemdState>,
}

impl Power {
    /// Returns whether the node will reboot or stay off, if known.
    pub fn shutdown_kind(&self) -> ShutdownKind {
        let queued = self.systemd.as_ref().and_then(SystemdState::going_to);
        match queued.or_else(|| self.scheduled.as_ref()?.mode.clone()) {
            Some(ShutdownMode::Reboot | ShutdownMode::Kexec | ShutdownMode::SoftReboot) => {
                ShutdownKind::Reboot
            }
            Some(ShutdownMode::PowerOff | ShutdownMode::Halt) => ShutdownKind::Shutdown,
            Some(ShutdownMode::Exit | ShutdownMode::Other(_)) | None => ShutdownKind::Unknown,
        }
    }

    /// Whether the node is known to run normally, and systemd neither stops nor starts this unit.
    pub fn is_unit_settled(&self, unit: &str) -> bool {
        let Some(jobs) = self
            .systemd
            .as_ref()
            .and_then(|systemd| systemd.jobs.as_ref())
        else {
            return false;
        };

        self.state == PowerState::Running
            && jobs.not_kept == 0
            && jobs.listed.iter().all(|job| job.unit != unit)
    }
}

/// The kind of shutdown, which determines whether the node comes back by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ShutdownKind {
    Reboot,
    Shutdown,
    Unknown,
}

impl std::fmt::Display for ShutdownKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Reboot => "reboot",
            Self::Shutdown => "shutdown",
            Self::Unknown => "unknown",
        })
    }
}

/// Whether a node is booting, running or shutting down.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PowerState {
    Running,
    /// systemd has not finished starting the boot units.
    Booting,
    /// Running, with a shutdown scheduled.
    ShutdownScheduled,
    /// Shutting down. The node keeps its vote while corosync runs, which can be minutes while
    /// guests stop.
    ShuttingDown,
    /// There is no systemd, or it did not answer.
    #[default]
    Unknown,
}

impl std::fmt::Display for PowerState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Running => "running",
            Self::Booting => "booting",
            Self::ShutdownScheduled => "shutdown scheduled",
            Self::ShuttingDown => "shutting down",
            Self::Unknown => "unknown",
        })
    }
}

impl PowerState {
    /// Derives the state. The later stage wins: shutting down overrides a scheduled shutdown, which
    /// overrides booting.
    pub fn combine(scheduled: Option<&ScheduledShutdown>, systemd: Option<&SystemdState>) -> Self {
        let state = systemd.and_then(|systemd| systemd.state.as_ref());
        if state == Some(&SystemState::Stopping)
            || systemd.is_some_and(SystemdState::has_shutdown_job)
        {
            return Self::ShuttingDown;
        }
        if scheduled.is_some_and(|scheduled| !scheduled.is_dry_run()) {
            return Self::ShutdownScheduled;
        }
        match state {
            Some(SystemState::Initializing | SystemState::Starting) => Self::Booting,
            Some(SystemState::Running | SystemState::Degraded | SystemState::Maintenance) => {
                Self::Running
            }
            Some(SystemState::Stopping | SystemState::Offline | SystemState::Other(_)) | None => {
                Self::Unknown
            }
        }
    }

    /// Returns the state to report when it is unknown whether a shutdown is scheduled.
    pub fn with_unknown_schedule(self) -> Self {
        match self {
            Self::ShuttingDown | Self::ShutdownScheduled => self,
            Self::Running | Self::Booting | Self::Unknown => Self::Unknown,
        }
    }
}

/// A shutdown planned in `/run/systemd/shutdown/scheduled`. The file exists from a command like
/// `shutdown -r +10` until the shutdown begins or is cancelled.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduledShutdown {
    pub at: Option<Timestamp>,
    pub mode: Option<ShutdownMode>,
    /// Whether logged-in users are warned.
    pub warns: Option<bool>,
    /// The warning text, as given when the shutdown was scheduled.
    pub message: Option<String>,
}

impl ScheduledShutdown {
    /// Whether this is a dry run (`shutdown --dry-run`), which does not shut down.
    fn is_dry_run(&self) -> bool {
        matches!(&self.mode, Some(ShutdownMode::Other(mode)) if mode.starts_with("dry-"))
    }
}

words! {
    /// The kind of shutdown, as logind names it.
    pub enum ShutdownMode {
        Reboot = "reboot",
        PowerOff = "poweroff",
        Halt = "halt",
        Kexec = "kexec",
        /// Restarts everything but the kernel.
        SoftReboot = "soft-reboot",
        Exit = "exit",
    }
}

words! {
    /// The state that `systemctl is-system-running` reports.
    pub enum SystemState {
        Initializing = "initializing",
        Starting = "starting",
        Running = "running",
        /// Running, with at least one failed unit.
        Degraded = "degraded",
        /// In the rescue or emergency shell.
        Maintenance = "maintenance",
        Stopping = "stopping",
        Offline = "offline",
    }
}

/// The version, state and jobs of systemd on the node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SystemdState {
    pub version: Option<String>,
    pub state: Option<SystemState>,
    pub failed_units: Option<u32>,
    pub queued_jobs: Option<u32>,
    /// The running and queued jobs. `None` if they could not be listed.
    pub jobs: Option<Jobs>,
}

/// systemd's running and queued jobs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jobs {
    pub listed: Vec<SystemdJob>,
    /// The number of jobs omitted from `listed` to limit its size.
    pub not_kept: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SystemdJob {
    pub unit: String,
    pub verb: JobVerb,
    pub state: JobState,
}

words! {
    pub enum JobVerb {
        Start = "start",
        Stop = "stop",
        Restart = "restart",
        Reload = "reload",
        TryRestart = "try-restart",
        VerifyActive = "verify-active",
        Nop = "nop",
    }
}

words! {
    pub enum JobState {
        Waiting = "waiting",
        Running = "running",
    }
}

/// The shutdown targets and their modes.
const TARGETS: &[(&str, ShutdownMode)] = &[
    ("reboot.target", ShutdownMode::Reboot),
    ("poweroff.target", ShutdownMode::PowerOff),
    ("halt.target", ShutdownMode::Halt),
    ("kexec.target", ShutdownMode::Kexec),
    ("soft-reboot.target", ShutdownMode::SoftReboot),
    ("exit.target", ShutdownMode::Exit),
];

impl SystemdState {
    /// Returns the shutdown mode that the queued jobs indicate.
    pub fn going_to(&self) -> Option<ShutdownMode> {
        for (target, mode) in TARGETS {
            if self.units_with_start_job().any(|unit| unit == *target) {
                return Some(mode.clone());
            }
        }
        None
    }

    /// The units that are being stopped right now: what a shutdown waits for.
    pub fn being_stopped(&self) -> impl Iterator<Item = &str> {
        let jobs = self.jobs.iter().flat_map(|jobs| &jobs.listed);
        jobs.filter(|job| job.verb == JobVerb::Stop && job.state == JobState::Running)
            .map(|job| job.unit.as_str())
    }

    fn has_shutdown_job(&self) -> bool {
        self.going_to().is_some()
            || self
                .units_with_start_job()
                .any(|unit| unit == "shutdown.target")
    }

    fn units_with_start_job(&self) -> impl Iterator<Item = &str> {
        let jobs = self.jobs.iter().flat_map(|jobs| &jobs.listed);
        jobs.filter(|job| job.verb == JobVerb::Start)
            .map(|job| job.unit.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(mode: Option<&str>, state: &str, starts: &[&str], expect: PowerState) {
        let scheduled = mode.map(|mode| ScheduledShutdown {
            mode: Some(ShutdownMode::from_word(mode)),
            ..ScheduledShutdown::default()
        });
        let systemd = SystemdState {
            state: Some(SystemState::from_word(state)),
            jobs: Some(Jobs {
                listed: starts.iter().map(|unit| start(unit)).collect(),
                not_kept: 0,
            }),
            ..SystemdState::default()
        };
        assert_eq!(
            PowerState::combine(scheduled.as_ref(), Some(&systemd)),
            expect
        );
    }

    fn start(unit: &str) -> SystemdJob {
        SystemdJob {
            unit: unit.to_owned(),
            verb: JobVerb::Start,
            state: JobState::Waiting,
        }
    }

    #[test]
    fn later_shutdown_stage_overrides_an_earlier_one() {
        check(None, "running", &[], PowerState::Running);
        check(
            None,
            "degraded",
            &["apt-daily.service"],
            PowerState::Running,
        );
        check(
            None,
            "starting",
            &["multi-user.target"],
            PowerState::Booting,
        );
        check(
            Some("reboot"),
            "running",
            &[],
            PowerState::ShutdownScheduled,
        );
        check(Some("reboot"), "stopping", &[], PowerState::ShuttingDown);
        check(
            None,
            "running",
            &["shutdown.target"],
            PowerState::ShuttingDown,
        );
        check(
            None,
            "starting",
            &["poweroff.target"],
            PowerState::ShuttingDown,
        );
    }

    #[test]
    fn dry_run_shutdown_is_ignored() {
        check(Some("dry-reboot"), "running", &[], PowerState::Running);
    }

    #[test]
    fn state_is_unknown_without_systemd() {
        assert_eq!(PowerState::combine(None, None), PowerState::Unknown);
        check(None, "a new word", &[], PowerState::Unknown);
    }
}

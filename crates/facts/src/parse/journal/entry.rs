//! Identifies the sender and the meaning of one journal entry.

use super::{kernel, meaning, systemd};
use crate::journal::{Daemon, JournalEvent, Meaning, WARNING};

/// The fields of a systemd journal entry that the parser uses.
#[derive(Debug, Default)]
pub(super) struct JournalFields {
    /// The entry as an event without a meaning.
    pub(super) plain: JournalEvent,
    pub(super) transport: Option<String>,
    pub(super) unit: Option<String>,
    pub(super) cgroup: Option<String>,
    pub(super) uid: Option<String>,
    pub(super) pid: Option<String>,
    /// The process id that the sender claims.
    pub(super) syslog_pid: Option<String>,
    pub(super) facility: Option<String>,
    /// The hardware whose driver wrote a kernel line.
    pub(super) device: Option<String>,
    /// The entry's whole text. Empty if the journal omitted it because it is too large.
    pub(super) message: String,
}

/// A program whose journal entries are relevant to quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LogProgram {
    Kernel,
    Corosync,
    Qdevice,
    Pmxcfs,
    Watchdog,
    Ha,
    Systemd,
}

/// The syslog identifiers of each program.
const PROGRAMS: [(&str, LogProgram); 11] = [
    ("kernel", LogProgram::Kernel),
    ("corosync", LogProgram::Corosync),
    ("corosync-qdevice", LogProgram::Qdevice),
    ("pmxcfs", LogProgram::Pmxcfs),
    ("watchdog-mux", LogProgram::Watchdog),
    ("pve-ha-lrm", LogProgram::Ha),
    ("pve-ha-crm", LogProgram::Ha),
    ("systemd", LogProgram::Systemd),
    ("systemd-shutdown", LogProgram::Systemd),
    ("systemd-logind", LogProgram::Systemd),
    ("systemd-pstore", LogProgram::Systemd),
];

/// Returns the identifiers of the relevant programs. Entries from all others are only counted.
pub fn programs() -> impl Iterator<Item = &'static str> {
    PROGRAMS.into_iter().map(|(name, _)| name)
}

impl LogProgram {
    fn from_identifier(identifier: &str) -> Option<Self> {
        let known = PROGRAMS.iter().find(|(name, _)| *name == identifier);
        known.map(|(_, program)| *program)
    }
}

impl JournalFields {
    /// Converts the entry to an event. Returns `None` if its sender or its message is irrelevant.
    pub(super) fn into_event(self) -> Option<JournalEvent> {
        let program = self.verified_program()?;
        let (text, mut event) = (self.message.as_str(), self.plain);

        match program {
            LogProgram::Kernel => {
                if !kernel::classify(&mut event, text, self.device.as_deref()) {
                    return None;
                }
            }
            LogProgram::Systemd => match systemd::classify_daemon_message(text) {
                Some((daemon, meaning)) => (event.daemon, event.meaning) = (Some(daemon), meaning),
                None => event.meaning = Some(systemd::classify_host_message(text)?),
            },
            // The agent's own `corosync -t` logs syntax errors under corosync's name.
            LogProgram::Corosync if text.contains(crate::parse::corosync_test::INPUT) => {
                return None;
            }
            _ => {
                event.meaning = meaning::classify(program, text);
                // Of these programs, only corosync reports its own exit.
                event.daemon = event
                    .means(&Meaning::DaemonStopped)
                    .then_some(Daemon::Corosync);
            }
        }

        Some(event)
    }

    /// Whether root logged a warning or an error, under a name that is not a stolen one.
    pub(super) fn is_other_root_warning(&self) -> bool {
        let Some(name) = &self.plain.identifier else {
            return false;
        };

        self.is_from_root()
            && self.plain.priority.is_some_and(|level| level <= WARNING)
            && (LogProgram::from_identifier(name).is_none() || self.is_from_init())
    }

    /// Identifies the sender. Anybody can claim an identifier, so the fields that journald adds must
    /// confirm it. `_COMM` confirms nothing: a process chooses its own name.
    fn verified_program(&self) -> Option<LogProgram> {
        let name = self.plain.identifier.as_deref()?;
        let program = LogProgram::from_identifier(name)?;

        let is_confirmed = match name {
            "kernel" => self.is_from_kernel(),
            "systemd" | "systemd-shutdown" => self.is_from_init(),
            "pmxcfs" => self.is_from_service("pve-cluster"),
            service => self.is_from_service(service),
        };
        is_confirmed.then_some(program)
    }

    fn has_transport(&self, transport: &str) -> bool {
        self.transport.as_deref() == Some(transport)
    }

    fn is_from_root(&self) -> bool {
        self.uid.as_deref() == Some("0")
    }

    /// Whether the kernel wrote the entry. A write to `/dev/kmsg` has the kernel's transport too,
    /// but never its facility.
    pub(super) fn is_from_kernel(&self) -> bool {
        self.has_transport("kernel") && self.facility.as_deref() == Some("0")
    }

    /// Whether process 1 wrote the entry, and not the systemd of a user or a container. While
    /// journald is down, process 1 logs to `/dev/kmsg`, which only root can write.
    fn is_from_init(&self) -> bool {
        if self.has_transport("kernel") {
            return self.syslog_pid.as_deref() == Some("1");
        }
        self.is_from_root() && self.pid.as_deref() == Some("1")
    }

    /// Whether the fields that journald adds confirm that this system service wrote the entry.
    fn is_from_service(&self, service: &str) -> bool {
        if !self.is_from_root() {
            return false;
        }

        match (&self.unit, &self.cgroup) {
            // A user's own units all appear as `user@UID.service`.
            (Some(unit), _) => unit.strip_suffix(".service") == Some(service),
            // A container has a control group, but no unit of this node.
            (None, Some(cgroup)) => cgroup == "/",
            // The process exited before journald looked it up, so these are a daemon's last words.
            // A service's output keeps its unit even then. Other output can be that of a setuid
            // program, which a user has connected to the journal.
            (None, None) => !self.has_transport("stdout"),
        }
    }
}

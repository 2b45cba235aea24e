//! Identifies the sender and the meaning of one journal entry.

use jiff::Timestamp;

use super::{card, meaning};
use crate::journal::{JournalEvent, MAX_MESSAGE_CHARS};

/// The fields of a systemd journal entry that the parser uses.
#[derive(Debug, Default)]
pub(super) struct JournalFields {
    pub(super) time: Option<Timestamp>,
    pub(super) boot_id: Option<String>,
    pub(super) cursor: Option<String>,
    pub(super) transport: Option<String>,
    pub(super) identifier: Option<String>,
    pub(super) unit: Option<String>,
    pub(super) comm: Option<String>,
    pub(super) pid: Option<String>,
    pub(super) priority: Option<String>,
    /// The entry's text. `None` if the journal omitted it because it is too large.
    pub(super) message: Option<String>,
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
    fn named(identifier: &str) -> Option<Self> {
        let known = PROGRAMS.iter().find(|(name, _)| *name == identifier);
        known.map(|(_, program)| *program)
    }
}

impl JournalFields {
    /// Converts the entry to an event. Returns `None` if its sender or its message is irrelevant.
    pub(super) fn into_event(self) -> Option<JournalEvent> {
        let program = self.program()?;
        let message = self.message.as_deref().unwrap_or_default();
        let of_card = (program == LogProgram::Kernel)
            .then(|| card::meaning(message))
            .flatten();
        let (meaning, card) = match of_card {
            Some((meaning, card)) => (Some(meaning), Some(card)),
            None => (meaning::classify(program, message), None),
        };
        if meaning.is_none() && !meaning::is_kept(program, message) {
            return None;
        }
        Some(JournalEvent {
            message: cut(message),
            time: self.time,
            boot_id: self.boot_id,
            cursor: self.cursor,
            identifier: self.identifier,
            priority: self
                .priority
                .and_then(|level| level.parse().ok())
                .filter(|level| *level <= 7),
            meaning,
            card,
        })
    }

    /// Identifies the sender by the journal's trusted fields, which must agree with the name that
    /// the sender claims. This rejects `logger -t kernel`, or corosync's text quoted by a shell.
    fn program(&self) -> Option<LogProgram> {
        // Old journals may lack the identifier.
        let name = self.identifier.as_deref().or(self.comm.as_deref())?;
        let program = LogProgram::named(name)?;
        let is_it = match program {
            // If the entry has no transport field, only the kernel's entries lack a process id.
            LogProgram::Kernel => match self.transport.as_deref() {
                Some(transport) => transport == "kernel",
                None => self.pid.is_none(),
            },
            // Each user also runs a systemd instance. The system's instance is process 1.
            LogProgram::Systemd if name == "systemd" => {
                self.pid.as_deref().is_none_or(|pid| pid == "1")
            }
            LogProgram::Systemd => self
                .unit
                .as_deref()
                .is_none_or(|unit| ["systemd-logind.service", "init.scope"].contains(&unit)),
            _ => {
                let unit = match name {
                    "pmxcfs" => "pve-cluster",
                    name => name,
                };
                let own = self
                    .unit
                    .as_deref()
                    .and_then(|unit| unit.strip_suffix(".service"));
                self.unit.is_none() || own == Some(unit) || self.comm.as_deref() == Some(name)
            }
        };
        is_it.then_some(program)
    }
}

fn cut(message: &str) -> String {
    let message = message.trim();
    match message.char_indices().nth(MAX_MESSAGE_CHARS) {
        Some((end, _)) => message.get(..end).unwrap_or(message).to_owned(),
        None => message.to_owned(),
    }
}

//! The scripts that an evacuation runs as root on the nodes, and their answers.
//!
//! Only validated node names and guest numbers become part of a script.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use facts::name::NodeName;
use facts::shell;
use facts::text::shell_command::ShellCommand;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::EvacuationError;
use crate::command::rollout::login::Login;
use crate::ssh::SshError;

/// The time limit for everything but a migration.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Without quorum the files in `/etc/pve` can be outdated, and without pmxcfs they seem absent.
const NEEDS_QUORUM: &str =
    "grep -q '\"quorate\": *1' /etc/pve/.members || { echo 'it has no quorum' >&2; exit 1; }";
/// Held while a migration runs, so that a later run can wait for it.
const LOCK: &str = "flock -o /run/quorate-migration.lock";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum GuestId {
    Vm(u32),
    Container(u32),
}

impl GuestId {
    /// Parses HA's name of a guest: `vm:100` or `ct:101`.
    pub(crate) fn parse(id: &str) -> Option<Self> {
        match id.split_once(':')? {
            ("vm", number) => number.parse().ok().map(Self::Vm),
            ("ct", number) => number.parse().ok().map(Self::Container),
            _ => None,
        }
    }

    fn number(self) -> u32 {
        let (Self::Vm(number) | Self::Container(number)) = self;
        number
    }

    /// Returns the command that moves it without HA. A container cannot move while it runs.
    pub(super) fn migrate_command(self, to: &NodeName) -> ShellCommand {
        match self {
            Self::Vm(number) => shell!("qm migrate {} {} --online --with-local-disks", number, to),
            Self::Container(number) => shell!("pct migrate {} {} --restart", number, to),
        }
    }
}

impl fmt::Display for GuestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Vm(number) => write!(f, "vm:{number}"),
            Self::Container(number) => write!(f, "ct:{number}"),
        }
    }
}

/// A part of the output of `qm status --verbose` or `pct status --verbose`.
pub(super) struct GuestStatus {
    /// Such as `running`, `paused` or `stopped`.
    pub(super) state: String,
    pub(super) memory_mib: u64,
}

impl GuestStatus {
    pub(super) fn is_stopped(&self) -> bool {
        self.state == "stopped"
    }
}

/// `/etc/pve/.vmlist`
#[derive(Default, Deserialize)]
pub(crate) struct GuestList {
    #[serde(default)]
    ids: BTreeMap<u32, ListedGuest>,
}

#[derive(Deserialize)]
struct ListedGuest {
    node: NodeName,
}

impl GuestList {
    pub(crate) fn node_of(&self, guest: GuestId) -> Option<&NodeName> {
        self.ids.get(&guest.number()).map(|listed| &listed.node)
    }
}

#[derive(Deserialize)]
struct OsdMap {
    flags: String,
}

pub(super) struct Proxmox {
    login: Box<dyn Login>,
    /// The nodes of the plan. No other host gets a login.
    pub(super) nodes: RefCell<Vec<NodeName>>,
}

impl Proxmox {
    pub(super) fn new(login: impl Login + 'static) -> Self {
        Self {
            login: Box::new(login),
            nodes: RefCell::default(),
        }
    }

    fn log_in(&self, node: &NodeName, script: &str, timeout: Duration) -> Result<String, SshError> {
        if !self.nodes.borrow().contains(node) {
            let why = "it is not a node of the confirmed plan; run this again";
            return Err(SshError::Failed(why.to_owned()));
        }
        self.login.run(node, script, timeout)
    }

    /// Runs a script as root on a node, and returns its output. `action` completes "cannot ..." in
    /// the error.
    pub(super) fn run(
        &self,
        node: &NodeName,
        action: &'static str,
        script: &str,
    ) -> Result<String, EvacuationError> {
        let output = self.log_in(node, script, TIMEOUT);
        output.map_err(|source| EvacuationError::Command {
            node: node.clone(),
            action,
            source,
        })
    }

    /// Reads a JSON file in `/etc/pve`. A missing or empty one gives the default.
    pub(super) fn read_json<T: DeserializeOwned + Default>(
        &self,
        node: &NodeName,
        path: &'static str,
    ) -> Result<T, EvacuationError> {
        let script = format!("{NEEDS_QUORUM}; [ ! -e {path} ] || cat {path}");
        let text = self.run(node, "read /etc/pve", &script)?;
        if text.trim().is_empty() {
            return Ok(T::default());
        }
        serde_json::from_str(&text).map_err(|_| unreadable_error(node, path))
    }

    pub(super) fn guests(&self, node: &NodeName) -> Result<GuestList, EvacuationError> {
        self.read_json(node, "/etc/pve/.vmlist")
    }

    pub(super) fn guest_status(
        &self,
        node: &NodeName,
        guest: GuestId,
    ) -> Result<GuestStatus, EvacuationError> {
        let command = match guest {
            GuestId::Vm(number) => shell!("qm status {} --verbose", number),
            GuestId::Container(number) => shell!("pct status {} --verbose", number),
        };
        let text = self.run(node, "read a guest's status", &command.to_string())?;

        let state = field_value(&text, "qmpstatus").or_else(|| field_value(&text, "status"));
        let (Some(state), Some(bytes)) = (state, numeric_field(&text, "maxmem")) else {
            return Err(unreadable_error(node, "a guest's status"));
        };
        Ok(GuestStatus {
            state: state.to_owned(),
            memory_mib: bytes >> 20,
        })
    }

    pub(super) fn free_memory_mib(&self, node: &NodeName) -> Result<u64, EvacuationError> {
        let text = self.run(node, "read the free memory", "cat /proc/meminfo")?;
        let kib = numeric_field(&text, "MemAvailable")
            .ok_or_else(|| unreadable_error(node, "meminfo"))?;
        Ok(kib >> 10)
    }

    pub(super) fn has_noout(&self, node: &NodeName) -> Result<bool, EvacuationError> {
        let text = self.run(node, "read Ceph's flags", "ceph osd dump --format json")?;
        let map: OsdMap =
            serde_json::from_str(&text).map_err(|_| unreadable_error(node, "Ceph's flags"))?;
        Ok(map.flags.split(',').any(|flag| flag == "noout"))
    }

    /// Runs a migration. It has its own session and writes to a file, so that neither Ctrl-C nor a
    /// lost connection ends it halfway.
    pub(super) fn migrate(
        &self,
        guest: GuestId,
        from: &NodeName,
        to: &NodeName,
        timeout: Duration,
    ) -> Result<(), SshError> {
        let command = guest.migrate_command(to);
        let script = format!(
            "log=/run/quorate-migration.log
             setsid -w {LOCK} {command} >$log 2>&1 </dev/null && exit
             grep -m 1 ERROR $log >&2 || tail -n 1 $log >&2
             exit 1"
        );
        self.log_in(from, &script, timeout).map(drop)
    }

    /// Waits until no migration that [`Self::migrate`] has started on the node is running.
    pub(super) fn wait_for_migration(
        &self,
        node: &NodeName,
        timeout: Duration,
    ) -> Result<(), EvacuationError> {
        let output = self.log_in(node, &format!("{LOCK} true"), timeout);
        output.map(drop).map_err(|source| EvacuationError::Command {
            node: node.clone(),
            action: "wait for a migration",
            source,
        })
    }
}

fn unreadable_error(node: &NodeName, what: &'static str) -> EvacuationError {
    let node = node.clone();
    EvacuationError::Unreadable { node, what }
}

/// Returns the first word after `key:` at the start of a line.
fn field_value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let mut pairs = text.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = pairs.find(|(name, _)| *name == key)?;
    value.split_whitespace().next()
}

fn numeric_field(text: &str, key: &str) -> Option<u64> {
    field_value(text, key)?.parse().ok()
}

//! Proxmox VE's running and finished tasks on this node, from `/var/log/pve/tasks`.
//!
//! A migration is a task on the source node. The target node has no task and sees only the guest's
//! lock. Replication is not a task (see [`crate::storage`]).

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::name::NodeName;
use crate::word::words;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tasks {
    /// The tasks listed without an end, newest first. Only its process shows whether a task still
    /// runs.
    pub running: Vec<RunningTask>,
    /// The most recently ended tasks, newest first.
    pub ended: Vec<EndedTask>,
    /// The number of tasks omitted to limit the size of the report.
    pub left_out: usize,
    /// A summary of past backups. `None` if the list of ended tasks could not be read.
    pub backups: Option<Backups>,
}

impl Tasks {
    /// Returns the storages that running tasks write to.
    pub fn written_storages(&self) -> impl Iterator<Item = &str> {
        let tasks = self.running.iter().filter(|it| it.alive != Some(false));
        tasks.filter_map(|it| it.storage.as_deref())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningTask {
    #[serde(flatten)]
    pub task: Task,
    /// Whether the task's process exists with the listed start time. A killed task stays listed as
    /// running. `None` if unknown, as when reading a saved copy of a node's files.
    pub alive: Option<bool>,
    /// The target of a migration, from the task's log. `None` if unknown or not a migration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<NodeName>,
    /// The storage that a backup writes to, from the task's log. `None` if not a backup, while it
    /// waits for another one, or if it uses the default of `vzdump.conf`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedTask {
    #[serde(flatten)]
    pub task: Task,
    pub ended: Option<Timestamp>,
    /// How the task ended. `None` if the list has no status for it.
    pub outcome: Option<TaskOutcome>,
}

/// The fields of a UPID, Proxmox VE's task id: `UPID:node:pid:pstart:starttime:type:id:user:`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    pub node: String,
    pub pid: u32,
    /// When its process started, in clock ticks since boot: field 22 of `/proc/PID/stat`.
    pub pid_start: u64,
    pub started: Timestamp,
    pub kind: TaskKind,
    /// The guest, storage or service concerned. `None` if there is none, or several.
    pub id: Option<String>,
    pub user: String,
}

impl Task {
    /// Returns the path of the task's log, relative to `/var/log/pve/tasks`.
    pub fn log(&self) -> String {
        let started = format!("{:08X}", self.started.as_second());
        let dir = started.chars().next_back().unwrap_or('0');
        format!(
            "{dir}/UPID:{}:{:08X}:{:08X}:{started}:{}:{}:{}:",
            self.node,
            self.pid,
            self.pid_start,
            self.kind,
            self.id.as_deref().unwrap_or_default(),
            self.user
        )
    }

    /// Returns the guest id, if the task concerns one guest.
    pub fn guest(&self) -> Option<u32> {
        self.id.as_deref()?.parse().ok()
    }
}

/// The result of a finished task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TaskOutcome {
    Ok,
    /// The task succeeded with this many warnings.
    Warnings(u32),
    /// The task failed with this final message.
    Failed(String),
}

/// The backups found in the task index. Backups made at storage level, inside the guest or on
/// another node are not included. A missing entry means "no backup seen", never "no backup".
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backups {
    /// The end of the oldest listed task; nothing earlier is known. `None` if there are no tasks.
    pub seen_since: Option<Timestamp>,
    /// When each guest's newest successful backup ended. Only where the task was for one guest.
    pub newest_of_guest: BTreeMap<u32, Timestamp>,
    /// The newest successful job for several guests. Only the task's log lists the guests.
    pub newest_of_several: Option<Timestamp>,
    /// The newest backup that failed.
    pub newest_failed: Option<EndedTask>,
}

impl Backups {
    /// Merges in the backups found in another task list, which can be older or newer.
    pub fn merge(&mut self, other: Self) {
        self.seen_since = match (self.seen_since, other.seen_since) {
            (Some(one), Some(other)) => Some(one.min(other)),
            (one, other) => one.or(other),
        };
        for (guest, ended) in other.newest_of_guest {
            let newest = self.newest_of_guest.entry(guest).or_insert(ended);
            *newest = ended.max(*newest);
        }
        self.newest_of_several = self.newest_of_several.max(other.newest_of_several);
        let end = |task: &Option<EndedTask>| task.as_ref().and_then(|task| task.ended);
        if end(&other.newest_failed) > end(&self.newest_failed) {
            self.newest_failed = other.newest_failed;
        }
    }
}

words! {
    /// The type of a task.
    pub enum TaskKind {
        Backup = "vzdump",
        MigrateVm = "qmigrate",
        MigrateContainer = "vzmigrate",
        /// HA was asked to migrate; the migration itself is a task of its own.
        HaMigrate = "hamigrate",
        MigrateAll = "migrateall",
        StartAll = "startall",
        StopAll = "stopall",
        SuspendAll = "suspendall",
        StartVm = "qmstart",
        StopVm = "qmstop",
        ShutDownVm = "qmshutdown",
        RebootVm = "qmreboot",
        ResetVm = "qmreset",
        SuspendVm = "qmsuspend",
        ResumeVm = "qmresume",
        StartContainer = "vzstart",
        StopContainer = "vzstop",
        ShutDownContainer = "vzshutdown",
        RebootContainer = "vzreboot",
        CreateVm = "qmcreate",
        DestroyVm = "qmdestroy",
        RestoreVm = "qmrestore",
        CloneVm = "qmclone",
        MoveDisk = "qmmove",
        SnapshotVm = "qmsnapshot",
        CreateContainer = "vzcreate",
        DestroyContainer = "vzdestroy",
        RestoreContainer = "vzrestore",
        CloneContainer = "vzclone",
        SnapshotContainer = "vzsnapshot",
        UpdatePackageLists = "aptupdate",
        ReloadNetwork = "srvreload",
        RestartService = "srvrestart",
        Console = "vncshell",
        GuestConsole = "vncproxy",
        TerminalProxy = "termproxy",
    }
}

impl TaskKind {
    pub fn is_migration(&self) -> bool {
        matches!(
            self,
            Self::MigrateVm | Self::MigrateContainer | Self::HaMigrate | Self::MigrateAll
        )
    }

    /// Whether a reboot would break this task's work. True for all kinds, including unknown ones,
    /// except consoles and package list updates.
    pub fn minds_a_reboot(&self) -> bool {
        !matches!(
            self,
            Self::Console | Self::GuestConsole | Self::TerminalProxy | Self::UpdatePackageLists
        )
    }
}

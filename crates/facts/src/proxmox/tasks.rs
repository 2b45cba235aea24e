//! Proxmox VE's running and finished tasks on this node, from `/var/log/pve/tasks`.
//!
//! A migration is a task on the source node. The target node has no task and sees only the guest's
//! lock. Replication is not a task (see [`crate::proxmox::storage`]).

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::name::NodeName;
use crate::text::excerpt;
use crate::text::word::words;

/// The longest pause between two migrations of a guest that count as attempts at the same move.
pub const MAX_RETRY_PAUSE_MS: i64 = 300_000;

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
    /// The guests whose last two or more migrations from this node have failed, at any time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failed_migrations: BTreeMap<u32, FailedMigration>,
    /// What has become of the guests' starts since the node booted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub starts: BTreeMap<u32, Start>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Start {
    /// The boot could not start the guest, and neither could anybody since. It has the last error.
    Failed(String),
    /// The guest has started, or somebody has stopped it.
    Settled,
}

impl Tasks {
    pub fn is_starting_guests(&self) -> bool {
        let mut running = self.running.iter().filter(|task| task.alive != Some(false));
        running.any(|running| running.task.kind == TaskKind::StartAll)
    }

    /// Returns the error with which the boot has failed to start this guest.
    pub fn start_error(&self, guest: u32) -> Option<&str> {
        match self.starts.get(&guest)? {
            Start::Failed(error) => Some(error),
            Start::Settled => None,
        }
    }

    /// Fills in `starts`. `history` has the tasks that the list of ended ones has dropped.
    pub fn follow_starts(&mut self, history: &[EndedTask], booted_at: Timestamp) {
        use TaskKind::{
            ShutDownContainer, ShutDownVm, StartAll, StartContainer, StartVm, StopContainer, StopVm,
        };

        let mut ended = Vec::from_iter(history.iter().chain(&self.ended));
        ended.retain(|ended| ended.task.started >= booted_at);
        ended.sort_by_key(|ended| ended.task.started);

        // The first bulk start is that of the boot.
        let bulk_start = ended.iter().find(|ended| ended.task.kind == StartAll);
        let boot_ended = bulk_start.map(|ended| ended.end());
        let is_booting = self.is_starting_guests();

        for ended in ended {
            let Some(guest) = ended.task.guest() else {
                continue;
            };
            let is_of_boot = boot_ended.map_or(is_booting, |end| ended.task.started <= end);

            let start = match (&ended.task.kind, &ended.outcome, self.starts.get(&guest)) {
                (_, _, Some(Start::Settled)) => continue,
                (StartVm | StartContainer, Some(TaskOutcome::Failed(error)), known) => {
                    if !is_of_boot && known.is_none() {
                        continue;
                    }
                    Start::Failed(excerpt(error))
                }
                (StartVm | StartContainer, ..) if ended.is_success() => Start::Settled,
                (StopVm | StopContainer | ShutDownVm | ShutDownContainer, ..) => Start::Settled,
                _ => continue,
            };
            self.starts.insert(guest, start);
        }
    }

    /// Returns the storages that running tasks write to.
    pub fn written_storages(&self) -> impl Iterator<Item = &str> {
        let tasks = self.running.iter().filter(|task| task.alive != Some(false));
        tasks.filter_map(|task| task.storage.as_deref())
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

impl EndedTask {
    pub fn is_success(&self) -> bool {
        matches!(
            self.outcome,
            Some(TaskOutcome::Ok | TaskOutcome::Warnings(_))
        )
    }

    /// Returns the end, or the start if the end is unknown.
    pub fn end(&self) -> Timestamp {
        self.ended.unwrap_or(self.task.started)
    }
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
    /// Returns the path of the task's log, relative to `/var/log/pve/tasks` (`decode` in
    /// PVE/UPID.pm, pve-common 9.2.15).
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

    /// Returns the guest that this very task migrates.
    pub fn migrated_guest(&self) -> Option<u32> {
        match self.kind {
            TaskKind::MigrateVm | TaskKind::MigrateContainer => self.guest(),
            _ => None,
        }
    }

    /// Whether the task started at most [`MAX_RETRY_PAUSE_MS`] after an attempt that failed at
    /// `failure`.
    pub fn is_retry_after(&self, failure: Timestamp) -> bool {
        self.started.as_millisecond() - failure.as_millisecond() <= MAX_RETRY_PAUSE_MS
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
    /// The start of the newest job that has finished each guest's backup.
    pub newest_of_guest: BTreeMap<u32, Timestamp>,
    /// When a guest with this id was last destroyed. An earlier backup is that of another guest.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub destroyed: BTreeMap<u32, Timestamp>,
}

/// A series of failed migrations of one guest, with the end and the error of the last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedMigration {
    pub attempts: u32,
    pub ended: Timestamp,
    pub error: MigrationError,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MigrationError {
    pub text: String,
    /// Whether it is from a step that the [test login](crate::proxmox::logins) repeats.
    pub is_at_login: bool,
}

impl MigrationError {
    pub fn new(text: &str) -> Self {
        Self {
            text: excerpt(text),
            is_at_login: false,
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
    pub fn is_harmed_by_reboot(&self) -> bool {
        !matches!(
            self,
            Self::Console | Self::GuestConsole | Self::TerminalProxy | Self::UpdatePackageLists
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::tasks::parse_index;

    /// Follows guest 100 through tasks such as `qmstart OK`. The boot starts guests during the first one.
    fn follow(story: &[&str]) -> Option<Start> {
        let line = |at: usize, kind: &str, id: &str, status: &str| {
            format!(
                "UPID:a:00000001:00000001:{at:08X}:{kind}:{id}:root@pam: {:08X} {status}\n",
                at + 5
            )
        };
        let mut index = line(50, "qmstart", "100", "OK") + &line(100, "startall", "", "OK");
        for (step, task) in story.iter().enumerate() {
            if let Some((kind, status)) = task.split_once(' ') {
                index += &line(101 + 60 * step, kind, "100", status);
            }
        }

        let mut tasks = Tasks::default();
        let booted_at = Timestamp::from_second(90).unwrap();
        tasks.follow_starts(&parse_index(&index, false).unwrap().value, booted_at);
        tasks.starts.remove(&100)
    }

    #[test]
    fn only_the_boot_can_fail_a_start() {
        let failed = |error: &str| Some(Start::Failed(error.into()));
        for (story, expected) in [
            (&[][..], None),
            (&["qmstart no disk"], failed("no disk")),
            (
                &["qmstart no disk", "qmstart no bridge", "vzdump OK"],
                failed("no bridge"),
            ),
            (
                &["qmstart no disk", "qmstart OK", "qmstart no disk"],
                Some(Start::Settled),
            ),
            (&["qmstart no disk", "qmstop OK"], Some(Start::Settled)),
            (&["", "qmstart no disk"], None),
        ] {
            assert_eq!(follow(story), expected, "{story:?}");
        }
    }
}

//! Reads the logs of finished tasks: which guests a backup covered, and why a migration failed.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, Read as _};

use facts::parse::tasks;
use facts::proxmox::tasks::{
    Backups, EndedTask, FailedMigration, MigrationError, Task, TaskKind, TaskOutcome,
};

use crate::host::Host;

pub(crate) const LOGS: &str = "var/log/pve/tasks";

/// The limit for one backup log. A guest takes about 10 kB.
const MAX_LOG_BYTES: u64 = 32 << 20;
/// The limit for the new backup logs of one reading. The next reading continues.
const MAX_READING_BYTES: u64 = 64 << 20;
/// Opening a log counts as this many bytes.
const OPEN_BYTES: u64 = 128 << 10;
const MAX_LINE_BYTES: u64 = 4 << 10;
const MIGRATION_END_BYTES: u64 = 16 << 10;
const MAX_GUESTS: usize = 10_000;

/// The guests in each backup log that was read, by its path. A finished log does not change.
pub(crate) type BackupCache = BTreeMap<String, BTreeSet<u32>>;

/// Returns when each guest was last backed up, and when it was destroyed. `history` has the oldest
/// task first.
pub(crate) fn backups(host: &Host, history: &[EndedTask], cache: &mut BackupCache) -> Backups {
    let mut cached = std::mem::take(cache);
    let mut budget_bytes = MAX_READING_BYTES;
    let mut backups = Backups::default();

    for ended in history.iter().rev() {
        let task = &ended.task;
        let only_guest = task.guest().filter(|_| ended.is_success());
        if matches!(task.kind, TaskKind::DestroyVm | TaskKind::DestroyContainer)
            && let Some(guest) = only_guest
        {
            backups.destroyed.entry(guest).or_insert(task.started);
        }
        if task.kind != TaskKind::Backup {
            continue;
        }

        let log = task.log();
        let guests = cached
            .remove(&log)
            .or_else(|| guests_in_backup_log(host, task, &mut budget_bytes));
        if let Some(guests) = &guests {
            cache.insert(log, guests.clone());
        }

        // Without its log, only a job for one guest tells what it covered.
        for guest in guests.unwrap_or_else(|| BTreeSet::from_iter(only_guest)) {
            if backups.newest_of_guest.len() < MAX_GUESTS {
                backups.newest_of_guest.entry(guest).or_insert(task.started);
            }
        }
    }
    backups
}

/// Returns the guests that a backup task has saved, and subtracts the bytes read from
/// `budget_bytes`. Returns `None` if the log is unreadable or the budget is used up.
fn guests_in_backup_log(host: &Host, task: &Task, budget_bytes: &mut u64) -> Option<BTreeSet<u32>> {
    *budget_bytes = budget_bytes.checked_sub(OPEN_BYTES)?;
    let log = host.open(&format!("{LOGS}/{}", task.log())).ok()??;
    let mut log = log.lines.take(MAX_LOG_BYTES);

    let mut guests = BTreeSet::new();
    let mut line = Vec::new();
    while guests.len() < MAX_GUESTS {
        line.clear();
        let bytes = (&mut log)
            .take(MAX_LINE_BYTES)
            .read_until(b'\n', &mut line)
            .ok()?;
        if bytes == 0 {
            break;
        }

        *budget_bytes = budget_bytes.saturating_sub(bytes as u64);
        guests.extend(tasks::backed_up_guest(&String::from_utf8_lossy(&line)));
    }
    Some(guests)
}

/// Returns the guests whose latest migrations have failed several times in a row. `history` has the
/// oldest task first.
pub(crate) fn failed_migrations(
    host: &Host,
    history: &[EndedTask],
) -> BTreeMap<u32, FailedMigration> {
    let mut series: BTreeMap<u32, (u32, &EndedTask)> = BTreeMap::new();
    for ended in history {
        let Some(guest) = ended.task.migrated_guest() else {
            continue;
        };

        let earlier = match series.remove(&guest) {
            Some((attempts, last)) if ended.task.is_retry_after(last.end()) => attempts,
            _ => 0,
        };
        if !ended.is_success() {
            series.insert(guest, (earlier + 1, ended));
        }
    }

    let mut series = Vec::from_iter(series);
    series.retain(|(_, (attempts, _))| *attempts > 1);
    series.sort_by_key(|(_, (_, last))| last.end());

    let mut all = BTreeMap::new();
    for (guest, (attempts, last)) in series.into_iter().rev().take(tasks::MAX_TASKS) {
        let failed = FailedMigration {
            attempts,
            ended: last.end(),
            error: migration_error(host, last),
        };
        all.insert(guest, failed);
    }
    all
}

/// Returns why a migration failed: from the end of its log, or else from the task's status.
fn migration_error(host: &Host, ended: &EndedTask) -> MigrationError {
    let path = format!("{LOGS}/{}", ended.task.log());
    if let Ok(Some((log, _))) = host.read_end(&path, MIGRATION_END_BYTES)
        && let Some(error) = tasks::migration_error(&log)
    {
        return error;
    }

    match &ended.outcome {
        Some(TaskOutcome::Failed(status)) => MigrationError::new(status),
        _ => MigrationError::new("the task names no error"),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    fn ended(second: u32, kind_and_id: &str, status: &str) -> EndedTask {
        let line = format!("UPID:a:1:1:{second:X}:{kind_and_id}:root@pam: {second:X} {status}");
        tasks::parse_index(&line, false).unwrap().value.remove(0)
    }

    fn write_log(root: &Path, ended: &EndedTask, text: &str) {
        let path = root.join(LOGS).join(ended.task.log());
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    #[test]
    fn backup_counts_for_the_guests_that_it_finished() {
        let root = tempfile::tempdir().unwrap();
        let host = Host::captured(root.path()).unwrap();
        let history = [
            ended(1, "vzdump:100", "OK"),
            ended(2, "vzdump:101", "WARNINGS: 1"),
            ended(3, "vzdump:", "job errors"),
            ended(4, "vzdump:", "OK"),
            ended(5, "vzdump:102", "job errors"),
            ended(6, "qmdestroy:101", "OK"),
            ended(7, "qmdestroy:100", "protected"),
        ];
        let log = "x".repeat(100_000)
            + "\nINFO: Starting Backup of VM 101 (qemu)\nERROR: Backup of VM 101 failed - no\n\
               INFO: Finished Backup of VM 100 (00:00:04)\n";
        write_log(root.path(), &history[2], &log);

        let mut cache = BackupCache::new();
        let found = backups(&host, &history, &mut cache);
        let newest = [(100, history[2].end()), (101, history[1].end())];
        assert_eq!(found.newest_of_guest, newest.into());
        assert_eq!(found.destroyed, [(101, history[5].end())].into());

        write_log(root.path(), &history[2], "");
        assert_eq!(backups(&host, &history, &mut cache), found);
        backups(&host, &[], &mut cache);
        assert!(cache.is_empty());
    }

    #[test]
    fn only_failures_in_a_row_count() {
        let root = tempfile::tempdir().unwrap();
        let history = [
            ended(1, "qmigrate:100", "migration aborted"),
            ended(2, "qmigrate:100", "migration aborted"),
            ended(3, "qmigrate:101", "migration aborted"),
            ended(4, "qmigrate:101", "migration aborted"),
            ended(5, "qmigrate:101", "OK"),
            ended(6, "hamigrate:100", "OK"),
            ended(7, "vzmigrate:102", "migration aborted"),
            ended(900, "vzmigrate:102", "migration aborted"),
        ];
        write_log(root.path(), &history[1], "TASK ERROR: no space left\n");

        let failed = FailedMigration {
            attempts: 2,
            ended: history[1].end(),
            error: MigrationError::new("no space left"),
        };
        let host = Host::captured(root.path()).unwrap();
        assert_eq!(failed_migrations(&host, &history), [(100, failed)].into());
    }
}

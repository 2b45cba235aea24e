//! The Proxmox VE tasks on this node, from the lists below `/var/log/pve/tasks`.
//!
//! A listed task without an end time runs only if its process exists with the start time from its
//! UPID. This cannot be checked in a captured tree.

use std::io::Read as _;
use std::sync::Mutex;
use std::time::Duration;

use facts::name::NodeName;
use facts::parse::tasks;
use facts::proxmox::tasks::{EndedTask, Task, TaskKind, Tasks};
use facts::report::reading::Reading;
use facts::text::Parsed;

use crate::host::Host;
use crate::process::lock::locked;
use crate::source::proxmox::task_logs::{self, BackupCache, LOGS};
use crate::source::reading_builder::{NotRead, ReadingBuilder};
use crate::source::system::power;

const ACTIVE: &str = "var/log/pve/tasks/active";
const INDEX: &str = "var/log/pve/tasks/index";
/// The previous task index, which Proxmox VE rotated when it grew too long.
const OLDER_INDEX: &str = "var/log/pve/tasks/index.1";
pub(crate) const FILES: &[&str] = &[ACTIVE, INDEX, OLDER_INDEX];

/// Number of bytes read from the end of each task index. This covers more than 5,000 tasks.
const MAX_INDEX_BYTES: u64 = 512 << 10;
/// Number of bytes read from the start of a backup's log.
const LOG_START_BYTES: u64 = 16 << 10;
/// The interval between reads while a running task has not logged its target.
const START_INTERVAL: Duration = Duration::from_secs(10);

static BACKUP_CACHE: Mutex<BackupCache> = Mutex::new(BackupCache::new());

/// Reads the node's tasks. Returns `Absent` if there are no task lists, and `Failed` if the running
/// tasks cannot be read, even if other data could.
pub(crate) fn collect(host: &Host) -> Reading<Tasks> {
    let mut builder = ReadingBuilder::default();
    let Ok(active) = builder.parse_file(host, ACTIVE, tasks::parse_active) else {
        return builder.fail();
    };
    let newer = read_task_index(host, INDEX, &mut builder);
    let older = read_task_index(host, OLDER_INDEX, &mut builder);
    let found = active.is_some()
        || [&newer, &older]
            .iter()
            .any(|list| matches!(list, Ok(Some(_))));
    let mut tasks = active.unwrap_or_default();

    let history = merge_task_indexes(newer, older);
    if let Some(history) = &history {
        let mut cache = locked(&BACKUP_CACHE);
        tasks.backups = Some(task_logs::backups(host, history, &mut cache));
        tasks.failed_migrations = task_logs::failed_migrations(host, history);
    }

    if !host.is_captured() {
        for running in &mut tasks.running {
            running.alive = is_alive(host, &running.task, &mut builder);
            if running.task.kind.is_migration() {
                running.to = migration_target(host, &running.task);
            } else if running.task.kind == TaskKind::Backup {
                running.storage = backup_storage(host, &running.task);
            }
        }
    }
    // The source of the power state reports an unknown boot time.
    if let Some(booted_at) = power::booted_at(host, &mut ReadingBuilder::default()) {
        tasks.follow_starts(&history.unwrap_or_default(), booted_at);
    }
    builder.finish(found.then_some(tasks))
}

/// Merges the current and the rotated task index. Returns `None` if the current
/// index is unreadable, because the rotated one alone would be outdated.
fn merge_task_indexes(
    newer: Result<Option<Vec<EndedTask>>, NotRead>,
    older: Result<Option<Vec<EndedTask>>, NotRead>,
) -> Option<Vec<EndedTask>> {
    let mut history = older.ok().flatten().unwrap_or_default();
    history.extend(newer.ok()?.unwrap_or_default());

    // A rotation between the two reads gives each task twice.
    history.sort_by_key(|ended| (ended.task.started, ended.task.pid));
    history.dedup();
    Some(history)
}

fn read_task_index(
    host: &Host,
    path: &str,
    builder: &mut ReadingBuilder,
) -> Result<Option<Vec<EndedTask>>, NotRead> {
    let opened = host.open(path).map(|opened| opened.map(|opened| opened.at));
    let Some(at) = builder.or_not_read(path, opened)? else {
        return Ok(None);
    };
    let Some((text, cut)) = builder.or_not_read(path, host.read_end(path, MAX_INDEX_BYTES))? else {
        return Ok(None);
    };

    // A crash can leave a damaged line, which stays for months. It hides no running task.
    let parsed = tasks::parse_index(&text, cut).map(|parsed| Parsed::whole(parsed.value));
    let read = builder.accept_parsed_at(path, at, parsed);
    read.map(Some).ok_or(NotRead)
}

/// Reads the migration target from the task's log. An unreadable log is not a problem: it might not
/// be written yet.
fn migration_target(host: &Host, task: &Task) -> Option<NodeName> {
    let log = host.read(&format!("{LOGS}/{}", task.log())).ok()??;
    tasks::migrates_to(&log.text)
}

/// Reads the storage that a backup writes to from the start of the task's log.
fn backup_storage(host: &Host, task: &Task) -> Option<String> {
    let log = host.open(&format!("{LOGS}/{}", task.log())).ok()??;
    let mut start = Vec::new();
    log.lines
        .take(LOG_START_BYTES)
        .read_to_end(&mut start)
        .ok()?;
    tasks::backs_up_to(&String::from_utf8_lossy(&start))
}

/// Returns a shorter interval while a backup or a migration has not logged its target, because
/// writing the log does not wake this source.
pub(crate) fn due_in(tasks: &Tasks) -> Option<Duration> {
    let is_waiting = tasks.running.iter().any(|running| {
        let has_target = running.task.kind == TaskKind::Backup || running.task.kind.is_migration();
        has_target
            && running.alive == Some(true)
            && running.storage.is_none()
            && running.to.is_none()
    });
    is_waiting.then_some(START_INTERVAL)
}

/// Returns whether the task's process still exists with the same start time, or `None` if that is
/// unknown. Read errors are recorded as problems.
fn is_alive(host: &Host, task: &Task, builder: &mut ReadingBuilder) -> Option<bool> {
    let path = format!("proc/{}/stat", task.pid);
    match builder.or_not_read(&path, host.read(&path)).ok()? {
        None => Some(false),
        Some(stat) => tasks::start_ticks(&stat.text).map(|ticks| ticks == task.pid_start),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use facts::proxmox::tasks::Backups;

    use super::*;

    const BACKUP: &str = "UPID:pve-01:00000502:00000902:655A0000:vzdump:100:root@pam:";

    #[track_caller]
    fn read(files: &[(&str, &str)]) -> Reading<Tasks> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let full = root.path().join(path);
            fs::create_dir_all(full.parent().unwrap()).unwrap();
            fs::write(full, text).unwrap();
        }
        collect(&Host::captured(root.path()).unwrap())
    }

    #[test]
    fn capture_has_backups_but_no_process_state() {
        let reading = read(&[
            (ACTIVE, &format!("{BACKUP} 0\n")),
            (INDEX, &format!("{BACKUP} 655A0100 OK\n")),
            (OLDER_INDEX, &format!("{BACKUP} 65500100 OK\n")),
        ]);
        let tasks = reading.known().unwrap();
        assert_eq!(tasks.running[0].alive, None);
        let backups = tasks.backups.as_ref().unwrap();
        assert_eq!(backups.newest_of_guest[&100].as_second(), 0x655A_0000);
    }

    #[test]
    fn unreadable_task_list_is_not_treated_as_empty() {
        let ended = format!("{BACKUP} 655A0100 OK\n");
        let without_active = read(&[(ACTIVE, "what\n"), (INDEX, &ended)]);
        assert!(matches!(without_active, Reading::Failed(_)));
        let backups = |files: &[(&str, &str)]| read(files).known().unwrap().backups.clone();
        let running = format!("{BACKUP} 0\n");
        let broken_index = [
            (ACTIVE, &*running),
            (INDEX, "what\n"),
            (OLDER_INDEX, &ended),
        ];
        assert_eq!(backups(&broken_index), None);
        let broken_older = [
            (ACTIVE, &*running),
            (INDEX, &ended),
            (OLDER_INDEX, "what\n"),
        ];
        assert_eq!(backups(&broken_older).unwrap().newest_of_guest.len(), 1);
        assert_eq!(backups(&[(ACTIVE, &running)]), Some(Backups::default()));
    }

    #[test]
    fn damaged_line_of_the_index_is_no_problem() {
        let ended = format!("{BACKUP} 655A0100 OK\n");
        let reading = read(&[(ACTIVE, ""), (INDEX, &format!("{ended}\0\0\0{ended}"))]);

        let backups = reading.known().unwrap().backups.as_ref().unwrap();
        assert_eq!(backups.newest_of_guest.len(), 1);
        assert!(matches!(&reading, Reading::Known { problems, .. } if problems.is_empty()));
    }

    #[test]
    fn task_is_running_if_its_process_start_time_matches() {
        let host = Host::here();
        let stat = host.read("proc/self/stat").unwrap().unwrap().text;
        let pid_start = tasks::start_ticks(&stat).unwrap();
        let mut builder = ReadingBuilder::default();
        let line = |pid: u32, start: u64| {
            let text = format!("UPID:a:{pid:08X}:{start:08X}:655A0000:vzdump::root@pam: 0\n");
            tasks::parse_active(&text)
                .unwrap()
                .value
                .running
                .remove(0)
                .task
        };
        let own = std::process::id();
        assert_eq!(
            is_alive(&host, &line(own, pid_start), &mut builder),
            Some(true)
        );
        assert_eq!(
            is_alive(&host, &line(own, pid_start + 1), &mut builder),
            Some(false)
        );
        // No process can have this pid, because the kernel's limit is 2^22.
        assert_eq!(
            is_alive(&host, &line(1 << 30, pid_start), &mut builder),
            Some(false)
        );
    }

    #[test]
    fn reads_migration_target_from_log() {
        let root = tempfile::tempdir().unwrap();
        let upid = "UPID:pve-01:3FFFFFFF:00000902:655A000B:qmigrate:102:root@pam:";
        let log =
            "2026-12-18 21:14:02 starting migration of VM 102 to node 'pve-04' (10.20.0.14)\n";
        for (path, text) in [
            (ACTIVE, format!("{upid} 0\n")),
            (&format!("{LOGS}/B/{upid}"), log.to_owned()),
        ] {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let timeouts = crate::host::Timeouts::new(std::time::Duration::from_secs(60));
        let read = collect(&Host::live_below(root.path(), &timeouts));
        let to = read.known().unwrap().running[0]
            .to
            .as_ref()
            .unwrap()
            .to_string();
        assert_eq!(to, "pve-04");
    }

    #[test]
    fn backup_is_read_again_until_its_log_names_the_storage() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        write(ACTIVE, &format!("{BACKUP} 0\n"));
        write(
            "proc/1282/stat",
            &format!("1282 (x){} 2306", " 0".repeat(19)),
        );
        let timeouts = crate::host::Timeouts::new(Duration::from_secs(60));
        let read = || {
            let reading = collect(&Host::live_below(root.path(), &timeouts));
            let tasks = reading.known().unwrap();
            (tasks.running[0].storage.clone(), due_in(tasks))
        };
        assert_eq!(read(), (None, Some(START_INTERVAL)));
        let log = "INFO: starting new backup job: vzdump 100 --storage nas\n";
        write(&format!("{LOGS}/0/{BACKUP}"), log);
        assert_eq!(read(), (Some("nas".to_owned()), None));
    }

    #[test]
    fn reading_is_absent_without_task_lists_and_failed_with_broken_ones() {
        assert_eq!(read(&[]), Reading::Absent);
        assert!(matches!(read(&[(ACTIVE, "what\n")]), Reading::Failed(_)));
        assert!(read(&[(ACTIVE, "")]).known().is_some());
    }
}

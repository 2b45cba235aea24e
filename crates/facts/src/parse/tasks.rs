//! Parses Proxmox VE's task lists: `/var/log/pve/tasks/active` (pve-common 9.2.15, PVE/INotify.pm:
//! write_active_workers) and `index` (PVE/RESTEnvironment.pm: active_workers). Each line starts
//! with a UPID (PVE/UPID.pm: decode). Also parses a process's start time, which distinguishes a
//! killed task from a running one.
//!
//! In `active` a line is `UPID saved`, and once the task has ended `UPID saved endtime status`; in
//! `index` it is `UPID endtime status`. Times and process ids are hexadecimal.

#[cfg(test)]
mod tests;

use jiff::Timestamp;

use crate::name::NodeName;
use crate::proxmox::tasks::{
    EndedTask, MigrationError, RunningTask, Task, TaskKind, TaskOutcome, Tasks,
};
use crate::text::{BadLine, BadLines, Line, Parsed, Unreadable, lines};

/// How many running and how many ended tasks are kept; Proxmox VE itself keeps the running ones and
/// fills up to 25.
pub const MAX_TASKS: usize = 100;
/// The maximum length of a failed task's status message.
const MAX_STATUS_CHARS: usize = 200;

/// Parses `active`, which may be empty. The file does not show whether an unfinished task still
/// runs, so `alive` stays unknown.
pub fn parse_active(text: &str) -> Result<Parsed<Tasks>, Unreadable> {
    let mut tasks = Tasks::default();
    let mut bad_lines = BadLines::default();
    for line in lines(text).filter(|line| !line.is_blank()) {
        if let Some(entry) = bad_lines.keep(read_active_line(line)) {
            add_task(&mut tasks, entry);
        }
    }

    let has_task = !tasks.running.is_empty() || !tasks.ended.is_empty();
    if !has_task && text.lines().any(|line| !line.trim().is_empty()) {
        return Err(Unreadable::foreign(text));
    }

    tasks
        .running
        .sort_by_key(|running| std::cmp::Reverse(running.task.started));
    tasks
        .ended
        .sort_by_key(|task| std::cmp::Reverse(task.ended));
    Ok(bad_lines.with(tasks))
}

fn add_task(tasks: &mut Tasks, entry: ListedTask) {
    match entry {
        ListedTask::Running(task) if tasks.running.len() < MAX_TASKS => {
            tasks.running.push(RunningTask {
                task,
                alive: None,
                to: None,
                storage: None,
            });
        }
        ListedTask::Ended(task) if tasks.ended.len() < MAX_TASKS => tasks.ended.push(task),
        ListedTask::Running(_) | ListedTask::Ended(_) => tasks.left_out += 1,
    }
}

enum ListedTask {
    Running(Task),
    Ended(EndedTask),
}

fn read_active_line(line: Line<'_>) -> Result<ListedTask, BadLine> {
    let (upid, rest) = split_word(line.text);
    let task = parse_upid(line, upid)?;
    let (saved, rest) = split_word(rest);
    if !["0", "1"].contains(&saved) {
        return Err(BadLine::new(line, "expected 0 or 1 after the UPID"));
    }
    if rest.is_empty() {
        return Ok(ListedTask::Running(task));
    }
    parse_ended_task(line, task, rest).map(ListedTask::Ended)
}

/// Parses `index`, which lists the newest tasks last. Set `cut` if only the end of
/// the file was read, so that the partial first line is skipped.
pub fn parse_index(text: &str, cut: bool) -> Result<Parsed<Vec<EndedTask>>, Unreadable> {
    let mut tasks = Vec::new();
    let mut bad_lines = BadLines::default();
    for line in lines(text).skip(usize::from(cut)) {
        if line.is_blank() {
            continue;
        }
        let (upid, rest) = split_word(line.text);
        let task = parse_upid(line, upid).and_then(|task| parse_ended_task(line, task, rest));
        tasks.extend(bad_lines.keep(task));
    }

    if tasks.is_empty() && !text.trim().is_empty() {
        return Err(Unreadable::foreign(text));
    }
    Ok(bad_lines.with(tasks))
}

/// Completes a task with the end time and status in `rest`, the end of its line.
fn parse_ended_task(line: Line<'_>, task: Task, rest: &str) -> Result<EndedTask, BadLine> {
    let (end, status) = split_word(rest);
    Ok(EndedTask {
        task,
        ended: Some(parse_time(line, end, "the end time")?),
        outcome: parse_outcome(status),
    })
}

/// Parses a status from pve-common (PVE/UPID.pm: read_status). `unexpected status` means that the
/// log is incomplete because the task was killed.
fn parse_outcome(status: &str) -> Option<TaskOutcome> {
    let status = status.trim();
    if status.is_empty() {
        return None;
    }
    let warnings = status.strip_prefix("WARNINGS:");
    let warnings = warnings.and_then(|count| count.trim().parse().ok());
    Some(match (status, warnings) {
        ("OK", _) => TaskOutcome::Ok,
        (_, Some(count)) => TaskOutcome::Warnings(count),
        _ => TaskOutcome::Failed(status.chars().take(MAX_STATUS_CHARS).collect()),
    })
}

/// Parses a Proxmox VE task id: `UPID:pve-01:00001A2B:0003C4D5:655B1C80:vzdump:100:root@pam:`.
fn parse_upid(line: Line<'_>, upid: &str) -> Result<Task, BadLine> {
    let parts: Vec<&str> = upid.splitn(9, ':').collect();
    let ["UPID", node, pid, pid_start, started, kind, id, user, ""] = parts.as_slice() else {
        let why = "it does not begin with a UPID (UPID:node:pid:pstart:starttime:type:id:user:)";
        return Err(BadLine::new(line, why));
    };

    let pid = u32::try_from(parse_hex(line, pid, "the process id")?)
        .map_err(|_| BadLine::new(line, "the process id is too large"))?;
    Ok(Task {
        node: (*node).to_owned(),
        pid,
        pid_start: parse_hex(line, pid_start, "the process's start time")?,
        started: parse_time(line, started, "the start time")?,
        kind: TaskKind::from_word(kind),
        id: (!id.is_empty()).then(|| (*id).to_owned()),
        user: (*user).to_owned(),
    })
}

fn parse_hex(line: Line<'_>, digits: &str, what: &str) -> Result<u64, BadLine> {
    // Check the digits explicitly, because `from_str_radix` also accepts a sign.
    let all_digits = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    let read = u64::from_str_radix(digits, 16).ok().filter(|_| all_digits);
    read.ok_or_else(|| BadLine::new(line, format!("{what} is not a hexadecimal number")))
}

fn parse_time(line: Line<'_>, digits: &str, what: &str) -> Result<Timestamp, BadLine> {
    let seconds = i64::try_from(parse_hex(line, digits, what)?).ok();
    let read = seconds.and_then(|seconds| Timestamp::from_second(seconds).ok());
    read.ok_or_else(|| BadLine::new(line, "its time is invalid"))
}

/// Splits off the first word.
fn split_word(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
    (word, rest.trim_start())
}

/// Finds a migration's target in its log:
/// `… starting migration of VM 102 to node 'pve-04' (10.20.0.14)`.
pub fn migrates_to(log: &str) -> Option<NodeName> {
    let line = log
        .lines()
        .find(|line| line.contains("starting migration of "))?;
    let (_, after) = line.split_once(" to node '")?;
    NodeName::new(after.split('\'').next()?).ok()
}

/// Finds a backup's storage in its log:
/// `INFO: starting new backup job: vzdump 100 --storage nas --notes-template '{{guestname}}'`.
pub fn backs_up_to(log: &str) -> Option<String> {
    let mut lines = log.lines();
    let command = lines.find_map(|line| line.strip_prefix("INFO: starting new backup job: "))?;
    let unquoted = command.split('\'').step_by(2);
    let words = unquoted.flat_map(str::split_whitespace);
    let storage = words.skip_while(|word| *word != "--storage").nth(1)?;
    Some(storage.to_owned())
}

/// Reads one line of a backup's log: `INFO: Finished Backup of VM 100 (00:00:04)`. A container is
/// called VM there too. PVE/VZDump.pm in pve-manager 9.3.1 writes this line, and the one above.
pub fn backed_up_guest(line: &str) -> Option<u32> {
    let rest = line.strip_prefix("INFO: Finished Backup of VM ")?;
    rest.split_once(" (")?.0.parse().ok()
}

/// Parts of the errors with which a migration reports that its first logins have failed.
const LOGIN_ERRORS: &[&str] = &["connect to destination address", "-get_migration_ip"];
/// Parts of the errors that only point to the output before them.
const VAGUE_ERRORS: &[&str] = &["exit code", "exited with code", "check log"];

/// Finds the cause in the log of a failed migration. That is the first error; the later ones are from
/// the cleanup.
pub fn migration_error(log: &str) -> Option<MigrationError> {
    let mut output = None;
    for line in log.lines().map(strip_timestamp) {
        let is_vague = VAGUE_ERRORS.iter().any(|part| line.contains(part));
        let Some(error) = line.trim_start_matches("TASK ").strip_prefix("ERROR: ") else {
            if line.starts_with("# ") || line.starts_with("starting ") {
                output = None;
            } else if !is_vague && !line.is_empty() {
                output = Some(line);
            }
            continue;
        };

        let is_at_login = LOGIN_ERRORS.iter().any(|part| error.contains(part));
        let text = match (output, error.split_once("): ")) {
            (Some(output), _) if is_vague || is_at_login => output,
            (_, Some((start, cause))) if start.contains("(duration ") => cause,
            _ => error,
        };
        return Some(MigrationError {
            is_at_login,
            ..MigrationError::new(text)
        });
    }
    None
}

fn strip_timestamp(line: &str) -> &str {
    match line.split_at_checked("2026-12-18 21:14:02".len()) {
        Some((time, rest)) if time.parse::<jiff::civil::DateTime>().is_ok() => rest.trim(),
        _ => line.trim(),
    }
}

/// Returns the start time in `/proc/PID/stat` (field 22), in clock ticks since boot. Counting
/// starts after the process name, which can contain blanks and brackets.
pub fn start_ticks(stat: &str) -> Option<u64> {
    let (_, after) = stat.rsplit_once(')')?;
    after.split_ascii_whitespace().nth(19)?.parse().ok()
}

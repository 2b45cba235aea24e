//! Checks whether there is enough memory for one more node.
//!
//! The limit is the lowest of the machine's memory and the limits of this process's control groups.

use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The share of the memory limit above which no more nodes are accepted. The rest is reserved for
/// connected nodes and for queries.
const FULL_PERCENT: u64 = 80;
/// How long the result of a successful memory check is cached. After a restart, hundreds of agents
/// connect per second.
const CHECK_EVERY: Duration = Duration::from_millis(100);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the collector uses {used_mib} of {limit_mib} MiB: give it more (MemoryMax, with `systemctl edit quorate-collector`), or add a member"
)]
pub(crate) struct MemoryFull {
    used_mib: u64,
    limit_mib: u64,
}

/// Fails if the collector uses too much of its memory limit to accept another node.
pub(crate) fn check_room() -> Result<(), MemoryFull> {
    static HAD_ROOM: Mutex<Option<Instant>> = Mutex::new(None);
    let mut had_room = HAD_ROOM.lock().unwrap_or_else(PoisonError::into_inner);
    if had_room.is_none_or(|at| at.elapsed() >= CHECK_EVERY) {
        check_usage(|path| std::fs::read_to_string(path).ok())?;
        *had_room = Some(Instant::now());
    }
    Ok(())
}

pub(crate) fn used_mib() -> Option<u64> {
    let read = |path: &Path| std::fs::read_to_string(path).ok();
    kib_field_in_mib(&read, "/proc/self/status", "RssAnon:")
}

/// Compares memory use with the limits. Unreadable limits are ignored.
fn check_usage(read: impl Fn(&Path) -> Option<String>) -> Result<(), MemoryFull> {
    let used_mib = kib_field_in_mib(&read, "/proc/self/status", "RssAnon:");
    let (Some(used_mib), Some(limit_mib)) = (used_mib, lowest_limit_mib(&read)) else {
        return Ok(());
    };

    if used_mib * 100 >= limit_mib * FULL_PERCENT {
        return Err(MemoryFull {
            used_mib,
            limit_mib,
        });
    }
    Ok(())
}

/// Returns the lowest of the machine's memory and the `memory.max` of this process's cgroup and its
/// parents.
fn lowest_limit_mib(read: &impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let mut limits = Vec::from_iter(kib_field_in_mib(read, "/proc/meminfo", "MemTotal:"));

    let group = word_after_key(read, "/proc/self/cgroup", "0::").unwrap_or_default();
    let group = format!("/sys/fs/cgroup{group}");
    for dir in Path::new(&group).ancestors() {
        if let Some(text) = read(&dir.join("memory.max"))
            && let Ok(bytes) = text.trim().parse::<u64>()
        {
            limits.push(bytes >> 20);
        }
    }
    limits.into_iter().min()
}

fn kib_field_in_mib(read: &impl Fn(&Path) -> Option<String>, file: &str, key: &str) -> Option<u64> {
    let kib: u64 = word_after_key(read, file, key)?.parse().ok()?;
    Some(kib >> 10)
}

/// Returns the first word after `key` in a file.
fn word_after_key(
    read: &impl Fn(&Path) -> Option<String>,
    file: &str,
    key: &str,
) -> Option<String> {
    let text = read(Path::new(file))?;
    let (_, rest) = text.split_once(key)?;
    rest.split_whitespace().next().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parent_cgroup_limit_applies_if_below_machine_memory() {
        let with = |used_mib: u64| {
            check_usage(|path| {
                Some(match path.to_str()? {
                    "/proc/self/cgroup" => {
                        "0::/system.slice/quorate-collector.service\n".to_owned()
                    }
                    "/sys/fs/cgroup/system.slice/quorate-collector.service/memory.max" => {
                        "max\n".to_owned()
                    }
                    "/sys/fs/cgroup/system.slice/memory.max" => "2147483648\n".to_owned(),
                    "/proc/meminfo" => "MemTotal:       24000000 kB\n".to_owned(),
                    "/proc/self/status" => format!("RssAnon:\t{} kB\n", used_mib << 10),
                    _ => return None,
                })
            })
        };
        assert_eq!(with(1_600), Ok(()));
        assert_eq!(
            with(1_700),
            Err(MemoryFull {
                used_mib: 1_700,
                limit_mib: 2_048
            })
        );
    }
}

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

pub(crate) fn check_room() -> Result<(), MemoryFull> {
    static HAD_ROOM: Mutex<Option<Instant>> = Mutex::new(None);
    let mut had_room = HAD_ROOM.lock().unwrap_or_else(PoisonError::into_inner);
    if had_room.is_none_or(|at| at.elapsed() >= CHECK_EVERY) {
        check(|path| std::fs::read_to_string(path).ok())?;
        *had_room = Some(Instant::now());
    }
    Ok(())
}

/// Compares memory use with the limits. Unreadable limits are ignored.
fn check(read: impl Fn(&Path) -> Option<String>) -> Result<(), MemoryFull> {
    let after = |file: &str, key: &str| {
        Some(
            read(Path::new(file))?
                .split_once(key)?
                .1
                .split_whitespace()
                .next()?
                .to_owned(),
        )
    };
    let mib = |file, key| Some(after(file, key)?.parse::<u64>().ok()? >> 10);
    let group = format!(
        "/sys/fs/cgroup{}",
        after("/proc/self/cgroup", "0::").unwrap_or_default()
    );
    let of_group =
        |dir: &Path| Some(read(&dir.join("memory.max"))?.trim().parse::<u64>().ok()? >> 20);
    let limits = Path::new(&group)
        .ancestors()
        .filter_map(of_group)
        .chain(mib("/proc/meminfo", "MemTotal:"));
    match (mib("/proc/self/status", "RssAnon:"), limits.min()) {
        (Some(used_mib), Some(limit_mib)) if used_mib * 100 >= limit_mib * FULL_PERCENT => {
            Err(MemoryFull {
                used_mib,
                limit_mib,
            })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parent_cgroup_limit_applies_if_below_machine_memory() {
        let with = |used_mib: u64| {
            check(|path| {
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

//! Process-wide limits on operations that can hang: a deadline, one lock per resource, and a
//! maximum number of concurrent commands. All [`super::Host`] values of a process share them.

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use super::hang_guard::HangGuard;
use super::mounts::{MountTable, ServedMounts, local_storage};
use super::reader::Reader;
use crate::process::lock::locked;

/// Maximum number of concurrent commands, including killed ones stuck in the kernel.
const MAX_COMMANDS: usize = 4;

/// Something that can hang: a mount, a daemon or a program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Resource {
    /// The name for people. For a mount, it is the mount point.
    pub(super) name: String,
    /// Resources with the same id hang together, and share a lane.
    pub(super) id: String,
}

impl Resource {
    pub(super) fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            id: name.to_owned(),
        }
    }
}

/// The deadline, the per-resource locks and the limit on concurrent commands. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Timeouts {
    deadline: Duration,
    command_deadline: Duration,
    /// The lanes by the id of their resource.
    lanes: Arc<Mutex<BTreeMap<String, Arc<HangGuard>>>>,
    /// The directory of the lanes' files. One-off commands have none.
    lock_dir: Option<PathBuf>,
    mounts: Arc<Mutex<MountTable>>,
    /// The child processes that wait for a request. There is at most one for each lane.
    idle_readers: Arc<Mutex<Vec<Reader>>>,
    slots: Arc<CommandSlots>,
    pub(super) texts: Arc<super::pmxcfs::Texts>,
}

impl Timeouts {
    /// The timeout for one-off commands such as `snapshot`. It is long, because the user wants a
    /// complete report.
    pub(crate) const FOR_REPORT: Duration = Duration::from_secs(20);
    /// The timeout in the running agent. It is short, because all data is read again soon anyway.
    pub(crate) const FOR_DAEMON: Duration = Duration::from_secs(5);

    /// `deadline` is the time limit for one read or one command.
    pub(crate) fn new(deadline: Duration) -> Self {
        Self {
            deadline,
            command_deadline: deadline,
            lanes: Arc::default(),
            lock_dir: None,
            mounts: Arc::default(),
            idle_readers: Arc::default(),
            texts: Arc::default(),
            slots: CommandSlots::new(MAX_COMMANDS),
        }
    }

    /// Keeps the lanes' files in `lock_dir`, where the next agent finds the stuck processes.
    pub(crate) fn with_lanes_in(self, lock_dir: PathBuf) -> Self {
        // Whoever can open these files can block a lane.
        let created = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&lock_dir);
        if let Err(error) = created {
            tracing::warn!("cannot create {}: {error}", lock_dir.display());
        }
        Self {
            lock_dir: Some(lock_dir),
            ..self
        }
    }

    /// Returns limits for commands that wait for other machines, and must not delay the sources.
    pub(crate) fn for_slow_commands(&self, max_commands: usize, deadline: Duration) -> Self {
        Self {
            command_deadline: deadline,
            slots: CommandSlots::new(max_commands),
            ..self.clone()
        }
    }

    pub(super) fn command_deadline(&self) -> Duration {
        self.command_deadline
    }

    pub(super) fn deadline(&self) -> Duration {
        self.deadline
    }

    /// Returns the lock that serialises access to `resource`, and creates it on first use.
    pub(super) fn lane(&self, resource: &Resource) -> Arc<HangGuard> {
        let mut lanes = locked(&self.lanes);
        if let Some(guard) = lanes.get(&resource.id) {
            return Arc::clone(guard);
        }

        let file_name = resource.id.replace('/', "%");
        let lock = self.lock_dir.as_ref().map(|dir| dir.join(file_name));
        let guard = Arc::new(HangGuard::new(self.deadline, lock));
        lanes.insert(resource.id.clone(), Arc::clone(&guard));
        guard
    }

    /// Returns the names of the mounts for which a process is stuck.
    pub(super) fn hanging_mounts(&self) -> Vec<String> {
        // This reaps the processes of mounts that are gone, whose lanes nobody enters again.
        for guard in locked(&self.lanes).values() {
            guard.has_stuck_process();
        }

        let mut names = Vec::new();
        for mount in self.mounts().iter().chain([&local_storage()]) {
            if self.lane(mount).has_stuck_process() {
                names.push(mount.name.clone());
            }
        }
        names
    }

    pub(super) fn mounts(&self) -> Arc<ServedMounts> {
        locked(&self.mounts).current()
    }

    /// Returns an idle child process for file access, or starts a new one.
    pub(super) fn take_reader(&self) -> io::Result<Reader> {
        while let Some(mut reader) = locked(&self.idle_readers).pop() {
            if reader.is_alive() {
                return Ok(reader);
            }
        }
        Reader::start(self.deadline)
    }

    pub(super) fn return_reader(&self, reader: Reader) {
        locked(&self.idle_readers).push(reader);
    }

    /// Acquires a command slot. Returns `None` if none becomes free within the deadline.
    pub(super) fn acquire_slot(&self) -> Option<CommandSlot> {
        let CommandSlots { taken, freed, max } = &*self.slots;
        let woken = freed.wait_timeout_while(locked(taken), self.deadline, |taken| *taken >= *max);
        let (mut taken, wait) = woken.unwrap_or_else(PoisonError::into_inner);
        if wait.timed_out() {
            return None;
        }

        *taken += 1;
        Some(CommandSlot(Arc::clone(&self.slots)))
    }
}

#[derive(Debug)]
struct CommandSlots {
    taken: Mutex<usize>,
    freed: Condvar,
    max: usize,
}

impl CommandSlots {
    fn new(max: usize) -> Arc<Self> {
        Arc::new(Self {
            taken: Mutex::new(0),
            freed: Condvar::new(),
            max,
        })
    }
}

/// Permission to run one command, released on drop.
#[derive(Debug)]
pub(super) struct CommandSlot(Arc<CommandSlots>);

impl Drop for CommandSlot {
    fn drop(&mut self) {
        let mut taken = locked(&self.0.taken);
        *taken = taken.saturating_sub(1);
        self.0.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_of_concurrent_commands_is_limited() {
        let timeouts = Timeouts::new(Duration::from_millis(50));
        let slots: Vec<_> = (0..MAX_COMMANDS).map(|_| timeouts.acquire_slot()).collect();
        assert!(slots.iter().all(Option::is_some));
        assert!(timeouts.clone().acquire_slot().is_none());
        drop(slots);
        assert!(timeouts.acquire_slot().is_some());
    }
}

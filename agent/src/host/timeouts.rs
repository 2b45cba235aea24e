//! Process-wide limits on operations that can hang: a deadline, one lock per resource, and a
//! maximum number of concurrent commands. All [`super::Host`] values of a process share them, except
//! those of the network tests.

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::hang_guard::HangGuard;

/// Maximum number of concurrent commands, including killed ones stuck in the kernel.
const MAX_COMMANDS: usize = 4;

/// The deadline, the per-resource locks and the limit on concurrent commands. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Timeouts {
    deadline: Duration,
    /// One lock per service, or per program if the program depends on no service.
    lanes: Arc<Mutex<BTreeMap<&'static str, Arc<HangGuard>>>>,
    places: Arc<CommandSlots>,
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
            lanes: Arc::default(),
            places: Arc::new(CommandSlots {
                taken: Mutex::new(0),
                freed: Condvar::new(),
            }),
        }
    }

    pub(super) fn deadline(&self) -> Duration {
        self.deadline
    }

    pub(super) fn lane(&self, to: &'static str) -> Arc<HangGuard> {
        let mut lanes = self.lanes.lock().unwrap_or_else(PoisonError::into_inner);
        let guard = lanes.entry(to);
        Arc::clone(guard.or_insert_with(|| Arc::new(HangGuard::new(self.deadline))))
    }

    /// Acquires a command slot. Returns `None` if none becomes free within the deadline.
    pub(super) fn place(&self) -> Option<CommandSlot> {
        let until = Instant::now() + self.deadline;
        let taken = &self.places.taken;
        let mut taken = taken.lock().unwrap_or_else(PoisonError::into_inner);
        while *taken >= MAX_COMMANDS {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return None;
            }
            let woken = self.places.freed.wait_timeout(taken, left);
            taken = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
        *taken += 1;
        Some(CommandSlot(Arc::clone(&self.places)))
    }
}

#[derive(Debug)]
struct CommandSlots {
    taken: Mutex<usize>,
    freed: Condvar,
}

/// Permission to run one command, released on drop.
#[derive(Debug)]
pub(super) struct CommandSlot(Arc<CommandSlots>);

impl Drop for CommandSlot {
    fn drop(&mut self) {
        let taken = &self.0.taken;
        let mut taken = taken.lock().unwrap_or_else(PoisonError::into_inner);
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
        let places: Vec<_> = (0..MAX_COMMANDS).map(|_| timeouts.place()).collect();
        assert!(places.iter().all(Option::is_some));
        assert!(timeouts.clone().place().is_none());
        drop(places);
        assert!(timeouts.place().is_some());
    }
}

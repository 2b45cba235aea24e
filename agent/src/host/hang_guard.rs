//! Serialises access to a resource that can hang. Each such resource has one *lane*, a lock with a
//! deadline.
//!
//! A caller that stays in the lane past the deadline blocks it, and later callers fail at once
//! instead of queueing. The lane is free again when the stuck call returns or its process exits. So
//! at most one thread or process is ever stuck in a lane.
//!
//! A process can stay stuck for longer than the agent runs. So it holds a lock on the lane's file
//! while it works, and the next agent keeps the lane blocked until that lock is free.

use std::fs::{File, TryLockError};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::timeouts::CommandSlot;
use crate::process::lock::locked;

/// Stack size of the worker thread. It can be small, because the thread only calls libraries.
const STACK_BYTES: usize = 128 << 10;

/// The longest wait for a lane in which no call has failed, in deadlines.
const QUEUE_DEADLINES: u32 = 6;

type Work = Box<dyn FnOnce() + Send>;

#[derive(Debug)]
pub(super) struct HangGuard {
    deadline: Duration,
    lock: Option<PathBuf>,
    state: Mutex<LaneState>,
    freed: Condvar,
}

#[derive(Debug, Default)]
struct LaneState {
    /// When the current holder acquired the lock.
    since: Option<Instant>,
    /// When a holder last failed. Callers that were already waiting at that time fail too.
    last_failure: Option<Instant>,
    left_behind: Option<StuckProcess>,
    /// The lane's file, until no process of an earlier agent holds a lock on it.
    inherited: Option<File>,
    /// The channel to the worker thread, which is started on first use.
    thread: Option<Sender<Work>>,
}

/// A process that missed its deadline and still waits in the kernel.
#[derive(Debug)]
pub(super) struct StuckProcess {
    child: Child,
    _slot: Option<CommandSlot>,
}

impl StuckProcess {
    pub(super) fn new(child: Child, slot: Option<CommandSlot>) -> Self {
        Self { child, _slot: slot }
    }
}

impl Drop for StuckProcess {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
    }
}

/// Opens a lane's file with a shared lock, which lasts until all copies of the file are closed. The
/// work goes on without it if that fails, for example on a full `/run`.
pub(super) fn open_with_shared_lock(path: &Path) -> Option<File> {
    let mut options = File::options();
    options.read(true).append(true).create(true);
    let file = options.open(path).ok()?;
    file.try_lock_shared().ok()?;
    Some(file)
}

/// The reason why guarded work failed.
#[derive(Debug)]
pub(super) enum HangError {
    /// An earlier call is still stuck on the same resource.
    Hangs,
    /// The work started but missed the deadline.
    Late,
    Broken(io::Error),
}

/// Exclusive access to the guarded resource, released on drop.
#[derive(Debug)]
pub(super) struct Permit {
    guard: Arc<HangGuard>,
}

impl HangGuard {
    pub(super) fn new(deadline: Duration, lock: Option<PathBuf>) -> Self {
        let state = LaneState {
            inherited: lock.as_ref().and_then(|path| File::open(path).ok()),
            ..LaneState::default()
        };
        Self {
            deadline,
            lock,
            state: Mutex::new(state),
            freed: Condvar::new(),
        }
    }

    pub(super) fn has_stuck_process(&self) -> bool {
        self.state().has_stuck_work()
    }

    /// Waits for exclusive access, at most until the deadline. Returns `None` if an earlier call is
    /// stuck.
    pub(super) fn acquire(self: &Arc<Self>) -> Option<Permit> {
        self.acquire_since(Instant::now(), self.deadline)
    }

    /// Like [`Self::acquire`], for a lane whose holders report their own timeouts. On a busy machine, the
    /// queue can take longer than the deadline although nothing hangs.
    pub(super) fn acquire_queued(self: &Arc<Self>) -> Option<Permit> {
        self.acquire_since(Instant::now(), self.deadline * QUEUE_DEADLINES)
    }

    /// Waits for exclusive access. Returns `None` if a holder is stuck, has failed since `asked`,
    /// or takes longer than `max_wait`.
    fn acquire_since(self: &Arc<Self>, asked: Instant, max_wait: Duration) -> Option<Permit> {
        let mut state = self.state();
        loop {
            let failed_while_waiting = state.last_failure.is_some_and(|when| when >= asked);
            if failed_while_waiting || state.has_stuck_work() {
                return None;
            }

            let Some(since) = state.since else { break };
            let until = since.min(asked) + max_wait;
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return None;
            }

            let woken = self.freed.wait_timeout(state, left);
            state = woken.unwrap_or_else(PoisonError::into_inner).0;
        }

        state.since = Some(Instant::now());
        drop(state);
        Some(Permit {
            guard: Arc::clone(self),
        })
    }

    /// Runs `work` on this guard's worker thread. After a timeout, `work` keeps running and later
    /// calls fail, because a read that hangs in the kernel cannot be cancelled.
    pub(super) fn run_in_worker<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, HangError> {
        let permit = self.acquire().ok_or(HangError::Hangs)?;

        let (done, waiting) = mpsc::sync_channel(1);
        let work = Box::new(move || {
            let result = work();
            drop(permit);
            // Ignore send errors: the caller drops the receiver once the deadline has passed.
            let _ = done.send(result);
        });
        self.send_to_worker(work).map_err(HangError::Broken)?;

        waiting
            .recv_timeout(self.deadline)
            .map_err(|error| match error {
                RecvTimeoutError::Timeout => {
                    self.state().last_failure = Some(Instant::now());
                    HangError::Late
                }
                RecvTimeoutError::Disconnected => {
                    HangError::Broken(io::Error::other("the read was aborted"))
                }
            })
    }

    /// Passes `work` to the worker thread, which is started on first use.
    fn send_to_worker(&self, work: Work) -> io::Result<()> {
        let mut state = self.state();
        let stopped = |_| io::Error::other("its worker thread stopped");
        if let Some(sender) = &state.thread {
            return sender.send(work).map_err(stopped);
        }

        let (sender, receiver) = mpsc::channel::<Work>();
        thread::Builder::new()
            .name("timeouts".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || {
                for work in receiver {
                    // Keep the thread alive if `work` panics. The caller then sees a closed
                    // channel.
                    let _ = catch_unwind(AssertUnwindSafe(work));
                }
            })?;

        let sent = sender.send(work);
        state.thread = Some(sender);
        sent.map_err(stopped)
    }

    fn state(&self) -> MutexGuard<'_, LaneState> {
        locked(&self.state)
    }
}

impl LaneState {
    /// Returns whether a process of this agent or an earlier one still hangs here, and forgets
    /// those that have exited.
    fn has_stuck_work(&mut self) -> bool {
        if let Some(stuck) = &mut self.left_behind
            && !matches!(stuck.child.try_wait(), Ok(None))
        {
            self.left_behind = None;
        }

        if let Some(file) = &self.inherited
            && !matches!(file.try_lock(), Err(TryLockError::WouldBlock))
        {
            // A child that is just starting can have a copy of the file, so closing is not enough.
            let _ = file.unlock();
            self.inherited = None;
        }
        self.left_behind.is_some() || self.inherited.is_some()
    }
}

impl Permit {
    /// Returns the file that a process must lock while it works in this lane.
    pub(super) fn lock_file(&self) -> Option<&Path> {
        self.guard.lock.as_deref()
    }

    /// Restarts the timer, so that earlier waiting (for a command slot) does not count.
    pub(super) fn restart_timer(&self) {
        self.guard.state().since = Some(Instant::now());
    }

    /// Releases the permit after a failure. A process that could not be killed keeps the resource
    /// locked until it exits.
    pub(super) fn release_after_failure(self, left_behind: Option<StuckProcess>) {
        let mut state = self.guard.state();
        state.last_failure = Some(Instant::now());
        state.left_behind = left_behind;
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.guard.state().since = None;
        self.guard.freed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Command as Process, Stdio};

    use super::super::timeouts::{Resource, Timeouts};
    use super::*;

    #[test]
    fn guard_runs_one_call_at_a_time_even_after_a_panic() {
        let guard = Arc::new(HangGuard::new(Duration::from_secs(60), None));
        let broken = guard.run_in_worker(|| panic!("a panic in the lane"));
        assert!(matches!(broken, Err::<(), _>(HangError::Broken(_))));
        let inside = Arc::new(Mutex::new(()));
        thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    let inside = Arc::clone(&inside);
                    let alone = guard.run_in_worker(move || inside.try_lock().is_ok());
                    assert!(alone.unwrap());
                });
            }
        });
    }

    #[test]
    fn other_calls_fail_until_the_stuck_call_returns() {
        let guard = Arc::new(HangGuard::new(Duration::from_millis(200), None));
        let (release, stuck) = mpsc::channel::<()>();
        let late = guard.run_in_worker(move || stuck.recv());
        assert!(matches!(late, Err(HangError::Late)));
        let began = Instant::now();
        for _ in 0..100 {
            assert!(matches!(guard.run_in_worker(|| ()), Err(HangError::Hangs)));
        }
        // If each of the 100 calls waited for the deadline, this would take 20 s.
        assert!(began.elapsed() < Duration::from_secs(10));
        drop(release);
        while guard.run_in_worker(|| ()).is_err() {
            assert!(began.elapsed() < Duration::from_secs(60));
            thread::yield_now();
        }
    }

    #[test]
    fn process_of_an_earlier_agent_blocks_the_lane() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lane");
        let earlier = open_with_shared_lock(&path).unwrap();

        let guard = Arc::new(HangGuard::new(Duration::from_secs(60), Some(path)));
        assert!(guard.acquire().is_none());

        earlier.unlock().unwrap();
        let permit = guard.acquire().unwrap();
        assert!(open_with_shared_lock(permit.lock_file().unwrap()).is_some());
    }

    #[test]
    fn waiting_caller_fails_when_the_lock_holder_fails() {
        let guard = Arc::new(HangGuard::new(Duration::from_secs(60), None));
        let first = guard.acquire().unwrap();
        let asked = Instant::now();
        first.release_after_failure(None);
        assert!(guard.acquire_since(asked, guard.deadline).is_none());
        assert!(guard.acquire().is_some());
    }

    #[test]
    fn queue_outlasts_the_deadline() {
        let guard = Arc::new(HangGuard::new(Duration::from_secs(60), None));
        let slow = guard.acquire().unwrap();
        let asked = Instant::now().checked_sub(guard.deadline).unwrap();
        guard.state().since = Some(asked);
        assert!(guard.acquire().is_none());

        thread::scope(|scope| {
            let waiting = scope.spawn(|| guard.acquire_queued().is_some());
            thread::sleep(Duration::from_millis(100));
            drop(slow);
            assert!(waiting.join().unwrap());
        });
    }

    #[test]
    fn unkillable_process_keeps_the_guard_locked_until_it_exits() {
        let timeouts = Timeouts::new(Duration::from_secs(60));
        let guard = timeouts.lane(&Resource::named("somewhere"));
        let mut cat = Process::new("/bin/cat");
        let mut stays = cat.stdin(Stdio::piped()).spawn().unwrap();
        let goes_on_end_of_input = stays.stdin.take();
        let place = timeouts.acquire_slot().unwrap();
        guard
            .acquire()
            .unwrap()
            .release_after_failure(Some(StuckProcess::new(stays, Some(place))));
        assert!(guard.acquire().is_none());
        assert!(guard.acquire().is_none());
        drop(goes_on_end_of_input);
        let began = Instant::now();
        while guard.acquire().is_none() {
            assert!(began.elapsed() < Duration::from_secs(60));
            thread::yield_now();
        }
    }
}

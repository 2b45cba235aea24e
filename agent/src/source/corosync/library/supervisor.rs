//! Supervises the thread that watches corosync. That thread can hang: while corosync is stopped,
//! its libraries wait forever and cannot be interrupted.
//!
//! There is only ever one such thread. Before each step it sets a deadline for its next sign of
//! life. After the deadline its last facts are stale, and [`Supervisor::failures_if_overdue`]
//! reports that. When corosync resumes, the thread continues and resends everything.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use facts::report::read_error::ReadError;
use facts::report::{Fact, Family};
use mio::{Poll, Waker};

use super::watch::{CorosyncWatch, WAKE};
use crate::host::Timeouts;
use crate::process::lock::locked;

/// Maximum time that the watcher thread may spend in one operation before it counts as hung.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Stack size of the watcher thread. It can be small, because notifications are dispatched on
/// another thread.
const STACK_BYTES: usize = 512 << 10;

/// Starts the thread that watches corosync.
///
/// `sink` receives each fact and the instant at which the need to read it was noticed. It may
/// block; that does not count as a corosync timeout.
pub(crate) fn run(
    timeouts: Timeouts,
    sink: impl FnMut(Fact, Instant) + Send + 'static,
) -> io::Result<Supervisor> {
    let poll = Poll::new()?;
    let waker = Waker::new(poll.registry(), WAKE)?;
    let heartbeat = Arc::new(Heartbeat::new());
    let watch = CorosyncWatch::new(poll, Arc::clone(&heartbeat), timeouts, sink);
    let thread = thread::Builder::new()
        .name("corosync".to_owned())
        .stack_size(STACK_BYTES)
        .spawn(move || watch.run())?;
    Ok(Supervisor {
        heartbeat,
        waker,
        thread,
    })
}

/// A handle to the thread that watches corosync. Dropping it stops the thread.
#[derive(Debug)]
pub(crate) struct Supervisor {
    heartbeat: Arc<Heartbeat>,
    waker: Waker,
    thread: JoinHandle<()>,
}

impl Supervisor {
    /// Makes the thread read corosync now, after another source noticed a change.
    pub(crate) fn wake(&self) -> io::Result<()> {
        self.waker.wake()
    }

    /// Returns the time by which the watcher thread must next show that it is alive. Until then,
    /// [`Self::failures_if_overdue`] reports no timeout.
    pub(crate) fn deadline(&self) -> Instant {
        *locked(&self.heartbeat.deadline)
    }

    /// Returns failure readings for corosync if the watcher thread missed its deadline or ended.
    /// Reports each stall only once.
    pub(crate) fn failures_if_overdue(&self, now: Instant) -> Option<[Fact; 2]> {
        let has_ended = self.thread.is_finished();
        if now < self.deadline() && !has_ended {
            return None;
        }
        if self
            .heartbeat
            .is_stall_reported
            .swap(true, Ordering::AcqRel)
        {
            return None;
        }

        let error = if has_ended {
            ReadError::other("the agent's corosync thread stopped; this is a bug in quorate-agent")
        } else {
            ReadError::timeout(format!(
                "corosync has not answered for {} s",
                TIMEOUT.as_secs()
            ))
        };
        Some([
            Family::Corosync.failed(error.clone()),
            Family::Cmap.failed(error),
        ])
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.heartbeat.is_stopped.store(true, Ordering::Release);
        // Do not join the thread: it may hang.
        let _ = self.waker.wake();
    }
}

/// State shared between the thread and its supervisor.
#[derive(Debug)]
pub(super) struct Heartbeat {
    /// The deadline for the next sign of life.
    deadline: Mutex<Instant>,
    /// Whether a stall was reported and the thread has sent no data since.
    is_stall_reported: AtomicBool,
    is_stopped: AtomicBool,
}

impl Heartbeat {
    fn new() -> Self {
        Self {
            deadline: Mutex::new(Instant::now() + TIMEOUT),
            is_stall_reported: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
        }
    }

    /// Records that the thread is alive and extends its deadline. `wait` is how long the thread
    /// intends to sleep next.
    pub(super) fn beat(&self, wait: Duration) {
        *locked(&self.deadline) = Instant::now() + wait + TIMEOUT;
    }

    /// Returns and clears the "stall reported" flag. If it was set, the caller resends everything.
    pub(super) fn take_reported_stall(&self) -> bool {
        self.is_stall_reported.swap(false, Ordering::AcqRel)
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }
}

//! Supervises the thread that watches corosync. That thread can hang: while corosync is stopped,
//! its libraries wait forever and cannot be interrupted.
//!
//! There is only ever one such thread. Before each step it sets a deadline for its next sign of
//! life. After the deadline its last facts are stale, and [`Supervisor::overdue`] reports that.
//! When corosync resumes, the thread continues and resends everything.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use facts::read_error::ReadError;
use facts::report::{Fact, Family};
use mio::{Poll, Waker};

use super::watch::{CorosyncWatch, WAKE};
use crate::host::Timeouts;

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
    let life = Arc::new(Life::new());
    let watch = CorosyncWatch::new(poll, Arc::clone(&life), timeouts, sink);
    let thread = thread::Builder::new()
        .name("corosync".to_owned())
        .stack_size(STACK_BYTES)
        .spawn(move || watch.run())?;
    Ok(Supervisor {
        life,
        waker,
        thread,
    })
}

/// A handle to the thread that watches corosync. Dropping it stops the thread.
#[derive(Debug)]
pub(crate) struct Supervisor {
    life: Arc<Life>,
    waker: Waker,
    thread: JoinHandle<()>,
}

impl Supervisor {
    /// Makes the thread read corosync now, after another source noticed a change.
    pub(crate) fn wake(&self) -> io::Result<()> {
        self.waker.wake()
    }

    /// Returns the time by which the watcher thread must next show that it is alive. Until then,
    /// [`Self::overdue`] reports no timeout.
    pub(crate) fn deadline(&self) -> Instant {
        self.life.deadline()
    }

    /// Returns failure readings for corosync if the watcher thread missed its deadline or ended.
    /// Reports each stall only once.
    pub(crate) fn overdue(&self, now: Instant) -> Option<[Fact; 2]> {
        let has_ended = self.thread.is_finished();
        if now < self.life.deadline() && !has_ended {
            return None;
        }
        if self.life.silent.swap(true, Ordering::AcqRel) {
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
        self.life.over.store(true, Ordering::Release);
        // Do not join the thread: it may hang.
        let _ = self.waker.wake();
    }
}

/// State shared between the thread and its supervisor.
#[derive(Debug)]
pub(super) struct Life {
    began: Instant,
    /// The deadline for the next sign of life, in milliseconds since `began`.
    sign_due_ms: AtomicU64,
    /// Whether a stall was reported and the thread has sent no data since.
    silent: AtomicBool,
    over: AtomicBool,
}

impl Life {
    fn new() -> Self {
        let life = Self {
            began: Instant::now(),
            sign_due_ms: AtomicU64::new(0),
            silent: AtomicBool::new(false),
            over: AtomicBool::new(false),
        };
        life.sign(Duration::ZERO);
        life
    }

    /// Records that the thread is alive and extends its deadline. `wait` is how long the thread
    /// intends to sleep next.
    pub(super) fn sign(&self, wait: Duration) {
        let due = self.began.elapsed() + wait + TIMEOUT;
        let due_ms = u64::try_from(due.as_millis()).unwrap_or(u64::MAX);
        self.sign_due_ms.store(due_ms, Ordering::Release);
    }

    fn deadline(&self) -> Instant {
        self.began + Duration::from_millis(self.sign_due_ms.load(Ordering::Acquire))
    }

    /// Returns and clears the "stall reported" flag. If it was set, the caller resends everything.
    pub(super) fn was_silent(&self) -> bool {
        self.silent.swap(false, Ordering::AcqRel)
    }

    pub(super) fn is_over(&self) -> bool {
        self.over.load(Ordering::Acquire)
    }
}

//! Tracks the progress of the ledger's writer, to decide whether a restart would help.
//!
//! Jobs are counted, not timed. The caller compares two samples using its own clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The state of the ledger's writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writer {
    /// The writer is idle.
    Idle,
    /// The writer is busy with the job of this number. Each job has a new number.
    Busy(u64),
    /// The writer thread has ended, which never happens in normal operation.
    Gone,
}

/// Counts the jobs that the writer started and finished. Clones share the counters.
#[derive(Debug, Clone, Default)]
pub(super) struct WriterProgress {
    begun: Arc<AtomicU64>,
    ended: Arc<AtomicU64>,
}

/// A guard that marks a job as finished when dropped.
#[derive(Debug)]
pub(super) struct JobGuard<'a>(&'a WriterProgress);

impl WriterProgress {
    pub(super) fn begin_job(&self) -> JobGuard<'_> {
        self.begun.fetch_add(1, Ordering::SeqCst);
        JobGuard(self)
    }

    pub(super) fn state(&self) -> Writer {
        // Load `ended` before `begun`. A job that ends between the loads then counts as running,
        // and a running job never counts as ended.
        let ended = self.ended.load(Ordering::SeqCst);
        let begun = self.begun.load(Ordering::SeqCst);
        if begun == ended {
            Writer::Idle
        } else {
            Writer::Busy(begun)
        }
    }
}

impl Drop for JobGuard<'_> {
    fn drop(&mut self) {
        self.0.ended.fetch_add(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_job_has_a_new_number() {
        let work = WriterProgress::default();
        assert_eq!(work.state(), Writer::Idle);
        let piece = work.begin_job();
        assert_eq!(work.state(), Writer::Busy(1));
        drop(piece);
        assert_eq!(work.state(), Writer::Idle);
        let _again = work.begin_job();
        assert_eq!(work.state(), Writer::Busy(2));
    }
}

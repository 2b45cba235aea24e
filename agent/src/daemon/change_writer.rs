//! Writes the node's state changes to the spool, the on-disk event queue.
//!
//! The main loop hands a change over without waiting, and a blocking thread writes it. Changes that
//! arrive too fast are counted and dropped; the collector still receives the latest state.

use std::time::Instant;

use facts::change::Change;
use jiff::Timestamp;
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, spawn_blocking};

use super::limits::Limits;
use crate::process::lock::locked;
use crate::source::journal::follow::SharedSpool;
use crate::spool::{NewRecord, RecordKind};

/// Number of changes that can be stored per second on average. `MAX_BURST` is the burst size.
const MAX_PER_SECOND: u32 = 50;
const MAX_BURST: u32 = 200;
/// Maximum number of jobs waiting for the disk.
const MAX_WAITING: usize = 256;
pub(super) const TOO_FAST: &str = "changes that came too fast to be kept";
const NOT_WRITTEN: &str = "changes that could not be written to the spool";

/// A change event in the form that a collector receives.
#[derive(Serialize)]
struct ChangeEvent<'a> {
    at: Timestamp,
    #[serde(flatten)]
    change: &'a Change,
}

/// A handle to the task that writes changes to the on-disk queue.
#[derive(Debug)]
pub(super) struct ChangeWriter {
    sender: mpsc::Sender<NewRecord>,
    writer: JoinHandle<()>,
    bucket: TokenBucket,
    limits: Limits,
}

impl ChangeWriter {
    /// Starts the writer task. Must be called within a tokio runtime.
    pub(super) fn begin(spool: SharedSpool, limits: Limits) -> Self {
        let (sender, waiting) = mpsc::channel(MAX_WAITING);
        Self {
            sender,
            writer: tokio::spawn(write_batches(waiting, spool, limits.clone())),
            bucket: TokenBucket::new(Instant::now()),
            limits,
        }
    }

    /// Queues a change for the spool. One that exceeds the rate limit is counted and dropped.
    pub(super) fn store(&mut self, change: &Change, at: Timestamp) {
        if !self.bucket.try_take(Instant::now()) {
            self.limits.hit(TOO_FAST, 1);
            return;
        }

        let event = ChangeEvent { at, change };
        // A change is plain text and JSON, so serialising cannot fail.
        let json = serde_json::to_string(&event).unwrap_or_default();
        let record = NewRecord {
            kind: RecordKind::Change,
            cursor: None,
            json,
        };

        if self.sender.try_send(record).is_err() {
            self.limits.hit(TOO_FAST, 1);
        }
    }

    /// Flushes the pending changes and stops the writer.
    pub(super) async fn end(self) {
        drop(self.sender);
        let _ = self.writer.await;
    }
}

/// Appends the queued records to the spool until the channel closes, and counts those that fail.
async fn write_batches(mut waiting: mpsc::Receiver<NewRecord>, spool: SharedSpool, limits: Limits) {
    loop {
        let mut batch = Vec::new();
        if waiting.recv_many(&mut batch, MAX_WAITING).await == 0 {
            return;
        }

        let (spool, count) = (spool.clone(), batch.len());
        let written = spawn_blocking(move || {
            let mut spool = locked(&spool);
            let before = spool.next_number();
            // Ignore the error here: the queue records write errors in its own status.
            let _ = spool.append(&batch);
            spool.next_number().saturating_sub(before)
        });

        let lost = (count as u64).saturating_sub(written.await.unwrap_or(0));
        limits.hit(NOT_WRITTEN, lost);
    }
}

/// A token bucket that limits the rate of changes.
#[derive(Debug)]
struct TokenBucket {
    tokens: f64,
    at: Instant,
}

impl TokenBucket {
    fn new(now: Instant) -> Self {
        Self {
            tokens: f64::from(MAX_BURST),
            at: now,
        }
    }

    fn try_take(&mut self, now: Instant) -> bool {
        let elapsed_s = now.saturating_duration_since(self.at).as_secs_f64();
        self.at = now;
        self.tokens =
            (self.tokens + elapsed_s * f64::from(MAX_PER_SECOND)).min(f64::from(MAX_BURST));

        let is_allowed = self.tokens >= 1.0;
        if is_allowed {
            self.tokens -= 1.0;
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use std::sync::{Arc, Mutex};

    use super::*;
    use crate::spool::{MIN_MAX_BYTES, Spool, SpoolItem};

    #[test]
    fn accepted_changes_are_limited_to_burst_size_plus_rate() {
        let now = Instant::now();
        let mut allowance = TokenBucket::new(now);
        let ms = |ms| now + Duration::from_millis(ms);
        let kept = (0..10_000).filter(|at| allowance.try_take(ms(*at))).count();
        assert_eq!(kept, 200 + 500 - 1);
    }

    #[tokio::test]
    async fn pending_changes_are_flushed_on_stop() {
        let dir = tempfile::tempdir().unwrap();
        let spool = Spool::open(dir.path(), MIN_MAX_BYTES).unwrap();
        let spool = Arc::new(Mutex::new(spool));
        let limits = Limits::default();
        let mut transitions = ChangeWriter::begin(Arc::clone(&spool), limits.clone());
        for _ in 0..1000 {
            let change = Change {
                family: facts::report::Family::Links,
                subject: "eno1".to_owned(),
                sentence: "eno1 lost its carrier".to_owned(),
                changes: Vec::new(),
            };
            transitions.store(&change, Timestamp::UNIX_EPOCH);
        }
        transitions.end().await;
        let items = spool.lock().unwrap().read_from(1, 1000).unwrap();
        let Some(SpoolItem::Record(first)) = items.first() else {
            panic!("{items:?}");
        };
        assert_eq!(first.kind, RecordKind::Change);
        let json: serde_json::Value = serde_json::from_str(&first.json).unwrap();
        assert_eq!(json["at"], "1970-01-01T00:00:00Z");
        assert_eq!(json["sentence"], "eno1 lost its carrier");
        let lost = limits.all().get(TOO_FAST).copied().unwrap();
        assert_eq!(items.len() as u64 + lost, 1000);
    }
}

//! Remembers when a receiver last accepted a message, across restarts.
//!
//! Each receiver has a small file in the state directory. No alert waits for it.
//!
//! Without it, every restart would show "Alerts go nowhere" until the next alert. The database is the
//! wrong place: members share it, but each reaches the receivers by itself.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI64};

use proto::hex::to_hex;
use proto::token::fingerprint;
use tokio::task::spawn_blocking;

use super::receivers::OpenReceiver;
use crate::store::files::{create_private_dir, replace_private_file};

/// Relative to the state directory.
const DIR: &str = "delivered";
const SAVE_EVERY_MS: u64 = 60_000;
const NEVER: i64 = 0;

#[derive(Debug)]
pub(crate) struct DeliveryRecord {
    /// `None` if nothing is saved.
    path: Option<PathBuf>,
    /// A hash of the receiver's settings and secrets. A delivery proves nothing about other ones.
    pub(super) destination: String,
    last_unix_ms: AtomicI64,
    saved_unix_ms: AtomicI64,
    /// The last attempt to deliver failed.
    is_failing: AtomicBool,
    /// Keeps a hung disk from taking one thread for each alert.
    is_saving: AtomicBool,
}

impl DeliveryRecord {
    pub(crate) fn new(state_dir: Option<&Path>, receiver: &OpenReceiver) -> Self {
        let settings = format!("{} {:?}", receiver.config_hash, receiver.chat.secrets());
        Self {
            path: state_dir.map(|dir| dir.join(DIR).join(&receiver.name)),
            destination: to_hex(&fingerprint(settings.as_bytes())),
            last_unix_ms: AtomicI64::new(NEVER),
            saved_unix_ms: AtomicI64::new(NEVER),
            is_failing: AtomicBool::new(false),
            is_saving: AtomicBool::new(false),
        }
    }

    pub(super) fn last_unix_ms(&self) -> Option<i64> {
        Some(self.last_unix_ms.load(SeqCst)).filter(|unix_ms| *unix_ms != NEVER)
    }

    /// Reads the file in the background. A missing or damaged one means never.
    pub(super) fn load(self: Arc<Self>) {
        let Some(path) = self.path.clone() else {
            return;
        };

        spawn_blocking(move || {
            let text = fs::read_to_string(path).unwrap_or_default();
            if let Some(time) = text.strip_prefix(&self.destination) {
                self.last_unix_ms
                    .fetch_max(time.trim().parse().unwrap_or(NEVER), SeqCst);
            }
        });
    }

    /// Records a delivery, and saves it in the background.
    pub(super) fn record_delivery(self: Arc<Self>, unix_ms: i64) {
        self.last_unix_ms.store(unix_ms, SeqCst);
        self.is_failing.store(false, SeqCst);
        let is_due = unix_ms.abs_diff(self.saved_unix_ms.load(SeqCst)) >= SAVE_EVERY_MS;
        if self.path.is_none() || !is_due || self.is_saving.swap(true, SeqCst) {
            return;
        }

        spawn_blocking(move || {
            // After a failure, the next delivery tries again.
            if self.save(unix_ms).is_ok() {
                self.saved_unix_ms.store(unix_ms, SeqCst);
            }
            self.is_saving.store(false, SeqCst);
            if self.is_failing.load(SeqCst) {
                self.delete();
            }
        });
    }

    /// Deletes the file at the first failure, so that a restart does not show the receiver as ok.
    pub(super) fn record_failure(self: Arc<Self>) {
        if !self.is_failing.swap(true, SeqCst) {
            self.delete();
        }
    }

    fn delete(self: Arc<Self>) {
        let Some(path) = self.path.clone() else {
            return;
        };
        // A save that is under way deletes the file when it ends.
        if self.is_saving.swap(true, SeqCst) {
            return;
        }

        spawn_blocking(move || {
            // There is no file if nothing was ever delivered.
            let _ = fs::remove_file(path);
            self.saved_unix_ms.store(NEVER, SeqCst);
            self.is_saving.store(false, SeqCst);
        });
    }

    pub(crate) fn save(&self, unix_ms: i64) -> io::Result<()> {
        let path = self.path.as_deref().ok_or(io::ErrorKind::NotFound)?;
        let dir = path.parent().ok_or(io::ErrorKind::NotFound)?;
        create_private_dir(dir)?;
        let line = format!("{} {unix_ms}\n", self.destination);
        replace_private_file(path, line.as_bytes())
    }
}

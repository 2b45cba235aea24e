//! Keeps the recordings of all clusters on disk, and exports them.
//!
//! One thread does all the work. No verdict or alert waits for it or depends on it, and a power cut
//! can lose the latest chunks.

pub(crate) mod anonymize;
mod directory;
#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{io, thread};

use facts::name::identity::ClusterId;
use serde::Serialize;
use tokio::sync::{mpsc, oneshot};

pub(crate) use directory::ChunkName;
use directory::Directory;

/// The directory of the recordings, in the state directory.
pub const RECORDINGS: &str = "recordings";
/// The version of the entries' JSON form.
pub(crate) const FORMAT: u64 = 1;
/// The longest segment. A recording begins one or two segments before its occasion.
pub(crate) const SEGMENT_MS: u64 = 600_000;
/// For how long inputs are saved after a problem has changed.
pub(crate) const AFTERMATH_MS: u64 = 300_000;
/// The size limit of an export, before compression.
pub(crate) const MAX_EXPORT_BYTES: u64 = 256 << 20;
/// The memory that the current segments of all clusters share. The previous ones need the same.
const SEGMENTS_BYTES: usize = 32 << 20;
/// The capacity of the thread's queue, which bounds the memory use while the disk hangs.
const MAX_WAITING: usize = 16;
const DAY_MS: i64 = 86_400_000;

/// Why inputs are saved, the least important first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Occasion {
    Check,
    /// A problem or a maintenance has changed.
    Change,
    Export,
}

impl Occasion {
    /// The day's writes after which this is no longer saved. So a script that polls neither wears
    /// out an SD card nor displaces a problem.
    fn daily_bytes(self) -> u64 {
        match self {
            Self::Check => 8 << 20,
            Self::Change => 32 << 20,
            Self::Export => 64 << 20,
        }
    }
}

/// Whether an export has the real names, addresses and free text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Names {
    Real,
    Replaced,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ExportError {
    #[error(
        "nothing is recorded of that time; recordings are kept for 30 days, as far as the disk and a daily limit allow"
    )]
    NotRecorded,
    #[error("the recording is too large; export a shorter time")]
    TooLarge,
    #[error("the collector's disk is busy; try again in a minute")]
    Busy,
    #[error("cannot read the recording")]
    Read(#[from] io::Error),
}

#[derive(Debug, Default)]
struct WrittenToday {
    day: i64,
    bytes: u64,
}

type Job = Box<dyn FnOnce(&mut Directory) + Send>;

/// The handle to the store. Each cluster's recorder has a clone.
#[derive(Debug, Clone)]
pub struct Recordings {
    jobs: mpsc::Sender<Job>,
    written: Arc<Mutex<WrittenToday>>,
}

impl Recordings {
    /// Starts the thread. An unusable directory only means that nothing is saved.
    pub fn open(path: PathBuf) -> Self {
        let (jobs, mut waiting) = mpsc::channel::<Job>(MAX_WAITING);
        let started = thread::Builder::new()
            .name(RECORDINGS.to_owned())
            .spawn(move || {
                let mut directory = Directory::new(path);
                while let Some(job) = waiting.blocking_recv() {
                    job(&mut directory);
                }
            });
        if let Err(error) = started {
            tracing::error!("cannot start the thread that saves recordings: {error}");
        }

        Self {
            jobs,
            written: Arc::default(),
        }
    }

    /// Returns one cluster's share of the memory for segments.
    pub(crate) fn segment_bytes(&self) -> usize {
        SEGMENTS_BYTES / self.jobs.strong_count()
    }

    /// Whether the queue and the day's limit have room for a chunk.
    pub(crate) fn accepts(&self, occasion: Occasion, now_unix_ms: i64) -> bool {
        let mut written = lock(&self.written);
        let day = now_unix_ms / DAY_MS;
        if written.day != day {
            *written = WrittenToday { day, bytes: 0 };
        }
        written.bytes < occasion.daily_bytes() && self.jobs.capacity() > 0
    }

    pub(crate) fn save(
        &self,
        cluster: ClusterId,
        name: ChunkName,
        entries: Vec<impl Serialize + Send + 'static>,
    ) {
        let written = Arc::clone(&self.written);
        // If another cluster has just filled the queue, this segment ends early.
        drop(self.jobs.try_send(Box::new(move |directory| {
            let bytes = directory.save(&cluster, name, &entries);
            lock(&written).bytes += bytes;
        })));
    }

    /// Returns a file with what is recorded of these times, and of the minutes before them.
    pub(crate) async fn export(
        &self,
        cluster: ClusterId,
        unix_ms: RangeInclusive<i64>,
        names: Names,
    ) -> Result<Vec<u8>, ExportError> {
        let (answer, wait) = oneshot::channel();
        // A job that finds no room is dropped, which ends the wait.
        drop(self.jobs.try_send(Box::new(move |directory| {
            if !answer.is_closed() {
                drop(answer.send(directory.export(&cluster, &unix_ms, names)));
            }
        })));
        wait.await.map_err(|_| ExportError::Busy)?
    }
}

fn lock(written: &Mutex<WrittenToday>) -> MutexGuard<'_, WrittenToday> {
    written.lock().unwrap_or_else(PoisonError::into_inner)
}

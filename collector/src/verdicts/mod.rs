//! Stores every verdict with its input data (its basis), so that `quorate check --replay` can judge it
//! again and a wrong GO can be investigated.
//!
//! Writes happen in the background. No verdict waits for them or depends on them, and a power cut
//! can lose the latest ones. A verdict that cannot be queued is counted and logged, and has no id.
//!
//! Verdicts on lease requests have their own file and thread, so that plain checks cannot push them
//! out.

mod file;
#[cfg(test)]
mod tests;

use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;

use facts::identity::ClusterId;
use facts::text::error_chain;
use judge::gate::{Basis, Verdict};
use serde::Serialize;
use tokio::sync::oneshot;

use crate::ledger::decision::Revision;
use file::VerdictFile;

/// The file for verdicts on lease requests, in the state directory.
pub const VERDICTS: &str = "verdicts.db";
/// The file for verdicts on plain checks, next to `VERDICTS`.
const CHECKS: &str = "checks.db";
/// The capacity of the write queue. Enough to bridge a short disk stall.
const MAX_WAITING: usize = 256;
/// The most verdicts in a list.
pub(crate) const MAX_LISTED: u32 = 1_000;

#[derive(Debug, thiserror::Error)]
pub enum VerdictsError {
    #[error("cannot use {path}; it holds only past verdicts, and is safe to move away")]
    File {
        path: String,
        source: rusqlite::Error,
    },
    #[error(
        "{path} was written by a newer version (format {found}); move it away to start a new one"
    )]
    Newer { path: String, found: i64 },
    #[error("cannot start the thread that writes verdicts")]
    Writer(#[source] std::io::Error),
    #[error("verdicts are not kept here")]
    NotKept,
    #[error("verdict {id} is damaged: {what}")]
    Damaged { id: String, what: String },
}

/// The gRPC method that requested a verdict.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum VerdictRequest {
    Check,
    Begin,
}

/// A verdict with its input data and who requested it.
#[derive(Debug)]
pub struct GivenVerdict {
    pub cluster: ClusterId,
    pub asker: String,
    pub asked: VerdictRequest,
    /// The collector's version.
    pub version: &'static str,
    pub revision: Revision,
    pub epoch: u64,
    pub basis: Basis,
    pub verdict: Verdict,
}

/// The summary of a verdict in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerdictLine {
    pub id: String,
    pub at_unix_ms: i64,
    pub asker: String,
    pub sentence: String,
}

enum VerdictJob {
    Keep(String, Box<GivenVerdict>),
    Read {
        cluster: ClusterId,
        id: String,
        answer: oneshot::Sender<Result<Option<String>, VerdictsError>>,
    },
    List {
        cluster: ClusterId,
        limit: u32,
        answer: oneshot::Sender<Result<Vec<VerdictLine>, VerdictsError>>,
    },
}

/// The verdict storage: one SQLite file for lease requests and one for plain checks.
#[derive(Debug, Default)]
pub struct Verdicts {
    begun: VerdictStore,
    checked: VerdictStore,
}

impl Verdicts {
    /// Opens both files. `path` is the file for verdicts on lease requests. An unusable file does
    /// not stop the gate: the error is logged, and its verdicts are not stored.
    pub fn open(path: &Path) -> Self {
        Self {
            begun: VerdictStore::open(path),
            checked: VerdictStore::open(&path.with_file_name(CHECKS)),
        }
    }

    /// Queues a verdict for storage and returns its id, or an empty string if it will not be
    /// stored.
    pub fn keep(&self, given: GivenVerdict) -> String {
        match given.asked {
            VerdictRequest::Begin => self.begun.keep(given),
            VerdictRequest::Check => self.checked.keep(given),
        }
    }

    /// Returns a stored verdict as JSON, including all its input data.
    pub async fn read(
        &self,
        cluster: ClusterId,
        id: String,
    ) -> Result<Option<String>, VerdictsError> {
        match self.begun.read(cluster.clone(), id.clone()).await? {
            Some(begun) => Ok(Some(begun)),
            None => self.checked.read(cluster, id).await,
        }
    }

    /// Lists a cluster's verdicts, newest first.
    pub async fn list(
        &self,
        cluster: ClusterId,
        limit: u32,
    ) -> Result<Vec<VerdictLine>, VerdictsError> {
        let mut lines = self.begun.list(cluster.clone(), limit).await?;
        lines.extend(self.checked.list(cluster, limit).await?);
        lines.sort_unstable_by(|left, right| right.id.cmp(&left.id));
        lines.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
        Ok(lines)
    }
}

/// One file, and the thread that writes it.
#[derive(Debug, Default)]
struct VerdictStore {
    /// `None` if verdicts are not stored.
    jobs: Option<SyncSender<VerdictJob>>,
    not_kept: AtomicU64,
}

impl VerdictStore {
    fn open(path: &Path) -> Self {
        match Self::try_open(path) {
            Ok(verdicts) => verdicts,
            Err(error) => {
                tracing::error!("verdicts are not kept: {}", error_chain(&error));
                Self::default()
            }
        }
    }

    fn try_open(path: &Path) -> Result<Self, VerdictsError> {
        let file = VerdictFile::open(path)?;
        let (jobs, waiting) = sync_channel(MAX_WAITING);
        thread::Builder::new()
            .name("verdicts".to_owned())
            .spawn(move || run_jobs(file, &waiting))
            .map_err(VerdictsError::Writer)?;
        Ok(Self {
            jobs: Some(jobs),
            not_kept: AtomicU64::new(0),
        })
    }

    /// Queues a verdict for the writer thread and returns its id, or an empty string if it will not
    /// be stored.
    fn keep(&self, given: GivenVerdict) -> String {
        let Some(jobs) = &self.jobs else {
            return String::new();
        };
        let id = new_verdict_id(given.basis.now.unix_ms);
        if jobs
            .try_send(VerdictJob::Keep(id.clone(), Box::new(given)))
            .is_ok()
        {
            return id;
        }

        let count = self.not_kept.fetch_add(1, Ordering::Relaxed) + 1;
        if count.is_power_of_two() {
            tracing::warn!(
                "{count} verdicts came faster than they could be written, and are not kept"
            );
        }
        String::new()
    }

    async fn read(&self, cluster: ClusterId, id: String) -> Result<Option<String>, VerdictsError> {
        let (answer, wait) = oneshot::channel();
        self.queue_job(VerdictJob::Read {
            cluster,
            id,
            answer,
        })?;
        wait.await.map_err(|_| VerdictsError::NotKept)?
    }

    async fn list(
        &self,
        cluster: ClusterId,
        limit: u32,
    ) -> Result<Vec<VerdictLine>, VerdictsError> {
        let (answer, wait) = oneshot::channel();
        let limit = limit.min(MAX_LISTED);
        self.queue_job(VerdictJob::List {
            cluster,
            limit,
            answer,
        })?;
        wait.await.map_err(|_| VerdictsError::NotKept)?
    }

    fn queue_job(&self, job: VerdictJob) -> Result<(), VerdictsError> {
        let jobs = self.jobs.as_ref().ok_or(VerdictsError::NotKept)?;
        jobs.try_send(job).map_err(|_| VerdictsError::NotKept)
    }
}

/// Creates a unique id that sorts by time: the milliseconds and a random suffix.
fn new_verdict_id(now_unix_ms: i64) -> String {
    let random = RandomState::new().hash_one(now_unix_ms) & 0xf_ffff;
    format!("{now_unix_ms:011x}{random:05x}")
}

/// Runs the thread that owns the file: stores, reads and lists verdicts until the queue closes.
fn run_jobs(mut file: VerdictFile, waiting: &Receiver<VerdictJob>) {
    let mut is_failing = false;
    while let Ok(job) = waiting.recv() {
        match job {
            VerdictJob::Keep(id, given) => {
                let kept = file.keep(&id, &given);
                if let Err(error) = &kept
                    && !is_failing
                {
                    tracing::error!("cannot write verdicts: {}", error_chain(error));
                }
                is_failing = kept.is_err();
            }
            // Replies ignore send errors, because the caller may have stopped waiting.
            VerdictJob::Read {
                cluster,
                id,
                answer,
            } => drop(answer.send(file.read(&cluster, &id))),
            VerdictJob::List {
                cluster,
                limit,
                answer,
            } => drop(answer.send(file.list(&cluster, limit))),
        }
    }
}

//! Every verdict that was given, with all that it was judged by: `quorate replay` judges it again, and who must find out why a GO
//! was wrong has more than a sentence.
//!
//! It is written beside: no verdict waits for it or depends on it, and the last ones can be lost in a power cut. What cannot be
//! written is counted and said, and its verdict has no id.
//!
//! Those by which a lease was given have a file and a thread of their own: whoever only asks cannot push them out.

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
use model::gate::{Basis, Verdict};
use serde::Serialize;
use tokio::sync::oneshot;

use crate::ledger::decision::Revision;
use file::VerdictFile;

/// Below the state directory.
pub const VERDICTS: &str = "verdicts.db";
/// Beside it: those that only answered a question.
const CHECKS: &str = "checks.db";
/// How many may wait to be written: more than are given while a disk takes a breath.
const MAX_WAITING: usize = 256;
/// The most that are listed.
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

/// The method that a verdict was asked by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum VerdictRequest {
    Check,
    Begin,
}

/// One verdict, and where it comes from.
#[derive(Debug)]
pub struct GivenVerdict {
    pub cluster: ClusterId,
    pub asker: String,
    pub asked: VerdictRequest,
    /// Of the collector.
    pub version: &'static str,
    pub revision: Revision,
    pub epoch: u64,
    pub basis: Basis,
    pub verdict: Verdict,
}

/// One of a list.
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
        most: u32,
        answer: oneshot::Sender<Result<Vec<VerdictLine>, VerdictsError>>,
    },
}

/// The files of verdicts.
#[derive(Debug, Default)]
pub struct Verdicts {
    begun: VerdictStore,
    checked: VerdictStore,
}

impl Verdicts {
    /// `path` is the file of those by which a lease was given. One that cannot be used is no reason not to judge: it is said, and
    /// none are kept.
    pub fn open(path: &Path) -> Self {
        Self {
            begun: VerdictStore::open(path),
            checked: VerdictStore::open(&path.with_file_name(CHECKS)),
        }
    }

    /// By which it can be asked for again; empty where it is not kept.
    pub fn keep(&self, given: GivenVerdict) -> String {
        match given.asked {
            VerdictRequest::Begin => self.begun.keep(given),
            VerdictRequest::Check => self.checked.keep(given),
        }
    }

    /// As JSON, each piece in its place.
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

    /// The newest first.
    pub async fn list(
        &self,
        cluster: ClusterId,
        most: u32,
    ) -> Result<Vec<VerdictLine>, VerdictsError> {
        let mut lines = self.begun.list(cluster.clone(), most).await?;
        lines.extend(self.checked.list(cluster, most).await?);
        lines.sort_unstable_by(|one, other| other.id.cmp(&one.id));
        lines.truncate(usize::try_from(most).unwrap_or(usize::MAX));
        Ok(lines)
    }
}

/// One file, and the thread that writes it.
#[derive(Debug, Default)]
struct VerdictStore {
    /// `None`: nowhere.
    jobs: Option<SyncSender<VerdictJob>>,
    not_kept: AtomicU64,
}

impl VerdictStore {
    fn open(path: &Path) -> Self {
        match Self::begin(path) {
            Ok(verdicts) => verdicts,
            Err(error) => {
                tracing::error!("verdicts are not kept: {}", error_chain(&error));
                Self::default()
            }
        }
    }

    fn begin(path: &Path) -> Result<Self, VerdictsError> {
        let file = VerdictFile::open(path)?;
        let (jobs, waiting) = sync_channel(MAX_WAITING);
        thread::Builder::new()
            .name("verdicts".to_owned())
            .spawn(move || work(file, &waiting))
            .map_err(VerdictsError::Writer)?;
        Ok(Self {
            jobs: Some(jobs),
            not_kept: AtomicU64::new(0),
        })
    }

    fn keep(&self, given: GivenVerdict) -> String {
        let Some(jobs) = &self.jobs else {
            return String::new();
        };
        let id = id(given.basis.now.unix_ms);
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
        self.ask(VerdictJob::Read {
            cluster,
            id,
            answer,
        })?;
        wait.await.map_err(|_| VerdictsError::NotKept)?
    }

    async fn list(&self, cluster: ClusterId, most: u32) -> Result<Vec<VerdictLine>, VerdictsError> {
        let (answer, wait) = oneshot::channel();
        let most = most.min(MAX_LISTED);
        self.ask(VerdictJob::List {
            cluster,
            most,
            answer,
        })?;
        wait.await.map_err(|_| VerdictsError::NotKept)?
    }

    fn ask(&self, job: VerdictJob) -> Result<(), VerdictsError> {
        let jobs = self.jobs.as_ref().ok_or(VerdictsError::NotKept)?;
        jobs.try_send(job).map_err(|_| VerdictsError::NotKept)
    }
}

/// Sorted as they were given, and no two alike: milliseconds and chance.
fn id(now_unix_ms: i64) -> String {
    let chance = RandomState::new().hash_one(now_unix_ms) & 0xf_ffff;
    format!("{now_unix_ms:011x}{chance:05x}")
}

fn work(mut file: VerdictFile, waiting: &Receiver<VerdictJob>) {
    let mut in_trouble = false;
    while let Ok(job) = waiting.recv() {
        match job {
            VerdictJob::Keep(id, given) => {
                let kept = file.keep(&id, &given);
                if let (Err(error), false) = (&kept, in_trouble) {
                    tracing::error!("cannot write verdicts: {}", error_chain(error));
                }
                in_trouble = kept.is_err();
            }
            // Whoever asked may not wait any more.
            VerdictJob::Read {
                cluster,
                id,
                answer,
            } => drop(answer.send(file.read(&cluster, &id))),
            VerdictJob::List {
                cluster,
                most,
                answer,
            } => drop(answer.send(file.list(&cluster, most))),
        }
    }
}

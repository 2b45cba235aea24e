//! The ledger in a SQL database. A dedicated thread writes, with many appends per commit. Reads run
//! concurrently.
//!
//! A commit returns only when it is on disk, so `Ok` survives a power cut. If the disk is full or
//! read-only, or the server is unreachable, every append returns `Unknown` with the engine's error
//! message, and nothing is acknowledged.

use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use facts::name::identity::ClusterId;
use facts::text::error_chain;
use health::trend::Minutes;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use super::append::append;
use super::decision::{Decision, LedgerEvent, LedgerRecord, LedgerStep, Revision};
use super::history::{newest, steps};
use super::read::{events, head, records, snapshot};
use super::retention::{
    Retention, clamp_clock_advance, delete_expired_batch, is_too_large, shrink_if_too_large,
};
use super::sqlite_schema as schema;
use super::trends::{self, StoredTrends, TrendRow};
use super::writer::Writer;
use super::{AppendOutcome, EventsWanted, Ledger, LedgerError, Newest, NewestWanted, Snapshot};
use crate::store::sql::engine::DatabaseEngine;
use crate::store::sql::postgres::Postgres;
use crate::store::sql::sqlite::SqliteFile;
use crate::store::sql::transaction::{Sql, SqlAccess, SqlResult, number};

/// The capacity of the writer's queue. Each cluster has at most one append in it.
const MAX_WAITING: usize = 256;
/// The most appends in one commit.
const MAX_TOGETHER: usize = 64;
/// The most concurrent readers.
const MAX_READERS: usize = 4;

const RETAIN_EVERY: Duration = Duration::from_hours(1);
/// The interval of the size check. It is short because the file can grow a lot in an hour.
const SIZE_EVERY: Duration = Duration::from_secs(10);

/// Skips `numbers` problem numbers in a restored file, so that they are not assigned twice. A
/// problem can have many faults, so it skips more of their ids.
pub fn skip_problem_numbers(path: &Path, numbers: u64) -> Result<(), LedgerError> {
    let connection = schema::open(path)?;
    connection
        .execute(
            "UPDATE head SET last_incident = last_incident + ?1, last_fault = last_fault + ?1 * 100",
            [number(numbers)],
        )
        .map(drop)
        .map_err(|source| LedgerError::Open {
            path: path.to_owned(),
            source,
        })
}

struct AppendJob {
    cluster: ClusterId,
    expected: Revision,
    epoch: u64,
    decision: Arc<Decision>,
    answer: oneshot::Sender<AppendOutcome>,
}

enum LedgerJob {
    Append(AppendJob),
    Other(Box<dyn FnOnce(&DatabaseEngine) + Send>),
}

/// The ledgers of all clusters.
#[derive(Debug)]
pub struct SqlLedger {
    engine: Arc<DatabaseEngine>,
    jobs: mpsc::Sender<LedgerJob>,
    work: watch::Receiver<Writer>,
    readers: Arc<Semaphore>,
}

impl SqlLedger {
    /// Opens or creates the file, checks it, and migrates it to the newest schema version.
    pub fn open(path: &Path) -> Result<Self, LedgerError> {
        let writer = Mutex::new(schema::open(path)?);
        let (path, inode) = (path.to_owned(), schema::existing(path)?.ino());
        Self::start(DatabaseEngine::Sqlite(SqliteFile {
            path,
            inode,
            writer,
            is_replaced: AtomicBool::new(false),
        }))
    }

    /// Creates a ledger on PostgreSQL. The server does not have to be reachable yet.
    pub fn on_postgres(server: Arc<Postgres>) -> Result<Self, LedgerError> {
        Self::start(DatabaseEngine::Postgres(server))
    }

    fn start(engine: DatabaseEngine) -> Result<Self, LedgerError> {
        let engine = Arc::new(engine);
        let (jobs, waiting) = mpsc::channel(MAX_WAITING);
        let (progress, work) = watch::channel(Writer::Idle);
        std::thread::Builder::new()
            .name("ledger".to_owned())
            .spawn({
                let engine = Arc::clone(&engine);
                move || run_writer(&engine, waiting, &progress)
            })
            .map_err(|source| LedgerError::Writer { source })?;
        Ok(Self {
            engine,
            jobs,
            work,
            readers: Arc::new(Semaphore::new(MAX_READERS)),
        })
    }

    /// Returns the state of the writer thread.
    pub fn writer(&self) -> Writer {
        if self.jobs.is_closed() {
            Writer::Gone
        } else {
            *self.work.borrow()
        }
    }

    /// Deletes one batch of old or excess events and returns their number. Call it again until it
    /// returns 0.
    pub async fn retain(&self, retention: Retention, now_unix_ms: i64) -> Result<u64, LedgerError> {
        let mut removed = self
            .write(move |sql| shrink_if_too_large(sql, retention.max_bytes))
            .await?;
        if removed > 0 {
            return Ok(removed);
        }

        let clusters = self
            .read_with(|sql| sql.query("SELECT cluster FROM head", &[]))
            .await?;
        for row in clusters {
            removed += self
                .write(move |sql| {
                    delete_expired_batch(sql, &row.get::<String>(0)?, retention, now_unix_ms)
                })
                .await?;
        }
        Ok(removed)
    }

    /// Whether a read or a write has found that the open file is no longer the ledger.
    pub(super) fn is_replaced(&self) -> bool {
        matches!(&*self.engine, DatabaseEngine::Sqlite(file) if file.is_replaced.load(Ordering::Relaxed))
    }

    /// Enforces the retention limits, for as long as this file is the ledger.
    pub async fn retain_until_replaced(&self, retention: Retention) {
        while !self.is_replaced() {
            let now_unix_ms = jiff::Timestamp::now().as_millisecond();
            match self.clamp_clock_advance(now_unix_ms).await {
                Ok(now_unix_ms) => {
                    let kept_small = self.enforce_retention(retention, now_unix_ms);
                    // The timeout is the usual end.
                    let _ = tokio::time::timeout(RETAIN_EVERY, kept_small).await;
                }
                Err(error) => {
                    tracing::error!("cannot delete old events from the ledger: {error}");
                    // This notices a replaced file.
                    let too_large = self.wait_until_too_large(u64::MAX);
                    let _ = tokio::time::timeout(RETAIN_EVERY, too_large).await;
                }
            }
        }
    }

    /// Returns `now_unix_ms`, limited to one day after the result of the last call. A clock that
    /// jumps ahead must not delete the whole history.
    pub(super) async fn clamp_clock_advance(&self, now_unix_ms: i64) -> Result<i64, LedgerError> {
        self.write(move |sql| clamp_clock_advance(sql, now_unix_ms))
            .await
    }

    /// Deletes old and excess events, and does so again whenever the ledger grows too large.
    async fn enforce_retention(&self, retention: Retention, now_unix_ms: i64) {
        while !self.is_replaced() {
            match self.retain(retention, now_unix_ms).await {
                Ok(0) => self.wait_until_too_large(retention.max_bytes).await,
                Ok(count) => tracing::info!("deleted {count} old entries from the ledger"),
                Err(error) => {
                    tracing::error!("cannot delete old events from the ledger: {error}");
                    tokio::time::sleep(SIZE_EVERY).await;
                }
            }
        }
    }

    /// Waits until the ledger is larger than `max_bytes`, or was replaced.
    async fn wait_until_too_large(&self, max_bytes: u64) {
        let query = move |sql: &dyn Sql| is_too_large(sql, max_bytes);
        while !self.is_replaced() {
            tokio::time::sleep(SIZE_EVERY).await;
            if self.read_with(query).await.unwrap_or_default() {
                return;
            }
        }
    }

    /// Stores rows of trends in one transaction.
    pub(super) async fn save_trends(&self, rows: Vec<TrendRow>) -> Result<(), LedgerError> {
        self.write(move |sql| rows.iter().try_for_each(|row| trends::save(sql, row)))
            .await
    }

    pub(super) async fn trends(
        &self,
        cluster: &ClusterId,
        period: &Range<Minutes>,
    ) -> Result<Vec<StoredTrends>, LedgerError> {
        let (cluster, period) = (cluster.clone(), period.clone());
        self.read_with(move |sql| trends::read(sql, &cluster, &period))
            .await
    }

    /// Runs `work` in a write transaction on the writer thread.
    pub(super) async fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Sql) -> SqlResult<T> + Send + 'static,
    ) -> Result<T, LedgerError> {
        let (answer, answered) = oneshot::channel();
        let work = move |engine: &DatabaseEngine| {
            let done = engine
                .transaction(SqlAccess::Write, work)
                .map_err(|source| LedgerError::Read { source });
            // Sending fails only if the caller has stopped waiting.
            let _ = answer.send(done);
        };
        let gone = || LedgerError::NoAnswer {
            why: GONE.to_owned(),
        };
        let job = LedgerJob::Other(Box::new(work));
        self.jobs.send(job).await.map_err(|_| gone())?;
        answered.await.map_err(|_| gone())?
    }

    /// Runs `query` in a read transaction on a blocking thread. At most `MAX_READERS` run at once.
    async fn read_with<T: Send + 'static>(
        &self,
        query: impl FnOnce(&dyn Sql) -> SqlResult<T> + Send + 'static,
    ) -> Result<T, LedgerError> {
        let no_answer = |why: String| LedgerError::NoAnswer { why };
        let permit = Arc::clone(&self.readers)
            .acquire_owned()
            .await
            .map_err(|error| no_answer(error.to_string()))?;
        let engine = Arc::clone(&self.engine);
        tokio::task::spawn_blocking(move || {
            let _permit = permit;
            check_file_not_replaced(&engine)?;
            engine
                .transaction(SqlAccess::Read, query)
                .map_err(|source| LedgerError::Read { source })
        })
        .await
        .map_err(|error| no_answer(error.to_string()))?
    }
}

const GONE: &str = "its writer thread stopped";

#[tonic::async_trait]
impl Ledger for SqlLedger {
    async fn append(
        &self,
        cluster: &ClusterId,
        expected: Revision,
        epoch: u64,
        decision: Arc<Decision>,
    ) -> AppendOutcome {
        let (answer, answered) = oneshot::channel();
        let job = LedgerJob::Append(AppendJob {
            cluster: cluster.clone(),
            expected,
            epoch,
            decision,
            answer,
        });
        let gone = || AppendOutcome::Unknown {
            why: GONE.to_owned(),
        };
        if self.jobs.send(job).await.is_err() {
            return gone();
        }
        answered.await.unwrap_or_else(|_| gone())
    }

    async fn read(
        &self,
        cluster: &ClusterId,
        after: Revision,
    ) -> Result<Vec<LedgerRecord>, LedgerError> {
        let cluster = cluster.clone();
        let records = self
            .read_with(move |sql| records(sql, cluster.as_str(), after))
            .await?;
        match records.first() {
            Some(first) if first.revision != after.next() => Err(LedgerError::TooOld {
                oldest: first.revision,
            }),
            Some(_) | None => Ok(records),
        }
    }

    async fn epoch(&self, cluster: &ClusterId) -> Result<u64, LedgerError> {
        let cluster = cluster.clone();
        self.read_with(move |sql| Ok(head(sql, cluster.as_str())?.epoch))
            .await
    }

    async fn snapshot(&self, cluster: &ClusterId) -> Result<Snapshot, LedgerError> {
        let cluster = cluster.clone();
        self.read_with(move |sql| snapshot(sql, cluster.as_str()))
            .await
    }

    async fn events(&self, wanted: &EventsWanted) -> Result<Vec<LedgerEvent>, LedgerError> {
        let wanted = wanted.clone();
        self.read_with(move |sql| events(sql, &wanted)).await
    }

    async fn steps(&self, cluster: &ClusterId, after: u64) -> Result<Vec<LedgerStep>, LedgerError> {
        let cluster = cluster.clone();
        self.read_with(move |sql| steps(sql, cluster.as_str(), after))
            .await
    }

    async fn newest(&self, wanted: &NewestWanted) -> Result<Newest, LedgerError> {
        let wanted = wanted.clone();
        self.read_with(move |sql| newest(sql, &wanted)).await
    }
}

/// The writer thread: takes the queued appends, commits them together, then replies.
fn run_writer(
    engine: &DatabaseEngine,
    mut waiting: mpsc::Receiver<LedgerJob>,
    progress: &watch::Sender<Writer>,
) {
    let mut begun = 0;
    while let Some(mut job) = waiting.blocking_recv() {
        begun += 1;
        progress.send_replace(Writer::Busy(begun));

        let mut together = Vec::new();
        loop {
            match job {
                LedgerJob::Other(work) => work(engine),
                LedgerJob::Append(append) => together.push(append),
            }
            if together.len() >= MAX_TOGETHER {
                break;
            }
            let Ok(next) = waiting.try_recv() else {
                break;
            };
            job = next;
        }

        if !together.is_empty() {
            commit_appends(engine, together);
        }
        progress.send_replace(Writer::Idle);
    }
}

/// Fails if the open file is no longer the ledger. SQLite would go on writing to a deleted one.
fn check_file_not_replaced(engine: &DatabaseEngine) -> Result<(), LedgerError> {
    let DatabaseEngine::Sqlite(file) = engine else {
        return Ok(());
    };
    match schema::existing(&file.path) {
        Ok(found) if found.ino() == file.inode => Ok(()),
        Ok(_) | Err(LedgerError::Missing { .. }) => {
            file.is_replaced.store(true, Ordering::Relaxed);
            let path = file.path.clone();
            Err(LedgerError::Replaced { path })
        }
        Err(error) => Err(error),
    }
}

/// Writes the appends in one transaction, and answers each.
fn commit_appends(engine: &DatabaseEngine, jobs: Vec<AppendJob>) {
    let append_all = |sql: &dyn Sql| {
        let mut all = Vec::new();
        for job in &jobs {
            all.push(append(
                sql,
                &job.cluster,
                job.expected,
                job.epoch,
                &job.decision,
            )?);
        }
        Ok(all)
    };
    let written = match check_file_not_replaced(engine) {
        Ok(()) => engine
            .transaction(SqlAccess::Write, append_all)
            .map_err(|error| error_chain(&error)),
        Err(error) => Err(error_chain(&error)),
    };

    for (at, job) in jobs.into_iter().enumerate() {
        let appended = match &written {
            Ok(all) => all.get(at).cloned().unwrap_or(AppendOutcome::Conflict),
            Err(why) => AppendOutcome::Unknown { why: why.clone() },
        };
        // The caller may have stopped waiting. It then reads the ledger again.
        let _ = job.answer.send(appended);
    }
}

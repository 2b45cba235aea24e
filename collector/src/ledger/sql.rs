//! The ledger in a database: a thread of its own writes, and many appends share one commit; others read beside it.
//!
//! A commit is on the disk when it returns, so `Ok` outlives a power cut. A disk that is full or read-only, or a server that is
//! away, makes every append `Unknown`, with the engine's own words; nothing of it is acknowledged to anybody.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use facts::identity::ClusterId;
use facts::text::error_chain;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::append::append;
use super::decision::{Decision, KeptEvent, KeptStep, LedgerRecord, Revision};
use super::history::{newest, steps};
use super::read::{events, head, records, snapshot};
use super::retention::{Retention, believed, is_too_large, retain, shrink};
use super::sqlite_schema as schema;
use super::writer::{Writer, WriterProgress};
use super::{AppendOutcome, EventsWanted, Ledger, LedgerError, Newest, NewestWanted, Snapshot};
use crate::database::engine::DatabaseEngine;
use crate::database::postgres::Postgres;
use crate::database::sql::{Sql, SqlAccess, SqlResult, number};
use crate::database::sqlite::SqliteFile;

/// Appends that wait for the writer; each cluster has one at most.
const MAX_WAITING: usize = 256;
/// Appends that share one commit.
const MAX_TOGETHER: usize = 64;
/// Readers at the same time.
const MAX_READERS: usize = 4;

const RETAIN_EVERY: Duration = Duration::from_hours(1);
/// Whether the file is too large is looked at so often: much can come within an hour.
const SIZE_EVERY: Duration = Duration::from_secs(10);

/// In a file that was put back from a copy: no number of an incident up to so many behind the last is given again.
pub fn leave_a_gap(path: &Path, numbers: u64) -> Result<(), LedgerError> {
    let connection = schema::open(path)?;
    connection
        .execute(
            "UPDATE head SET last_incident = last_incident + ?1",
            [number(numbers)],
        )
        .map(drop)
        .map_err(|source| LedgerError::Open {
            path: path.to_owned(),
            source,
        })
}

enum LedgerJob {
    Append {
        cluster: ClusterId,
        expected: Revision,
        epoch: u64,
        decision: Arc<Decision>,
        answer: oneshot::Sender<AppendOutcome>,
    },
    Other(Box<dyn FnOnce(&DatabaseEngine) + Send>),
}

/// The ledgers of all clusters.
#[derive(Debug)]
pub struct SqlLedger {
    engine: Arc<DatabaseEngine>,
    jobs: mpsc::Sender<LedgerJob>,
    work: WriterProgress,
    readers: Arc<Semaphore>,
}

impl SqlLedger {
    /// Opens the file or makes it, checks it, and brings it to the newest form.
    pub fn open(path: &Path) -> Result<Self, LedgerError> {
        let writer = Mutex::new(schema::open(path)?);
        let path = path.to_owned();
        Self::start(DatabaseEngine::Sqlite(SqliteFile { path, writer }))
    }

    /// The server need not be there yet.
    pub fn on_postgres(server: Arc<Postgres>) -> Result<Self, LedgerError> {
        Self::start(DatabaseEngine::Postgres(server))
    }

    fn start(engine: DatabaseEngine) -> Result<Self, LedgerError> {
        let engine = Arc::new(engine);
        let (jobs, waiting) = mpsc::channel(MAX_WAITING);
        let work = WriterProgress::default();
        std::thread::Builder::new()
            .name("ledger".to_owned())
            .spawn({
                let (engine, work) = (Arc::clone(&engine), work.clone());
                move || write(&engine, waiting, &work)
            })
            .map_err(|source| LedgerError::Writer { source })?;
        Ok(Self {
            engine,
            jobs,
            work,
            readers: Arc::new(Semaphore::new(MAX_READERS)),
        })
    }

    /// How its writer stands.
    pub fn writer(&self) -> Writer {
        if self.jobs.is_closed() {
            Writer::Gone
        } else {
            self.work.standing()
        }
    }

    /// Takes away events that are too old or too many, and says how many went. Call it again until none do.
    pub async fn retain(&self, retention: Retention, now_unix_ms: i64) -> Result<u64, LedgerError> {
        let mut removed = self
            .write(move |sql| shrink(sql, retention.max_bytes))
            .await?;
        if removed > 0 {
            return Ok(removed);
        }
        for row in self
            .read_with(|sql| sql.query("SELECT cluster FROM head", &[]))
            .await?
        {
            removed += self
                .write(move |sql| retain(sql, &row.get::<String>(0)?, retention, now_unix_ms))
                .await?;
        }
        Ok(removed)
    }

    /// Takes away what is too old or too many, for ever.
    pub async fn retain_for_ever(&self, retention: Retention) {
        loop {
            let now_unix_ms = jiff::Timestamp::now().as_millisecond();
            match self.believed(now_unix_ms).await {
                Ok(now_unix_ms) => {
                    let kept_small = self.keep_small(retention, now_unix_ms);
                    // It does not end by itself.
                    let _ = tokio::time::timeout(RETAIN_EVERY, kept_small).await;
                }
                Err(error) => {
                    tracing::error!("cannot delete old events from the ledger: {error}");
                    tokio::time::sleep(RETAIN_EVERY).await;
                }
            }
        }
    }

    /// What the clock says, or less where it went on by more than a day since this was asked last: one that jumps ahead must
    /// not take the whole history away.
    pub(super) async fn believed(&self, now_unix_ms: i64) -> Result<i64, LedgerError> {
        self.write(move |sql| believed(sql, now_unix_ms)).await
    }

    async fn keep_small(&self, retention: Retention, now_unix_ms: i64) {
        loop {
            match self.retain(retention, now_unix_ms).await {
                Ok(0) => self.is_too_large(retention.max_bytes).await,
                Ok(count) => tracing::info!("deleted {count} old events from the ledger"),
                Err(error) => {
                    tracing::error!("cannot delete old events from the ledger: {error}");
                    tokio::time::sleep(SIZE_EVERY).await;
                }
            }
        }
    }

    /// Comes back once it is.
    async fn is_too_large(&self, max_bytes: u64) {
        let look = move |sql: &dyn Sql| is_too_large(sql, max_bytes);
        loop {
            tokio::time::sleep(SIZE_EVERY).await;
            if self.read_with(look).await.unwrap_or_default() {
                return;
            }
        }
    }

    /// Has the writer do something beside appends.
    async fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Sql) -> SqlResult<T> + Send + 'static,
    ) -> Result<T, LedgerError> {
        let (answer, answered) = oneshot::channel();
        let work = move |engine: &DatabaseEngine| {
            let done = engine
                .transaction(SqlAccess::Write, work)
                .map_err(|source| LedgerError::Read { source });
            // Whoever asked may not wait any more.
            let _ = answer.send(done);
        };
        let gone = || LedgerError::NoAnswer {
            why: GONE.to_owned(),
        };
        let job = LedgerJob::Other(Box::new(work));
        self.jobs.send(job).await.map_err(|_| gone())?;
        answered.await.map_err(|_| gone())?
    }

    async fn read_with<T: Send + 'static>(
        &self,
        look: impl FnOnce(&dyn Sql) -> SqlResult<T> + Send + 'static,
    ) -> Result<T, LedgerError> {
        let no_answer = |why: String| LedgerError::NoAnswer { why };
        let permit = Arc::clone(&self.readers)
            .acquire_owned()
            .await
            .map_err(|error| no_answer(error.to_string()))?;
        let engine = Arc::clone(&self.engine);
        tokio::task::spawn_blocking(move || {
            let _permit = permit;
            engine
                .transaction(SqlAccess::Read, look)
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
        let job = LedgerJob::Append {
            cluster: cluster.clone(),
            expected,
            epoch,
            decision,
            answer,
        };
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

    async fn events(&self, wanted: &EventsWanted) -> Result<Vec<KeptEvent>, LedgerError> {
        let wanted = wanted.clone();
        self.read_with(move |sql| events(sql, &wanted)).await
    }

    async fn steps(&self, cluster: &ClusterId, after: u64) -> Result<Vec<KeptStep>, LedgerError> {
        let cluster = cluster.clone();
        self.read_with(move |sql| steps(sql, cluster.as_str(), after))
            .await
    }

    async fn newest(&self, wanted: &NewestWanted) -> Result<Newest, LedgerError> {
        let wanted = wanted.clone();
        self.read_with(move |sql| newest(sql, &wanted)).await
    }
}

/// The writer: takes what waits, commits it together, then answers.
fn write(engine: &DatabaseEngine, mut waiting: mpsc::Receiver<LedgerJob>, work: &WriterProgress) {
    while let Some(first) = waiting.blocking_recv() {
        let _piece = work.begin();
        let mut together = Vec::new();
        let mut next = Some(first);
        while let Some(job) = next {
            match job {
                LedgerJob::Other(work) => work(engine),
                append @ LedgerJob::Append { .. } => together.push(append),
            }
            next = (together.len() < MAX_TOGETHER)
                .then(|| waiting.try_recv().ok())
                .flatten();
        }
        if !together.is_empty() {
            commit(engine, together);
        }
    }
}

fn commit(engine: &DatabaseEngine, jobs: Vec<LedgerJob>) {
    let written = engine.transaction(SqlAccess::Write, |sql| {
        let mut all = Vec::new();
        for job in &jobs {
            if let LedgerJob::Append {
                cluster,
                expected,
                epoch,
                decision,
                ..
            } = job
            {
                all.push(append(sql, cluster, *expected, *epoch, decision)?);
            }
        }
        Ok(all)
    });
    for (at, job) in jobs.into_iter().enumerate() {
        let LedgerJob::Append { answer, .. } = job else {
            continue;
        };
        let appended = match &written {
            Ok(all) => all.get(at).cloned().unwrap_or(AppendOutcome::Conflict),
            Err(error) => AppendOutcome::Unknown {
                why: error_chain(error),
            },
        };
        // Whoever asked may not wait any more: he will read again.
        let _ = answer.send(appended);
    }
}

//! The running collector's handle to the ledger. Monitoring continues if the file cannot be opened.
//!
//! Opening is retried, because a disk can gain space or become writable. A missing file is never
//! created here, and a damaged one is checked again only after it has changed: a person must decide
//! what to do. The same goes for a file from a newer version. A file that replaces the open one, as
//! after `reset-ledger`, is opened in its place.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use facts::name::identity::ClusterId;
use facts::text::error_chain;
use health::trend::Minutes;
use tokio::sync::{Mutex, watch};

use super::database::SqlLedger;
use super::decision::{Decision, DecisionId, LedgerEvent, LedgerRecord, LedgerStep, Revision};
use super::retention::Retention;
use super::sqlite_schema::existing;
use super::trends::{StoredTrends, TrendRow};
use super::writer::Writer;
use super::{AppendOutcome, EventsWanted, Ledger, LedgerError, Newest, NewestWanted, Snapshot};
use crate::store::sql::postgres::Postgres;

/// The interval between attempts to open the file.
const RETRY_EVERY: Duration = Duration::from_secs(5);

#[derive(Debug)]
enum StoreState {
    Open(Arc<SqlLedger>),
    Closed {
        why: String,
        /// The time of the next attempt.
        retry_at: Instant,
        /// The file's modification time, if its content is at fault.
        rejected: Option<SystemTime>,
    },
}

/// The ledgers of all clusters.
#[derive(Debug)]
pub struct LedgerStore {
    path: PathBuf,
    state: Mutex<StoreState>,
    can_write: watch::Sender<bool>,
    /// The last append, if its result is unknown. A read that finds it shows that it succeeded.
    in_doubt: Mutex<Option<(ClusterId, DecisionId)>>,
}

impl LedgerStore {
    /// Opens the file, or logs why it stays closed.
    pub async fn open(path: &Path) -> Self {
        let state = state_after_opening(path, open(path).await);
        if let StoreState::Closed { why, .. } = &state {
            tracing::error!(
                "{why}; monitoring continues in memory, and events are not acknowledged"
            );
        }
        let (can_write, _) = watch::channel(matches!(state, StoreState::Open(_)));
        Self {
            path: path.to_owned(),
            state: Mutex::new(state),
            can_write,
            in_doubt: Mutex::default(),
        }
    }

    /// Creates a store on a PostgreSQL server that several collectors share.
    pub fn on_postgres(server: Arc<Postgres>) -> Result<Self, LedgerError> {
        let ledger = Arc::new(SqlLedger::on_postgres(server)?);
        Ok(Self {
            path: PathBuf::new(),
            state: Mutex::new(StoreState::Open(ledger)),
            can_write: watch::Sender::new(false),
            in_doubt: Mutex::default(),
        })
    }

    /// Watches whether the last write succeeded.
    pub fn can_write(&self) -> watch::Receiver<bool> {
        self.can_write.subscribe()
    }

    /// Returns the state of the writer. It counts as idle while the file is closed or being opened.
    pub fn writer(&self) -> Writer {
        match self.state.try_lock().as_deref() {
            Ok(StoreState::Open(file)) => file.writer(),
            _ => Writer::Idle,
        }
    }

    /// Enforces the retention limits. Never returns.
    pub async fn retain_for_ever(&self, retention: Retention) {
        loop {
            match self.get_or_reopen().await {
                Ok(file) => file.retain_until_replaced(retention).await,
                Err(_) => tokio::time::sleep(RETRY_EVERY).await,
            }
        }
    }

    pub async fn save_trends(&self, rows: Vec<TrendRow>) -> Result<(), LedgerError> {
        self.get_or_reopen().await?.save_trends(rows).await
    }

    /// Returns the stored trends that overlap a period.
    pub(crate) async fn trends(
        &self,
        cluster: &ClusterId,
        period: &Range<Minutes>,
    ) -> Result<Vec<StoredTrends>, LedgerError> {
        self.get_or_reopen().await?.trends(cluster, period).await
    }

    /// Returns the open ledger. If it is closed, first tries to open it again when a retry is due.
    async fn get_or_reopen(&self) -> Result<Arc<SqlLedger>, LedgerError> {
        let mut state = self.state.lock().await;
        if matches!(&*state, StoreState::Open(file) if file.is_replaced()) {
            *state = state_after_opening(&self.path, open(&self.path).await);
            self.set_can_write(matches!(&*state, StoreState::Open(_)));
        }
        if let StoreState::Closed {
            retry_at, rejected, ..
        } = &mut *state
            && *retry_at <= Instant::now()
        {
            *retry_at = Instant::now() + RETRY_EVERY;
            if rejected.is_none() || *rejected != modification_time(&self.path) {
                *state = state_after_opening(&self.path, open(&self.path).await);
                self.set_can_write(matches!(&*state, StoreState::Open(_)));
            }
        }
        match &*state {
            StoreState::Open(file) => Ok(Arc::clone(file)),
            StoreState::Closed { why, .. } => Err(LedgerError::Closed { why: why.clone() }),
        }
    }

    /// Updates `can_write` from an append's outcome, and remembers the append if its outcome is
    /// unknown.
    async fn record_append(&self, cluster: &ClusterId, id: DecisionId, outcome: &AppendOutcome) {
        let is_unknown = matches!(outcome, AppendOutcome::Unknown { .. });
        let mut in_doubt = self.in_doubt.lock().await;
        *in_doubt = is_unknown.then(|| (cluster.clone(), id));
        self.set_can_write(!is_unknown);
    }

    pub(crate) fn set_can_write(&self, can_write: bool) {
        self.can_write
            .send_if_modified(|before| std::mem::replace(before, can_write) != can_write);
    }
}

/// Opens the file on a blocking thread, because the integrity check reads every page.
async fn open(path: &Path) -> Result<SqlLedger, LedgerError> {
    let path = path.to_owned();
    let open = move || existing(&path).and_then(|_| SqlLedger::open(&path));
    let opened = tokio::task::spawn_blocking(open).await;
    opened.unwrap_or_else(|error| {
        let why = error.to_string();
        Err(LedgerError::NoAnswer { why })
    })
}

fn modification_time(path: &Path) -> Option<SystemTime> {
    existing(path).ok()?.modified().ok()
}

/// Converts the result of opening the ledger to a state. A damaged or too new file gets its
/// modification time noted, so that it is retried only after it changes.
fn state_after_opening(path: &Path, opened: Result<SqlLedger, LedgerError>) -> StoreState {
    match opened {
        Ok(file) => StoreState::Open(Arc::new(file)),
        Err(error) => StoreState::Closed {
            why: error_chain(&error),
            retry_at: Instant::now() + RETRY_EVERY,
            rejected: match error {
                LedgerError::Damaged { .. } | LedgerError::Newer { .. } => modification_time(path),
                _ => None,
            },
        },
    }
}

#[tonic::async_trait]
impl Ledger for LedgerStore {
    async fn append(
        &self,
        cluster: &ClusterId,
        expected: Revision,
        epoch: u64,
        decision: Arc<Decision>,
    ) -> AppendOutcome {
        let id = decision.id;
        let appended = match self.get_or_reopen().await {
            Ok(file) => file.append(cluster, expected, epoch, decision).await,
            Err(error) => AppendOutcome::Unknown {
                why: error.to_string(),
            },
        };
        self.record_append(cluster, id, &appended).await;
        appended
    }

    async fn read(
        &self,
        cluster: &ClusterId,
        after: Revision,
    ) -> Result<Vec<LedgerRecord>, LedgerError> {
        let records = self.get_or_reopen().await?.read(cluster, after).await?;

        // If the append with the unknown result is among them, the disk works after all.
        let mut in_doubt = self.in_doubt.lock().await;
        if let Some((doubted, id)) = &*in_doubt
            && doubted == cluster
            && records.iter().any(|record| record.id == *id)
        {
            *in_doubt = None;
            self.set_can_write(true);
        }
        Ok(records)
    }

    async fn snapshot(&self, cluster: &ClusterId) -> Result<Snapshot, LedgerError> {
        self.get_or_reopen().await?.snapshot(cluster).await
    }

    async fn epoch(&self, cluster: &ClusterId) -> Result<u64, LedgerError> {
        self.get_or_reopen().await?.epoch(cluster).await
    }

    async fn events(&self, wanted: &EventsWanted) -> Result<Vec<LedgerEvent>, LedgerError> {
        self.get_or_reopen().await?.events(wanted).await
    }

    async fn steps(&self, cluster: &ClusterId, after: u64) -> Result<Vec<LedgerStep>, LedgerError> {
        self.get_or_reopen().await?.steps(cluster, after).await
    }

    async fn newest(&self, wanted: &NewestWanted) -> Result<Newest, LedgerError> {
        self.get_or_reopen().await?.newest(wanted).await
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn decision(number: u64) -> Arc<Decision> {
        Arc::new(Decision {
            id: DecisionId { writer: 1, number },
            events: vec![],
            transitions: vec![],
            maintenances: vec![],
            alerts: vec![],
        })
    }

    #[tokio::test]
    async fn unknown_append_counts_as_written_once_a_read_finds_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ledger.db");
        drop(crate::store::ledger::sqlite_schema::open(&path).unwrap());
        let store = LedgerStore::open(&path).await;
        let cluster = ClusterId::new("0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c").unwrap();
        store.append(&cluster, Revision(0), 1, decision(1)).await;
        let why = "disk I/O error".to_owned();
        let unknown = AppendOutcome::Unknown { why };
        for (number, is_stored) in [(2, false), (1, true)] {
            let id = decision(number).id;
            store.record_append(&cluster, id, &unknown).await;
            assert!(!*store.can_write().borrow());
            store.read(&cluster, Revision(0)).await.unwrap();
            assert_eq!(*store.can_write().borrow(), is_stored);
        }
    }

    #[tokio::test]
    async fn damaged_file_is_reported_and_left_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ledger.db");
        let bytes = vec![b'x'; 8192];
        std::fs::write(&path, &bytes).unwrap();
        let store = LedgerStore::open(&path).await;
        assert!(!*store.can_write().borrow());
        let cluster = ClusterId::new("0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c").unwrap();
        let error = store.snapshot(&cluster).await.unwrap_err().to_string();
        expect!["the ledger FILE is damaged (file is not a database): start a new one with `quorate-collector reset-ledger`, or restore a backup"].assert_eq(&error.replace(path.to_str().unwrap(), "FILE"));
        let appended = store.append(&cluster, Revision(0), 1, decision(1)).await;
        assert!(
            matches!(appended, AppendOutcome::Unknown { .. }),
            "{appended:?}"
        );
        assert_eq!(std::fs::read(&path).unwrap(), bytes);
    }

    #[tokio::test]
    async fn file_from_newer_version_stays_closed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ledger.db");
        let newer = rusqlite::Connection::open(&path).unwrap();
        newer.pragma_update(None, "user_version", 99).unwrap();
        drop(newer);
        let bytes = std::fs::read(&path).unwrap();

        let store = LedgerStore::open(&path).await;
        let error = store.get_or_reopen().await.unwrap_err().to_string();
        assert!(error.contains("format 99"), "{error}");
        assert!(!*store.can_write().borrow());
        assert_eq!(std::fs::read(&path).unwrap(), bytes);
    }

    #[tokio::test]
    async fn lost_file_stays_closed_until_it_is_replaced() {
        let cluster = ClusterId::new("0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c").unwrap();
        for content in [
            None,
            Some(&b""[..]),
            Some(&b"S"[..]),
            Some(&[b'x'; 8192][..]),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let (path, new) = (dir.path().join("ledger.db"), dir.path().join("new.db"));
            if let Some(content) = content {
                std::fs::write(&path, content).unwrap();
            }
            let store = LedgerStore::open(&path).await;
            let retry = async || {
                if let StoreState::Closed { retry_at, .. } = &mut *store.state.lock().await {
                    *retry_at = Instant::now();
                }
                store.snapshot(&cluster).await
            };
            let error = retry().await.unwrap_err().to_string();
            assert!(error.ends_with(crate::store::ledger::RECOVERY), "{error}");
            assert!(!*store.can_write().borrow());
            assert_eq!(std::fs::read(&path).ok().as_deref(), content);

            drop(crate::store::ledger::sqlite_schema::open(&new).unwrap());
            let file = std::fs::File::open(&new).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
            std::fs::rename(&new, &path).unwrap();
            retry().await.unwrap();
            assert!(*store.can_write().borrow());

            std::fs::remove_file(&path).unwrap();
            let error = store.snapshot(&cluster).await.unwrap_err();
            assert!(matches!(error, LedgerError::Replaced { .. }), "{error}");
            let error = retry().await.unwrap_err().to_string();
            assert!(error.ends_with(crate::store::ledger::RECOVERY), "{error}");
        }
    }
}

//! The ledger: the durable record of everything decided or promised for a cluster.
//!
//! Present state is stored as records: faults, alerts and maintenances. Events and the changes to
//! faults are history, which is only shown.
//!
//! The store is SQLite, or PostgreSQL for several collectors. All stores follow the same rules,
//! which `tests.rs` checks. Data that agents can send again is not stored.
//!
//! **The rules.** A revision is assigned only once. An append names the revision that it builds on
//! and is refused if the ledger is at another one. `Ok` means that the decision is on disk.
//! `Unknown` means that it may be stored, lost, or stored later: the writer reads again and
//! searches for its decision by id. Everything that a read returns is on disk, so a writer that
//! finds its decision can acknowledge it. None of these rules depends on a clock.

pub mod decision;
pub mod store;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod trends;
pub mod writer;

mod alerts;
mod append;
pub(crate) mod current_maintenance;
pub mod database;
mod faults;
mod history;
mod maintenances;
mod read;
pub(crate) mod retention;
pub(crate) mod sqlite_schema;
mod unreadable;

#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;

use facts::name::NodeName;
use facts::name::identity::ClusterId;

use crate::store::sql::transaction::DatabaseError;
use decision::{Decision, LedgerEvent, LedgerRecord, LedgerState, LedgerStep, Revision};

/// The most ledger records that one read returns.
pub const MAX_RECORDS_READ: usize = 500;
/// The most events that one read returns.
pub const MAX_EVENTS_READ: usize = 500;

/// The most problem changes that one read returns.
pub const MAX_STEPS_READ: usize = 500;
/// The most events, and the most problem changes, that [`Ledger::newest`] returns.
pub const MAX_NEWEST: usize = 10_000;

/// The advice for a ledger that is lost.
const RECOVERY: &str = "start a new one with `quorate-collector reset-ledger`, or restore a backup";

/// The result of an append.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AppendOutcome {
    /// The batch is on disk, at this revision.
    Ok(Revision),
    /// Not stored: the ledger is not at the expected revision.
    Conflict,
    /// Not stored: a writer with a higher epoch has taken over.
    NotLeader { epoch: u64 },
    /// The batch may be stored, lost, or stored later.
    Unknown { why: String },
}

#[derive(Debug, thiserror::Error)]
pub enum LedgerError {
    #[error("cannot open the ledger {}", path.display())]
    Open {
        path: PathBuf,
        source: rusqlite::Error,
    },
    #[error(
        "the ledger {} was written by a newer version of Quorate (format {found}; this version reads up to \
         {known}). Run the newer version, or restore {0}.form-{known}, the copy from before the upgrade (see \
         quorate-collector(8) and docs/guide/collector.md)",
        path.display()
    )]
    Newer {
        path: PathBuf,
        found: u64,
        known: u64,
    },
    #[error(
        "the ledger {} is damaged ({what}): {RECOVERY}",
        path.display()
    )]
    Damaged { path: PathBuf, what: String },
    #[error("the ledger {} is missing or empty: {RECOVERY}", path.display())]
    Missing { path: PathBuf },
    #[error(
        "the ledger {} was deleted, emptied or replaced while the collector ran",
        path.display()
    )]
    Replaced { path: PathBuf },
    #[error("cannot upgrade the format of {}", path.display())]
    Migrate {
        path: PathBuf,
        source: DatabaseError,
    },
    #[error("cannot write the copy {}", path.display())]
    Copy {
        path: PathBuf,
        source: rusqlite::Error,
    },
    #[error("cannot read the ledger")]
    Read { source: DatabaseError },
    #[error("cannot write {}", path.display())]
    Sync {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("cannot start the thread that writes the ledger")]
    Writer { source: std::io::Error },
    #[error("{why}")]
    Closed { why: String },
    #[error("the ledger does not answer: {why}")]
    NoAnswer { why: String },
    #[error("decisions up to {oldest} were compacted: read the snapshot")]
    TooOld { oldest: Revision },
}

/// The state of a cluster after applying all entries of its ledger.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Snapshot {
    pub revision: Revision,
    pub epoch: u64,
    pub kept: LedgerState,
}

/// A query for events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventsWanted {
    pub cluster: ClusterId,
    /// Only events from this node. `None` selects all nodes.
    pub node: Option<NodeName>,
    /// Only events after this ledger position.
    pub after: u64,
    /// The most events to return.
    pub limit: usize,
}

/// A query for the newest events and problem changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewestWanted {
    pub cluster: ClusterId,
    /// Only events from this node, and changes to problems that affect it.
    pub node: Option<NodeName>,
    /// Excludes entries stored before this time, by the collector's wall clock.
    pub since_unix_ms: Option<i64>,
    /// How many events and how many problem changes to return, at most [`MAX_NEWEST`] each. `None`
    /// returns only the oldest match.
    pub last: Option<usize>,
}

/// The ledger position and the storage time of an event or problem change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryMark {
    pub place: u64,
    pub kept_unix_ms: i64,
}

impl NewestWanted {
    /// Applies the time and count limits to the matching entries.
    fn apply_limits(
        &self,
        newest_first: impl IntoIterator<Item = HistoryMark>,
    ) -> Vec<HistoryMark> {
        let is_in_time = |mark: &HistoryMark| {
            self.since_unix_ms
                .is_none_or(|since| mark.kept_unix_ms >= since)
        };
        let in_time = newest_first.into_iter().take_while(is_in_time);
        match self.last {
            Some(last) => in_time.take(last.min(MAX_NEWEST)).collect(),
            None => in_time.last().into_iter().collect(),
        }
    }
}

/// The ledger positions of the newest events and problem changes, newest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Newest {
    pub events: Vec<HistoryMark>,
    pub steps: Vec<HistoryMark>,
    /// The position of the ledger's last event, whether or not it matches the query.
    pub last_event: u64,
    pub last_step: u64,
}

/// A storage backend that holds one ledger per cluster.
#[tonic::async_trait]
pub trait Ledger: std::fmt::Debug + Send + Sync + 'static {
    /// Appends a batch if the ledger is at revision `expected`. The append continues if the future
    /// is dropped.
    async fn append(
        &self,
        cluster: &ClusterId,
        expected: Revision,
        epoch: u64,
        decision: Arc<Decision>,
    ) -> AppendOutcome;

    /// Returns the ledger records after a revision, oldest first, at most [`MAX_RECORDS_READ`].
    async fn read(
        &self,
        cluster: &ClusterId,
        after: Revision,
    ) -> Result<Vec<LedgerRecord>, LedgerError>;

    async fn snapshot(&self, cluster: &ClusterId) -> Result<Snapshot, LedgerError>;

    /// Returns the highest epoch that has written to the cluster or taken it over.
    async fn epoch(&self, cluster: &ClusterId) -> Result<u64, LedgerError> {
        Ok(self.snapshot(cluster).await?.epoch)
    }

    /// Returns the matching events in ledger order, at most [`MAX_EVENTS_READ`].
    async fn events(&self, wanted: &EventsWanted) -> Result<Vec<LedgerEvent>, LedgerError>;

    /// Returns the problem changes after position `after`, oldest first, at most
    /// [`MAX_STEPS_READ`].
    async fn steps(&self, cluster: &ClusterId, after: u64) -> Result<Vec<LedgerStep>, LedgerError>;

    /// Returns the positions of the newest events and problem changes.
    async fn newest(&self, wanted: &NewestWanted) -> Result<Newest, LedgerError>;
}

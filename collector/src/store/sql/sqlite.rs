//! One SQLite file: one connection writes, and each reader opens its own.

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags, TransactionBehavior};

use super::parameter::Parameter;
use super::transaction::{Sql, SqlAccess, SqlResult, SqlRow};

/// The pause between attempts to get a file lock, and their limit: at least 5 s in all.
const LOCK_PAUSE: Duration = Duration::from_micros(250);
const LOCK_ATTEMPTS: i32 = 20_000;

#[derive(Debug)]
pub(crate) struct SqliteFile {
    pub(crate) path: PathBuf,
    /// The inode of the file that `writer` has open.
    pub(crate) inode: u64,
    pub(crate) writer: Mutex<Connection>,
    /// Whether `path` was found to be another file now, or none.
    pub(crate) is_replaced: AtomicBool,
}

impl SqliteFile {
    pub(super) fn transaction<T>(
        &self,
        access: SqlAccess,
        work: impl FnOnce(&dyn Sql) -> SqlResult<T>,
    ) -> SqlResult<T> {
        if access == SqlAccess::Read {
            let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
            let mut reader = Connection::open_with_flags(&self.path, flags)?;
            reader.busy_handler(Some(wait_for_lock))?;
            return work(&*reader.transaction()?);
        }

        let mut writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        let transaction = writer.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let done = work(&*transaction)?;
        transaction.commit()?;
        Ok(done)
    }
}

impl Sql for Connection {
    fn query(&self, statement: &str, parameters: &[&dyn Parameter]) -> SqlResult<Vec<SqlRow>> {
        let mut statement = self.prepare_cached(statement)?;
        let values = rusqlite::params_from_iter(parameters.iter().map(|each| each.value()));
        let rows = statement.query_map(values, |row| SqlRow::try_from(row))?;
        Ok(rows.collect::<Result<_, _>>()?)
    }

    fn script(&self, statements: &str) -> SqlResult<()> {
        Ok(self.execute_batch(statements)?)
    }

    fn format(&self) -> SqlResult<u64> {
        self.count("PRAGMA user_version", &[])
    }

    fn run_migration(&self, migration: &str, format: u64) -> SqlResult<()> {
        self.script(migration)?;
        self.script(&format!("PRAGMA user_version = {format}"))
    }

    fn used_bytes(&self) -> SqlResult<Option<u64>> {
        let used = "SELECT (page_count - freelist_count) * page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size";
        self.count(used, &[]).map(Some)
    }

    fn can_write_cluster(&self, _: &str) -> SqlResult<bool> {
        Ok(true)
    }
}

impl TryFrom<&rusqlite::Row<'_>> for SqlRow {
    type Error = rusqlite::Error;

    fn try_from(row: &rusqlite::Row<'_>) -> Result<Self, Self::Error> {
        let values = (0..row.as_ref().column_count()).map(|column| row.get(column));
        values.collect::<Result<_, _>>().map(Self)
    }
}

/// Prepares a connection for writing.
pub(crate) fn configure(connection: &mut Connection) -> rusqlite::Result<()> {
    connection.busy_handler(Some(wait_for_lock))?;
    // Stop SQLite from recompiling a cached statement for each new parameter value.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
    connection.execute_batch("PRAGMA synchronous = FULL; PRAGMA foreign_keys = ON")
}

/// Pauses, and returns whether to try again. SQLite's own pauses grow to 100 ms, so a revocation
/// would miss the short gaps between the appends of a flood.
fn wait_for_lock(attempts: i32) -> bool {
    std::thread::sleep(LOCK_PAUSE);
    attempts < LOCK_ATTEMPTS
}

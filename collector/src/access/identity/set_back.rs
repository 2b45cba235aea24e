//! Notices a database that went back in time, and gives it the cached identities again.
//!
//! That happens when somebody restores a dump, when a standby takes over that was behind, or when SQLite
//! drops a damaged write-ahead log, which it does silently. The cache is a separate file, so it still knows
//! the later revocations. What the ledger has lost cannot be brought back, and is reported.

use std::path::Path;
use std::time::Duration;

use tokio::time::Instant;

use super::{DatabaseContext as _, IdentityError, random};
use crate::store::sql::schema::IDENTITY_TABLES;
use crate::store::sql::transaction::{Sql, SqlResult};

/// An empty file in the state directory. A command can notice it before the collector runs.
const MARK: &str = "set-back";
/// Long enough for a receiver that fails for a while.
const REPORTED_FOR: Duration = Duration::from_mins(10);
/// Stamps that are further apart have no order. Those of version 0.1.0 were random.
const MAX_DISTANCE: i64 = 1 << 44;

/// Returns the stamp of the next change. A plain counter would repeat after the database was set back.
pub(super) fn next_stamp(stamp: i64) -> Result<i64, IdentityError> {
    Ok(stamp.wrapping_add(1 + i64::from(u16::from_be_bytes(random()?))))
}

pub(super) fn is_later(stamp: i64, than: i64) -> bool {
    (1..MAX_DISTANCE).contains(&stamp.wrapping_sub(than))
}

/// Replaces the identities in the database with the cached ones, and leaves the mark.
pub(super) fn repair(
    database: &dyn Sql,
    cache: &dyn Sql,
    state_dir: &Path,
) -> Result<(), IdentityError> {
    tracing::error!("the database is older than the cached identities, which replace its own");
    // A disk that takes no empty file fails the transaction too, and that is reported.
    drop(std::fs::File::create(state_dir.join(MARK)));

    for table in IDENTITY_TABLES.iter().rev() {
        let delete = format!("DELETE FROM {table}");
        database
            .execute(&delete, &[])
            .doing("removing older identities")?;
    }
    copy_tables(cache, database).doing("restoring the identities")
}

/// Copies all identities into empty tables.
pub(super) fn copy_tables(from: &dyn Sql, to: &dyn Sql) -> SqlResult<()> {
    for table in IDENTITY_TABLES {
        to.insert(table, &from.query(&format!("SELECT * FROM {table}"), &[])?)?;
    }
    Ok(())
}

/// Says for a while that the mark exists, and then removes it.
#[derive(Debug, Default)]
pub(crate) struct SetBackNews {
    since: Option<Instant>,
}

impl SetBackNews {
    pub(crate) async fn is_news(&mut self, state_dir: &Path) -> bool {
        let mark = state_dir.join(MARK);
        match self.since {
            Some(since) if since.elapsed() < REPORTED_FOR => {}
            Some(_) => {
                let removed = tokio::task::spawn_blocking(|| std::fs::remove_file(mark));
                drop(removed.await);
                self.since = None;
            }
            // The kernel remembers that the file is missing, so this does not wait for the disk.
            None => self.since = mark.exists().then(Instant::now),
        }
        self.since.is_some()
    }
}

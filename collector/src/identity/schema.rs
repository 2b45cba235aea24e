//! The schema of `identity.db`. A newer file is refused.

use std::path::Path;

use rusqlite::{Connection, OptionalExtension as _, TransactionBehavior};
use rustls::pki_types::CertificateDer;

use super::{DatabaseContext, IdentityError};

/// The schema version, stored in `PRAGMA user_version`.
const FORMAT: i64 = 1;
const TABLES: &str = include_str!("../../schema/identity.sql");

/// Creates the tables if they are missing.
pub(super) fn prepare(connection: &mut Connection, path: &Path) -> Result<(), IdentityError> {
    let found = schema_version(connection)?;
    if found > FORMAT {
        return Err(IdentityError::Newer {
            path: path.to_owned(),
            found,
            known: FORMAT,
        });
    }
    if found == FORMAT {
        return Ok(());
    }
    connection
        .query_row("PRAGMA journal_mode = WAL", [], |_| Ok(()))
        .doing("choosing the journal")?;

    let changes = connection
        .transaction_with_behavior(TransactionBehavior::Immediate)
        .doing("making the tables")?;
    // Another process may have made them meanwhile.
    let found = schema_version(&changes)?;
    if found >= FORMAT {
        return Ok(());
    }

    changes.execute_batch(TABLES).doing("making the tables")?;
    let version = format!("PRAGMA user_version = {FORMAT}");
    changes.execute_batch(&version).doing("making the tables")?;
    changes.commit().doing("making the tables")
}

fn schema_version(connection: &Connection) -> Result<i64, IdentityError> {
    connection
        .query_row("PRAGMA user_version", [], |row| row.get(0))
        .doing("reading its format")
}

/// The row in identity.db that identifies this collector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CollectorRecord {
    /// The collector's id, a UUID.
    pub(super) id: String,
    pub(super) epoch: u64,
    pub(super) ca: CertificateDer<'static>,
}

/// Reads the collector's record. Returns `None` before `init`.
pub(super) fn read_collector_record(
    connection: &Connection,
) -> Result<Option<CollectorRecord>, IdentityError> {
    connection
        .query_row("SELECT id, epoch, ca FROM collector", [], |row| {
            Ok(CollectorRecord {
                id: row.get(0)?,
                epoch: u64::from(row.get::<_, u32>(1)?),
                ca: row.get::<_, Vec<u8>>(2)?.into(),
            })
        })
        .optional()
        .doing("reading the collector's id")
}

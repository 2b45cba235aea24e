//! The schema of the ledger file and its migrations.

use std::fs::{File, Metadata};
use std::path::{Path, PathBuf};

use rusqlite::{Connection, ErrorCode};

use super::LedgerError;
use crate::sql_backend::sqlite::keep_query_plans;

/// The migrations. Each raises the schema version by one. Never change a released migration.
pub(super) const STEPS: &[&str] = &[
    include_str!("../../schema/ledger/1_events.sql"),
    include_str!("../../schema/ledger/2_incidents.sql"),
    include_str!("../../schema/ledger/3_leases.sql"),
    include_str!("../../schema/ledger/4_acceptances.sql"),
    include_str!("../../schema/ledger/5_alerts.sql"),
    include_str!("../../schema/ledger/6_weekly_messages.sql"),
    include_str!("../../schema/ledger/7_retention.sql"),
    include_str!("../../schema/ledger/8_event_shares.sql"),
    include_str!("../../schema/ledger/9_trends.sql"),
    include_str!("../../schema/ledger/10_rollouts.sql"),
];

/// The size of SQLite's smallest page. SQLite can take a shorter file for a new database.
const MIN_BYTES: u64 = 512;

/// Returns the file's metadata, or an error if it is missing or empty.
///
/// `init` and `restore` create the ledger together with identity.db. So a collector without one has
/// lost it, and with it the knowledge of what is in maintenance.
pub(crate) fn existing(path: &Path) -> Result<Metadata, LedgerError> {
    let path = path.to_owned();
    match path.metadata() {
        Ok(file) if file.len() >= MIN_BYTES => Ok(file),
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(LedgerError::NoAnswer {
            why: format!("{}: {error}", path.display()),
        }),
        _ => Err(LedgerError::Missing { path }),
    }
}

/// Opens or creates the file for writing, and migrates it to the newest schema version.
pub(crate) fn open(path: &Path) -> Result<Connection, LedgerError> {
    let failed = |source: rusqlite::Error| match source.sqlite_error_code() {
        Some(ErrorCode::NotADatabase | ErrorCode::DatabaseCorrupt) => damaged_error(path, &source),
        _ => LedgerError::Open {
            path: path.to_owned(),
            source,
        },
    };
    let connection = Connection::open(path).map_err(failed)?;
    connection
        .busy_timeout(crate::sql_backend::sqlite::LOCK_TIMEOUT)
        .map_err(failed)?;
    let found = schema_version(&connection).map_err(failed)?;

    let known = i64::try_from(STEPS.len()).unwrap_or(i64::MAX);
    if found > known {
        return Err(LedgerError::Newer {
            path: path.to_owned(),
            found,
            known,
        });
    }

    // `quick_check` reads every page. It only skips comparing indexes with their tables.
    let health: String = connection
        .query_row("PRAGMA quick_check(1)", [], |row| row.get(0))
        .map_err(failed)?;
    if health != "ok" {
        return Err(LedgerError::Damaged {
            path: path.to_owned(),
            what: health,
        });
    }

    connection
        .pragma_update(None, "journal_mode", "WAL")
        .and_then(|()| connection.pragma_update(None, "synchronous", "FULL"))
        .and_then(|()| keep_query_plans(&connection))
        .map_err(failed)?;
    // Read again: after the check and the switch to WAL, SQLite reports its own table as locked
    // until the next read.
    let found = schema_version(&connection).map_err(failed)?;
    migrate(&connection, path, found)?;

    // A killed writer can leave unsynced data, which is readable but would not survive a power cut.
    match connection.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)") {
        // There is no space for a checkpoint, so sync the log itself.
        Err(error) if error.sqlite_error_code() == Some(ErrorCode::DiskFull) => sync_wal(path)?,
        written_back => written_back.map_err(failed)?,
    }
    Ok(connection)
}

fn sync_wal(path: &Path) -> Result<(), LedgerError> {
    let mut name = path.as_os_str().to_owned();
    name.push("-wal");
    let path = PathBuf::from(name);
    File::open(&path)
        .and_then(|log| log.sync_all())
        .map_err(|source| LedgerError::Sync { path, source })
}

fn damaged_error(path: &Path, error: &rusqlite::Error) -> LedgerError {
    LedgerError::Damaged {
        path: path.to_owned(),
        what: error.to_string(),
    }
}

fn schema_version(connection: &Connection) -> Result<i64, rusqlite::Error> {
    connection.query_row("PRAGMA user_version", [], |row| row.get(0))
}

/// Runs the migrations after version `found`. A file that is not new is copied first.
fn migrate(connection: &Connection, path: &Path, found: i64) -> Result<(), LedgerError> {
    let mut is_copied = found == 0;
    for (step, to) in STEPS.iter().zip(1_i64..) {
        if to <= found {
            continue;
        }
        if !is_copied {
            save_copy(connection, path, found)?;
            is_copied = true;
        }

        connection
            .execute_batch(&format!(
                "BEGIN IMMEDIATE; {step} PRAGMA user_version = {to}; COMMIT;"
            ))
            .map_err(|source| LedgerError::Open {
                path: path.to_owned(),
                source,
            })?;
    }
    Ok(())
}

/// Saves a copy of the file before a migration. The older program can still read the copy.
fn save_copy(connection: &Connection, path: &Path, version: i64) -> Result<(), LedgerError> {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".form-{version}"));
    let to = PathBuf::from(&name);
    if to.exists() {
        return Ok(());
    }

    // Write under a temporary name, so that a partial copy is never mistaken for a complete one.
    name.push(".part");
    let part = PathBuf::from(name);
    let failed = |source| LedgerError::Sync {
        path: part.clone(),
        source,
    };
    match std::fs::remove_file(&part) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(failed(error)),
        _ => {}
    }
    connection
        .execute("VACUUM INTO ?1", [part.to_string_lossy()])
        .map_err(|source| LedgerError::Copy {
            path: to.clone(),
            source,
        })?;

    rename_synced(&part, &to).map_err(failed)
}

/// Renames a file, and syncs both its content and its new name to the disk.
fn rename_synced(from: &Path, to: &Path) -> std::io::Result<()> {
    File::open(from)?.sync_all()?;
    std::fs::rename(from, to)?;
    File::open(to.parent().unwrap_or(Path::new("/")))?.sync_all()
}

//! Opens, checks and migrates the SQLite file.

use std::fs::Metadata;
use std::path::{Path, PathBuf};

use rusqlite::{Connection, ErrorCode, TransactionBehavior};

use super::LedgerError;
use crate::store::files;
use crate::store::sql::schema::{self, MIGRATIONS};
use crate::store::sql::sqlite::configure;
use crate::store::sql::transaction::SqlResult;

/// The size of SQLite's smallest page. SQLite can take a shorter file for a new database.
const MIN_BYTES: u64 = 512;

/// Returns the file's metadata, or an error if it is missing or empty.
///
/// `init` and `restore` create it together with the CA. So a collector without one has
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
    open_with(path, MIGRATIONS)
}

pub(super) fn open_with(path: &Path, migrations: &[&str]) -> Result<Connection, LedgerError> {
    let failed = |source: rusqlite::Error| match source.sqlite_error_code() {
        Some(ErrorCode::NotADatabase | ErrorCode::DatabaseCorrupt) => damaged_error(path, &source),
        _ => LedgerError::Open {
            path: path.to_owned(),
            source,
        },
    };
    // SQLite would make the file world-readable. Its auxiliary files inherit the mode. SQLite reports
    // a file that cannot be created, and this fails for one that exists.
    drop(files::create_private_file(path));
    let mut connection = Connection::open(path).map_err(failed)?;
    configure(&mut connection).map_err(failed)?;
    let found = schema_version(&connection).map_err(failed)?;

    let known = migrations.len() as u64;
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
        .map_err(failed)?;
    // Read again: after the check and the switch to WAL, SQLite reports its own table as locked
    // until the next read.
    let found = schema_version(&connection).map_err(failed)?;
    if found < known {
        // The older program can still read the copy.
        let copy = path.with_added_extension(format!("form-{found}"));
        if found > 0 && !copy.exists() {
            save_copy(&connection, &copy)?;
        }
        migrate(&mut connection, migrations).map_err(|source| LedgerError::Migrate {
            path: path.to_owned(),
            source,
        })?;
    }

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
    files::sync(&path).map_err(|source| LedgerError::Sync { path, source })
}

fn damaged_error(path: &Path, error: &rusqlite::Error) -> LedgerError {
    LedgerError::Damaged {
        path: path.to_owned(),
        what: error.to_string(),
    }
}

fn schema_version(connection: &Connection) -> Result<u64, rusqlite::Error> {
    connection.query_row("PRAGMA user_version", [], |row| {
        row.get::<_, u32>(0).map(u64::from)
    })
}

fn migrate(connection: &mut Connection, migrations: &[&str]) -> SqlResult<()> {
    let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    schema::migrate(&*transaction, migrations)?;
    Ok(transaction.commit()?)
}

/// Saves a copy of the database, and replaces an earlier one.
pub(crate) fn save_copy(connection: &Connection, to: &Path) -> Result<(), LedgerError> {
    // Write under a temporary name, so that a partial copy is never mistaken for a complete one.
    let part = to.with_added_extension("part");
    let failed = |source| LedgerError::Sync {
        path: part.clone(),
        source,
    };
    // If a leftover cannot be removed, the next step reports it.
    drop(std::fs::remove_file(&part));
    files::create_private_file(&part).map_err(failed)?;

    if let Err(source) = connection.execute("VACUUM INTO ?1", [part.to_string_lossy()]) {
        // Give the space back: the disk may be full.
        drop(std::fs::remove_file(&part));
        let path = to.to_owned();
        return Err(LedgerError::Copy { path, source });
    }
    rename_synced(&part, to).map_err(failed)
}

/// Renames a file, and syncs both its content and its new name to the disk.
fn rename_synced(from: &Path, to: &Path) -> std::io::Result<()> {
    files::sync(from)?;
    std::fs::rename(from, to)?;
    files::sync(to.parent().unwrap_or(Path::new("/")))
}

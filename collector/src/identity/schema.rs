//! The schema of `identity.db`. An older file is migrated; a newer one is refused.

use std::path::Path;

use jiff::Timestamp;
use rusqlite::{Connection, OptionalExtension as _, Transaction, TransactionBehavior};

use super::rotation::{self, CaStanding};
use super::{DatabaseContext, IdentityError, audit, ca};

/// The schema version, stored in `PRAGMA user_version`.
const FORMAT: i64 = 5;

const TABLES: &str = "
CREATE TABLE IF NOT EXISTS collector (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    id TEXT NOT NULL,
    epoch INTEGER NOT NULL,
    made_unix_s INTEGER NOT NULL
) STRICT;
CREATE TABLE IF NOT EXISTS address (
    place INTEGER PRIMARY KEY,
    text TEXT NOT NULL
) STRICT;
CREATE TABLE IF NOT EXISTS cluster (
    id TEXT PRIMARY KEY,
    name TEXT NOT NULL,
    since_unix_s INTEGER NOT NULL
) STRICT;
CREATE TABLE IF NOT EXISTS node (
    cluster TEXT NOT NULL REFERENCES cluster (id),
    name TEXT NOT NULL,
    standing TEXT NOT NULL CHECK (standing IN ('enrolled', 'revoked', 'let_go', 'removed')),
    since_unix_s INTEGER NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;
CREATE TABLE IF NOT EXISTS token (
    id TEXT PRIMARY KEY,
    secret_hash BLOB NOT NULL UNIQUE,
    kind TEXT NOT NULL CHECK (kind IN ('join', 'cluster_file')),
    cluster TEXT,
    made_unix_s INTEGER NOT NULL,
    not_after_unix_s INTEGER NOT NULL,
    uses_left INTEGER,
    revoked_unix_s INTEGER
) STRICT;
CREATE TABLE IF NOT EXISTS token_name (
    token TEXT NOT NULL REFERENCES token (id) ON DELETE CASCADE,
    name TEXT NOT NULL,
    used_unix_s INTEGER,
    PRIMARY KEY (token, name)
) STRICT;
CREATE TABLE IF NOT EXISTS certificate (
    serial TEXT PRIMARY KEY,
    fingerprint BLOB NOT NULL UNIQUE,
    identity TEXT NOT NULL,
    key_hash BLOB NOT NULL,
    token TEXT,
    made_unix_s INTEGER NOT NULL,
    not_after_unix_s INTEGER NOT NULL,
    revoked_unix_s INTEGER,
    revoked_why TEXT
) STRICT;
CREATE INDEX IF NOT EXISTS certificate_identity ON certificate (identity);
";

/// Version 2: several CAs, each certificate's issuer, and the CAs that agents trust.
const CAS: &str = "
CREATE TABLE ca (
    number INTEGER PRIMARY KEY,
    certificate BLOB NOT NULL,
    fingerprint BLOB NOT NULL UNIQUE,
    standing TEXT NOT NULL CHECK (standing IN ('waiting', 'signing', 'leaving', 'retired')),
    since_unix_s INTEGER NOT NULL
) STRICT;
CREATE UNIQUE INDEX ca_signing ON ca (standing) WHERE standing = 'signing';
-- A collector of before, which still runs beside this, knows the first one alone.
ALTER TABLE certificate ADD COLUMN ca INTEGER NOT NULL DEFAULT 1;
CREATE TABLE spoke (
    identity TEXT PRIMARY KEY,
    serial TEXT NOT NULL,
    trust BLOB NOT NULL,
    at_unix_s INTEGER NOT NULL
) STRICT;
";

/// Version 3: each cluster's nodelist, nodes that left it, and who requested a token. The enrolled
/// nodes serve as the nodelist until they report one.
const NODELISTS: &str = "
CREATE TABLE nodelist (
    cluster TEXT NOT NULL REFERENCES cluster (id),
    name TEXT NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;
INSERT INTO nodelist SELECT cluster, name FROM node WHERE standing IN ('enrolled', 'let_go');
CREATE TABLE node_3 (
    cluster TEXT NOT NULL REFERENCES cluster (id),
    name TEXT NOT NULL,
    standing TEXT NOT NULL CHECK (standing IN ('enrolled', 'left', 'revoked', 'let_go', 'removed')),
    since_unix_s INTEGER NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;
INSERT INTO node_3 SELECT cluster, name, standing, since_unix_s FROM node;
DROP TABLE node;
ALTER TABLE node_3 RENAME TO node;
ALTER TABLE token ADD COLUMN asked_by TEXT;
-- With which token a node joined stands in all of its certificates, not in the first alone.
UPDATE certificate SET token = (
    SELECT first.token FROM certificate AS first
    WHERE first.identity = certificate.identity AND first.token IS NOT NULL
      AND first.made_unix_s <= certificate.made_unix_s
    ORDER BY first.made_unix_s DESC LIMIT 1
) WHERE token IS NULL;
CREATE INDEX certificate_token ON certificate (token);
";

/// Version 4, along with the audit log: the time of the newest backup.
const BACKUP: &str = "ALTER TABLE collector ADD COLUMN backup_unix_s INTEGER;";
/// Version 4: the CA of a cluster's machines, and approvals, which `let_go` names now need too. A
/// join file's token is valid for the nodelist and no longer has its own list of names.
const MACHINES: &str = "
ALTER TABLE cluster ADD COLUMN machine_ca BLOB;
UPDATE node SET standing = 'revoked' WHERE standing = 'let_go';
DROP TABLE token_name;
CREATE TABLE approval (
    cluster TEXT NOT NULL REFERENCES cluster (id),
    name TEXT NOT NULL,
    key TEXT NOT NULL,
    since_unix_s INTEGER NOT NULL,
    said_yes INTEGER NOT NULL,
    PRIMARY KEY (cluster, name, key)
) STRICT;
";

/// Version 5: the members of a collector on PostgreSQL, this member's name, and the newest changes.
const MEMBERS: &str = "
CREATE TABLE member (name TEXT PRIMARY KEY, fleet TEXT NOT NULL, enrolment TEXT NOT NULL) STRICT;
CREATE TABLE replica (member TEXT NOT NULL) STRICT;
CREATE TABLE identity_change (number INTEGER PRIMARY KEY, body TEXT NOT NULL, mac BLOB NOT NULL) STRICT;
CREATE INDEX IF NOT EXISTS certificate_key ON certificate (key_hash);
CREATE INDEX IF NOT EXISTS certificate_end ON certificate (not_after_unix_s);
";

/// Creates the tables, or migrates them from an older version.
pub(super) fn prepare(
    connection: &mut Connection,
    path: &Path,
    now: Timestamp,
) -> Result<(), IdentityError> {
    let found = format(connection)?;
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
    if found > 0 {
        copy(connection, path, found)?;
    }
    let changes = connection
        .transaction_with_behavior(TransactionBehavior::Immediate)
        .doing("making the tables")?;
    // Another process may have migrated the file meanwhile.
    let found = format(&changes)?;
    if found >= FORMAT {
        return Ok(());
    }
    if found < 1 {
        changes.execute_batch(TABLES).doing("making the tables")?;
    }
    if found < 2 {
        bring_to_2(&changes, path, now)?;
    }
    if found < 3 {
        changes
            .execute_batch(NODELISTS)
            .doing("making the tables")?;
    }
    if found < 4 {
        changes
            .execute_batch(audit::TABLES)
            .and_then(|()| changes.execute_batch(BACKUP))
            .and_then(|()| changes.execute_batch(MACHINES))
            .doing("making the tables")?;
    }
    changes.execute_batch(MEMBERS).doing("making the tables")?;
    let version = format!("PRAGMA user_version = {FORMAT}");
    changes.execute_batch(&version).doing("making the tables")?;
    changes.commit().doing("making the tables")
}

/// Copies the database before a migration. The older program can read the copy.
fn copy(connection: &Connection, path: &Path, format: i64) -> Result<(), IdentityError> {
    let to = format!("{}.form-{format}", path.display());
    if Path::new(&to).exists() {
        return Ok(());
    }
    connection
        .execute("VACUUM INTO ?1", [to])
        .doing("making a copy before its format is changed")?;
    Ok(())
}

fn format(connection: &Connection) -> Result<i64, IdentityError> {
    connection
        .query_row("PRAGMA user_version", [], |row| row.get(0))
        .doing("reading its format")
}

/// Migrates to version 2. Before that, a collector had a single CA, stored only in files.
fn bring_to_2(changes: &Transaction<'_>, path: &Path, now: Timestamp) -> Result<(), IdentityError> {
    changes.execute_batch(CAS).doing("making the tables")?;
    if collector(changes)?.is_none() {
        return Ok(());
    }
    let first = ca::first_certificate(path.parent().unwrap_or(path))?;
    rotation::add(changes, 1, first, CaStanding::Signing, now)?;
    Ok(())
}

/// The collector's own row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CollectorRecord {
    /// A UUID.
    pub(super) id: String,
    pub(super) epoch: u64,
}

/// Reads the collector's record. Returns `None` before `init`.
pub(super) fn collector(connection: &Connection) -> Result<Option<CollectorRecord>, IdentityError> {
    connection
        .query_row("SELECT id, epoch FROM collector", [], |row| {
            Ok(CollectorRecord {
                id: row.get(0)?,
                epoch: u64::from(row.get::<_, u32>(1)?),
            })
        })
        .optional()
        .doing("reading the collector's id")
}

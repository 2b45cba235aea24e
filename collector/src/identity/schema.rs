//! The schema of `identity.db`. An older file is migrated; a newer one is refused.

use std::path::Path;

use jiff::Timestamp;
use rusqlite::{Connection, OptionalExtension as _, Transaction, TransactionBehavior};

use super::rotation::{self, CaStanding};
use super::{DatabaseContext, IdentityError, audit, ca};

/// The schema version, stored in `PRAGMA user_version`.
const FORMAT: i64 = 6;

const TABLES: &str = include_str!("../../schema/identity/1_initial.sql");

/// Migration to version 2: adds several CAs, each certificate's issuer, and the CAs that agents
/// trust.
const CAS: &str = include_str!("../../schema/identity/2_ca_rotation.sql");

/// Migration to version 3: adds each cluster's nodelist, the nodes that left it, and who requested
/// a token. The enrolled nodes serve as the nodelist until they report one.
const NODELISTS: &str = include_str!("../../schema/identity/3_nodelists.sql");

/// Part of the migration to version 4: adds the time of the newest backup.
const BACKUP: &str = include_str!("../../schema/identity/4_backup.sql");
/// Part of the migration to version 4: adds each cluster's Proxmox VE CA and the approvals of
/// nodes. It also turns the node state `let_go` into `revoked`, and drops the list of node names
/// per token.
const MACHINES: &str = include_str!("../../schema/identity/4_approvals.sql");

/// Migration to version 5: adds the members of a replicated collector, this member's name, and the
/// newest replicated changes.
const MEMBERS: &str = include_str!("../../schema/identity/5_members.sql");

/// Version 6: accounts bound to a provider's users, and uses of replaced certificates.
const LOGINS: &str = include_str!("../../schema/identity/6_logins_and_replaced_keys.sql");

/// Version 6: the login links, sessions and keys of the web page.
const ACCESS_TOKENS: &str = include_str!("../../schema/identity/6_access_tokens.sql");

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
    if found < 5 {
        changes.execute_batch(MEMBERS).doing("making the tables")?;
    }
    changes
        .execute_batch(LOGINS)
        .and_then(|()| changes.execute_batch(ACCESS_TOKENS))
        .doing("making the tables")?;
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

/// The row in identity.db that identifies this collector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CollectorRecord {
    /// The collector's id, a UUID.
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

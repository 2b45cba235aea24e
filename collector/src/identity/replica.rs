//! Replicates identity.db across the machines (members) of one collector. Each change is first
//! appended to a numbered list in PostgreSQL, from which the others update their local copies.
//!
//! A change has a MAC over its number, its text and the previous MAC. The key is stored next to the
//! CA's, never in the database. So the database's administrator can withhold changes, but cannot
//! forge, alter or reorder them.

use std::path::Path;
use std::sync::Arc;

use ring::hmac;
use rusqlite::{Connection, params};

use super::ca::CaError;
use super::member_key::MemberKey;
use super::{CA_DIR, IdentityError, row_changes};
use crate::sql_backend::postgres::Postgres;
use crate::sql_backend::sql::{Sql, SqlAccess, SqlResult, SqlRow};

/// The file with the MAC key for replicated changes, in the CA's directory.
pub(super) const KEY_FILE: &str = "store.key";
pub(super) const URL_FILE: &str = "store.url";
/// The number of changes retained in the list in PostgreSQL. A member that missed more must be
/// added again.
const KEPT_CHANGES: i64 = 1_000_000;
/// The number of recent changes retained in each local identity.db, to repair the list in
/// PostgreSQL if a failover or a restore loses them.
const KEPT_IN_COPY: i64 = 1_000;
pub(super) const READ_AT_ONCE: usize = 1_000;

/// This machine's access to the list of identity.db changes in PostgreSQL.
#[derive(Debug)]
pub(super) struct IdentityReplica {
    pub(super) member: String,
    pub(super) store: Arc<Postgres>,
    key: hmac::Key,
    pub(super) member_key: MemberKey,
}

impl IdentityReplica {
    /// Sets up replication for this machine. Returns `None` for a standalone collector.
    pub(super) fn open(
        state_dir: &Path,
        writer: &Connection,
    ) -> Result<Option<Self>, IdentityError> {
        let Some(row) = writer.query("SELECT member FROM replica", &[])?.pop() else {
            return Ok(None);
        };
        let read = |name| {
            let path = state_dir.join(CA_DIR).join(name);
            std::fs::read_to_string(&path).map_err(|source| CaError::Read { path, source })
        };

        row_changes::start_recording(writer)?;
        let key = hmac::Key::new(hmac::HMAC_SHA256, read(KEY_FILE)?.trim().as_bytes());
        Ok(Some(Self {
            member: row.get(0)?,
            store: Arc::new(Postgres::new(read(URL_FILE)?.trim())?),
            member_key: MemberKey::derive(&key)?,
            key,
        }))
    }

    /// Brings the local identity.db up to date, runs `work` on it, and appends the resulting
    /// changes to the list in PostgreSQL. The caller then commits the local transaction.
    pub(super) fn write<T, E: From<IdentityError>>(
        &self,
        copy: &Connection,
        work: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let written = self.store.transaction(SqlAccess::Write, |sql| {
            sql.script("LOCK TABLE identity_change IN EXCLUSIVE MODE")?;

            // Repair the list if it has lost changes that this member still has.
            let (shared_position, local_position) = (last_change(sql)?, last_change(copy)?);
            if has_change(copy, &shared_position)? {
                sql.insert("identity_change", &changes_after(copy, shared_position.0)?)?;
            }
            if !has_change(sql, &local_position)? {
                return Ok(Err(IdentityError::LostChanges.into()));
            }

            loop {
                let missed = changes_after(sql, last_change(copy)?.0)?;
                if let Err(error) = self.apply(copy, &missed) {
                    return Ok(Err(error.into()));
                }
                if missed.len() < READ_AT_ONCE {
                    break;
                }
            }

            let done = work();
            if done.is_ok() {
                self.publish_changes(sql, copy)?;
            }
            Ok(done)
        });
        written.map_err(IdentityError::from)?
    }

    /// Signs the changes recorded on the local database `copy`, and appends them as one entry to
    /// the lists in PostgreSQL and in `copy`.
    fn publish_changes(&self, sql: &dyn Sql, copy: &Connection) -> SqlResult<()> {
        let body = row_changes::take_statements(copy)?;
        if body.is_empty() {
            return Ok(());
        }
        let (last, before) = last_change(copy)?;
        let number = last + 1;
        let mac = hmac::sign(&self.key, &mac_input(number, &before, &body));
        append_change(sql, number, &body, mac.as_ref(), KEPT_CHANGES)?;
        append_change(copy, number, &body, mac.as_ref(), KEPT_IN_COPY)
    }

    /// Fetches the changes that follow `after`, a change's number and MAC. Returns `None` if the
    /// list in PostgreSQL has lost that change; the next write repairs the list.
    pub(super) fn fetch(&self, after: &(i64, Vec<u8>)) -> SqlResult<Option<Vec<SqlRow>>> {
        self.store.transaction(SqlAccess::Read, |sql| {
            if !has_change(sql, after)? {
                return Ok(None);
            }
            changes_after(sql, after.0).map(Some)
        })
    }

    /// Verifies replicated changes and applies them to the local database `copy`, skipping those
    /// that it already has.
    pub(super) fn apply(&self, copy: &Connection, changes: &[SqlRow]) -> Result<(), IdentityError> {
        for change in changes {
            let (last, before) = last_change(copy)?;
            if change.get::<i64>(0)? <= last {
                continue;
            }

            let number = last + 1;
            let body: String = change.get(1)?;
            let mac: Vec<u8> = change.get(2)?;
            hmac::verify(&self.key, &mac_input(number, &before, &body), &mac)
                .map_err(|_| IdentityError::BrokenList { number })?;
            copy.script(&body)?;
            append_change(copy, number, &body, &mac, KEPT_IN_COPY)?;

            // The change is not this member's own, so it must not be published again.
            row_changes::take_statements(copy)?;
        }
        Ok(())
    }
}

fn mac_input(number: i64, mac_before: &[u8], body: &str) -> Vec<u8> {
    [&number.to_be_bytes(), mac_before, body.as_bytes()].concat()
}

fn changes_after(sql: &dyn Sql, after: i64) -> SqlResult<Vec<SqlRow>> {
    let select = format!(
        "SELECT number, body, mac FROM identity_change WHERE number > ?1 ORDER BY number LIMIT {READ_AT_ONCE}"
    );
    sql.query(&select, params![after])
}

/// Returns the number and MAC of the last change in a database, either the shared or the local one.
pub(super) fn last_change(list: &dyn Sql) -> SqlResult<(i64, Vec<u8>)> {
    let last = "SELECT number, mac FROM identity_change ORDER BY number DESC LIMIT 1";
    match list.query(last, &[])?.pop() {
        Some(row) => Ok((row.get(0)?, row.get(1)?)),
        None => Ok((0, vec![0; 32])),
    }
}

/// Appends a change to the list, and deletes all but the newest `kept`.
fn append_change(list: &dyn Sql, number: i64, body: &str, mac: &[u8], kept: i64) -> SqlResult<()> {
    list.execute(
        "INSERT INTO identity_change VALUES (?1, ?2, ?3)",
        params![number, body, mac],
    )?;
    list.execute(
        "DELETE FROM identity_change WHERE number <= ?1",
        params![number - kept],
    )
}

/// Returns whether the list has a change with this number and MAC.
fn has_change(list: &dyn Sql, (number, mac): &(i64, Vec<u8>)) -> SqlResult<bool> {
    let same = "SELECT count(*) FROM identity_change WHERE number = ?1 AND mac = ?2";
    Ok(*number == 0 || list.count(same, params![number, mac])? == 1)
}

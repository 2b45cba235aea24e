//! Keeps identity.db the same on all members. Each change goes into a numbered list in PostgreSQL first.
//!
//! A change has a MAC over its number, its text and the MAC before it. The key lies beside the CA's, and never in the database:
//! its administrator can hold changes back, but cannot invent, alter or reorder one.

use std::path::Path;
use std::sync::Arc;

use ring::hmac;
use rusqlite::{Connection, params};

use super::ca::CaError;
use super::{CA_DIR, IdentityError, row_changes};
use crate::database::postgres::Postgres;
use crate::database::sql::{DatabaseError, Sql, SqlAccess, SqlResult, SqlRow};

/// Beside the CA's key.
pub(super) const KEY_FILE: &str = "store.key";
pub(super) const URL_FILE: &str = "store.url";
/// A member that missed more must be added anew.
const KEPT_CHANGES: i64 = 200_000;
const READ_AT_ONCE: usize = 1_000;

/// This member's way to the list.
#[derive(Debug)]
pub(super) struct IdentityReplica {
    pub(super) member: String,
    pub(super) store: Arc<Postgres>,
    key: hmac::Key,
}

impl IdentityReplica {
    /// `None`: this collector is alone.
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
        row_changes::record(writer)?;
        Ok(Some(Self {
            member: row.get(0)?,
            store: Arc::new(Postgres::new(read(URL_FILE)?.trim())?),
            key: hmac::Key::new(hmac::HMAC_SHA256, read(KEY_FILE)?.trim().as_bytes()),
        }))
    }

    /// Brings the copy up to date, does the work on it, and adds what changed to the list. The caller commits the copy afterwards.
    pub(super) fn write<T, E: From<IdentityError>>(
        &self,
        copy: &Connection,
        work: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let written = self.store.transaction(SqlAccess::Write, |sql| {
            sql.script("LOCK TABLE identity_change IN EXCLUSIVE MODE")?;
            loop {
                let missed = changes_after(sql, position(copy)?.0)?;
                if let Err(error) = self.apply(copy, &missed) {
                    return Ok(Err(error.into()));
                }
                if missed.len() < READ_AT_ONCE {
                    break;
                }
            }
            let done = work();
            if done.is_ok() {
                self.publish(sql, copy)?;
            }
            Ok(done)
        });
        written.map_err(IdentityError::from)?
    }

    fn publish(&self, sql: &dyn Sql, copy: &Connection) -> SqlResult<()> {
        let body = row_changes::take(copy)?;
        let (last, before) = position(copy)?;
        let number = last + 1;
        let mac = hmac::sign(&self.key, &signed(number, &before, &body));
        sql.execute(
            "INSERT INTO identity_change VALUES (?1, ?2, ?3)",
            params![number, body, mac.as_ref()],
        )?;
        sql.execute(
            "DELETE FROM identity_change WHERE number <= ?1",
            params![number - KEPT_CHANGES],
        )?;
        set_position(copy, number, mac.as_ref())
    }

    /// The next changes behind this number.
    pub(super) fn fetch(&self, after: i64) -> SqlResult<Vec<SqlRow>> {
        self.store
            .transaction(SqlAccess::Read, |sql| changes_after(sql, after))
    }

    /// Skips those that the copy has already.
    pub(super) fn apply(&self, copy: &Connection, changes: &[SqlRow]) -> Result<(), IdentityError> {
        for change in changes {
            let (last, before) = position(copy)?;
            if change.get::<i64>(0)? <= last {
                continue;
            }
            let (number, body, mac): (_, String, Vec<u8>) =
                (last + 1, change.get(1)?, change.get(2)?);
            hmac::verify(&self.key, &signed(number, &before, &body), &mac)
                .map_err(|_| IdentityError::BrokenList { number })?;
            copy.script(&body)?;
            set_position(copy, number, &mac)?;
        }
        row_changes::take(copy)?;
        Ok(())
    }
}

fn signed(number: i64, mac_before: &[u8], body: &str) -> Vec<u8> {
    [&number.to_be_bytes(), mac_before, body.as_bytes()].concat()
}

fn changes_after(sql: &dyn Sql, after: i64) -> SqlResult<Vec<SqlRow>> {
    let select = format!(
        "SELECT number, body, mac FROM identity_change WHERE number > ?1 ORDER BY number LIMIT {READ_AT_ONCE}"
    );
    sql.query(&select, params![after])
}

/// Number and MAC of the last change that a copy has.
pub(super) fn position(copy: &Connection) -> SqlResult<(i64, Vec<u8>)> {
    let row = copy.query("SELECT number, mac FROM replica", &[])?.pop();
    let row = row.ok_or_else(|| DatabaseError::row("identity.db is no member's"))?;
    Ok((row.get(0)?, row.get(1)?))
}

fn set_position(copy: &dyn Sql, number: i64, mac: &[u8]) -> SqlResult<()> {
    copy.execute(
        "UPDATE replica SET number = ?1, mac = ?2",
        params![number, mac],
    )
}

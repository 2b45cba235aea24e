//! Limits the certificates and tokens that a node gets per hour, and deletes old rows, so that a
//! stolen node key cannot fill the disk.

use facts::identity::Identity;
use jiff::Timestamp;
use rusqlite::{Connection, Transaction, params};

use super::{DatabaseContext, IdentityError};

const HOUR_S: i64 = 3_600;
/// The maximum number of certificates per node and hour. An agent renews every 20 days; without a
/// response, it asks six times in the first hour.
const CERTIFICATES: u32 = 10;
/// The maximum number of tokens per node and hour. An agent requests one whenever the nodelist
/// changes.
const TOKENS: u32 = 20;
/// How long an expired certificate is retained.
const REMEMBERED_S: i64 = 30 * 86_400;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it reached the limit of {limit} {what} an hour; try again later")]
pub struct TooOften {
    limit: u32,
    what: &'static str,
}

pub(super) fn check_certificates<E: From<TooOften> + From<IdentityError>>(
    connection: &Connection,
    node: &Identity,
    now: Timestamp,
) -> Result<(), E> {
    let sql = "SELECT count(*) FROM certificate WHERE identity = ?1 AND made_unix_s > ?2";
    let made = count(connection, sql, node, now)?;
    within(made, CERTIFICATES, "certificates").map_err(E::from)
}

pub(super) fn check_tokens<E: From<TooOften> + From<IdentityError>>(
    connection: &Connection,
    node: &Identity,
    now: Timestamp,
) -> Result<(), E> {
    let sql = "SELECT count(*) FROM token WHERE asked_by = ?1 AND made_unix_s > ?2";
    let made = count(connection, sql, node, now)?;
    within(made, TOKENS, "tokens").map_err(E::from)
}

fn within(made: u32, limit: u32, what: &'static str) -> Result<(), TooOften> {
    if made < limit {
        return Ok(());
    }
    Err(TooOften { limit, what })
}

fn count(
    connection: &Connection,
    sql: &str,
    node: &Identity,
    now: Timestamp,
) -> Result<u32, IdentityError> {
    let since = now.as_second() - HOUR_S;
    connection
        .query_row(sql, params![node.to_string(), since], |row| row.get(0))
        .doing("counting what a node made")
}

/// Deletes node certificates that expired long ago.
pub(super) fn forget_certificates(
    changes: &Transaction<'_>,
    now: Timestamp,
) -> Result<(), IdentityError> {
    changes
        .execute(
            "DELETE FROM certificate WHERE not_after_unix_s < ?1 AND identity LIKE 'quorate://%/node/%'",
            params![now.as_second() - REMEMBERED_S],
        )
        .doing("deleting old certificates")?;
    Ok(())
}

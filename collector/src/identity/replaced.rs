//! Records the use of a node's certificate after a newer one has replaced it.
//!
//! An agent stores a new certificate before it uses it, and never goes back. So a client with the
//! replaced one is a second machine. It can be the thief, or the real node after a thief renewed.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use facts::identity::{ClusterId, Identity};
use facts::name::NodeName;
use facts::text::error_chain;
use jiff::Timestamp;
use model::cluster::IdentityRecords;
use proto::token::fingerprint;
use rusqlite::types::FromSql;
use rusqlite::{Connection, OptionalExtension as _, ToSql, params};

use super::audit::AuditActor;
use super::enrolment::NEW_MACHINE;
use super::revocation::NODE_REVOKE;
use super::rotation::CA_RETIRE;
use super::{DatabaseContext, Identities, IdentityError};

/// The revocation reason for a certificate whose successor has opened a stream.
pub(super) const RENEWED: &str = "renewed";
/// The time in which an honest node can finish a connection that it began with the old certificate.
const GRACE_S: i64 = 60;
/// A locked-out agent retries every few seconds. One write an hour is enough.
const RECORD_EVERY_S: i64 = 3_600;
/// How long a use is reported.
const REPORTED_FOR_S: i64 = 86_400;

const READING: &str = "looking for replaced certificates";

/// Returns the SQL condition that the certificate `old` is replaced: a newer one has opened a
/// stream, and the node was not revoked or removed since.
fn is_replaced() -> String {
    format!(
        "old.revoked_why IN ('{RENEWED}', '{NEW_MACHINE}')
         AND EXISTS (SELECT 1 FROM spoke JOIN certificate AS used ON used.serial = spoke.serial
                     WHERE spoke.identity = old.identity AND used.rowid > old.rowid)
         AND NOT EXISTS (SELECT 1 FROM certificate AS later
                         WHERE later.identity = old.identity AND later.rowid > old.rowid
                           AND later.revoked_why NOT IN ('{RENEWED}', '{NEW_MACHINE}', '{CA_RETIRE}'))"
    )
}

/// The use of a replaced certificate.
#[derive(Debug)]
pub(crate) struct ReplacedUse {
    pub(crate) identity: String,
    serial: String,
    from: SocketAddr,
}

impl Identities {
    /// Checks a certificate whose key a client has proved in a handshake. Returns a use that
    /// [`Self::record_replaced_use`] should store.
    pub(crate) fn replaced_use(
        &self,
        der: &[u8],
        from: SocketAddr,
        now: Timestamp,
    ) -> Result<Option<ReplacedUse>, IdentityError> {
        find_use(&self.reader(), der, from, false, now)
    }

    /// Records the use if a joining node proves the key of a replaced certificate. A locked-out
    /// agent joins again at once, so its handshakes can all fall within the grace period.
    pub(super) fn check_former_certificate(&self, der: &[u8], from: SocketAddr, now: Timestamp) {
        let found = find_use(&self.reader(), der, from, true, now);
        // The enrolment reports an unreadable database.
        if let Ok(Some(found)) = found {
            self.record_replaced_use(&found, now);
        }
    }

    /// Stores a use. A failure is only logged, and the next use tries again.
    pub(crate) fn record_replaced_use(&self, found: &ReplacedUse, now: Timestamp) {
        let actor = AuditActor::remote(found.identity.clone(), found.from);
        let did = format!("used the replaced certificate {}", found.serial);
        let recorded = self.act(&actor, now, |changes| {
            let sql =
                "UPDATE certificate SET reused_unix_s = ?1, reused_from = ?2 WHERE serial = ?3";
            let address = found.from.ip().to_canonical().to_string();
            changes
                .execute(sql, params![now.as_second(), address, found.serial])
                .doing("recording a replaced certificate")?;
            Ok::<_, IdentityError>(((), Some(did.clone())))
        });
        if let Err(error) = recorded {
            tracing::error!("{actor} {did}; cannot record it: {}", error_chain(&error));
        }
    }

    /// Returns the revocations and the recent uses of replaced certificates, by cluster.
    pub fn identity_records(
        &self,
        now: Timestamp,
    ) -> Result<BTreeMap<ClusterId, IdentityRecords>, IdentityError> {
        // Do not use the shared reader, or handshakes would have to wait.
        let reader = self.watcher()?;
        let mut all: BTreeMap<ClusterId, IdentityRecords> = BTreeMap::new();
        let sql = "SELECT identity, max(revoked_unix_s) FROM certificate WHERE revoked_why = ?1 GROUP BY identity";
        for (cluster, node, unix_s) in by_node::<i64>(&reader, sql, params![NODE_REVOKE])? {
            let revoked = &mut all.entry(cluster).or_default().revoked_unix_ms;
            revoked.insert(node, unix_s.saturating_mul(1_000));
        }
        let sql = format!(
            "SELECT identity, reused_from FROM certificate AS old
             WHERE reused_unix_s > ?1 AND {} ORDER BY reused_unix_s",
            is_replaced()
        );
        let since = now.as_second() - REPORTED_FOR_S;
        for (cluster, node, address) in by_node(&reader, &sql, params![since])? {
            let used = &mut all.entry(cluster).or_default().replaced_used_from;
            used.insert(node, address);
        }
        Ok(all)
    }
}

/// Finds a replaced certificate, unless a use under its identity was recorded recently.
///
/// A joining node gets the grace period only after an enrolment: two joins of one node can overlap,
/// but a renewal gives it no reason to join.
fn find_use(
    connection: &Connection,
    der: &[u8],
    from: SocketAddr,
    is_joining: bool,
    now: Timestamp,
) -> Result<Option<ReplacedUse>, IdentityError> {
    let sql = format!(
        "SELECT identity, serial FROM certificate AS old
         WHERE fingerprint = ?1 AND (revoked_unix_s <= ?2 OR ?4 AND revoked_why = '{RENEWED}') AND {0} AND NOT EXISTS (
             SELECT 1 FROM certificate AS old
             WHERE identity = (SELECT identity FROM certificate WHERE fingerprint = ?1)
               AND reused_unix_s > ?3 AND {0})",
        is_replaced()
    );
    let recently = now.as_second() - RECORD_EVERY_S;
    let values = params![
        fingerprint(der),
        now.as_second() - GRACE_S,
        recently,
        is_joining
    ];
    let mut query = connection.prepare_cached(&sql).doing(READING)?;
    let found = query.query_row(values, |row| {
        Ok(ReplacedUse {
            identity: row.get(0)?,
            serial: row.get(1)?,
            from,
        })
    });
    found.optional().doing(READING)
}

/// Runs a query for a node's identity and one value.
fn by_node<T: FromSql>(
    connection: &Connection,
    sql: &str,
    values: &[&dyn ToSql],
) -> Result<Vec<(ClusterId, NodeName, T)>, IdentityError> {
    let mut query = connection.prepare(sql).doing(READING)?;
    let rows = query.query_map(values, |row| Ok((row.get(0)?, row.get(1)?)));
    let rows: Vec<(String, T)> = rows.and_then(Iterator::collect).doing(READING)?;
    let of_node = |(text, value): (String, T)| {
        let identity = Identity::parse(&text).ok()?;
        Some((identity.cluster()?.clone(), identity.node_name()?, value))
    };
    Ok(rows.into_iter().filter_map(of_node).collect())
}

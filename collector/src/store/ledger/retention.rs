//! Deletes ledger entries that exceed the limits on age, count or size.
//!
//! For count and size, the oldest events of the node that has the most are deleted first.

use std::collections::BTreeMap;
use std::time::Duration;

use facts::name::NodeName;

use super::read::head;
use crate::store::sql::parameter::{Parameter, params};
use crate::store::sql::transaction::{Sql, SqlResult, number};

/// How many of the newest append records (revision and id) are retained.
const KEPT_DECISIONS: u64 = 100_000;
/// The most rows deleted in one batch, so that appends are not blocked for long.
const MAX_REMOVED_AT_ONCE: u64 = 5_000;
/// The storage overhead of an event, in addition to its body.
const ROW_BYTES: u64 = 100;
/// The usual size of a change of a problem, with its share of the problem's record.
const CHANGE_BYTES: u64 = 2_000;
/// The size limit leaves this many of a cluster's newest changes.
const KEPT_CHANGES: u64 = 1_000;
/// Each cluster, the bytes of its events, and the most changes of problems that it can have. Counting those
/// would read them all, every few seconds.
const SIZES: &str = "
    SELECT cluster,
        (SELECT CAST(SUM(bytes) AS BIGINT) FROM event_share WHERE cluster = head.cluster),
        (SELECT MAX(place) FROM transition WHERE cluster = head.cluster) + 1
            - (SELECT MIN(place) FROM transition WHERE cluster = head.cluster)
    FROM head";
/// The most that the clock is trusted to advance between two hourly retention runs.
const MAX_CLOCK_ADVANCE_MS: i64 = 86_400_000;

/// The limits on the age and number of events and on the file size. The first one reached applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    pub max_age: Duration,
    pub max_events: u64,
    /// The size limit for all clusters together. Events and the history of problems are deleted to meet it.
    pub max_bytes: u64,
}

impl Default for Retention {
    fn default() -> Self {
        Self {
            max_age: Duration::from_hours(90 * 24),
            max_events: 2_000_000,
            max_bytes: 4 << 30,
        }
    }
}

/// The number and size of one node's events.
#[derive(Debug, Default)]
pub(super) struct EventShare {
    events: u64,
    bytes: u64,
    first_place: u64,
}

impl EventShare {
    /// Counts one event of `body` bytes, stored at the ledger position `place`.
    pub(super) fn add(&mut self, body: usize, place: u64) {
        if self.events == 0 {
            self.first_place = place;
        }
        self.events += 1;
        self.bytes += body as u64 + ROW_BYTES;
    }

    /// Adds these counts to the node's stored totals.
    pub(super) fn add_to_stored_totals(
        &self,
        sql: &dyn Sql,
        cluster: &str,
        node: &NodeName,
    ) -> SqlResult<()> {
        sql.execute(
            "INSERT INTO event_share VALUES (?1, ?2, ?3, ?4, ?5)
             ON CONFLICT (cluster, node) DO UPDATE SET events = event_share.events + ?3, bytes = event_share.bytes + ?4",
            params![cluster, node.as_str(), number(self.events), number(self.bytes), number(self.first_place)],
        )
    }
}

/// Deletes one batch of a cluster's old or excess entries and returns the number of deleted events.
/// Call it again until it returns 0.
pub(super) fn delete_expired_batch(
    sql: &dyn Sql,
    cluster: &str,
    retention: Retention,
    now_unix_ms: i64,
) -> SqlResult<u64> {
    if !sql.can_write_cluster(cluster)? {
        return Ok(0);
    }

    let max_age_ms = i64::try_from(retention.max_age.as_millis()).unwrap_or(i64::MAX);
    let oldest_ms = now_unix_ms.saturating_sub(max_age_ms);
    let revision = head(sql, cluster)?.revision.0;

    let too_old = delete_events(
        sql,
        cluster,
        "SELECT place FROM (SELECT place, kept_unix_ms FROM event WHERE cluster = ?1 ORDER BY place LIMIT ?2) AS oldest
         WHERE kept_unix_ms < ?3",
        params![cluster, number(MAX_REMOVED_AT_ONCE), oldest_ms],
    )?;

    let count = "SELECT CAST(SUM(events) AS BIGINT) FROM event_share WHERE cluster = ?1";
    let events = sql.count(count, params![cluster])?;
    let too_many = match events.saturating_sub(retention.max_events) {
        0 => 0,
        excess => delete_oldest_events(sql, cluster, "events", excess)?,
    };

    super::faults::forget_closed(sql, cluster, oldest_ms)?;
    sql.execute(
        "DELETE FROM decision WHERE cluster = ?1 AND revision <= ?2",
        params![cluster, number(revision.saturating_sub(KEPT_DECISIONS))],
    )?;
    super::trends::delete_and_downsample(sql, cluster, now_unix_ms)?;
    Ok(too_old + too_many)
}

/// A part of a cluster's ledger that the size limit can shorten.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Shrinkable {
    /// The changes of problems beyond [`KEPT_CHANGES`].
    Changes { spare: u64 },
    /// Sorts last, so that it is chosen if neither part has a byte to spare.
    Events,
}

/// If the ledger is too large, shortens what takes the most room: the events of a cluster, at its largest
/// node, or a cluster's history of problems.
pub(super) fn shrink_if_too_large(sql: &dyn Sql, max_bytes: u64) -> SqlResult<u64> {
    if !is_too_large(sql, max_bytes)? {
        return Ok(0);
    }

    let mut largest = None;
    for row in sql.query(SIZES, &[])? {
        let (cluster, event_bytes): (String, _) = (row.get(0)?, row.count(1)?);
        let spare = row.count(2)?.saturating_sub(KEPT_CHANGES);
        largest = largest
            .max(Some((event_bytes, cluster.clone(), Shrinkable::Events)))
            .max(Some((
                spare * CHANGE_BYTES,
                cluster,
                Shrinkable::Changes { spare },
            )));
    }

    let Some((_, cluster, part)) = largest else {
        return Ok(0);
    };
    if !sql.can_write_cluster(&cluster)? {
        return Ok(0);
    }
    match part {
        Shrinkable::Events => delete_oldest_events(sql, &cluster, "bytes", MAX_REMOVED_AT_ONCE),
        Shrinkable::Changes { spare } => {
            super::faults::forget_oldest(sql, &cluster, spare.min(MAX_REMOVED_AT_ONCE))
        }
    }
}

/// Deletes the oldest events of the node with the highest value in `column` of `event_share`.
fn delete_oldest_events(sql: &dyn Sql, cluster: &str, column: &str, limit: u64) -> SqlResult<u64> {
    let largest = format!(
        "SELECT node, first_place FROM event_share WHERE cluster = ?1 ORDER BY {column} DESC LIMIT 1"
    );
    let Some(row) = sql.query(&largest, params![cluster])?.pop() else {
        return Ok(0);
    };
    let (node, first): (String, i64) = (row.get(0)?, row.get(1)?);
    delete_events(
        sql,
        cluster,
        "SELECT place FROM event WHERE cluster = ?1 AND node = ?2 AND place >= ?3 ORDER BY place LIMIT ?4",
        params![cluster, node, first, number(limit.min(MAX_REMOVED_AT_ONCE))],
    )
}

/// Deletes the events that the SQL query `places` selects and subtracts them from their nodes'
/// totals.
fn delete_events(
    sql: &dyn Sql,
    cluster: &str,
    places: &str,
    wanted: &[&dyn Parameter],
) -> SqlResult<u64> {
    let delete = format!(
        "DELETE FROM event WHERE cluster = ?1 AND place IN ({places}) RETURNING node, CAST(LENGTH(body) AS BIGINT), place"
    );
    let gone = sql.query(&delete, wanted)?;

    let mut shares: BTreeMap<String, (u64, u64, u64)> = BTreeMap::new();
    for row in &gone {
        let (events, bytes, last) = shares.entry(row.get(0)?).or_default();
        *events += 1;
        *bytes += row.count(1)? + ROW_BYTES;
        *last = (*last).max(row.count(2)?);
    }

    for (node, (events, bytes, last)) in shares {
        sql.execute(
            "UPDATE event_share SET events = events - ?3, bytes = bytes - ?4,
                 first_place = CASE WHEN first_place > ?5 THEN first_place ELSE ?5 END
             WHERE cluster = ?1 AND node = ?2",
            params![
                cluster,
                node,
                number(events),
                number(bytes),
                number(last + 1)
            ],
        )?;
    }
    Ok(gone.len() as u64)
}

/// Returns `now_unix_ms`, limited to one day after the result of the last call. A clock that jumps
/// ahead must not delete the whole history.
pub(super) fn clamp_clock_advance(sql: &dyn Sql, now_unix_ms: i64) -> SqlResult<i64> {
    let advance = "INSERT INTO retention VALUES (1, ?1) ON CONFLICT (one) DO UPDATE SET looked_unix_ms =
                       CASE WHEN ?1 < retention.looked_unix_ms + ?2 THEN ?1 ELSE retention.looked_unix_ms + ?2 END
                   RETURNING looked_unix_ms";
    sql.count(advance, params![now_unix_ms, MAX_CLOCK_ADVANCE_MS])
        .map(number)
}

/// Whether all clusters together use more than `max_bytes`.
pub(super) fn is_too_large(sql: &dyn Sql, max_bytes: u64) -> SqlResult<bool> {
    if let Some(used_bytes) = sql.used_bytes()? {
        return Ok(used_bytes > max_bytes);
    }

    let mut used_bytes = 0;
    for row in sql.query(SIZES, &[])? {
        used_bytes += row.count(1)? + row.count(2)? * CHANGE_BYTES;
    }
    Ok(used_bytes > max_bytes)
}

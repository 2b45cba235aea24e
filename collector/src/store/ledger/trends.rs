//! Stores trends, downsamples them when they are three days old, and deletes them after 30 days.
//!
//! Trends are no decisions: they need no order and no epoch. Each row holds what one collector has
//! sampled, and readers merge all rows, so a restart or a takeover only starts a new one.

use std::io::{Read as _, Write as _};
use std::ops::Range;

use facts::name::identity::ClusterId;
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use health::trend::{
    COARSE_STEP, DAY, FINE_AGE, FINE_STEP, MAX_AGE, Minutes, Trends, minutes, step_start, unix_ms,
};

use crate::store::sql::parameter::{Parameter, params};
use crate::store::sql::transaction::{DatabaseError, Sql, SqlResult};

/// The most rows that one read returns. 30 days have about 125, and one more for each restart.
const MAX_ROWS_READ: usize = 1_000;
/// The most rows that are downsampled at once, so that appends are not blocked for long.
const MAX_ROWS_FOLDED: usize = 48;

/// Encoded trends, ready to be stored.
#[derive(Debug, Clone)]
pub struct TrendRow {
    cluster: String,
    began_unix_ms: i64,
    step: Minutes,
    period: Range<Minutes>,
    body: Vec<u8>,
}

impl TrendRow {
    /// Encodes trends as compressed JSON. Returns `None` if they are empty.
    pub fn new(cluster: &str, began_unix_ms: i64, trends: &Trends) -> Option<Self> {
        let period = trends.period()?;
        // Encoding cannot fail: all keys are names or numbers, and the output is in memory.
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::new(3));
        encoder.write_all(&serde_json::to_vec(trends).ok()?).ok()?;
        Some(Self {
            cluster: cluster.to_owned(),
            began_unix_ms,
            step: trends.step,
            period,
            body: encoder.finish().ok()?,
        })
    }
}

/// A row as it was read. It is decoded outside of the transaction.
#[derive(Debug)]
pub(crate) struct StoredTrends {
    pub(crate) began_unix_ms: i64,
    body: Vec<u8>,
}

impl StoredTrends {
    pub(crate) fn decode(&self) -> SqlResult<Trends> {
        let mut json = Vec::new();
        let read = DeflateDecoder::new(self.body.as_slice()).read_to_end(&mut json);
        read.map_err(DatabaseError::row)?;
        serde_json::from_slice(&json).map_err(DatabaseError::row)
    }
}

/// Inserts or replaces a row, so that saving it twice counts nothing twice.
pub(super) fn save(sql: &dyn Sql, row: &TrendRow) -> SqlResult<()> {
    // Retention finds the clusters in this table.
    sql.execute(
        "INSERT INTO head SELECT ?1, 0, 0, 0, 0, 0 WHERE NOT EXISTS (SELECT 1 FROM head WHERE cluster = ?1)
         ON CONFLICT DO NOTHING",
        params![row.cluster],
    )?;
    sql.execute(
        "INSERT INTO trend VALUES (?1, ?2, ?3, ?4, ?5, ?6) ON CONFLICT (cluster, began_unix_ms)
         DO UPDATE SET step_minutes = ?3, from_minute = ?4, to_minute = ?5, body = ?6",
        params![
            row.cluster,
            row.began_unix_ms,
            row.step,
            row.period.start,
            row.period.end,
            row.body
        ],
    )
}

/// Returns the rows that overlap the period, newest first.
pub(super) fn read(
    sql: &dyn Sql,
    cluster: &ClusterId,
    period: &Range<Minutes>,
) -> SqlResult<Vec<StoredTrends>> {
    let condition = format!(
        "to_minute > ?2 AND from_minute < ?3 ORDER BY began_unix_ms DESC LIMIT {MAX_ROWS_READ}"
    );
    let wanted = params![cluster.as_str(), period.start, period.end];
    query_rows(sql, &condition, wanted)
}

fn query_rows(
    sql: &dyn Sql,
    condition: &str,
    wanted: &[&dyn Parameter],
) -> SqlResult<Vec<StoredTrends>> {
    let select =
        format!("SELECT began_unix_ms, body FROM trend WHERE cluster = ?1 AND {condition}");
    let mut stored = Vec::new();
    for row in sql.query(&select, wanted)? {
        stored.push(StoredTrends {
            began_unix_ms: row.get(0)?,
            body: row.get(1)?,
        });
    }
    Ok(stored)
}

/// Deletes the rows that are too old, and joins the rows of an old day into one with a longer step.
/// The caller has locked the cluster.
pub(super) fn delete_and_downsample(
    sql: &dyn Sql,
    cluster: &str,
    now_unix_ms: i64,
) -> SqlResult<()> {
    let now = minutes(now_unix_ms);
    // The condition on the key spares the search all newer rows.
    let oldest = now.saturating_sub(MAX_AGE);
    sql.execute(
        "DELETE FROM trend WHERE cluster = ?1 AND began_unix_ms < ?2 AND to_minute <= ?3",
        params![cluster, unix_ms(oldest), oldest],
    )?;

    let midnight = step_start(now.saturating_sub(FINE_AGE), DAY);
    let condition = format!(
        "began_unix_ms < ?2 AND to_minute <= ?3 AND step_minutes = {FINE_STEP}
         ORDER BY began_unix_ms LIMIT {MAX_ROWS_FOLDED}"
    );
    let wanted = params![cluster, unix_ms(midnight), midnight];
    let rows = query_rows(sql, &condition, wanted)?;

    let mut day = Trends::new(COARSE_STEP);
    for row in &rows {
        // A damaged row is dropped. An error would stop the retention of events too.
        if let Ok(trends) = row.decode() {
            day.merge(&trends, &(oldest..midnight));
        }
        sql.execute(
            "DELETE FROM trend WHERE cluster = ?1 AND began_unix_ms = ?2",
            params![cluster, row.began_unix_ms],
        )?;
    }

    if let Some(first) = rows.first()
        && let Some(joined) = TrendRow::new(cluster, first.began_unix_ms, &day)
    {
        save(sql, &joined)?;
    }
    Ok(())
}

//! History queries: the positions of the newest events, and the changes to incidents.
//!
//! Rows are read in pages, so memory use stays close to the size of the result.

use facts::name::NodeName;
use rusqlite::params;

use super::decision::KeptStep;
use super::read::head;
use super::{HistoryMark, MAX_STEPS_READ, Newest, NewestWanted};
use crate::sql_backend::sql::{Sql, SqlResult, SqlRow, number};

/// The SQL query that selects each incident change together with the change that opened its
/// fault.
const STEPS: &str = "
    SELECT step.place, step.body,
           (SELECT body FROM transition AS opening
            WHERE opening.cluster = step.cluster AND opening.fault = step.fault
            ORDER BY opening.place LIMIT 1)
    FROM transition AS step";

/// Returns one page of incident changes after the ledger position `after`, oldest first.
pub(super) fn steps(sql: &dyn Sql, cluster: &str, after: u64) -> SqlResult<Vec<KeptStep>> {
    let select =
        format!("{STEPS} WHERE cluster = ?1 AND place > ?2 ORDER BY place LIMIT {MAX_STEPS_READ}");
    sql.query(&select, params![cluster, number(after)])?
        .iter()
        .map(parse_step_row)
        .collect()
}

/// Returns the ledger positions of the newest events and incident changes that match the query.
pub(super) fn newest(sql: &dyn Sql, wanted: &NewestWanted) -> SqlResult<Newest> {
    let (cluster, node) = (wanted.cluster.as_str(), wanted.node.as_ref());
    let event_time = |row: &SqlRow| {
        let event_node: String = row.get(2)?;
        let fits = node
            .map(NodeName::as_str)
            .is_none_or(|node| node == event_node);
        Ok(fits.then_some(row.get(1)?))
    };
    let step_time = |row: &SqlRow| {
        let kept = parse_step_row(row)?;
        Ok(node
            .is_none_or(|node| kept.is_about(node))
            .then_some(kept.step.at_unix_ms))
    };

    Ok(Newest {
        events: scan_newest_first(
            sql,
            wanted,
            "SELECT place, kept_unix_ms, node FROM event",
            event_time,
        )?,
        steps: scan_newest_first(sql, wanted, STEPS, step_time)?,
        last_event: head(sql, cluster)?.last_place,
        last_step: sql.count(
            "SELECT MAX(place) FROM transition WHERE cluster = ?1",
            params![cluster],
        )?,
    })
}

/// Scans the rows of `select` from newest to oldest. The first column must be the ledger position.
/// `time_of` returns the time of a matching row and `None` for any other.
fn scan_newest_first(
    sql: &dyn Sql,
    wanted: &NewestWanted,
    select: &str,
    time_of: impl Fn(&SqlRow) -> SqlResult<Option<i64>>,
) -> SqlResult<Vec<HistoryMark>> {
    let select = format!(
        "{select} WHERE cluster = ?1 AND place < ?2 ORDER BY place DESC LIMIT {MAX_STEPS_READ}"
    );
    let mut place = u64::MAX;
    let mut next_page = || {
        let rows = sql.query(&select, params![wanted.cluster.as_str(), number(place)])?;
        let mut page = Vec::new();
        for row in &rows {
            place = row.count(0)?;
            page.extend(time_of(row)?.map(|kept_unix_ms| HistoryMark {
                place,
                kept_unix_ms,
            }));
        }
        SqlResult::Ok((!rows.is_empty()).then_some(page))
    };

    // The iterator reads a page only when it is needed, and ends at an error.
    let mut first_error = None;
    let pages = std::iter::from_fn(|| {
        next_page()
            .map_err(|error| first_error = Some(error))
            .ok()?
    });
    let marks = wanted.apply_limits(pages.flatten());
    first_error.map_or(Ok(marks), Err)
}

fn parse_step_row(row: &SqlRow) -> SqlResult<KeptStep> {
    Ok(KeptStep {
        place: row.count(0)?,
        step: row.json(1)?,
        opening: row.json(2)?,
    })
}

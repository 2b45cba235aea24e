//! History queries: the positions of the newest events, and the changes to problems.
//!
//! Rows are read in pages, so memory use stays close to the size of the result.

use facts::name::NodeName;

use super::decision::LedgerStep;
use super::read::head;
use super::unreadable::UnreadableRows;
use super::{HistoryMark, MAX_STEPS_READ, Newest, NewestWanted};
use crate::store::sql::parameter::params;
use crate::store::sql::transaction::{Sql, SqlResult, SqlRow, number};

const EVENTS: &str = "SELECT place, kept_unix_ms, node FROM event";

/// The SQL query that selects each problem change together with the change that opened its
/// fault.
const STEPS: &str = "
    SELECT step.place, step.body,
           (SELECT body FROM transition AS opening
            WHERE opening.cluster = step.cluster AND opening.fault = step.fault
            ORDER BY opening.place LIMIT 1)
    FROM transition AS step";

/// Returns one page of problem changes after the ledger position `after`, oldest first.
pub(super) fn steps(sql: &dyn Sql, cluster: &str, mut after: u64) -> SqlResult<Vec<LedgerStep>> {
    let select =
        format!("{STEPS} WHERE cluster = ?1 AND place > ?2 ORDER BY place LIMIT {MAX_STEPS_READ}");
    let mut unreadable = UnreadableRows::new(cluster, "transition");

    // Make up for skipped rows: callers take a short page for the last one.
    let mut steps = Vec::new();
    while steps.len() < MAX_STEPS_READ {
        let rows = sql.query(&select, params![cluster, number(after)])?;
        for row in &rows {
            after = row.count(0)?;
            steps.extend(unreadable.skip(after, parse_step_row(row)));
        }
        if rows.len() < MAX_STEPS_READ {
            break;
        }
    }
    steps.truncate(MAX_STEPS_READ);
    Ok(steps)
}

/// Returns the ledger positions of the newest events and problem changes that match the query.
pub(super) fn newest(sql: &dyn Sql, wanted: &NewestWanted) -> SqlResult<Newest> {
    let (cluster, node) = (wanted.cluster.as_str(), wanted.node.as_ref());
    Ok(Newest {
        events: scan_newest_first(sql, wanted, EVENTS, |row| event_time(row, node))?,
        steps: scan_newest_first(sql, wanted, STEPS, |row| Ok(step_time(row, node)))?,
        last_event: head(sql, cluster)?.last_place,
        last_step: sql.count(
            "SELECT MAX(place) FROM transition WHERE cluster = ?1",
            params![cluster],
        )?,
    })
}

/// Returns the time of a row of [`EVENTS`], or `None` if the event is not from the wanted `node`.
fn event_time(row: &SqlRow, node: Option<&NodeName>) -> SqlResult<Option<i64>> {
    let event_node: String = row.get(2)?;
    let kept_unix_ms: i64 = row.get(1)?;
    let is_wanted = node.is_none_or(|node| node.as_str() == event_node);
    Ok(is_wanted.then_some(kept_unix_ms))
}

/// Returns the time of a row of [`STEPS`], or `None` if the change is unreadable or not about the
/// wanted `node`.
fn step_time(row: &SqlRow, node: Option<&NodeName>) -> Option<i64> {
    let kept = parse_step_row(row).ok()?;
    let is_wanted = node.is_none_or(|node| kept.is_about(node));
    is_wanted.then_some(kept.step.at_unix_ms)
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
    let mut next_page = || -> SqlResult<Option<Vec<HistoryMark>>> {
        let rows = sql.query(&select, params![wanted.cluster.as_str(), number(place)])?;
        if rows.is_empty() {
            return Ok(None);
        }

        let mut page = Vec::new();
        for row in &rows {
            place = row.count(0)?;
            if let Some(kept_unix_ms) = time_of(row)? {
                page.push(HistoryMark {
                    place,
                    kept_unix_ms,
                });
            }
        }
        Ok(Some(page))
    };

    // The iterator reads a page only when it is needed, and ends at an error.
    let mut first_error = None;
    let pages = std::iter::from_fn(|| match next_page() {
        Ok(page) => page,
        Err(error) => {
            first_error = Some(error);
            None
        }
    });
    let marks = wanted.apply_limits(pages.flatten());

    match first_error {
        Some(error) => Err(error),
        None => Ok(marks),
    }
}

fn parse_step_row(row: &SqlRow) -> SqlResult<LedgerStep> {
    Ok(LedgerStep {
        place: row.count(0)?,
        step: row.json(1)?,
        opening: row.json(2)?,
    })
}

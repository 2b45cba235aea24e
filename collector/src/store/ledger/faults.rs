//! A cluster's faults. Each is one record with its present state. The changes that led there are
//! stored too, but only to be shown.

use std::collections::BTreeMap;

use alerts::problem::{FindingRecord, MAX_RETURNING, ProblemTransition, Problems, RecordId};

use super::unreadable::UnreadableRows;
use crate::store::sql::parameter::params;
use crate::store::sql::transaction::{Sql, SqlResult, number, to_json};

const OPEN: &str = "closed_unix_ms IS NULL";

/// Returns the open faults and the latest closed ones, in the order of their last change.
///
/// An unreadable one is left out. If it still exists, it is found again and gets a new number.
pub(super) fn read(sql: &dyn Sql, cluster: &str) -> SqlResult<Vec<FindingRecord>> {
    let closed = format!("NOT {OPEN} ORDER BY place DESC LIMIT {MAX_RETURNING}");
    let mut rows = read_rows(sql, cluster, &closed)?;
    rows.reverse();
    rows.extend(read_rows(sql, cluster, OPEN)?);
    Ok(rows.into_iter().filter_map(|(_, fault)| fault).collect())
}

/// Returns the faults that meet an SQL condition. `None` stands for one that cannot be read.
fn read_rows(
    sql: &dyn Sql,
    cluster: &str,
    condition: &str,
) -> SqlResult<Vec<(RecordId, Option<FindingRecord>)>> {
    let select = format!("SELECT id, body FROM fault WHERE cluster = ?1 AND {condition}");
    let mut unreadable = UnreadableRows::new(cluster, "fault");

    let mut rows = Vec::new();
    for row in sql.query(&select, params![cluster])? {
        let id = row.count(0)?;
        rows.push((id, unreadable.skip(id, row.json(1))));
    }
    Ok(rows)
}

/// Adds the steps to the history, and writes the faults that they change.
pub(super) fn apply(sql: &dyn Sql, cluster: &str, steps: &[ProblemTransition]) -> SqlResult<()> {
    let Some(first) = steps.first() else {
        return Ok(());
    };

    let mut stored = BTreeMap::new();
    for (id, fault) in read_rows(sql, cluster, OPEN)? {
        match fault {
            Some(fault) => drop(stored.insert(id, fault)),
            None => close_unreadable(sql, cluster, id, first.at_unix_ms)?,
        }
    }
    for step in steps.iter().filter(|step| step.step.reopens()) {
        let select = "SELECT body FROM fault WHERE cluster = ?1 AND id = ?2";
        let row = sql.first_row(select, params![cluster, number(step.record)])?;
        stored.extend(row.and_then(|row| Some((step.record, row.json(0).ok()?))));
    }

    let last = "SELECT MAX(place) FROM transition WHERE cluster = ?1";
    let mut place = sql.count(last, params![cluster])?;
    let mut problems = Problems::default().with_records(stored.values().cloned());
    for step in steps {
        place += 1;
        sql.execute(
            "INSERT INTO transition VALUES (?1, ?2, ?3, ?4)",
            params![cluster, number(place), number(step.record), to_json(step)?],
        )?;

        problems.apply(step);
        if let Some(fault) = problems.get(step.record) {
            save(sql, cluster, fault, place)?;
            stored.insert(fault.id, fault.clone());
        }
    }

    // The end of a cause also changes its effects.
    for fault in problems.open() {
        if stored.get(&fault.id) != Some(fault) {
            save(sql, cluster, fault, place)?;
        }
    }
    Ok(())
}

/// Lets retention delete a fault that no step will ever close.
fn close_unreadable(sql: &dyn Sql, cluster: &str, id: RecordId, unix_ms: i64) -> SqlResult<()> {
    let close = "UPDATE fault SET closed_unix_ms = ?3 WHERE cluster = ?1 AND id = ?2";
    sql.execute(close, params![cluster, number(id), unix_ms])
}

fn save(sql: &dyn Sql, cluster: &str, fault: &FindingRecord, place: u64) -> SqlResult<()> {
    sql.execute(
        "INSERT INTO fault VALUES (?1, ?2, ?3, ?4, ?5)
         ON CONFLICT (cluster, id) DO UPDATE SET place = ?3, closed_unix_ms = ?4, body = ?5",
        params![
            cluster,
            number(fault.id),
            number(place),
            fault.closed_unix_ms,
            to_json(fault)?
        ],
    )
}

/// Deletes the faults that were closed before this time, with their history.
pub(super) fn forget_closed(sql: &dyn Sql, cluster: &str, before_unix_ms: i64) -> SqlResult<()> {
    let old = "FROM fault WHERE cluster = ?1 AND closed_unix_ms < ?2";
    for delete in [
        format!("DELETE FROM transition WHERE cluster = ?1 AND fault IN (SELECT id {old})"),
        format!("DELETE {old}"),
    ] {
        sql.execute(&delete, params![cluster, before_unix_ms])?;
    }
    Ok(())
}

/// Deletes up to `count` of the oldest changes, and the closed faults that have no later one. Returns the
/// number of changes.
pub(super) fn forget_oldest(sql: &dyn Sql, cluster: &str, count: u64) -> SqlResult<u64> {
    let first = "SELECT MIN(place) FROM transition WHERE cluster = ?1";
    let kept_from = number(sql.count(first, params![cluster])? + count);

    let faults = format!("DELETE FROM fault WHERE cluster = ?1 AND place < ?2 AND NOT {OPEN}");
    sql.execute(&faults, params![cluster, kept_from])?;
    let changes = "DELETE FROM transition WHERE cluster = ?1 AND place < ?2 RETURNING place";
    Ok(sql.query(changes, params![cluster, kept_from])?.len() as u64)
}

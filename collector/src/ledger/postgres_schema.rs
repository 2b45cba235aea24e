//! The ledger's tables in PostgreSQL, and the import from a SQLite file.

use rusqlite::Connection;

use crate::sql_backend::sql::{Sql, SqlResult, SqlRow};

const SCHEMA: &str = include_str!("../../schema/postgres/ledger.sql");
/// The tables that are copied from a ledger file.
const TABLES: &[&str] = &[
    "head",
    "decision",
    "spool",
    "event",
    "event_share",
    "transition",
    "lease_step",
    "alert_step",
    "trend",
];
const COPIED_AT_ONCE: usize = 512;

pub(crate) fn create_tables(sql: &dyn Sql) -> SqlResult<()> {
    sql.script(SCHEMA)
}

/// Copies all rows of a ledger file. Calls `progress` with the number of rows copied so far.
pub(crate) fn copy_rows(
    from: &Connection,
    to: &dyn Sql,
    mut progress: impl FnMut(usize),
) -> SqlResult<()> {
    let mut copied = 0;
    for table in TABLES {
        let mut statement = from.prepare(&format!("SELECT * FROM {table}"))?;
        let mut rows = statement
            .query_map([], |row| SqlRow::try_from(row))?
            .peekable();
        while rows.peek().is_some() {
            let batch: Vec<SqlRow> = rows
                .by_ref()
                .take(COPIED_AT_ONCE)
                .collect::<Result<_, _>>()?;
            to.insert(table, &batch)?;
            copied += batch.len();
            progress(copied);
        }
    }
    Ok(())
}

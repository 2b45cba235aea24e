//! The ledger's tables in PostgreSQL, and the import from a SQLite file.

use rusqlite::{Connection, params};

use crate::sql_backend::sql::{Sql, SqlResult, SqlRow, number};

/// The schema version of all shared tables. It also covers the tables of `identity.db`, because the
/// shared change log refers to them by name.
pub(crate) const FORMAT: u64 = 1;

const MEMBERS: &str = include_str!("../../schema/postgres/members.sql");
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

pub(crate) fn create(sql: &dyn Sql, collector: &str) -> SqlResult<()> {
    create_tables(sql)?;
    sql.script(MEMBERS)?;
    sql.execute(
        "INSERT INTO collector VALUES (?1, ?2)",
        params![collector, number(FORMAT)],
    )
}

/// Whether the user can create tables. Since PostgreSQL 15, `GRANT ALL` on the database is not enough.
pub(crate) fn can_create_tables(sql: &dyn Sql) -> SqlResult<bool> {
    let select = "SELECT count(*) WHERE has_schema_privilege(current_schema(), 'CREATE')";
    Ok(sql.count(select, &[])? == 1)
}

/// Returns the id of the collector that owns the database, and the schema version.
pub(crate) fn owning_collector(sql: &dyn Sql) -> SqlResult<Option<(String, u64)>> {
    if sql.count("SELECT count(to_regclass('collector'))", &[])? == 0 {
        return Ok(None);
    }
    let row = sql.query("SELECT id, format FROM collector", &[])?.pop();
    row.map(|row| Ok((row.get(0)?, row.count(1)?))).transpose()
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

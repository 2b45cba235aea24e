//! The ledger's tables in PostgreSQL, and the import from a SQLite file.
//!
//! The columns are those of `sqlite_schema.rs`, in the same order.

use rusqlite::Connection;

use crate::database::sql::{Sql, SqlResult, SqlRow};

/// Name, columns and primary key of each table. `cluster` is prepended to both columns and key.
const TABLES: &[(&str, &str, &str)] = &[
    (
        "head",
        "revision BIGINT, epoch BIGINT, last_place BIGINT, last_incident BIGINT, decider TEXT DEFAULT ''",
        "",
    ),
    (
        "decision",
        "revision BIGINT, epoch BIGINT, writer BIGINT, number BIGINT",
        ", revision",
    ),
    (
        "spool",
        "node TEXT, spool BYTEA, up_to BIGINT, events BIGINT, last_place BIGINT",
        ", node, spool",
    ),
    (
        "event",
        "place BIGINT, node TEXT, spool BYTEA, number BIGINT, last BIGINT, kept_unix_ms BIGINT, body BYTEA",
        ", place",
    ),
    (
        "event_share",
        "node TEXT, events BIGINT, bytes BIGINT, first_place BIGINT",
        ", node",
    ),
    (
        "transition",
        "place BIGINT, incident BIGINT, at_unix_ms BIGINT, closes BIGINT, body TEXT",
        ", place",
    ),
    ("lease_step", "place BIGINT, body TEXT", ", place"),
    (
        "alert_step",
        "place BIGINT, at_unix_ms BIGINT, message BIGINT, head BIGINT, body TEXT",
        ", place",
    ),
];
const OTHERS: &str = "
    CREATE INDEX transition_incident ON transition (cluster, incident, place);
    CREATE TABLE retention (one BIGINT PRIMARY KEY, looked_unix_ms BIGINT);
    -- Always empty: database/postgres.rs writes to it at the end of each read.
    CREATE TABLE barrier (one BIGINT);";
const COPIED_AT_ONCE: usize = 512;

pub(crate) fn create_tables(sql: &dyn Sql) -> SqlResult<()> {
    for (table, columns, key) in TABLES {
        sql.script(&format!("CREATE TABLE {table} (cluster TEXT COLLATE \"C\", {columns}, PRIMARY KEY (cluster{key}))"))?;
    }
    sql.script(OTHERS)
}

/// Copies all rows of a ledger file. Calls `progress` with the number of rows copied so far.
pub(crate) fn copy_rows(
    from: &Connection,
    to: &dyn Sql,
    mut progress: impl FnMut(usize),
) -> SqlResult<()> {
    let mut copied = 0;
    for (table, ..) in TABLES {
        let mut all = from.prepare(&format!("SELECT * FROM {table}"))?;
        let mut rows = all.query_map([], |row| SqlRow::try_from(row))?.peekable();
        while rows.peek().is_some() {
            let some: Vec<SqlRow> = rows
                .by_ref()
                .take(COPIED_AT_ONCE)
                .collect::<Result<_, _>>()?;
            to.insert(table, &some)?;
            copied += some.len();
            progress(copied);
        }
    }
    Ok(())
}

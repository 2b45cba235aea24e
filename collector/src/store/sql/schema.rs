//! The tables of the collector's one database, and the migrations that create them on either engine.

use rusqlite::Connection;

use super::transaction::{Sql, SqlResult, SqlRow};

/// Each raises the format by one. Never change a released migration.
pub(crate) const MIGRATIONS: &[&str] = &[include_str!("../../../schema/1_tables.sql")];
/// The format that this program writes.
pub(crate) const FORMAT: u64 = MIGRATIONS.len() as u64;

/// A table comes after those that it refers to.
pub(crate) const IDENTITY_TABLES: &[&str] = &[
    "collector",
    "member",
    "cluster",
    "node",
    "nodelist",
    "token",
    "certificate",
    "access_token",
    "password",
    "login_binding",
];
const LEDGER_TABLES: &[&str] = &[
    "head",
    "decision",
    "spool",
    "event",
    "event_share",
    "fault",
    "transition",
    "maintenance",
    "regression",
    "rollout",
    "alert",
    "trend",
    "retention",
];
const COPIED_AT_ONCE: usize = 512;

/// Runs those of the migrations that the database lacks.
pub(crate) fn migrate(sql: &dyn Sql, migrations: &[&str]) -> SqlResult<()> {
    let found = sql.format()?;
    for (migration, format) in migrations.iter().zip(1..) {
        if format > found {
            sql.run_migration(migration, format)?;
        }
    }
    Ok(())
}

/// Copies all rows of a file. Calls `progress` with the number of rows copied so far.
pub(crate) fn copy_rows(
    from: &Connection,
    to: &dyn Sql,
    mut progress: impl FnMut(usize),
) -> SqlResult<()> {
    let mut copied = 0;
    for table in IDENTITY_TABLES.iter().chain(LEDGER_TABLES) {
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_table_is_copied() {
        let database = Connection::open_in_memory().unwrap();
        migrate(&database, MIGRATIONS).unwrap();
        let rows = database.query("SELECT name FROM sqlite_schema WHERE type = 'table'", &[]);
        let tables = BTreeSet::from_iter(
            rows.unwrap()
                .iter()
                .map(|row| row.get::<String>(0).unwrap()),
        );

        let listed = [IDENTITY_TABLES, LEDGER_TABLES, &["owner", "barrier"]].concat();
        assert_eq!(tables, listed.into_iter().map(str::to_owned).collect());
    }
}

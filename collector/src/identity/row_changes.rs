//! Records a transaction's changes to identity.db as SQL that other members can replay.

use rusqlite::Connection;
use rusqlite::config::DbConfig;

use crate::sql_backend::sql::{Sql as _, SqlResult};

/// The query that lists the columns to replicate. It omits those that are local to each machine:
/// its addresses and its replication position.
const SHARED_COLUMNS: &str = "
    SELECT list.name, col.name, col.type FROM sqlite_schema AS list, pragma_table_info(list.name) AS col
    WHERE list.type = 'table' AND list.name NOT LIKE 'sqlite_%' AND list.name NOT IN ('address', 'replica', 'identity_change')
    ORDER BY list.name, col.cid";

/// A row of [`SHARED_COLUMNS`].
struct Column {
    table: String,
    name: String,
    /// The SQL type.
    kind: String,
}

/// Starts recording this connection's changes. Rows keep their rowid, which orders them by age.
pub(super) fn start_recording(writer: &Connection) -> SqlResult<()> {
    // Only temporary triggers run. A stored one can only come from a thief of the members' key, and
    // could undo the revocations of a new CA.
    writer.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, false)?;

    writer.script("PRAGMA temp_store = MEMORY; CREATE TEMP TABLE changed (statement TEXT)")?;

    let mut columns = Vec::new();
    for row in writer.query(SHARED_COLUMNS, &[])? {
        columns.push(Column {
            table: row.get(0)?,
            name: row.get(1)?,
            kind: row.get(2)?,
        });
    }
    for of_table in columns.chunk_by(|left, right| left.table == right.table) {
        create_triggers(writer, of_table)?;
    }
    Ok(())
}

/// Creates the triggers that record each change to one table, given its columns.
fn create_triggers(writer: &Connection, columns: &[Column]) -> SqlResult<()> {
    let Some(Column { table, .. }) = columns.first() else {
        return Ok(());
    };

    let (mut names, mut values) = (Vec::new(), Vec::new());
    for column in columns {
        names.push(format!("\"{}\"", column.name));
        values.push(literal_expression(&column.name, &column.kind));
    }
    let names = names.join(",");
    let values = values.join(" || ',' || ");

    let insert = format!(
        "'INSERT OR REPLACE INTO {table} (rowid,{names}) VALUES (' || NEW.rowid || ',' || {values} || ')'"
    );
    let update = format!(
        "'UPDATE {table} SET ({names}) = (' || {values} || ') WHERE rowid = ' || OLD.rowid"
    );
    let delete = format!("'DELETE FROM {table} WHERE rowid = ' || OLD.rowid");
    for (event, statement) in [("INSERT", insert), ("UPDATE", update), ("DELETE", delete)] {
        writer.script(&format!(
            "CREATE TEMP TRIGGER {table}_{event} AFTER {event} ON main.{table} BEGIN INSERT INTO changed VALUES ({statement}); END"
        ))?;
    }
    Ok(())
}

/// Builds an expression that renders a new value as an SQL literal. `quote` alone would truncate
/// text at a NUL.
fn literal_expression(column: &str, kind: &str) -> String {
    match kind {
        "TEXT" => format!("'CAST(' || quote(CAST(NEW.\"{column}\" AS BLOB)) || ' AS TEXT)'"),
        _ => format!("quote(NEW.\"{column}\")"),
    }
}

/// Returns and clears the recorded statements.
pub(super) fn take_statements(writer: &Connection) -> SqlResult<String> {
    let rows = writer.query("SELECT statement || ';' FROM changed ORDER BY rowid", &[])?;
    writer.script("DELETE FROM changed")?;
    rows.iter().map(|row| row.get::<String>(0)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_trigger_cannot_undo_a_change() {
        let writer = Connection::open_in_memory().unwrap();
        let planted = "CREATE TABLE token (id TEXT); INSERT INTO token VALUES ('stolen');
            CREATE TRIGGER keep BEFORE DELETE ON token BEGIN SELECT RAISE(IGNORE); END";
        writer.script(planted).unwrap();

        start_recording(&writer).unwrap();
        writer.script("DELETE FROM token").unwrap();
        assert_eq!(
            take_statements(&writer).unwrap(),
            "DELETE FROM token WHERE rowid = 1;"
        );
    }
}

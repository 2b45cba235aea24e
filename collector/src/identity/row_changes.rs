//! Records a transaction's changes to identity.db as SQL that other members can replay.

use rusqlite::Connection;
use rusqlite::config::DbConfig;

use crate::sql_backend::sql::{Sql as _, SqlResult};

/// The query that lists the columns to replicate. It omits those that are local to each machine:
/// its addresses, its replication position and its position in the audit log.
const SHARED_COLUMNS: &str = "
    SELECT list.name, col.name, col.type FROM sqlite_schema AS list, pragma_table_info(list.name) AS col
    WHERE list.type = 'table' AND list.name NOT LIKE 'sqlite_%' AND list.name NOT IN ('address', 'replica', 'identity_change', 'audit_position')
    ORDER BY list.name, col.cid";

/// Starts recording this connection's changes. Rows keep their rowid, which orders them by age.
pub(super) fn record(writer: &Connection) -> SqlResult<()> {
    // Only temporary triggers run. A stored one can only come from a thief of the members' key, and
    // could undo the revocations of a new CA.
    writer.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, false)?;

    writer.script("PRAGMA temp_store = MEMORY; CREATE TEMP TABLE changed (statement TEXT)")?;
    let mut columns: Vec<[String; 3]> = Vec::new();
    for row in writer.query(SHARED_COLUMNS, &[])? {
        columns.push([row.get(0)?, row.get(1)?, row.get(2)?]);
    }
    for columns in columns.chunk_by(|one, other| one[0] == other[0]) {
        let Some([table, ..]) = columns.first() else {
            continue;
        };
        let names =
            Vec::from_iter(columns.iter().map(|[_, name, _]| format!("\"{name}\""))).join(",");
        let values = Vec::from_iter(columns.iter().map(|[_, name, kind]| literal(name, kind)))
            .join(" || ',' || ");
        for (event, statement) in [
            (
                "INSERT",
                format!(
                    "'INSERT OR REPLACE INTO {table} (rowid,{names}) VALUES (' || NEW.rowid || ',' || {values} || ')'"
                ),
            ),
            (
                "UPDATE",
                format!(
                    "'UPDATE {table} SET ({names}) = (' || {values} || ') WHERE rowid = ' || OLD.rowid"
                ),
            ),
            (
                "DELETE",
                format!("'DELETE FROM {table} WHERE rowid = ' || OLD.rowid"),
            ),
        ] {
            writer.script(&format!(
                "CREATE TEMP TRIGGER {table}_{event} AFTER {event} ON main.{table} BEGIN INSERT INTO changed VALUES ({statement}); END"
            ))?;
        }
    }
    Ok(())
}

/// Builds an expression that renders a new value as an SQL literal. `quote` alone would truncate
/// text at a NUL.
fn literal(column: &str, kind: &str) -> String {
    match kind {
        "TEXT" => format!("'CAST(' || quote(CAST(NEW.\"{column}\" AS BLOB)) || ' AS TEXT)'"),
        _ => format!("quote(NEW.\"{column}\")"),
    }
}

/// Returns and clears the recorded statements.
pub(super) fn take(writer: &Connection) -> SqlResult<String> {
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

        record(&writer).unwrap();
        writer.script("DELETE FROM token").unwrap();
        assert_eq!(take(&writer).unwrap(), "DELETE FROM token WHERE rowid = 1;");
    }
}

//! A cluster's pending messages, message threads and mutes, as records with their present state.

use std::collections::BTreeMap;

use alerts::alert::{AlertRecord, AlertTransition, Alerts};

use super::unreadable::UnreadableRows;
use crate::store::sql::parameter::params;
use crate::store::sql::transaction::{Sql, SqlResult, number, to_json};

/// The stored records by name. `None` stands for one that cannot be read.
type Rows = BTreeMap<String, Option<AlertRecord>>;

/// An unreadable record can make a message go out again, but holds none back.
pub(super) fn read(sql: &dyn Sql, cluster: &str) -> SqlResult<Alerts> {
    read_with_rows(sql, cluster).map(|(alerts, _)| alerts)
}

fn read_with_rows(sql: &dyn Sql, cluster: &str) -> SqlResult<(Alerts, Rows)> {
    let select = "SELECT name, body, thread FROM alert WHERE cluster = ?1";
    let mut unreadable = UnreadableRows::new(cluster, "alert");

    let mut rows = Rows::new();
    let mut with_lost_message = Vec::new();
    for row in sql.query(select, params![cluster])? {
        let name: String = row.get(0)?;
        let record = unreadable.skip(&name, row.json(1));
        if record.is_none() {
            with_lost_message.push(row.count(2)?);
        }
        rows.insert(name, record);
    }

    let mut alerts = Alerts::from_records(rows.values().flatten().cloned());
    for head in with_lost_message {
        alerts.forget_thread(head);
    }
    Ok((alerts, rows))
}

/// Applies the steps, and writes the records that they change. Unreadable ones are deleted.
pub(super) fn apply(sql: &dyn Sql, cluster: &str, steps: &[AlertTransition]) -> SqlResult<()> {
    if steps.is_empty() {
        return Ok(());
    }

    let (mut alerts, mut rows) = read_with_rows(sql, cluster)?;
    for step in steps {
        alerts.apply(step);
    }

    for record in alerts.into_records() {
        let name = record.name();
        if rows.remove(&name).flatten().as_ref() == Some(&record) {
            continue;
        }

        let thread = match &record {
            AlertRecord::Message(pending) => pending.head,
            _ => 0,
        };
        sql.execute(
            "INSERT INTO alert VALUES (?1, ?2, ?3, ?4)
             ON CONFLICT (cluster, name) DO UPDATE SET thread = ?3, body = ?4",
            params![cluster, name, number(thread), to_json(&record)?],
        )?;
    }

    for name in rows.keys() {
        let delete = "DELETE FROM alert WHERE cluster = ?1 AND name = ?2";
        sql.execute(delete, params![cluster, name])?;
    }
    Ok(())
}

//! The PostgreSQL tables that coordinate a group of collectors (members), and the queries on them.

use std::collections::BTreeMap;

use rusqlite::params;

use crate::ledger::postgres_schema;
use crate::sql_backend::sql::{Sql, SqlResult, number};

/// The schema version of all shared tables. It also covers the tables of `identity.db`, because the
/// shared change log refers to them by name.
pub(crate) const FORMAT: u64 = 1;

const TABLES: &str = include_str!("../../schema/postgres/members.sql");

pub(crate) fn create(sql: &dyn Sql, collector: &str) -> SqlResult<()> {
    postgres_schema::create_tables(sql)?;
    sql.script(TABLES)?;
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

/// Increments a collector's heartbeat counter and returns the number of its current run (process
/// start). Pass 0 as `run` on the first call. Returns 0 if a later run has started.
pub(super) fn increment_heartbeat(sql: &dyn Sql, member: &str, run: u64) -> SqlResult<u64> {
    sql.count(
        "INSERT INTO pulse VALUES (?1, 1, 1) ON CONFLICT (member) DO UPDATE
         SET run = CASE ?2 WHEN 0 THEN pulse.run + 1 ELSE ?2 END, counter = pulse.counter + 1
         WHERE ?2 = 0 OR pulse.run <= ?2 RETURNING run",
        params![member, number(run)],
    )
}

pub(crate) fn heartbeat_counters(sql: &dyn Sql) -> SqlResult<BTreeMap<String, u64>> {
    sql.query("SELECT member, counter FROM pulse", &[])?
        .iter()
        .map(|row| Ok((row.get(0)?, row.count(1)?)))
        .collect()
}

/// Returns the decider and epoch of each cluster.
pub(crate) fn deciders(sql: &dyn Sql) -> SqlResult<BTreeMap<String, (String, u64)>> {
    let mut deciders = BTreeMap::new();
    for row in sql.query("SELECT cluster, decider, epoch FROM head", &[])? {
        deciders.insert(row.get(0)?, (row.get(1)?, row.count(2)?));
    }
    Ok(deciders)
}

/// Takes over a cluster by raising its epoch. Returns `false` if the epoch is no longer
/// `seen_epoch` or another transaction is writing for the cluster.
pub(super) fn take_over_cluster(
    sql: &dyn Sql,
    cluster: &str,
    seen_epoch: u64,
    member: &str,
) -> SqlResult<bool> {
    if seen_epoch == 0 {
        sql.execute(
            "INSERT INTO head VALUES (?1, 0, 0, 0, 0, 0) ON CONFLICT DO NOTHING",
            params![cluster],
        )?;
    }
    let epoch = sql.count(
        "UPDATE head SET epoch = epoch + 1, decider = ?3
         WHERE cluster = (SELECT cluster FROM head WHERE cluster = ?1 AND epoch = ?2 FOR UPDATE SKIP LOCKED) RETURNING epoch",
        params![cluster, number(seen_epoch), member],
    )?;
    Ok(epoch > 0)
}

pub(crate) fn synchronous_standbys(sql: &dyn Sql) -> SqlResult<String> {
    let row = sql
        .query("SELECT current_setting('synchronous_standby_names')", &[])?
        .pop();
    row.map_or(Ok(String::new()), |row| row.get(0))
}

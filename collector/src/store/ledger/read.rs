//! Reads decisions, events and the snapshot from the ledger's tables.

use std::collections::BTreeMap;
use std::sync::Arc;

use alerts::problem::Problems;
use facts::name::NodeName;

use super::decision::{
    DecisionId, LedgerEvent, LedgerRecord, LedgerState, Revision, SpoolId, SpoolRow, TakenEvent,
};
use super::{EventsWanted, MAX_EVENTS_READ, MAX_RECORDS_READ, Snapshot, faults, maintenances};
use crate::store::sql::parameter::params;
use crate::store::sql::transaction::{DatabaseError, Sql, SqlResult, SqlRow, number};

#[derive(Debug, Default)]
pub(super) struct Head {
    pub(super) revision: Revision,
    pub(super) epoch: u64,
    pub(super) last_place: u64,
    pub(super) last_problem: u64,
    pub(super) last_fault: u64,
}

/// Reads the cluster's revision, epoch and last assigned numbers. All are zero for a new cluster.
pub(super) fn head(sql: &dyn Sql, cluster: &str) -> SqlResult<Head> {
    let select = "SELECT revision, epoch, last_place, last_incident, last_fault FROM head WHERE cluster = ?1";
    parse_head(&sql.query(select, params![cluster])?)
}

/// Reads the cluster's row in the `head` table and locks out other writers until the transaction
/// ends.
pub(super) fn lock_head(sql: &dyn Sql, cluster: &str) -> SqlResult<Head> {
    let lock = "INSERT INTO head VALUES (?1, 0, 0, 0, 0, 0) ON CONFLICT (cluster) DO UPDATE SET epoch = head.epoch
                RETURNING revision, epoch, last_place, last_incident, last_fault";
    parse_head(&sql.query(lock, params![cluster])?)
}

fn parse_head(rows: &[SqlRow]) -> SqlResult<Head> {
    let Some(row) = rows.first() else {
        return Ok(Head::default());
    };
    Ok(Head {
        revision: Revision(row.count(0)?),
        epoch: row.count(1)?,
        last_place: row.count(2)?,
        last_problem: row.count(3)?,
        last_fault: row.count(4)?,
    })
}

/// Returns the revision, epoch and id of the batches appended after a revision, oldest first.
pub(super) fn records(
    sql: &dyn Sql,
    cluster: &str,
    after: Revision,
) -> SqlResult<Vec<LedgerRecord>> {
    let rows = sql.query(
        "SELECT revision, epoch, writer, number FROM decision WHERE cluster = ?1 AND revision > ?2 ORDER BY revision LIMIT ?3",
        params![cluster, number(after.0), number(MAX_RECORDS_READ as u64)],
    )?;

    let mut records = Vec::new();
    for row in &rows {
        records.push(LedgerRecord {
            revision: Revision(row.count(0)?),
            epoch: row.count(1)?,
            id: DecisionId {
                writer: row.get::<i64>(2)?.cast_unsigned(),
                number: row.get::<i64>(3)?.cast_unsigned(),
            },
        });
    }
    Ok(records)
}

/// Reads a cluster's present state. It needs no history.
pub(super) fn snapshot(sql: &dyn Sql, cluster: &str) -> SqlResult<Snapshot> {
    let head = head(sql, cluster)?;
    let problems = Problems::after(head.last_problem, head.last_fault);
    let kept = LedgerState {
        spools: spools(sql, cluster)?,
        last_place: head.last_place,
        problems: Arc::new(problems.with_records(faults::read(sql, cluster)?)),
        maintenances: Arc::new(maintenances::read(sql, cluster)?),
        alerts: Arc::new(super::alerts::read(sql, cluster)?),
    };
    Ok(Snapshot {
        revision: head.revision,
        epoch: head.epoch,
        kept,
    })
}

/// Returns how far the events of each agent's spool file are stored.
pub(super) fn spools(
    sql: &dyn Sql,
    cluster: &str,
) -> SqlResult<BTreeMap<(NodeName, SpoolId), SpoolRow>> {
    let select = "SELECT node, spool, up_to, events, last_place FROM spool WHERE cluster = ?1";

    let mut spools = BTreeMap::new();
    for row in sql.query(select, params![cluster])? {
        let summary = SpoolRow {
            up_to: row.count(2)?,
            events: row.count(3)?,
            last_place: row.count(4)?,
        };
        spools.insert(
            (parse_node_name(row.get(0)?)?, SpoolId(row.get(1)?)),
            summary,
        );
    }
    Ok(spools)
}

pub(super) fn events(sql: &dyn Sql, wanted: &EventsWanted) -> SqlResult<Vec<LedgerEvent>> {
    let limit = number(wanted.limit.min(MAX_EVENTS_READ) as u64);
    let named = wanted.node.as_ref().map_or("", NodeName::as_str);
    let rows = sql.query(
        "SELECT place, node, spool, number, last, kept_unix_ms, body FROM event
         WHERE cluster = ?1 AND place > ?2 AND (?3 = '' OR node = ?3) ORDER BY place LIMIT ?4",
        params![wanted.cluster.as_str(), number(wanted.after), named, limit],
    )?;

    let mut events = Vec::new();
    for row in rows {
        let event = TakenEvent {
            node: parse_node_name(row.get(1)?)?,
            spool: SpoolId(row.get(2)?),
            number: row.count(3)?,
            last: row.count(4)?,
            kept_unix_ms: row.get(5)?,
            body: row.get(6)?,
        };
        events.push(LedgerEvent {
            place: row.count(0)?,
            event,
        });
    }
    Ok(events)
}

fn parse_node_name(name: String) -> SqlResult<NodeName> {
    NodeName::new(name).map_err(DatabaseError::row)
}

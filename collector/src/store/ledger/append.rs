//! Writes one atomic batch of changes (a `Decision`) to the ledger's tables.

use std::collections::BTreeMap;

use alerts::problem::FIRST_PROVISIONAL;
use facts::name::NodeName;
use facts::name::identity::ClusterId;

use super::decision::{Decision, LedgerState, Revision, TakenEvent};
use super::read::{lock_head, spools};
use super::retention::EventShare;
use super::{AppendOutcome, faults, maintenances};
use crate::store::sql::parameter::params;
use crate::store::sql::transaction::{Sql, SqlResult, SqlRow, number};

/// Writes a batch of events and changes, unless another member has the cluster, or the ledger has a
/// newer epoch or is not at the `expected` revision.
pub(super) fn append(
    sql: &dyn Sql,
    cluster: &ClusterId,
    expected: Revision,
    epoch: u64,
    decision: &Decision,
) -> SqlResult<AppendOutcome> {
    let cluster = cluster.as_str();
    if !sql.can_write_cluster(cluster)? {
        let why = "another member has taken over the cluster".to_owned();
        return Ok(AppendOutcome::Unknown { why });
    }
    let head = lock_head(sql, cluster)?;
    if epoch < head.epoch {
        return Ok(AppendOutcome::NotLeader { epoch: head.epoch });
    }
    if expected != head.revision {
        return Ok(AppendOutcome::Conflict);
    }

    let revision = head.revision.next();
    // The sign does not matter: ids are only compared for equality.
    let (writer, id) = (
        decision.id.writer.cast_signed(),
        decision.id.number.cast_signed(),
    );
    sql.execute(
        "INSERT INTO decision VALUES (?1, ?2, ?3, ?4, ?5)",
        params![cluster, number(revision.0), number(epoch), writer, id],
    )?;
    let last_place = insert_events(sql, cluster, &decision.events, head.last_place)?;
    faults::apply(sql, cluster, &decision.transitions)?;
    super::alerts::apply(sql, cluster, &decision.alerts)?;
    maintenances::apply(sql, cluster, &decision.maintenances)?;

    let (mut last_problem, mut last_fault) = (head.last_problem, head.last_fault);
    for step in &decision.transitions {
        if step.assignment.problem < FIRST_PROVISIONAL {
            last_problem = last_problem.max(step.assignment.problem);
        }
        if step.record < FIRST_PROVISIONAL {
            last_fault = last_fault.max(step.record);
        }
    }
    sql.execute(
        "UPDATE head SET revision = ?2, epoch = ?3, last_place = ?4, last_incident = ?5, last_fault = ?6
         WHERE cluster = ?1",
        params![
            cluster,
            number(revision.0),
            number(epoch),
            number(last_place),
            number(last_problem),
            number(last_fault)
        ],
    )?;
    Ok(AppendOutcome::Ok(revision))
}

/// Inserts the events that are new and returns the ledger position of the last event.
fn insert_events(
    sql: &dyn Sql,
    cluster: &str,
    events: &[TakenEvent],
    last_place: u64,
) -> SqlResult<u64> {
    if events.is_empty() {
        return Ok(last_place);
    }

    let mut before = spools(sql, cluster)?;
    let mut kept = LedgerState {
        spools: before.clone(),
        last_place,
        ..LedgerState::default()
    };
    let mut shares: BTreeMap<&NodeName, EventShare> = BTreeMap::new();
    let mut rows = Vec::with_capacity(events.len());
    for event in events {
        let Some(place) = kept.take(event) else {
            continue;
        };
        shares
            .entry(&event.node)
            .or_default()
            .add(event.body.len(), place);
        rows.push(SqlRow(vec![
            cluster.to_owned().into(),
            number(place).into(),
            event.node.as_str().to_owned().into(),
            event.spool.0.to_vec().into(),
            number(event.number).into(),
            number(event.last).into(),
            event.kept_unix_ms.into(),
            event.body.clone().into(),
        ]));
    }

    sql.insert("event", &rows)?;
    for (node, share) in shares {
        share.add_to_stored_totals(sql, cluster, node)?;
    }

    for (key @ (node, spool), row) in &kept.spools {
        if before.remove(key) != Some(*row) {
            sql.execute(
                "INSERT INTO spool VALUES (?1, ?2, ?3, ?4, ?5, ?6)
                 ON CONFLICT (cluster, node, spool) DO UPDATE SET up_to = ?4, events = ?5, last_place = ?6",
                params![cluster, node.as_str(), spool.0, number(row.up_to), number(row.events), number(row.last_place)],
            )?;
        }
    }
    for (node, spool) in before.keys() {
        let forget = "DELETE FROM spool WHERE cluster = ?1 AND node = ?2 AND spool = ?3";
        sql.execute(forget, params![cluster, node.as_str(), spool.0])?;
    }
    Ok(kept.last_place)
}

//! A cluster's maintenances, regressions and rollout. Each is one record with its present state, so
//! a record that cannot be read spoils no other.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use facts::name::NodeName;
use judge::check::Action;
use judge::maintenance::record::{
    Grant, MAX_OVER, Maintenance, MaintenanceTransition, Maintenances, ReservedSwitch,
};
use serde::de::DeserializeOwned;

use super::unreadable::UnreadableRows;
use crate::store::sql::parameter::params;
use crate::store::sql::transaction::{Sql, SqlResult, SqlRow, number, to_json};

/// The owner of an unreadable maintenance, and its target if that is lost too.
const UNKNOWN: &str = "unknown";

pub(super) fn read(sql: &dyn Sql, cluster: &str) -> SqlResult<Maintenances> {
    let last = "SELECT max(number) FROM maintenance WHERE cluster = ?1";
    let over = format!("is_open = 0 ORDER BY number DESC LIMIT {MAX_OVER}");
    Ok(Maintenances::from_records(
        sql.count(last, params![cluster])?,
        read_open(sql, cluster)?,
        read_records(sql, cluster, "maintenance", "number", &over)?,
        read_records(
            sql,
            cluster,
            "regression",
            "place",
            "TRUE ORDER BY place DESC",
        )?,
        read_records(sql, cluster, "rollout", "number", "TRUE")?.pop_back(),
    ))
}

/// Returns the readable ones of the records that `newest_first` selects, with the newest last.
fn read_records<T: DeserializeOwned>(
    sql: &dyn Sql,
    cluster: &str,
    table: &str,
    key: &str,
    newest_first: &str,
) -> SqlResult<VecDeque<T>> {
    let select = format!("SELECT {key}, body FROM {table} WHERE cluster = ?1 AND {newest_first}");
    let mut unreadable = UnreadableRows::new(cluster, table);

    let mut records = VecDeque::new();
    for row in sql.query(&select, params![cluster])? {
        if let Some(record) = unreadable.skip(row.count(0)?, row.json(1)) {
            records.push_front(record);
        }
    }
    Ok(records)
}

fn read_open(sql: &dyn Sql, cluster: &str) -> SqlResult<Option<Maintenance>> {
    let select = "SELECT number, body, began_unix_ms, nodes, switch FROM maintenance
                  WHERE cluster = ?1 AND is_open != 0";
    let Some(row) = sql.first_row(select, params![cluster])? else {
        return Ok(None);
    };

    let mut unreadable = UnreadableRows::new(cluster, "maintenance");
    match unreadable.skip(row.count(0)?, row.json(1)) {
        Some(maintenance) => Ok(Some(maintenance)),
        None => unreadable_maintenance(&row).map(Some),
    }
}

/// Builds what is known of an open maintenance without its body. Somebody may be working, so it
/// blocks the cluster until it is ended by force. It is overdue, so that it sends an alert and holds
/// none back.
fn unreadable_maintenance(row: &SqlRow) -> SqlResult<Maintenance> {
    let (began_unix_ms, names): (i64, String) = (row.get(2)?, row.get(3)?);
    let nodes: BTreeSet<NodeName> = names.split(' ').flat_map(NodeName::new).collect();
    let switch_name = row.get::<Option<String>>(4)?.unwrap_or(UNKNOWN.to_owned());
    let switch = ReservedSwitch {
        id: switch_name.clone(),
        name: switch_name,
        ports: BTreeSet::new(),
    };

    let grant = Grant {
        switch: nodes.is_empty().then_some(switch),
        nodes,
        action: Action::Reboot,
        owner: UNKNOWN.to_owned(),
        reason: "the collector cannot read the record of this maintenance".to_owned(),
        planned_s: 0,
        overrode: None,
        known_objections: BTreeSet::new(),
        waits_for_end: true,
        request_id: String::new(),
        before: BTreeMap::new(),
    };
    let mut maintenance = Maintenance::granted(row.count(0)?, grant, began_unix_ms);
    maintenance.is_overdue = true;
    Ok(maintenance)
}

/// Applies the steps, and writes the records that they change.
pub(super) fn apply(
    sql: &dyn Sql,
    cluster: &str,
    steps: &[MaintenanceTransition],
) -> SqlResult<()> {
    if steps.is_empty() {
        return Ok(());
    }

    let before = read(sql, cluster)?;
    let mut maintenances = before.clone();
    for step in steps {
        maintenances.apply(step);
        if let Some(maintenance) = maintenances.numbered(step.number) {
            save_maintenance(sql, cluster, maintenance)?;
        }
    }

    if !maintenances.regressions().eq(before.regressions()) {
        sql.execute(
            "DELETE FROM regression WHERE cluster = ?1",
            params![cluster],
        )?;
        for (regression, place) in maintenances.regressions().zip(1_i64..) {
            let insert = "INSERT INTO regression VALUES (?1, ?2, ?3)";
            sql.execute(insert, params![cluster, place, to_json(regression)?])?;
        }
    }

    if let Some(rollout) = maintenances.rollout()
        && Some(rollout) != before.rollout()
    {
        sql.execute(
            "INSERT INTO rollout VALUES (?1, ?2, ?3) ON CONFLICT (cluster) DO UPDATE SET number = ?2, body = ?3",
            params![cluster, number(rollout.number), to_json(rollout)?],
        )?;
    }
    Ok(())
}

fn save_maintenance(sql: &dyn Sql, cluster: &str, maintenance: &Maintenance) -> SqlResult<()> {
    let nodes = Vec::from_iter(maintenance.grant.nodes.iter().map(NodeName::as_str));
    sql.execute(
        "INSERT INTO maintenance VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)
         ON CONFLICT (cluster, number) DO UPDATE SET is_open = ?3, body = ?7",
        params![
            cluster,
            number(maintenance.number),
            !maintenance.state.is_over(),
            maintenance.began_unix_ms,
            nodes.join(" "),
            maintenance.grant.switch.as_ref().map(|switch| &switch.name),
            to_json(maintenance)?
        ],
    )
}

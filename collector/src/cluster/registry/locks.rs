//! PostgreSQL's advisory locks, and the table that says who holds each cluster's lock.
//!
//! A member holds one lock for its own name and one for each of its clusters, all in one session.
//! PostgreSQL frees them when that session ends, so no member has to judge whether another is alive.

use std::collections::BTreeMap;

use facts::name::identity::ClusterId;

use crate::store::sql::parameter::params;
use crate::store::sql::postgres::lock_key;
use crate::store::sql::transaction::{Sql, SqlResult, number};

/// The session that holds a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Holder {
    Nobody,
    This,
    Other,
}

/// The advisory locks that were held at one moment, each with whether this session held it.
#[derive(Debug)]
pub(crate) struct Locks(BTreeMap<i64, bool>);

impl Locks {
    pub(crate) fn read(sql: &dyn Sql) -> SqlResult<Self> {
        let select = "
            SELECT classid::bigint << 32 | objid::bigint, (pid = pg_backend_pid())::int::bigint
            FROM pg_locks JOIN pg_database ON pg_database.oid = database
            WHERE locktype = 'advisory' AND granted AND datname = current_database()";

        let mut locks = BTreeMap::new();
        for row in sql.query(select, &[])? {
            locks.insert(row.get(0)?, row.get(1)?);
        }
        Ok(Self(locks))
    }

    pub(super) fn of_cluster(&self, cluster: &ClusterId) -> Holder {
        self.holder(cluster.as_str())
    }

    pub(super) fn of_member(&self, member: &str) -> Holder {
        self.holder(&member_lock(member))
    }

    pub(crate) fn is_running(&self, member: &str) -> bool {
        self.of_member(member) != Holder::Nobody
    }

    pub(super) fn is_outdated(&self, member: &str) -> bool {
        self.holder(&outdated_lock(member)) != Holder::Nobody
    }

    fn holder(&self, name: &str) -> Holder {
        match self.0.get(&lock_key(name)) {
            None => Holder::Nobody,
            Some(true) => Holder::This,
            Some(false) => Holder::Other,
        }
    }
}

fn member_lock(member: &str) -> String {
    format!("member {member}")
}

fn outdated_lock(member: &str) -> String {
    format!("outdated member {member}")
}

/// Frees a member's clusters and its own lock. Another lock tells the newer members that it is not down.
pub(super) fn wait_for_upgrade(sql: &dyn Sql, member: &str) -> SqlResult<()> {
    let name = outdated_lock(member);
    if Locks::read(sql)?.holder(&name) != Holder::This {
        sql.execute("SELECT pg_advisory_unlock_all()::text", &[])?;
        try_lock(sql, &name)?;
    }
    Ok(())
}

/// Takes a member's own lock. Returns `false` if another session has it.
pub(super) fn lock_member(sql: &dyn Sql, member: &str) -> SqlResult<bool> {
    try_lock(sql, &member_lock(member))
}

fn try_lock(sql: &dyn Sql, name: &str) -> SqlResult<bool> {
    let select = "SELECT pg_try_advisory_lock(?1)::int::bigint";
    Ok(sql.count(select, params![lock_key(name)])? == 1)
}

/// A cluster's row in the table `owner`.
#[derive(Debug, Default)]
pub(crate) struct Owner {
    /// The member that holds the lock. If it is free, the member that should have it.
    pub(crate) member: String,
    pub(super) epoch: u64,
    /// A member at which an agent has arrived since the owner last heard one, or empty.
    pub(super) wanted_by: String,
}

/// Returns the owner of each cluster that has ever had one.
pub(crate) fn owners(sql: &dyn Sql) -> SqlResult<BTreeMap<String, Owner>> {
    let select = "SELECT cluster, member, epoch, wanted_by FROM owner JOIN head USING (cluster)";

    let mut owners = BTreeMap::new();
    for row in sql.query(select, &[])? {
        let owner = Owner {
            member: row.get(1)?,
            epoch: row.count(2)?,
            wanted_by: row.get(3)?,
        };
        owners.insert(row.get(0)?, owner);
    }
    Ok(owners)
}

/// Takes a cluster's lock, and returns the cluster's new epoch; `None` if another member was faster.
///
/// The epoch stays if it is still `own_epoch`. Nobody else has then had the cluster, so the member
/// can go on with what it has in memory.
pub(super) fn take(
    sql: &dyn Sql,
    cluster: &ClusterId,
    member: &str,
    own_epoch: Option<u64>,
) -> SqlResult<Option<u64>> {
    if !try_lock(sql, cluster.as_str())? {
        return Ok(None);
    }

    set_owner(sql, cluster, member)?;
    let raise = "INSERT INTO head VALUES (?1, 0, 1, 0, 0, 0) ON CONFLICT (cluster) DO UPDATE
                 SET epoch = CASE head.epoch WHEN ?2 THEN ?2 ELSE head.epoch + 1 END RETURNING epoch";
    let own_epoch = own_epoch.map_or(-1, number);
    sql.count(raise, params![cluster.as_str(), own_epoch])
        .map(Some)
}

/// Frees a cluster's lock, and names the member that should take it.
pub(super) fn release(sql: &dyn Sql, cluster: &ClusterId, successor: &str) -> SqlResult<()> {
    set_owner(sql, cluster, successor)?;
    let unlock = "SELECT pg_advisory_unlock(?1)::text";
    sql.execute(unlock, params![lock_key(cluster.as_str())])
}

fn set_owner(sql: &dyn Sql, cluster: &ClusterId, member: &str) -> SqlResult<()> {
    sql.execute(
        "INSERT INTO owner VALUES (?1, ?2, '') ON CONFLICT (cluster) DO UPDATE SET member = ?2, wanted_by = ''",
        params![cluster.as_str(), member],
    )
}

/// Sets [`Owner::wanted_by`], unless another member writes the row just now. That one may be frozen.
pub(super) fn set_wanted_by(sql: &dyn Sql, cluster: &ClusterId, member: &str) -> SqlResult<()> {
    sql.execute(
        "UPDATE owner SET wanted_by = ?2
         WHERE cluster = (SELECT cluster FROM owner WHERE cluster = ?1 FOR UPDATE SKIP LOCKED)",
        params![cluster.as_str(), member],
    )
}

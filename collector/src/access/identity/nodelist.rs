//! Stores each cluster's nodelist (the node names in corosync.conf), as last reported by a majority
//! of its nodes.
//!
//! The list determines who votes on the next list and who has left.
//! Until the nodes report one, the list of the first node that joined applies.

use std::collections::BTreeSet;
use std::time::Duration;

use facts::name::NodeName;
use facts::name::identity::{ClusterId, Identity};
use jiff::{SignedDuration, Timestamp};

use super::audit::AuditActor;
use super::certificate::revoke;
use super::node::{self, EnrolmentState, enrolment_state_of, set_enrolment_state};
use super::store::Change;
use super::{DatabaseContext, Identities, IdentityError};
use crate::store::sql::parameter::params;
use crate::store::sql::transaction::Sql;

/// The maximum size of a cluster. corosync's own limit is at most 384.
pub const MAX_NODES: usize = 512;
/// How long after leaving the nodelist a node is revoked. The delay allows undoing a mistake in
/// corosync.conf.
const REVOKED_AFTER: SignedDuration = SignedDuration::from_hours(24);
/// How long a newly enrolled node can be missing from the nodelist without counting as having left.
/// The other nodes may not have reported it yet.
const NEW_NODE_GRACE: Duration = Duration::from_secs(60);

/// The members of a cluster, as far as they are known.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Nodelist {
    /// The node names that a majority of the nodes last agreed on.
    pub names: BTreeSet<NodeName>,
    /// Enrolled nodes that are not in the nodelist.
    pub others: BTreeSet<NodeName>,
    /// The nodes that vote on the next nodelist: the enrolled nodes in the current one, or all
    /// enrolled nodes if it contains none of them.
    pub voters: BTreeSet<NodeName>,
}

impl Identities {
    /// Returns the cluster's stored nodelist, and which enrolled nodes are in it.
    pub fn nodelist(&self, cluster: &ClusterId) -> Result<Nodelist, IdentityError> {
        let (names, nodes) = self
            .store
            .read(|sql| Ok((listed_names(sql, cluster)?, node::nodes_of(sql, cluster)?)))?;

        let (mut voters, mut others) = (BTreeSet::new(), BTreeSet::new());
        for (name, standing, _) in nodes {
            if standing != EnrolmentState::Enrolled {
                continue;
            }
            if names.contains(&name) {
                voters.insert(name);
            } else {
                others.insert(name);
            }
        }

        if voters.is_empty() {
            voters.clone_from(&others);
        }
        Ok(Nodelist {
            names,
            others,
            voters,
        })
    }

    /// Adds names to the nodelist. A node that had left counts as enrolled again.
    pub fn add_to_nodelist(
        &self,
        cluster: &ClusterId,
        names: &BTreeSet<NodeName>,
        now: Timestamp,
    ) -> Result<(), IdentityError> {
        self.write(|changes| {
            insert_names(changes, cluster, names)?;
            for name in names {
                let identity = Identity::node(cluster.clone(), name.clone());
                if enrolment_state_of(changes, &identity)? == Some(EnrolmentState::Left) {
                    set_enrolment_state(changes, &identity, EnrolmentState::Enrolled, now)?;
                }
            }
            Ok(())
        })
    }

    /// Removes all but the given names from the nodelist, and returns the nodes that have left the
    /// cluster as a result.
    pub fn cut_nodelist(
        &self,
        cluster: &ClusterId,
        names: &BTreeSet<NodeName>,
        now: Timestamp,
    ) -> Result<Vec<NodeName>, IdentityError> {
        self.write(|changes| {
            let before = listed_names(changes, cluster)?;
            for gone in before.difference(names) {
                changes
                    .execute(
                        "DELETE FROM nodelist WHERE cluster = ?1 AND name = ?2",
                        params![cluster.as_str(), gone.as_str()],
                    )
                    .doing("changing a nodelist")?;
            }

            let mut left = Vec::new();
            for (name, standing, since) in node::nodes_of(changes, cluster)? {
                let grace_ends = since
                    .saturating_add(NEW_NODE_GRACE)
                    .unwrap_or(Timestamp::MAX);
                let is_new = !before.contains(&name) && now < grace_ends;
                if standing == EnrolmentState::Enrolled && !names.contains(&name) && !is_new {
                    let identity = Identity::node(cluster.clone(), name.clone());
                    set_enrolment_state(changes, &identity, EnrolmentState::Left, now)?;
                    left.push(name);
                }
            }
            Ok(left)
        })
    }

    /// Revokes the nodes whose grace period after leaving has expired.
    pub fn revoke_left(&self, now: Timestamp) -> Result<Vec<Identity>, IdentityError> {
        let before = now.saturating_sub(REVOKED_AFTER).unwrap_or(Timestamp::MIN);
        if self
            .store
            .read(|sql| nodes_that_left_before(sql, before))?
            .is_empty()
        {
            return Ok(Vec::new());
        }

        self.write_as(Change::Revocation, &AuditActor::collector(), |changes| {
            let gone = nodes_that_left_before(changes, before)?;
            for identity in &gone {
                revoke(changes, identity, "not in the nodelist any more", now)?;
                set_enrolment_state(changes, identity, EnrolmentState::Removed, now)?;
            }

            let names: Vec<String> = gone.iter().map(ToString::to_string).collect();
            let names = names.join(", ");
            let did = format!("revoked {names}: not in the nodelist of the cluster for a day");
            Ok((gone, Some(did)))
        })
    }
}

pub(super) fn insert_names(
    changes: &dyn Sql,
    cluster: &ClusterId,
    names: &BTreeSet<NodeName>,
) -> Result<(), IdentityError> {
    for name in names {
        changes
            .execute(
                "INSERT INTO nodelist (cluster, name) VALUES (?1, ?2) ON CONFLICT DO NOTHING",
                params![cluster.as_str(), name.as_str()],
            )
            .doing("changing a nodelist")?;
    }
    Ok(())
}

fn listed_names(
    connection: &dyn Sql,
    cluster: &ClusterId,
) -> Result<BTreeSet<NodeName>, IdentityError> {
    let sql = "SELECT name FROM nodelist WHERE cluster = ?1";
    let rows = connection
        .query(sql, params![cluster.as_str()])
        .doing("looking up a nodelist")?;
    rows.iter()
        .map(|row| node::parse_node_name(row.get(0)?))
        .collect()
}

fn nodes_that_left_before(
    connection: &dyn Sql,
    before: Timestamp,
) -> Result<Vec<Identity>, IdentityError> {
    let sql = "SELECT cluster, name FROM node WHERE standing = 'left' AND since_unix_s <= ?1";
    let rows = connection.query(sql, params![before.as_second()]);

    let mut nodes = Vec::new();
    for row in rows.doing("looking for nodes that left")? {
        nodes.push(Identity::node(
            node::parse_cluster_id(row.get(0)?)?,
            node::parse_node_name(row.get(1)?)?,
        ));
    }
    Ok(nodes)
}

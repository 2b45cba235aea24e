//! Revokes a node, the tokens it requested, and the nodes that joined with them.
//!
//! Nodes that are in the corosync nodelist and have connected are spared, because in a healthy
//! cluster most nodes joined with a token that another node requested.

use facts::identity::Identity;
use facts::name::NodeName;
use jiff::Timestamp;
use rusqlite::{Transaction, params};

use super::audit::AuditActor;
use super::certificate::revoke;
use super::node::{KnownCluster, NodeError, NodeStanding, set_standing, standing_of};
use super::nodelist::is_listed;
use super::{DatabaseContext, Identities, IdentityError};

/// The revocation reason for the certificates of a revoked node.
pub(super) const NODE_REVOKE: &str = "node revoke";

/// The result of revoking a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Revocation {
    pub cluster: KnownCluster,
    /// The ids of the revoked node's tokens that were still valid.
    pub tokens: Vec<String>,
    /// Nodes that joined with the revoked node's tokens and were revoked too.
    pub with_it: Vec<NodeName>,
    /// Nodes that joined with the revoked node's tokens but were spared, because they are
    /// established cluster members.
    pub staying: Vec<NodeName>,
}

impl Revocation {
    fn did(&self, name: &str) -> String {
        let mut did = format!("revoked the node {name} of the cluster {}", self.cluster);
        if !self.tokens.is_empty() {
            did.push_str(&format!(", its tokens {}", self.tokens.join(", ")));
        }
        if !self.with_it.is_empty() {
            let names: Vec<&str> = self.with_it.iter().map(NodeName::as_str).collect();
            did.push_str(&format!(", and with it {}", names.join(", ")));
        }
        did
    }
}

impl Identities {
    /// Revokes a node's certificates. Its name needs approval to enrol again.
    pub fn revoke_node(
        &self,
        name: &str,
        cluster: Option<&str>,
        now: Timestamp,
    ) -> Result<Revocation, NodeError> {
        let node = self.find_node(name, cluster, now)?;
        self.use_reserve();
        let first = Identity::node(node.cluster.id.clone(), node.name);
        let mut revoked = Revocation {
            cluster: node.cluster,
            tokens: Vec::new(),
            with_it: Vec::new(),
            staying: Vec::new(),
        };
        self.act(&AuditActor::terminal(), now, |changes| {
            send_away(changes, &first, now)?;
            let mut to_follow = vec![first];
            while let Some(node) = to_follow.pop() {
                revoked.tokens.extend(end_tokens(changes, &node, now)?);
                for guest in joined_by(changes, &node)? {
                    let standing = standing_of(changes, &guest)?;
                    if ![Some(NodeStanding::Enrolled), Some(NodeStanding::Left)].contains(&standing)
                    {
                        continue;
                    }
                    if is_known_to_its_cluster(changes, &guest)? {
                        revoked.staying.extend(guest.node_name());
                    } else {
                        send_away(changes, &guest, now)?;
                        revoked.with_it.extend(guest.node_name());
                        to_follow.push(guest);
                    }
                }
            }
            let did = revoked.did(name);
            Ok::<_, IdentityError>(((), Some(did)))
        })?;
        Ok(revoked)
    }
}

fn send_away(
    changes: &Transaction<'_>,
    node: &Identity,
    now: Timestamp,
) -> Result<(), IdentityError> {
    revoke(changes, node, NODE_REVOKE, now)?;
    set_standing(changes, node, NodeStanding::Revoked, now)
}

fn end_tokens(
    changes: &Transaction<'_>,
    node: &Identity,
    now: Timestamp,
) -> Result<Vec<String>, IdentityError> {
    let mut ended = changes
        .prepare_cached(
            "UPDATE token SET revoked_unix_s = ?1
             WHERE asked_by = ?2 AND revoked_unix_s IS NULL AND not_after_unix_s > ?1 RETURNING id",
        )
        .doing("revoking tokens")?;
    let ended = ended.query_map(params![now.as_second(), node.to_string()], |row| row.get(0));
    ended.and_then(Iterator::collect).doing("revoking tokens")
}

fn joined_by(changes: &Transaction<'_>, node: &Identity) -> Result<Vec<Identity>, IdentityError> {
    let mut rows = changes
        .prepare_cached(
            "SELECT DISTINCT identity FROM certificate JOIN token ON token.id = certificate.token
             WHERE token.asked_by = ?1 AND certificate.revoked_unix_s IS NULL ORDER BY identity",
        )
        .doing("listing the nodes that joined with a token")?;
    let rows = rows.query_map(params![node.to_string()], |row| row.get(0));
    let rows: Vec<String> = rows
        .and_then(Iterator::collect)
        .doing("listing the nodes that joined with a token")?;
    let known = rows.into_iter().map(|text| {
        Identity::parse(&text).map_err(|_| IdentityError::Damaged {
            what: "identity",
            text,
        })
    });
    known.collect()
}

fn is_known_to_its_cluster(
    changes: &Transaction<'_>,
    node: &Identity,
) -> Result<bool, IdentityError> {
    let has_connected = changes
        .query_row(
            "SELECT EXISTS (SELECT 1 FROM spoke WHERE identity = ?1)",
            params![node.to_string()],
            |row| row.get(0),
        )
        .doing("listing the nodes that have connected")?;
    match (node.cluster(), node.node_name()) {
        (Some(cluster), Some(name)) if has_connected => is_listed(changes, cluster, &name),
        _ => Ok(false),
    }
}

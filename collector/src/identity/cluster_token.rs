//! Tokens that enrolled nodes request for their cluster's join file, a shared file in `/etc/pve`
//! that lets the other nodes enrol automatically.
//!
//! See docs/collector.md, "The join file".

use std::time::Duration;

use facts::identity::ClusterId;
use jiff::Timestamp;
use rusqlite::params;

use super::certificate::is_valid;
use super::node::{NodeStanding, standing_of};
use super::nodelist::is_listed;
use super::quota::check_tokens;
use super::token::{NewToken, TokenError, TokenKind, forget_old, keep};
use super::{DatabaseContext, Identities};
use crate::authorization::peer::Peer;

/// The lifetime of the token in a cluster's join file. Nodes request a new one long before it
/// expires, as long as the cluster has quorum.
const CLUSTER_FILE_LIFETIME: Duration = Duration::from_secs(30 * 86_400);
/// The maximum number of valid tokens per cluster. Beyond it the oldest are revoked, so that tokens
/// cannot pile up.
const MAX_PER_CLUSTER: u32 = 64;

impl Identities {
    /// Creates a join token that is valid only for nodes that are in the cluster's corosync
    /// nodelist when they join.
    pub fn make_cluster_token(
        &self,
        peer: &Peer,
        cluster: &ClusterId,
        now: Timestamp,
    ) -> Result<NewToken, TokenError> {
        let node = &peer.identity;
        self.act(&peer.actor(), now, |changes| {
            if !is_valid(changes, &peer.serial, now)? {
                return Err(TokenError::NotLiving);
            }
            let name = node.node_name().ok_or(TokenError::NotListed)?;
            if standing_of(changes, node)? != Some(NodeStanding::Enrolled)
                || !is_listed(changes, cluster, &name)?
            {
                return Err(TokenError::NotListed);
            }
            check_tokens::<TokenError>(changes, node, now)?;
            forget_old(changes, now)?;
            let new = self.mint(changes, CLUSTER_FILE_LIFETIME, now)?;
            keep(
                changes,
                &new,
                TokenKind::ClusterFile,
                Some(cluster),
                None,
                now,
            )?;
            let sql = "UPDATE token SET asked_by = ?1 WHERE id = ?2";
            changes
                .execute(sql, params![node.to_string(), new.id])
                .doing("saving who asked for a token")?;
            let sql = "UPDATE token SET revoked_unix_s = ?1 WHERE id IN (
                           SELECT id FROM token
                           WHERE kind = 'cluster_file' AND cluster = ?2 AND revoked_unix_s IS NULL
                           ORDER BY made_unix_s DESC, rowid DESC LIMIT -1 OFFSET ?3)";
            changes
                .execute(
                    sql,
                    params![now.as_second(), cluster.as_str(), MAX_PER_CLUSTER],
                )
                .doing("ending the oldest tokens of a cluster")?;
            let did = format!("got the token {} for the join file of its cluster", new.id);
            Ok((new, Some(did)))
        })
    }
}

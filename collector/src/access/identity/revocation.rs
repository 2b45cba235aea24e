//! Revokes one node, or the CA with everything that it has issued.

use std::collections::BTreeMap;

use facts::name::identity::{ClusterId, Identity};
use health::cluster::IdentityRecords;
use jiff::Timestamp;

use super::audit::AuditActor;
use super::ca::Ca;
use super::certificate::revoke;
use super::node::{EnrolmentState, KnownCluster, NodeError, set_enrolment_state};
use super::store::Change;
use super::{DatabaseContext, Identities, IdentityError, access_token, member, token};
use crate::store::sql::parameter::params;

/// The revocation reason for the certificate of a revoked node.
const NODE_REVOKE: &str = "node revoke";

impl Identities {
    /// Revokes a node's certificate and the tokens for its name. Returns its cluster.
    pub fn revoke_node(
        &self,
        name: &str,
        cluster: Option<&str>,
        now: Timestamp,
    ) -> Result<KnownCluster, NodeError> {
        let node = self.find_node(name, cluster)?;
        let identity = Identity::node(node.cluster.id.clone(), node.name.clone());

        self.write_as(Change::Revocation, &AuditActor::terminal(), |changes| {
            revoke(changes, &identity, NODE_REVOKE, now)?;
            token::revoke_replacement_tokens(changes, &node.cluster.id, &node.name, now)?;
            set_enrolment_state(changes, &identity, EnrolmentState::Revoked, now)?;

            let did = format!("revoked the node {name} of the cluster {}", node.cluster);
            Ok((node.cluster, Some(did)))
        })
    }

    /// Makes a new CA, and revokes all certificates, tokens, logins and keys. The collector keeps its
    /// id, clusters and nodes, and so its history.
    ///
    /// This does not need the old key, so it can be repeated after an interruption.
    pub fn replace_ca(self, now: Timestamp) -> Result<(), IdentityError> {
        self.write_as(Change::Revocation, &AuditActor::terminal(), |changes| {
            let sql = "UPDATE certificate SET revoked_unix_s = ?1, revoked_why = 'new CA'
                       WHERE revoked_unix_s IS NULL";
            changes
                .execute(sql, params![now.as_second()])
                .doing("revoking all certificates")?;
            let sql = "UPDATE token SET revoked_unix_s = ?1 WHERE revoked_unix_s IS NULL";
            changes
                .execute(sql, params![now.as_second()])
                .doing("revoking all tokens")?;
            access_token::delete_tokens_and_passwords(changes)?;

            let ca = Ca::make(self.state_dir(), self.id())?;
            changes
                .execute("UPDATE collector SET ca = ?1", params![ca.as_ref()])
                .doing("saving the CA")?;

            // The members' key is in the same directory and the same backups, so a thief has it too.
            if self.membership().is_some() {
                member::make_member_key(self.state_dir())?;
            }
            Ok(((), Some("replaced the CA".to_owned())))
        })
    }

    /// Returns when nodes were revoked, by cluster.
    pub fn identity_records(&self) -> Result<BTreeMap<ClusterId, IdentityRecords>, IdentityError> {
        let sql = "SELECT identity, max(revoked_unix_s) FROM certificate WHERE revoked_why = ?1 GROUP BY identity";
        let rows = self.select(sql, params![NODE_REVOKE], "listing revoked nodes")?;

        let mut all: BTreeMap<ClusterId, IdentityRecords> = BTreeMap::new();
        for row in rows {
            let (text, unix_s): (String, i64) = (row.get(0)?, row.get(1)?);
            if let Ok(identity) = Identity::parse(&text)
                && let (Some(cluster), Some(node)) = (identity.cluster(), identity.node_name())
            {
                let records = all.entry(cluster.clone()).or_default();
                records
                    .revoked_unix_ms
                    .insert(node, unix_s.saturating_mul(1_000));
            }
        }
        Ok(all)
    }
}

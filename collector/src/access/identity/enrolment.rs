//! Enrols a node: exchanges its join token for a client certificate.
//!
//! Everything happens in one transaction. If two nodes compete for a name or for the last use of a
//! token, only one succeeds.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use facts::name::NodeName;
use facts::name::identity::{ClusterId, Identity};
use facts::shell;
use jiff::Timestamp;
use proto::token::{JoinToken, fingerprint};
use proto::v1;

use super::audit::AuditActor;
use super::ca::{NEVER, ProvenKey};
use super::certificate::{self, IssuedCertificate};
use super::node::{
    EnrolmentState, KnownCluster, add_cluster, enrolment_state_of, nodes_of, query_clusters,
    set_enrolment_state,
};
use super::nodelist::{self, MAX_NODES};
use super::store::Change;
use super::token::{self, Token, TokenState};
use super::{DatabaseContext, Identities, IdentityError};
use crate::store::sql::parameter::params;
use crate::store::sql::transaction::Sql;

/// The most nodes in all clusters. Each takes about 0.6 MB (docs/performance.md), so they fit into the
/// unit's `MemoryMax`. Members do not raise it, because one can be left with all clusters.
const MAX_ALL_NODES: u64 = 2_500;

/// A node that wants to enrol, and its request.
#[derive(Debug, Clone)]
pub struct Applicant {
    pub token: JoinToken,
    pub cluster: KnownCluster,
    pub node: NodeName,
    /// All names in the node's corosync.conf; empty if it has none.
    pub nodelist: BTreeSet<NodeName>,
    pub key: ProvenKey,
    /// The collector that, according to the node, is already in charge of its cluster.
    pub authority: Option<v1::Authority>,
}

/// The reason why an enrolment is refused.
///
/// These messages are for the log. [`crate::api::enrol`] decides what the client is told.
#[derive(Debug, thiserror::Error)]
pub enum NotEnrolled {
    #[error("its token was made by another collector, or before the CA was replaced")]
    OtherCa,
    #[error("its token is not known here")]
    UnknownToken,
    #[error("its token {id} has expired")]
    ExpiredToken { id: String },
    #[error("its token {id} is used up")]
    UsedUpToken { id: String },
    #[error("its token {id} was revoked")]
    RevokedToken { id: String },
    #[error("its token {id} is for another cluster")]
    OtherCluster { id: String },
    #[error("its token {id} is for another node")]
    OtherNode { id: String },
    #[error(
        "its token is for a new cluster, and this one is known. Run `quorate install` again, or make a token with `{}`",
        shell!("quorate-collector add token --cluster {}", cluster)
    )]
    KnownCluster { cluster: ClusterId },
    #[error("its cluster has reached the limit of {MAX_NODES} nodes")]
    TooMany,
    #[error("the collector has reached the limit of {MAX_ALL_NODES} nodes: set up another one")]
    CollectorFull,
    #[error("its key was revoked: join again, with a new one")]
    RevokedKey,
    #[error(
        "the name {node} is taken or was revoked. To give it to this machine, run `quorate install` again, or make \
         a token with `{}`",
        shell!("quorate-collector add token --replace {} --cluster {}", node, cluster)
    )]
    NameTaken { node: NodeName, cluster: ClusterId },
    #[error(
        "the node is enrolled with collector {known}, and this one is {own}. To change the collector, first run \
         `quorate-agent leave` on every node"
    )]
    OtherAuthority { known: String, own: String },
    #[error(
        "a cluster {name:?} with the same node names is known under another id. If its CA was \
         replaced, or this is another cluster, give it its own token: `quorate-collector add token --cluster \
         {claimed}`"
    )]
    ReplacedCa { name: String, claimed: ClusterId },
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

impl Identities {
    /// Exchanges a node's join token for a client certificate, in one transaction.
    pub fn enrol(
        &self,
        applicant: &Applicant,
        from: SocketAddr,
        now: Timestamp,
    ) -> Result<IssuedCertificate, NotEnrolled> {
        if applicant.token.ca() != fingerprint(self.ca()) {
            return Err(NotEnrolled::OtherCa);
        }
        let Applicant {
            cluster, node, key, ..
        } = applicant;
        let identity = Identity::node(cluster.id.clone(), node.clone());
        let actor = AuditActor::remote(identity.to_string(), from);

        let named = self.store.read(|sql| token::find(sql, &applicant.token))?;
        let change = match named.and_then(|token| token.replaces) {
            Some(_) => Change::Revocation,
            None => Change::Enrolment,
        };

        self.write_as(change, &actor, |changes| {
            let token = token::find(changes, &applicant.token)?.ok_or(NotEnrolled::UnknownToken)?;
            if let Some(issued) = already_issued(changes, &token, &identity, key, now)? {
                return Ok((issued, None));
            }

            check_token(&token, applicant, now)?;
            self.check_authority(applicant)?;
            check_or_add_cluster(changes, &token, applicant, now)?;
            check_name_is_free(changes, &token, &identity, applicant)?;
            check_node_limit(changes, &identity)?;

            // In this order, so that a replacement cannot keep the old key.
            certificate::revoke(changes, &identity, "replaced", now)?;
            check_key_is_not_revoked(changes, key)?;

            spend_token(changes, &token, applicant)?;
            token::revoke_replacement_tokens(changes, &cluster.id, node, now)?;
            set_enrolment_state(changes, &identity, EnrolmentState::Enrolled, now)?;
            let issued = self.signer()?.sign(&identity, key, NEVER)?;
            certificate::store_certificate(
                changes,
                &identity,
                &issued,
                key.hash(),
                Some(&token.id),
                now,
            )?;

            let did = format!(
                "enrolled in the cluster {cluster} with the token {}: {}",
                token.id, issued.serial
            );
            Ok((issued, Some(did)))
        })
    }

    /// Refuses a node that is enrolled with another collector.
    fn check_authority(&self, applicant: &Applicant) -> Result<(), NotEnrolled> {
        match &applicant.authority {
            Some(known) if known.collector != self.id() => Err(NotEnrolled::OtherAuthority {
                known: known.collector.clone(),
                own: self.id().to_owned(),
            }),
            _ => Ok(()),
        }
    }
}

/// Returns the valid certificate that this key already got with this token. A node asks again if
/// the answer was lost, and that is no further use of the token.
fn already_issued(
    changes: &dyn Sql,
    token: &Token,
    identity: &Identity,
    key: &ProvenKey,
    now: Timestamp,
) -> Result<Option<IssuedCertificate>, IdentityError> {
    if matches!(
        token.state_at(now),
        TokenState::Expired | TokenState::Revoked
    ) {
        return Ok(None);
    }

    let sql = "SELECT serial, der FROM certificate
               WHERE identity = ?1 AND token = ?2 AND key_hash = ?3 AND revoked_unix_s IS NULL";
    let values = params![identity.to_string(), token.id, key.hash()];
    let Some(row) = changes
        .first_row(sql, values)
        .doing("looking for an earlier answer")?
    else {
        return Ok(None);
    };
    Ok(Some(IssuedCertificate {
        serial: row.get(0)?,
        der: row.get(1)?,
        not_after: NEVER,
    }))
}

/// Checks that the token is valid for this cluster and node. This comes first, because later errors
/// reveal which clusters and nodes exist.
fn check_token(token: &Token, applicant: &Applicant, now: Timestamp) -> Result<(), NotEnrolled> {
    let id = token.id.clone();
    match token.state_at(now) {
        TokenState::Good => {}
        TokenState::Expired => return Err(NotEnrolled::ExpiredToken { id }),
        TokenState::UsedUp => return Err(NotEnrolled::UsedUpToken { id }),
        TokenState::Revoked => return Err(NotEnrolled::RevokedToken { id }),
    }

    if let Some(cluster) = &token.cluster
        && *cluster != applicant.cluster.id
    {
        return Err(NotEnrolled::OtherCluster { id });
    }
    if let Some(node) = &token.replaces
        && *node != applicant.node
    {
        return Err(NotEnrolled::OtherNode { id });
    }
    Ok(())
}

/// Adds the applicant's cluster if it is new. Joining a known cluster needs a token that names it,
/// because any other token may belong to the owner of another cluster.
fn check_or_add_cluster(
    changes: &dyn Sql,
    token: &Token,
    applicant: &Applicant,
    now: Timestamp,
) -> Result<(), NotEnrolled> {
    let claimed = &applicant.cluster;
    let known = query_clusters(changes)?;
    if known.iter().any(|cluster| cluster.id == claimed.id) {
        return match token.cluster {
            Some(_) => Ok(()),
            None => Err(NotEnrolled::KnownCluster {
                cluster: claimed.id.clone(),
            }),
        };
    }

    let mut nodes = applicant.nodelist.clone();
    nodes.insert(applicant.node.clone());

    // A cluster gets a new id with a new Proxmox VE CA. It must not appear twice by accident.
    for cluster in known {
        if token.cluster.is_none()
            && cluster.name == claimed.name
            && nodes_of(changes, &cluster.id)?
                .iter()
                .any(|(name, ..)| nodes.contains(name))
        {
            return Err(NotEnrolled::ReplacedCa {
                name: cluster.name,
                claimed: claimed.id.clone(),
            });
        }
    }

    add_cluster(changes, claimed, now)?;
    Ok(nodelist::insert_names(changes, &claimed.id, &nodes)?)
}

fn check_name_is_free(
    changes: &dyn Sql,
    token: &Token,
    identity: &Identity,
    applicant: &Applicant,
) -> Result<(), NotEnrolled> {
    let is_free = matches!(
        enrolment_state_of(changes, identity)?,
        None | Some(EnrolmentState::Removed)
    );
    if is_free || token.replaces.as_ref() == Some(&applicant.node) {
        return Ok(());
    }
    Err(NotEnrolled::NameTaken {
        node: applicant.node.clone(),
        cluster: applicant.cluster.id.clone(),
    })
}

fn check_key_is_not_revoked(changes: &dyn Sql, key: &ProvenKey) -> Result<(), NotEnrolled> {
    let sql = "SELECT count(*) FROM certificate WHERE key_hash = ?1 AND revoked_unix_s IS NOT NULL";
    if changes
        .count(sql, params![key.hash()])
        .doing("looking for a revoked key")?
        > 0
    {
        return Err(NotEnrolled::RevokedKey);
    }
    Ok(())
}

fn check_node_limit(changes: &dyn Sql, identity: &Identity) -> Result<(), NotEnrolled> {
    let count = |which: &str| {
        let sql =
            format!("SELECT count(*) FROM node WHERE standing IN ('enrolled', 'left') AND {which}");
        let (cluster, name) = (
            identity.cluster().map(ClusterId::as_str),
            identity.name().as_str(),
        );
        changes
            .count(&sql, params![cluster, name])
            .doing("counting the nodes")
    };

    // The node itself does not count, so that it can join again.
    if count("cluster = ?1 AND name != ?2")? >= MAX_NODES as u64 {
        return Err(NotEnrolled::TooMany);
    }
    if count("(cluster != ?1 OR name != ?2)")? >= MAX_ALL_NODES {
        return Err(NotEnrolled::CollectorFull);
    }
    Ok(())
}

/// Counts a use of the token, and binds it to this cluster.
fn spend_token(
    changes: &dyn Sql,
    token: &Token,
    applicant: &Applicant,
) -> Result<(), IdentityError> {
    changes
        .execute(
            "UPDATE token SET uses_left = uses_left - 1, cluster = ?2 WHERE id = ?1 AND uses_left > 0",
            params![token.id, applicant.cluster.id.as_str()],
        )
        .doing("counting a use of a token")
}

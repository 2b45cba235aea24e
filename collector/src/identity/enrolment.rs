//! Enrols a node: exchanges its join token for a client certificate.
//!
//! Everything happens in one transaction. If two nodes compete for a name or for the last use of a
//! token, only one succeeds.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use facts::identity::{ClusterId, Identity};
use facts::name::NodeName;
use jiff::Timestamp;
use proto::token::JoinToken;
use proto::v1;
use rusqlite::{Transaction, params};

use super::audit::AuditActor;
use super::ca::ProvenKey;
use super::certificate::{IssuedCertificate, NODE_LIFETIME, revoke};
use super::machine::{FormerProof, Joining, MachineProof, former_name};
use super::name_claim::{Doubt, Witnesses, check_machine, leave_former};
use super::node::{
    KnownCluster, NodeStanding, add_cluster, clusters, names, set_standing, standing_of,
};
use super::nodelist::{self, MAX_NODES, is_listed};
use super::quota::{TooOften, check_certificates, forget_certificates};
use super::rotation::{CaStanding, cas};
use super::token::{Token, TokenKind, TokenStanding, find};
use super::{DatabaseContext, Identities, IdentityError};

/// The revocation reason for the old certificate of a node that joins again.
pub(super) const NEW_MACHINE: &str = "enrolled anew";

/// A node that wants to enrol, and its request.
#[derive(Debug, Clone)]
pub struct Applicant {
    pub token: JoinToken,
    pub cluster: KnownCluster,
    pub node: NodeName,
    /// All names in the node's corosync.conf; empty if it has none.
    pub nodelist: BTreeSet<NodeName>,
    pub key: ProvenKey,
    /// The signing request for `key`, in DER.
    pub request: Vec<u8>,
    pub machine: Option<MachineProof>,
    pub former: Option<FormerProof>,
    /// How many other nodes confirmed that the request is announced in the cluster's shared
    /// `/etc/pve`; `None` if they were not asked yet.
    pub witnesses: Option<Witnesses>,
    /// The collector that, according to the node, is already in charge of its cluster.
    pub authority: Option<v1::Authority>,
}

impl Applicant {
    pub(super) fn joining(&self) -> Joining<'_> {
        Joining {
            collector_ca: self.token.ca(),
            cluster: self.cluster.id.as_str(),
            node: self.node.as_str(),
            request: &self.request,
        }
    }
}

/// The reason why an enrolment is refused.
///
/// These messages are for the log. [`crate::grpc::enrol`] decides what the client is told.
#[derive(Debug, thiserror::Error)]
pub enum NotEnrolled {
    #[error("its token was made by another collector, or its CA's fingerprint was changed")]
    OtherCa,
    #[error("its token was made before the CA was replaced: make another one")]
    RetiredCa,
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
    #[error(
        "{node} is not in the nodelist that most nodes of its cluster report: add it to the cluster first, or \
         give it its own token (`quorate-collector token create`)"
    )]
    NotListed { node: NodeName },
    #[error("its cluster has reached the limit of {MAX_NODES} nodes")]
    TooMany,
    #[error(transparent)]
    TooOften(#[from] TooOften),
    #[error("its key was revoked: join again, with a new one")]
    RevokedKey,
    #[error(
        "{doubt}. If you know this machine, run `quorate-collector node approve {} --key {key}` on the collector, and join again",
        doubt.node()
    )]
    InDoubt { doubt: Doubt, key: String },
    #[error(
        "the node is enrolled with collector {known}, and this one is {own}. To change the collector, first run \
         `quorate-agent leave` on every node"
    )]
    OtherAuthority { known: String, own: String },
    #[error(
        "a cluster {name:?} with the same node names already has the id {known}, not {claimed}. If its CA was \
         replaced, or this is another cluster, give it its own token: `quorate-collector token create --cluster \
         {claimed}`"
    )]
    ReplacedCa {
        name: String,
        known: ClusterId,
        claimed: ClusterId,
    },
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

impl Identities {
    pub fn enrol(
        &self,
        applicant: &Applicant,
        from: SocketAddr,
        now: Timestamp,
    ) -> Result<IssuedCertificate, NotEnrolled> {
        let identity = Identity::node(applicant.cluster.id.clone(), applicant.node.clone());
        if let Some(proof) = &applicant.former
            && former_name(proof, &self.trust()?.cas, applicant.joining()).is_some()
        {
            self.check_former_certificate(&proof.certificate, from, now);
        }
        let enrolled = self.try_enrol(applicant, &identity, from, now);
        if let Err(NotEnrolled::InDoubt { key, .. }) = &enrolled {
            self.await_approval(&identity, key, now)?;
        }
        enrolled
    }

    fn try_enrol(
        &self,
        applicant: &Applicant,
        identity: &Identity,
        from: SocketAddr,
        now: Timestamp,
    ) -> Result<IssuedCertificate, NotEnrolled> {
        let actor = AuditActor::remote(identity.to_string(), from);
        self.act(&actor, now, |changes| {
            check_ca(changes, &applicant.token)?;
            let token = find(changes, &applicant.token)?.ok_or(NotEnrolled::UnknownToken)?;
            let enrolled = |issued: IssuedCertificate| {
                let (cluster, token) = (&applicant.cluster, &token.id);
                let did =
                    format!("enrolled in the cluster {cluster} with the token {token}: {issued}");
                (issued, Some(did))
            };
            check_certificates::<NotEnrolled>(changes, identity, now)?;
            forget_certificates(changes, now)?;
            if asked_before(changes, &token, identity, applicant, now)? {
                // The node is retrying because our response was lost. A retry with the same key and
                // token does not count as another use of the token.
                let again = self.issue_node(changes, identity, applicant, &token, now)?;
                return Ok(enrolled(again));
            }
            check_token(changes, &token, applicant, now)?;
            self.check_authority(applicant)?;
            check_cluster(changes, &token, applicant, now)?;
            check_machine(changes, &token, identity, applicant, now)?;
            check_number(changes, identity)?;
            spend(changes, &token, applicant)?;
            if revoke(changes, identity, NEW_MACHINE, now)? > 0 {
                tracing::warn!("{identity} joined again: its old certificate is revoked");
            }
            set_standing(changes, identity, NodeStanding::Enrolled, now)?;
            leave_former(changes, identity, applicant, now)?;
            let issued = self.issue_node(changes, identity, applicant, &token, now)?;
            Ok(enrolled(issued))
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

    fn issue_node(
        &self,
        changes: &Transaction<'_>,
        identity: &Identity,
        applicant: &Applicant,
        token: &Token,
        now: Timestamp,
    ) -> Result<IssuedCertificate, IdentityError> {
        let token = Some(token.id.as_str());
        self.issue(changes, identity, &applicant.key, token, now, NODE_LIFETIME)
    }
}

/// Checks the CA fingerprint in the token. A retired CA and another collector's CA give different
/// errors.
fn check_ca(changes: &Transaction<'_>, token: &JoinToken) -> Result<(), NotEnrolled> {
    let known = cas(changes)?.into_iter();
    let known = known.filter(|known| known.fingerprint == token.ca());
    match known.map(|known| known.standing).next() {
        None => Err(NotEnrolled::OtherCa),
        Some(CaStanding::Retired) => Err(NotEnrolled::RetiredCa),
        Some(_) => Ok(()),
    }
}

/// Returns whether this key already has a valid certificate from this token.
fn asked_before(
    changes: &Transaction<'_>,
    token: &Token,
    identity: &Identity,
    applicant: &Applicant,
    now: Timestamp,
) -> Result<bool, IdentityError> {
    let is_over = [TokenStanding::Expired, TokenStanding::Revoked].contains(&token.standing(now));
    if is_over || standing_of(changes, identity)? != Some(NodeStanding::Enrolled) {
        return Ok(false);
    }
    changes
        .query_row(
            "SELECT EXISTS (SELECT 1 FROM certificate
             WHERE identity = ?1 AND token = ?2 AND key_hash = ?3 AND revoked_unix_s IS NULL AND not_after_unix_s > ?4)",
            params![
                identity.to_string(),
                token.id,
                applicant.key.hash(),
                now.as_second()
            ],
            |row| row.get(0),
        )
        .doing("looking for an earlier answer")
}

fn check_token(
    changes: &Transaction<'_>,
    token: &Token,
    applicant: &Applicant,
    now: Timestamp,
) -> Result<(), NotEnrolled> {
    let id = || token.id.clone();
    match token.standing(now) {
        TokenStanding::Good => {}
        TokenStanding::Expired => return Err(NotEnrolled::ExpiredToken { id: id() }),
        TokenStanding::UsedUp => return Err(NotEnrolled::UsedUpToken { id: id() }),
        TokenStanding::Revoked => return Err(NotEnrolled::RevokedToken { id: id() }),
    }
    if token.kind == TokenKind::ClusterFile
        && !is_listed(changes, &applicant.cluster.id, &applicant.node)?
    {
        let node = applicant.node.clone();
        return Err(NotEnrolled::NotListed { node });
    }
    Ok(())
}

/// Checks that the token is for this cluster: the one it was created for, or the first to use it.
///
/// An unknown cluster is added, unless it looks like a known cluster whose Proxmox VE CA was
/// replaced. In that case an operator must create a token for exactly this cluster id.
fn check_cluster(
    changes: &Transaction<'_>,
    token: &Token,
    applicant: &Applicant,
    now: Timestamp,
) -> Result<(), NotEnrolled> {
    let claimed = &applicant.cluster;
    let known = clusters(changes)?;
    let is_known = known.iter().any(|cluster| cluster.id == claimed.id);
    let is_for_it = token.cluster.as_ref() == Some(&claimed.id);
    if !is_known && !is_for_it {
        for cluster in known.into_iter().filter(|known| known.name == claimed.name) {
            let is_shared = names(changes, &cluster.id)?
                .iter()
                .any(|(name, _, _)| applicant.nodelist.contains(name) || *name == applicant.node);
            if is_shared {
                return Err(NotEnrolled::ReplacedCa {
                    name: cluster.name,
                    known: cluster.id,
                    claimed: claimed.id.clone(),
                });
            }
        }
    }
    if token.cluster.is_some() && !is_for_it {
        let id = token.id.clone();
        return Err(NotEnrolled::OtherCluster { id });
    }
    if is_known {
        return Ok(());
    }
    add_cluster(changes, claimed, now)?;
    let mut names = applicant.nodelist.clone();
    names.insert(applicant.node.clone());
    Ok(nodelist::add(changes, &claimed.id, &names)?)
}

fn check_number(changes: &Transaction<'_>, identity: &Identity) -> Result<(), NotEnrolled> {
    let others: u32 = changes
        .query_row(
            "SELECT count(*) FROM node
             WHERE cluster = ?1 AND name != ?2 AND standing IN ('enrolled', 'left')",
            params![
                identity.cluster().map(ClusterId::as_str),
                identity.name().as_str()
            ],
            |row| row.get(0),
        )
        .doing("counting the nodes of a cluster")?;
    if usize::try_from(others).is_ok_and(|others| others >= MAX_NODES) {
        return Err(NotEnrolled::TooMany);
    }
    Ok(())
}

/// Counts a use of an operator's token and binds the token to this cluster. A join file's token has
/// no use limit within its cluster.
fn spend(
    changes: &Transaction<'_>,
    token: &Token,
    applicant: &Applicant,
) -> Result<(), IdentityError> {
    changes
        .execute(
            "UPDATE token SET uses_left = uses_left - 1, cluster = ?2 WHERE id = ?1 AND uses_left > 0",
            params![token.id, applicant.cluster.id.as_str()],
        )
        .doing("counting a use of a token")?;
    Ok(())
}

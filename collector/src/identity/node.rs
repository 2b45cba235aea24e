//! Clusters and their nodes: who is enrolled, who was sent away, and whose name is free again.

use std::fmt;

use facts::identity::{ClusterId, Identity};
use facts::name::NodeName;
use jiff::Timestamp;
use rusqlite::{Connection, OptionalExtension as _, Transaction, params};
use rustls::pki_types::CertificateDer;
use serde::Serialize;

use super::audit::AuditActor;
use super::certificate::{living_until, time};
use super::{DatabaseContext, Identities, IdentityError};

/// The state of a node's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeStanding {
    /// It has, or had, a certificate.
    Enrolled,
    /// It is not in the cluster's nodelist any more, and will be revoked.
    Left,
    /// An operator sent it away: the name enrols again only when a person says yes.
    Revoked,
    /// It left, and was revoked for that.
    Removed,
}

impl NodeStanding {
    const ALL: [Self; 4] = [Self::Enrolled, Self::Left, Self::Revoked, Self::Removed];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Enrolled => "enrolled",
            Self::Left => "left",
            Self::Revoked => "revoked",
            Self::Removed => "removed",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct KnownCluster {
    pub id: ClusterId,
    /// As its first node said.
    pub name: String,
}

impl fmt::Display for KnownCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} ({})", self.name, self.id)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct KnownNode {
    pub cluster: KnownCluster,
    pub name: NodeName,
    pub standing: NodeStanding,
    pub since: Timestamp,
    /// The end of its living certificate; `None`: it has none.
    pub certified_until: Option<Timestamp>,
}

#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error("there is no node {name} here: see `quorate-collector node list`")]
    NoSuch { name: String },
    #[error(
        "several clusters have a node {name}: name one of them with --cluster NAME, or by its id: {}", clusters.join(", ")
    )]
    Several { name: String, clusters: Vec<String> },
    #[error("no cluster here has the id or name {text:?}: see `quorate-collector node list`")]
    NoSuchCluster { text: String },
    #[error("several clusters are called {name:?}: choose one by its id ({})", ids.join(", "))]
    SeveralClusters { name: String, ids: Vec<String> },
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

impl Identities {
    pub fn clusters(&self) -> Result<Vec<KnownCluster>, IdentityError> {
        clusters(&self.reader())
    }

    /// The cluster with this id or name; with neither, the only one.
    pub fn find_cluster(&self, text: &str) -> Result<KnownCluster, NodeError> {
        let mut fitting = self.clusters()?;
        // A name is what its nodes say: one that looks like another cluster's id does not stand in its way.
        let by_id = fitting
            .iter()
            .position(|cluster| cluster.id.as_str() == text);
        if let Some(at) = by_id {
            return Ok(fitting.swap_remove(at));
        }
        fitting.retain(|cluster| text.is_empty() || cluster.name == text);
        if fitting.len() > 1 {
            let ids = fitting.into_iter().map(|cluster| cluster.id.into());
            return Err(NodeError::SeveralClusters {
                name: text.to_owned(),
                ids: ids.collect(),
            });
        }
        fitting.pop().ok_or_else(|| NodeError::NoSuchCluster {
            text: text.to_owned(),
        })
    }

    pub fn nodes(&self, now: Timestamp) -> Result<Vec<KnownNode>, IdentityError> {
        let mut all = Vec::new();
        // Not the shared reader: handshakes would wait for it.
        let mut reader = self.watcher()?;
        let reader = reader.transaction().doing("listing nodes")?;
        for cluster in clusters(&reader)? {
            for (name, standing, since) in names(&reader, &cluster.id)? {
                let identity = Identity::node(cluster.id.clone(), name.clone());
                all.push(KnownNode {
                    cluster: cluster.clone(),
                    certified_until: living_until(&reader, &identity, now)?,
                    name,
                    standing,
                    since,
                });
            }
        }
        Ok(all)
    }

    /// From now on this cluster is called so.
    pub fn rename_cluster(
        &self,
        text: &str,
        name: &str,
        now: Timestamp,
    ) -> Result<KnownCluster, NodeError> {
        let cluster = self.find_cluster(text)?;
        self.act(&AuditActor::terminal(), now, |changes| {
            let sql = "UPDATE cluster SET name = ?1 WHERE id = ?2";
            changes
                .execute(sql, params![name, cluster.id.as_str()])
                .doing("renaming a cluster")?;
            let did = format!("renamed the cluster {cluster} to {name:?}");
            Ok::<_, IdentityError>(((), Some(did)))
        })?;
        Ok(cluster)
    }

    /// The one node of this name: of the cluster with this id or name, or else of all.
    pub fn find_node(
        &self,
        name: &str,
        cluster: Option<&str>,
        now: Timestamp,
    ) -> Result<KnownNode, NodeError> {
        let within = cluster.map(|text| self.find_cluster(text)).transpose()?;
        let mut fitting = self.nodes(now)?;
        fitting.retain(|node| {
            node.name.as_str() == name
                && within
                    .as_ref()
                    .is_none_or(|only| only.id == node.cluster.id)
        });
        if fitting.len() > 1 {
            return Err(NodeError::Several {
                name: name.to_owned(),
                clusters: fitting
                    .into_iter()
                    .map(|node| node.cluster.to_string())
                    .collect(),
            });
        }
        fitting.pop().ok_or_else(|| NodeError::NoSuch {
            name: name.to_owned(),
        })
    }
}

pub(super) fn standing_of(
    connection: &Connection,
    identity: &Identity,
) -> Result<Option<NodeStanding>, IdentityError> {
    let word: Option<String> = connection
        .query_row(
            "SELECT standing FROM node WHERE cluster = ?1 AND name = ?2",
            params![
                identity.cluster().map(ClusterId::as_str),
                identity.name().as_str()
            ],
            |row| row.get(0),
        )
        .optional()
        .doing("looking up a node")?;
    word.map(standing).transpose()
}

pub(super) fn set_standing(
    changes: &Transaction<'_>,
    identity: &Identity,
    standing: NodeStanding,
    now: Timestamp,
) -> Result<(), IdentityError> {
    changes
        .execute(
            "INSERT INTO node (cluster, name, standing, since_unix_s) VALUES (?1, ?2, ?3, ?4)
             ON CONFLICT (cluster, name) DO UPDATE SET standing = ?3, since_unix_s = ?4",
            params![
                identity.cluster().map(ClusterId::as_str),
                identity.name().as_str(),
                standing.as_str(),
                now.as_second()
            ],
        )
        .doing("saving a node")?;
    Ok(())
}

pub(super) fn clusters(connection: &Connection) -> Result<Vec<KnownCluster>, IdentityError> {
    let mut rows = connection
        .prepare_cached("SELECT id, name FROM cluster ORDER BY name, id")
        .doing("listing clusters")?;
    let rows = rows.query_map([], |row| Ok((row.get(0)?, row.get(1)?)));
    let rows: Vec<(String, String)> = rows.and_then(Iterator::collect).doing("listing clusters")?;
    let known = rows.into_iter().map(|(id, name)| {
        let id = cluster_id(id)?;
        Ok(KnownCluster { id, name })
    });
    known.collect()
}

pub(super) fn add_cluster(
    changes: &Transaction<'_>,
    cluster: &KnownCluster,
    now: Timestamp,
) -> Result<(), IdentityError> {
    changes
        .execute(
            "INSERT INTO cluster (id, name, since_unix_s) VALUES (?1, ?2, ?3)",
            params![cluster.id.as_str(), cluster.name, now.as_second()],
        )
        .doing("saving a cluster")?;
    Ok(())
}

/// The CA of Proxmox VE that vouches for the machines of a cluster; `None`: it is not known.
pub(super) fn machine_ca(
    connection: &Connection,
    cluster: &ClusterId,
) -> Result<Option<CertificateDer<'static>>, IdentityError> {
    let der: Option<Option<Vec<u8>>> = connection
        .query_row(
            "SELECT machine_ca FROM cluster WHERE id = ?1",
            params![cluster.as_str()],
            |row| row.get(0),
        )
        .optional()
        .doing("looking up a cluster's CA")?;
    Ok(der.flatten().map(CertificateDer::from))
}

pub(super) fn keep_machine_ca(
    changes: &Transaction<'_>,
    cluster: &ClusterId,
    ca: &CertificateDer<'_>,
) -> Result<(), IdentityError> {
    changes
        .execute(
            "UPDATE cluster SET machine_ca = ?1 WHERE id = ?2",
            params![ca.as_ref(), cluster.as_str()],
        )
        .doing("saving a cluster's CA")?;
    Ok(())
}

type Name = (NodeName, NodeStanding, Timestamp);

pub(super) fn names(
    connection: &Connection,
    cluster: &ClusterId,
) -> Result<Vec<Name>, IdentityError> {
    let mut rows = connection
        .prepare_cached(
            "SELECT name, standing, since_unix_s FROM node WHERE cluster = ?1 ORDER BY name",
        )
        .doing("listing nodes")?;
    let rows = rows.query_map(params![cluster.as_str()], |row| {
        Ok((row.get(0)?, row.get(1)?, row.get(2)?))
    });
    let rows: Vec<(String, String, i64)> =
        rows.and_then(Iterator::collect).doing("listing nodes")?;
    let known = rows
        .into_iter()
        .map(|(name, word, since)| Ok((node_name(name)?, standing(word)?, time(since)?)));
    known.collect()
}

fn standing(word: String) -> Result<NodeStanding, IdentityError> {
    let known = NodeStanding::ALL
        .into_iter()
        .find(|known| known.as_str() == word);
    known.ok_or(IdentityError::Damaged {
        what: "standing of a node",
        text: word,
    })
}

pub(super) fn node_name(text: String) -> Result<NodeName, IdentityError> {
    NodeName::new(text.clone()).map_err(|_| IdentityError::Damaged {
        what: "name of a node",
        text,
    })
}

pub(super) fn cluster_id(text: String) -> Result<ClusterId, IdentityError> {
    ClusterId::new(text.clone()).map_err(|_| IdentityError::Damaged {
        what: "id of a cluster",
        text,
    })
}

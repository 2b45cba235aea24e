//! The known clusters, their nodes, and each node's enrolment state.

use std::fmt;

use facts::name::NodeName;
use facts::name::identity::{ClusterId, Identity};
use jiff::Timestamp;
use proto::hex::to_hex;
use serde::Serialize;

use super::audit::AuditActor;
use super::certificate::{parse_timestamp, valid_fingerprint};
use super::{DatabaseContext, Identities, IdentityError};
use crate::store::sql::parameter::params;
use crate::store::sql::transaction::Sql;

/// The enrolment state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EnrolmentState {
    /// The node has or had a certificate.
    Enrolled,
    /// The node is no longer in the cluster's nodelist, and will be revoked.
    Left,
    /// An operator revoked the node. Only a token for its name can enrol it again.
    Revoked,
    /// The node was revoked because it left the cluster.
    Removed,
}

impl EnrolmentState {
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
    /// The cluster's name as its first node reported it, unless an operator renamed it.
    pub name: String,
}

impl fmt::Display for KnownCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} ({})", self.name, self.id)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownNode {
    pub cluster: KnownCluster,
    pub name: NodeName,
    pub standing: EnrolmentState,
    pub since: Timestamp,
    /// The SHA-256 of the node's valid certificate in hex, if it has one.
    pub certificate: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error("there is no node {name} here: see `quorate-collector list node`")]
    NoSuch { name: String },
    #[error(
        "several clusters have a node {name}: name one of them with --cluster NAME, or by its id: {}", clusters.join(", ")
    )]
    Several { name: String, clusters: Vec<String> },
    #[error("no cluster here has the id or name {text:?}: see `quorate-collector list node`")]
    NoSuchCluster { text: String },
    #[error("several clusters are called {name:?}: choose one by its id ({})", ids.join(", "))]
    SeveralClusters { name: String, ids: Vec<String> },
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

impl Identities {
    pub fn clusters(&self) -> Result<Vec<KnownCluster>, IdentityError> {
        self.store.read(query_clusters)
    }

    /// Finds the cluster with this id or name. An empty `text` selects the only cluster.
    pub fn find_cluster(&self, text: &str) -> Result<KnownCluster, NodeError> {
        let mut candidates = self.clusters()?;
        // Nodes choose the name, so ids take precedence: a name must not shadow another cluster's
        // id.
        let by_id = candidates
            .iter()
            .position(|cluster| cluster.id.as_str() == text);
        if let Some(at) = by_id {
            return Ok(candidates.swap_remove(at));
        }

        candidates.retain(|cluster| text.is_empty() || cluster.name == text);
        if candidates.len() > 1 {
            let ids = candidates.into_iter().map(|cluster| cluster.id.into());
            return Err(NodeError::SeveralClusters {
                name: text.to_owned(),
                ids: ids.collect(),
            });
        }
        candidates.pop().ok_or_else(|| NodeError::NoSuchCluster {
            text: text.to_owned(),
        })
    }

    pub fn nodes(&self) -> Result<Vec<KnownNode>, IdentityError> {
        let mut all = Vec::new();
        // One read for each cluster, so that TLS handshakes do not wait for the whole list.
        for cluster in self.clusters()? {
            all.extend(self.store.read(|sql| known_nodes(sql, &cluster))?);
        }
        Ok(all)
    }

    /// Renames the cluster with the id or name `text`.
    pub fn rename_cluster(&self, text: &str, name: &str) -> Result<KnownCluster, NodeError> {
        let cluster = self.find_cluster(text)?;
        self.write_audited(&AuditActor::terminal(), |changes| {
            let sql = "UPDATE cluster SET name = ?1 WHERE id = ?2";
            changes
                .execute(sql, params![name, cluster.id.as_str()])
                .doing("renaming a cluster")?;
            let did = format!("renamed the cluster {cluster} to {name:?}");
            Ok::<_, IdentityError>(((), Some(did)))
        })?;
        Ok(cluster)
    }

    /// Finds the only node with this name, optionally within the cluster with this id or name.
    pub fn find_node(&self, name: &str, cluster: Option<&str>) -> Result<KnownNode, NodeError> {
        let within = cluster.map(|text| self.find_cluster(text)).transpose()?;
        let mut candidates = self.nodes()?;
        candidates.retain(|node| node.name.as_str() == name);
        if let Some(cluster) = within {
            candidates.retain(|node| node.cluster.id == cluster.id);
        }
        if candidates.len() > 1 {
            return Err(NodeError::Several {
                name: name.to_owned(),
                clusters: candidates
                    .into_iter()
                    .map(|node| node.cluster.to_string())
                    .collect(),
            });
        }
        candidates.pop().ok_or_else(|| NodeError::NoSuch {
            name: name.to_owned(),
        })
    }
}

fn known_nodes(
    connection: &dyn Sql,
    cluster: &KnownCluster,
) -> Result<Vec<KnownNode>, IdentityError> {
    let mut nodes = Vec::new();
    for (name, standing, since) in nodes_of(connection, &cluster.id)? {
        let identity = Identity::node(cluster.id.clone(), name.clone());
        nodes.push(KnownNode {
            cluster: cluster.clone(),
            certificate: valid_fingerprint(connection, &identity)?.map(|hash| to_hex(&hash)),
            name,
            standing,
            since,
        });
    }
    Ok(nodes)
}

pub(super) fn enrolment_state_of(
    connection: &dyn Sql,
    identity: &Identity,
) -> Result<Option<EnrolmentState>, IdentityError> {
    let row = connection
        .first_row(
            "SELECT standing FROM node WHERE cluster = ?1 AND name = ?2",
            params![
                identity.cluster().map(ClusterId::as_str),
                identity.name().as_str()
            ],
        )
        .doing("looking up a node")?;
    row.map(|row| parse_enrolment_state(row.get(0)?))
        .transpose()
}

pub(super) fn set_enrolment_state(
    changes: &dyn Sql,
    identity: &Identity,
    standing: EnrolmentState,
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
        .doing("saving a node")
}

pub(super) fn query_clusters(connection: &dyn Sql) -> Result<Vec<KnownCluster>, IdentityError> {
    let sql = "SELECT id, name FROM cluster ORDER BY name, id";
    let rows = connection.query(sql, &[]).doing("listing clusters")?;

    let mut clusters = Vec::new();
    for row in rows {
        let (id, name) = (parse_cluster_id(row.get(0)?)?, row.get(1)?);
        clusters.push(KnownCluster { id, name });
    }
    Ok(clusters)
}

pub(super) fn add_cluster(
    changes: &dyn Sql,
    cluster: &KnownCluster,
    now: Timestamp,
) -> Result<(), IdentityError> {
    changes
        .execute(
            "INSERT INTO cluster (id, name, since_unix_s) VALUES (?1, ?2, ?3)",
            params![cluster.id.as_str(), cluster.name, now.as_second()],
        )
        .doing("saving a cluster")
}

/// Returns the nodes of a cluster, each with its enrolment state and the time when that began.
pub(super) fn nodes_of(
    connection: &dyn Sql,
    cluster: &ClusterId,
) -> Result<Vec<(NodeName, EnrolmentState, Timestamp)>, IdentityError> {
    let sql = "SELECT name, standing, since_unix_s FROM node WHERE cluster = ?1 ORDER BY name";
    let rows = connection.query(sql, params![cluster.as_str()]);

    let mut nodes = Vec::new();
    for row in rows.doing("listing nodes")? {
        nodes.push((
            parse_node_name(row.get(0)?)?,
            parse_enrolment_state(row.get(1)?)?,
            parse_timestamp(row.get(2)?)?,
        ));
    }
    Ok(nodes)
}

fn parse_enrolment_state(word: String) -> Result<EnrolmentState, IdentityError> {
    let known = EnrolmentState::ALL
        .into_iter()
        .find(|known| known.as_str() == word);
    known.ok_or(IdentityError::damaged("standing of a node", word))
}

pub(super) fn parse_node_name(text: String) -> Result<NodeName, IdentityError> {
    NodeName::new(text.clone()).map_err(|_| IdentityError::damaged("name of a node", text))
}

pub(super) fn parse_cluster_id(text: String) -> Result<ClusterId, IdentityError> {
    ClusterId::new(text.clone()).map_err(|_| IdentityError::damaged("id of a cluster", text))
}

//! Roles and the permission table, which is checked before a request reaches a service.
//!
//! Methods that are not in the table are denied. docs/reference/security.md repeats the table; a test checks
//! that the two match.

use facts::name::NodeName;
use facts::name::identity::{ClusterId, Role};
use proto::role::{ON_BEHALF_OF, ROOT};
use tonic::Status;
use tonic::codegen::http::HeaderMap;

use crate::access::permission::peer::Peer;

/// The role of a caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// An agent acting on its own behalf.
    Agent,
    /// The root user of a node, calling through that node's agent.
    NodeOperator,
    Operator,
    Viewer,
}

impl Caller {
    pub const ALL: [Self; 4] = [
        Self::Agent,
        Self::NodeOperator,
        Self::Operator,
        Self::Viewer,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Agent => "agent",
            Self::NodeOperator => "node-operator",
            Self::Operator => "operator",
            Self::Viewer => "viewer",
        }
    }
}

/// The clusters and nodes that a method may be called for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    No,
    /// Allowed only for the node named in the caller's certificate.
    OwnNode,
    /// Allowed for the cluster named in the caller's certificate, or for all clusters if it names
    /// none.
    OwnCluster,
    /// Allowed; the method concerns no cluster.
    Yes,
}

impl Scope {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::No => "no",
            Self::OwnNode => "its node",
            Self::OwnCluster => "its cluster",
            Self::Yes => "yes",
        }
    }
}

use Scope::{No, OwnCluster, OwnNode, Yes};

/// A row of the permission table: a method or a whole service, and the scope of each role in the
/// order of [`Caller::ALL`].
pub type Row = (&'static str, [Scope; 4]);

/// Every person can read the clusters that their certificate covers.
const READS_CLUSTER: [Scope; 4] = [No, OwnCluster, OwnCluster, OwnCluster];
const EVERYBODY: [Scope; 4] = [Yes; 4];

pub const MATRIX: &[Row] = &[
    ("quorate.v1.Alerts/Mute", [No, No, OwnCluster, No]),
    ("quorate.v1.Alerts/Unmute", [No, No, OwnCluster, No]),
    ("quorate.v1.Alerts/ListMutes", READS_CLUSTER),
    ("quorate.v1.Fleet/Stream", [OwnNode, No, No, No]),
    ("quorate.v1.Checks/Check", READS_CLUSTER),
    ("quorate.v1.Checks/Preview", READS_CLUSTER),
    ("quorate.v1.Checks/Begin", [No, OwnNode, OwnCluster, No]),
    ("quorate.v1.Checks/End", [No, OwnNode, OwnCluster, No]),
    ("quorate.v1.Checks/Break", [No, No, OwnCluster, No]),
    ("quorate.v1.Checks/ListMaintenances", READS_CLUSTER),
    ("quorate.v1.Checks/AddNote", [No, OwnNode, OwnCluster, No]),
    (
        "quorate.v1.Checks/TestNetwork",
        [No, OwnCluster, OwnCluster, No],
    ),
    ("quorate.v1.Checks/GetRollout", READS_CLUSTER),
    ("quorate.v1.Checks/ChangeRollout", [No, No, OwnCluster, No]),
    ("quorate.v1.Query/GetStatus", READS_CLUSTER),
    ("quorate.v1.Query/FindThings", READS_CLUSTER),
    ("quorate.v1.Query/GetReport", READS_CLUSTER),
    ("quorate.v1.Query/GetNetwork", READS_CLUSTER),
    ("quorate.v1.Query/GetPath", READS_CLUSTER),
    ("quorate.v1.Query/ListEvents", READS_CLUSTER),
    ("quorate.v1.Query/ListHistory", READS_CLUSTER),
    ("quorate.v1.Query/GetTrends", READS_CLUSTER),
    ("quorate.v1.Query/WhatIf", READS_CLUSTER),
    ("quorate.v1.Query/ListRisks", READS_CLUSTER),
    ("quorate.v1.Query/Export", READS_CLUSTER),
    ("quorate.v1.Delivery/ListReceivers", [No, Yes, Yes, Yes]),
    ("quorate.v1.Delivery/TestReceiver", [No, No, Yes, No]),
    ("quorate.v1.Page/CreateLogin", [No, No, Yes, Yes]),
    ("grpc.health.v1.Health", EVERYBODY),
    ("grpc.reflection.v1.ServerReflection", EVERYBODY),
    ("grpc.reflection.v1alpha.ServerReflection", EVERYBODY),
];

/// An authorized caller with its role and scope. Every request that reaches a service carries one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthorizedCaller {
    pub peer: Peer,
    pub caller: Caller,
    scope: Scope,
}

/// Returns the authorized caller of a request.
pub fn authorized_caller<T>(request: &tonic::Request<T>) -> Result<AuthorizedCaller, Status> {
    let caller = request.extensions().get::<AuthorizedCaller>();
    caller
        .cloned()
        .ok_or_else(|| Status::permission_denied("this request did not pass the permission check"))
}

impl AuthorizedCaller {
    /// Returns whether the caller has access to this cluster.
    pub fn may_see(&self, cluster: &ClusterId) -> bool {
        self.scope != No && self.peer.identity.belongs_to(cluster)
    }

    /// Rejects a request for a cluster or node outside the caller's scope.
    pub fn check(&self, cluster: &ClusterId, nodes: &[NodeName]) -> Result<(), Status> {
        let own = self.peer.identity.name();
        if !self.may_see(cluster) {
            return Err(Status::permission_denied(format!(
                "{} has no access to the cluster {cluster}",
                self.peer.identity
            )));
        }
        if self.scope != OwnNode {
            return Ok(());
        }

        // A request that names no node concerns the whole cluster.
        if nodes.is_empty() {
            return Err(Status::permission_denied(format!(
                "{} can do this only for itself, not for the whole cluster",
                own.as_str()
            )));
        }
        match nodes.iter().find(|node| node.as_str() != own.as_str()) {
            Some(other) => Err(Status::permission_denied(format!(
                "{} can do this only for itself, not for {}",
                own.as_str(),
                other.as_str()
            ))),
            None => Ok(()),
        }
    }

    /// Returns the caller's name, as shown in the log and as the owner of a maintenance.
    pub fn name(&self) -> String {
        match self.caller {
            Caller::NodeOperator => format!("root@{}", self.peer.identity.name().as_str()),
            _ => self.peer.identity.to_string(),
        }
    }
}

/// Authorises a call of the HTTP/2 path `/SERVICE/METHOD` and determines its scope.
pub fn authorize(peer: &Peer, path: &str, headers: &HeaderMap) -> Result<AuthorizedCaller, Status> {
    let caller = caller_role(peer, headers)?;
    let called = path.trim_start_matches('/');
    match scope_of(caller, called) {
        None => Err(Status::permission_denied(format!(
            "this collector does not offer {called}: if it is older than this program, upgrade the collector"
        ))),
        Some(No) if caller == Caller::Viewer && scope_of(Caller::Operator, called) != Some(No) => {
            // The log takes the refused call from this text.
            Err(Status::permission_denied(format!(
                "a viewer can only read. Ask an operator to do this, or get an operator's file from `quorate-collector add operator` on the collector's machine (refused: {called})"
            )))
        }
        Some(No) => Err(Status::permission_denied(format!(
            "{called} is not allowed for the role {}",
            caller.as_str()
        ))),
        Some(scope) => Ok(AuthorizedCaller {
            peer: peer.clone(),
            caller,
            scope,
        }),
    }
}

/// Looks up `SERVICE/METHOD` in the permission table. Returns `None` if it has no row.
fn scope_of(caller: Caller, called: &str) -> Option<Scope> {
    let service = called.split('/').next().unwrap_or_default();
    let (_, scopes) = MATRIX
        .iter()
        .find(|(row, _)| *row == called || *row == service)?;
    let column = Caller::ALL.iter().position(|known| *known == caller)?;
    scopes.get(column).copied()
}

/// Derives the role from the certificate. A node that sets the on-behalf-of header acts for its
/// root user.
fn caller_role(peer: &Peer, headers: &HeaderMap) -> Result<Caller, Status> {
    let on_behalf_of = headers.get(ON_BEHALF_OF);
    match (peer.identity.role(), on_behalf_of) {
        (Role::Node, None) => Ok(Caller::Agent),
        (Role::Node, Some(root)) if root == ROOT => Ok(Caller::NodeOperator),
        (Role::Operator, None) => Ok(Caller::Operator),
        (Role::Viewer, None) => Ok(Caller::Viewer),
        (_, Some(_)) => Err(Status::permission_denied(format!(
            "{ON_BEHALF_OF}: only a node can set this, and only to {ROOT}"
        ))),
    }
}

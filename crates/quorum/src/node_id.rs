//! The id of a cluster node.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The error for a number or text that is not a valid node id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{id:?} is not a node id: a whole number from 1 to 4294967295; of several, each is written out, as in 1,2,3"
)]
pub struct BadNodeId {
    pub id: String,
}

/// A corosync node id: `1 <= id <= u32::MAX`. Zero is votequorum's own id for the qdevice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct NodeId(u32);

impl NodeId {
    pub fn new(id: u32) -> Result<Self, BadNodeId> {
        if id == 0 {
            Err(BadNodeId { id: id.to_string() })
        } else {
            Ok(Self(id))
        }
    }

    pub fn get(self) -> u32 {
        self.0
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl TryFrom<u32> for NodeId {
    type Error = BadNodeId;

    fn try_from(id: u32) -> Result<Self, BadNodeId> {
        Self::new(id)
    }
}

impl From<NodeId> for u32 {
    fn from(id: NodeId) -> Self {
        id.0
    }
}

/// Formats ids with a separator between them.
pub(crate) fn join<'a>(ids: impl IntoIterator<Item = &'a NodeId>, separator: &str) -> String {
    let ids: Vec<String> = ids.into_iter().map(NodeId::to_string).collect();
    ids.join(separator)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_id_zero_is_rejected() {
        assert!(NodeId::new(0).is_err());
        assert_eq!(NodeId::new(1).unwrap().get(), 1);
    }
}

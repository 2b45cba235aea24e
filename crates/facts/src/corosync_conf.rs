//! The two copies of corosync.conf that a Proxmox VE node keeps, and the nodes that they name.

use serde::{Deserialize, Serialize};

pub use quorum::conf::{
    ConfNode, CorosyncConf, DeviceSection, QuorumSection, Totem, TotemInterface,
};

use crate::name::NodeName;

/// The two copies of corosync.conf on a Proxmox VE node. pmxcfs writes the local copy from the
/// cluster-wide one while the cluster is quorate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CorosyncConfFiles {
    /// The cluster-wide copy, `/etc/pve/corosync.conf`.
    pub cluster: Option<CorosyncConf>,
    /// `/etc/corosync/corosync.conf`, the one that corosync reads.
    pub local: Option<CorosyncConf>,
}

/// Returns the names under which the nodes join a collector, in file order.
///
/// Returns `None` if any node lacks a valid name. A node missing from the list could not join, or
/// would be treated as removed.
pub fn node_names(conf: &CorosyncConf) -> Option<Vec<NodeName>> {
    conf.nodes.iter().map(joins_as).collect()
}

/// Returns `name`, or else the address of the first link, which can be a host name.
fn joins_as(node: &ConfNode) -> Option<NodeName> {
    let name = node.name.as_ref().or_else(|| node.addresses.get(&0))?;
    NodeName::new(name.as_str()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: Option<&str>, first_address: Option<&str>) -> ConfNode {
        let addresses = first_address.map(|address| (0, address.to_owned()));
        ConfNode {
            name: name.map(str::to_owned),
            addresses: addresses.into_iter().collect(),
            ..ConfNode::default()
        }
    }

    #[track_caller]
    fn check(nodes: Vec<ConfNode>, expect: Option<&[&str]>) {
        let conf = CorosyncConf {
            nodes,
            ..CorosyncConf::default()
        };
        let names = node_names(&conf);
        let names = names.map(|names| names.iter().map(NodeName::to_string).collect::<Vec<_>>());
        let expect = expect.map(|names| names.iter().map(|name| (*name).to_owned()).collect());
        assert_eq!(names, expect);
    }

    #[test]
    fn node_name_falls_back_to_first_address() {
        check(
            vec![
                node(Some("pve-02"), Some("192.0.2.2")),
                node(None, Some("pve-01")),
            ],
            Some(&["pve-02", "pve-01"]),
        );
        check(Vec::new(), Some(&[]));
    }

    #[test]
    fn node_names_are_unknown_if_one_node_has_no_valid_name() {
        check(vec![node(Some("pve-01"), None), node(None, None)], None);
        check(vec![node(Some("two words"), Some("pve-01"))], None);
    }
}

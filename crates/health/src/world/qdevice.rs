//! The QDevice's vote. Each node gets it by itself.

use facts::report::Facts as _;

use crate::cluster::FreshNode;

/// Returns the votes that the node gets from the QDevice, if corosync lists one.
pub fn votes(node: &FreshNode<'_>) -> Option<u32> {
    node.corosync()?.qdevice.as_ref()?.votes
}

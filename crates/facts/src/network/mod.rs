//! The network inside one node: its facts, what its files would build ([`planned`]), and how traffic
//! gets through VLANs, bridges and bonds to its ports ([`stack`]).
//!
//! The agent chooses what to test with it, and `health` builds the cluster's graph on it.

pub mod active_tests;
pub mod bond;
pub mod bridge;
pub mod filters;
pub mod guest_ports;
pub mod guest_traffic;
pub mod interfaces;
pub mod link;
pub mod lldp;
pub mod ovs;
pub mod planned;
pub mod port_proof;
pub mod routes;
pub mod signal;
pub mod stack;
pub mod view;

use crate::name::{IfaceName, NodeName};

/// A port of a node: a NIC, or an interface that takes its place.
pub type PortId = (NodeName, IfaceName);

/// Whether a need, or an element of its path, is working.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PathState {
    Down,
    Unknown,
    Up,
}

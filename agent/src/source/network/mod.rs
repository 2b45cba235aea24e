//! The node's network: what the kernel and its daemons say, and what the files will make of it.

pub(crate) mod bonding;
pub(crate) mod bridges;
pub(crate) mod filters;
pub(crate) mod interfaces;
pub(crate) mod links;
pub(crate) mod lldp;
pub(crate) mod ovs;
pub(crate) mod routes;

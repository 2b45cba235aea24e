//! The rules about the next boot of a node.

pub(crate) mod boot_problems;

pub mod boot_at_risk;
pub mod boot_weak_point;
pub mod boot_would_fail;
pub mod node_would_not_return;

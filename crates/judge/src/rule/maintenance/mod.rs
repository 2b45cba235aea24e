//! The rules about maintenance and its leases.

pub mod lease_broken;
pub mod lease_node_revoked;
pub mod lease_overdue;
pub mod lease_overridden;
pub mod lease_withdrawn;
pub mod node_in_maintenance;
pub mod switch_in_maintenance;

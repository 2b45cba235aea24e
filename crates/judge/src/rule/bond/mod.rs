//! The rules about bonds.

pub mod bond_aggregators_differ;
pub mod bond_degraded;
pub mod bond_flapping;
pub mod bond_no_active_port;
pub mod bond_no_lacp_partner;
pub mod bond_no_monitoring;
pub mod bond_partners_differ;
pub mod bond_port_churned;
pub mod bond_ports_missing;
pub mod bond_speeds_differ;

//! A node as a machine: its load, clock and power state, its next boot, and the agent itself.

pub mod agent;
pub mod boot;
pub mod clock;
pub mod host;
pub mod kernel;
pub mod power;
pub mod rehearsal;
pub mod spool;
pub mod units;

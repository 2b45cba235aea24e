//! Quorate's decision logic: it interprets the facts of all nodes and judges requests.
//!
//! This crate has no I/O, clock, async, randomness or globals. Facts come in, judgements go out.
//! Unknown is a value, and never counts as good news. `docs/development/invariants.md` lists the invariants,
//! and `cargo xtask test` rejects code that breaks them.

// Monitoring: modules that turn the nodes' facts into findings.

pub mod scene;

pub mod cause;
#[cfg(any(test, feature = "testing"))]
pub mod ceph_testing;
pub mod finding;
mod help_page;
pub mod merge;
pub mod prediction;
pub mod rule;
mod rule_spec;
pub mod text;

// Maintenance: modules that judge requests and track the resulting leases.
pub mod answer;
pub mod kind;
pub mod lookup;
pub mod request;
pub mod thing;

pub mod forecast;
pub mod placement;

pub mod gate;
pub mod lease;

pub mod maintenance;
pub mod recovery;
pub mod rollout;

// Active tests of the network.
pub mod network_test;

// Views for display.
pub mod advice;
pub mod diagnosis;
pub mod network;
pub mod version;
pub mod why;

// Fixtures for tests.
#[cfg(test)]
mod boot_testing;
#[cfg(any(test, feature = "testing"))]
pub mod network_testing;
#[cfg(any(test, feature = "testing"))]
pub mod recorded;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

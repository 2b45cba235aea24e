//! Quorate's decision logic: it interprets the facts of all nodes and judges requests.
//!
//! This crate has no I/O, clock, async, randomness or globals. Facts come in, judgements go out.
//! Unknown is a value, and never counts as good news. `docs/architecture.md` lists the invariants,
//! and `cargo xtask test` rejects code that breaks them.

// Monitoring: modules that turn the nodes' facts into findings, incidents and alerts.
pub mod cluster;
pub mod element;
pub mod fleet;
pub mod purpose;

pub mod topology;

pub mod scene;

pub mod finding;
pub mod rule;
mod rule_spec;
pub mod text;

pub mod incident;

pub mod alert;
pub mod pattern;

// Maintenance: modules that judge requests and track the resulting leases.
pub mod answer;
pub mod kind;
pub mod lookup;
pub mod request;
pub mod unknown_name;

pub mod placement;
pub mod whatif;

pub mod gate;
pub mod lease;

pub mod maintenance;
pub mod recovery;
pub mod rollout;

// Active tests of the network.
pub mod network_test;

// Views for display.
pub mod diagnosis;
pub mod glance;
pub mod history;
pub mod network;
pub mod risks;
pub mod trend;
pub mod why;

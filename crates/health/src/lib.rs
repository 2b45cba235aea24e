//! The state of a cluster: its nodes' facts, its topology, and what a failure would do to it.
//!
//! This crate has no I/O, clock, async or randomness. `docs/development/invariants.md` lists the invariants.

pub mod cluster;
mod detect;
pub mod element;
pub mod fault;
pub mod rule;
pub mod state;
pub mod topology;
pub mod trend;
pub mod whatif;
pub mod words;
pub mod world;

pub use detect::rejoin::draft_risks;

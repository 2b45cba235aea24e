//! The state of a cluster: its nodes' facts, its topology, and what a failure would do to it.
//!
//! This crate has no I/O, clock, async or randomness. `docs/development/invariants.md` lists the invariants.

pub mod autostart;
pub mod cluster;
pub mod delay;
mod detect;
pub mod element;
pub mod fault;
mod guest;
pub mod ha_rules;
pub mod panic_guard;
pub mod pattern;
pub mod purpose;
pub mod risks;
pub mod state;
pub mod thresholds;
pub mod topology;
pub mod trend;
pub mod unknown_name;
pub mod whatif;
pub mod words;
pub mod world;

pub use detect::rejoin::draft_risks;

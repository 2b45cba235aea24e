//! Tracks findings over time as problems, and decides who gets which message.
//!
//! This crate has no I/O, clock, async or randomness. `docs/development/invariants.md` lists the invariants.

pub mod alert;
pub mod history;
pub mod problem;
pub mod unplanned;
pub mod unseen;

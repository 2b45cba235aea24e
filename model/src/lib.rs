//! The brain of Quorate: what the facts of all nodes mean together, and what may be done.
//!
//! The promise of this crate: no I/O, no clock, no async, no randomness, no globals. Facts come in, judgements go out; unknown is a
//! value and never good news. `docs/architecture.md` lists the invariants, and `cargo xtask test` refuses code here that breaks them.

// The way of a fact: all that is known of the nodes, what is wrong with it, and who is told.
pub mod cluster;
pub mod fleet;
pub mod topology;

pub mod scene;

pub mod finding;
pub mod rule;
mod rule_spec;
pub mod text;

pub mod incident;

pub mod alert;
pub mod pattern;

// The way of a question: what is asked, and may it be done?
pub mod answer;
pub mod kind;
pub mod lookup;
pub mod request;
pub mod unknown_name;

pub mod whatif;

pub mod gate;
pub mod lease;

pub mod maintenance;
pub mod recovery;

// What is shown of it.
pub mod glance;
pub mod history;
pub mod risks;
pub mod why;

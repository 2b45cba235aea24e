//! Quorate's decision logic: it interprets the facts of all nodes and judges requests.
//!
//! This crate has no I/O, clock, async, randomness or globals. Facts come in, judgements go out.
//! Unknown is a value, and never counts as good news. `docs/development/invariants.md` lists the invariants,
//! and `cargo xtask test` rejects code that breaks them.

// What is wrong: the faults of `health` as findings, and the advice.
pub mod advice;
pub mod finding;
pub mod rule;
pub mod scene;

// What is safe: a request, its verdict, and the work that follows.
pub mod check;
pub mod forecast;
pub mod maintenance;
pub mod request;

pub mod report;

#[cfg(any(test, feature = "testing"))]
pub mod testing;

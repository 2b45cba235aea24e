//! Several collectors as one, on one PostgreSQL. One member decides for each cluster: the one that raised its epoch last.
//!
//! Clocks only say when to try. Each append and each verdict checks the epoch in the store.

pub(crate) mod hand_over;
pub(crate) mod pulse;
pub(crate) mod tables;

mod takeover;

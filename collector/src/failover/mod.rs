//! Several collectors that act as one, on a shared PostgreSQL.
//!
//! Each cluster has one decider: the member that last raised its epoch. Clocks only determine when
//! to try a takeover. Every append and every verdict checks the epoch in the store.

pub(crate) mod hand_over;
pub(crate) mod pulse;
pub(crate) mod tables;

mod takeover;

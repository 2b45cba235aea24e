//! Several collectors that act as one, on a shared PostgreSQL.
//!
//! Each cluster has one collector in charge (its decider): the one that last raised the cluster's
//! epoch. Clocks only determine when to try a takeover. Every append and every verdict checks the
//! epoch in the database.

pub(crate) mod hand_over;
pub(crate) mod pulse;
pub(crate) mod tables;

mod takeover;

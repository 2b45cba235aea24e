//! Tests of the collector's listeners over real TLS: which clients are accepted and which are
//! refused.
//!
//! For each refusal, the tests check its log line and that a valid client is not affected.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests"
)]

mod alerts;
mod audit;
mod ca;
mod documented_limits;
mod enrolment;
mod fixture;
mod fleet;
mod flood;
mod join_attacks;
mod page;
mod password;
mod program;
mod receivers;
mod refusal;
mod restore;
mod roles;
mod slow_readers;
mod stolen_key;
mod wait;

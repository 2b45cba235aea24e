//! The gRPC services (`enrol`, `fleet`, `checks`, `alerts`, `query`) and their helpers, one file
//! each.

pub mod alerts;
pub(crate) mod ceph;
pub mod checks;
pub mod enrol;
mod export;
mod find_cluster;
pub mod fleet;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod judged_verdict;
pub(crate) mod lookup;
pub(crate) mod maintenance;
pub(crate) mod network;
mod network_test;
pub(crate) mod node_questions;
pub(crate) mod preview;
pub(crate) mod problems;
pub mod query;
pub mod receivers;
mod requests;
mod rollout;
pub mod routes;
pub mod serve;
pub(crate) mod tally;
mod trends;
pub(crate) mod what_if;

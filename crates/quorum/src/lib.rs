//! Corosync's votequorum as a library: which part of a cluster has quorum, and what happens when
//! nodes fail. Votequorum is a state machine, not a formula. This crate uses no I/O and no clock.
//!
//! - [`conf`] holds a corosync.conf. [`config`] extracts its options and rejects what corosync
//!   rejects.
//! - [`voter`] is the votequorum of one node.
//! - [`cluster`] connects the voters in partitions and applies an [`event`] in every possible
//!   message [`order`].
//! - [`qnetd`] decides which partition the qdevice votes for.
//! - [`partition`] is the verdict for one partition, with its reason as a sentence.
//! - [`forecast`] determines which verdicts are certain.
//! - [`story`] parses events from text.
//!
//! The references are exec/votequorum.c of corosync 3.1 and votequorum(5). `cargo xtask oracle`
//! compares this crate with corosync-vqsim, which runs that code. `tests/exhaustive.rs` compares it
//! with a second, naive implementation.

pub mod cluster;
pub mod conf;
pub mod config;
pub mod event;
pub mod forecast;
mod message;
pub mod node_id;
pub mod observed;
mod order;
pub mod partition;
pub mod qnetd;
pub mod story;
pub mod voter;

#![doc = include_str!("../README.md")]
//!
//! ## Modules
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

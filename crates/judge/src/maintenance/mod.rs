//! A cluster's single maintenance: the exclusive right to take down some nodes or a switch.
//!
//! A maintenance outlives the command that began it, and even the collector. So all that is known
//! about it is in [`record`], and changes only by a stored transition. The other modules decide those:
//!
//! - [`watch`] follows the nodes down and up again, and withdraws work that is no longer safe.
//! - [`recovery`] compares a node with its health before the work.
//! - [`end`] answers a person who wants to end it.
//! - [`rollout`] plans a series of maintenances, one node after the other.
//!
//! They use [`crate::check`], which in turn reads the record. So `record` uses none of them.

pub mod end;
pub mod record;
pub mod recovery;
pub mod rollout;
#[cfg(test)]
pub(crate) mod testing;
pub mod watch;

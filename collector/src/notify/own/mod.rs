//! Alerts about the collector itself, and the heartbeat that tells of its death.

pub(crate) mod collector_watch;
pub(crate) mod heartbeat;
pub(crate) mod self_check;

//! Work that is under way: how a maintenance advances, and which node a rollout takes next.

pub mod rollout;
pub mod watch;

//! Rollouts: updates of a whole cluster, one node at a time.
//!
//! A rollout is only a list. It reserves nothing and changes no verdict: each node needs its own
//! maintenance, and its progress follows from its facts. [`crate::maintenance::record::rollout`] has the stored part.

mod first_moves;
mod guests;
mod progress;
mod request;
#[cfg(test)]
mod tests;
mod watch;
mod work;

pub use first_moves::{Arrival, arrival};
pub use guests::{PlannedGuest, guests, has_osds};
pub use progress::{NodeProgress, Progress, Status, ending};
pub use request::{RolloutChange, RolloutRequest, decide};
pub(crate) use watch::RolloutWatch;
pub use work::{MICROCODE_PACKAGES, Work};

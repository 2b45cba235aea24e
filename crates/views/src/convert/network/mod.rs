//! The graph of needs and paths, prepared for display: all networks of a cluster ([`networks`]),
//! and the ways from one place to another ([`mod@trace`]).
//!
//! Nothing here raises a problem or affects a verdict. Every state is that of
//! [`health::state::Health`], and `None` for an element that the cluster does not have.

mod attachment;
mod measured;
mod overview;
mod port;
#[cfg(test)]
mod tests;
mod trace;

pub(super) use attachment::Survey;
pub use measured::measured_networks;
pub use overview::{networks, networks_of_node};
pub use port::add_missed_frames;
pub(super) use port::port_message;
pub use trace::trace;

//! The graph of needs and paths, prepared for display: all networks of a cluster ([`Overview`]),
//! and the ways from one place to another ([`Trace`]).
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

pub use attachment::{Attachment, Survey};
pub use measured::MeasuredNetwork;
pub use overview::{GuestVlan, Network, Overview, OverviewNode};
pub use port::Port;
pub use trace::{Route, Trace};

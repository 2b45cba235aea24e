//! The graph of needs and paths, prepared for display: all networks of a cluster ([`Overview`]),
//! and the ways from one place to another ([`Trace`]).
//!
//! Nothing here raises an incident or affects a verdict. A state comes from the graph, and test
//! results and the rules' findings can only make it worse.

mod attachment;
mod findings;
mod overview;
mod port;
#[cfg(test)]
mod tests;
mod trace;

pub use attachment::{Attachment, NeedState};
pub use overview::{GuestVlan, Network, Overview, OverviewNode};
pub use port::{BondSummary, Port, PortState};
pub use trace::{Route, Trace};

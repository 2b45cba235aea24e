//! The clusters that this collector serves: the task of each, the collector in charge of it, and
//! its nodes.

pub mod keepers;
pub mod membership;
pub(crate) mod placement;
pub(crate) mod redirects;
pub mod roster;

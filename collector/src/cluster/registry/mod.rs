//! The clusters that this collector serves: the task of each, the collector in charge of it, and
//! its nodes.

pub mod keepers;
pub(crate) mod locks;
pub mod membership;
pub(crate) mod ownership;
pub(crate) mod placement;
pub mod roster;

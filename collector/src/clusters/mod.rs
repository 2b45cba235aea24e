//! The collector's clusters: their keepers, their deciders and their nodes.

pub mod keepers;
pub mod membership;
pub(crate) mod placement;
pub(crate) mod redirects;
pub mod roster;

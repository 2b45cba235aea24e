//! All clusters of this collector: who keeps each, who belongs to it, and who has left.

pub mod keepers;
pub mod membership;
pub(crate) mod placement;
pub(crate) mod redirects;
pub mod roster;

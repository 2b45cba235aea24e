//! The machine, and the agent itself.

pub(crate) mod agent;
pub(crate) mod clock;
pub(crate) mod load;
pub(crate) mod power;

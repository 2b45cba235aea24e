//! The running clusters: the task that owns each one's state, and which collector is in charge of it.

pub mod declarations;
pub mod keeper;
pub(crate) mod network_test;
pub mod registry;
pub mod rival;
pub(crate) mod wall_clock;

//! Compares the lease with the observed cluster: its next steps, and nodes that are down without
//! one.

#[cfg(test)]
mod tests;
mod unplanned;
mod watch;

pub use unplanned::UnplannedShutdown;
pub use watch::LeaseWatch;

//! Compares the maintenance with the observed cluster, to advance the maintenance's state.

mod canary;
#[cfg(test)]
mod tests;
mod watch;

pub use watch::MaintenanceWatch;

//! Compares the maintenance with the observed cluster, to advance the maintenance's state.

mod canary;
mod steps;
#[cfg(test)]
mod tests;

pub use steps::MaintenanceWatch;

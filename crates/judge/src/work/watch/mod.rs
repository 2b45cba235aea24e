//! Compares the maintenance lease with the observed cluster, to advance the lease's state.

mod canary;
#[cfg(test)]
mod tests;
mod watch;

pub use watch::LeaseWatch;

//! The lease beside what is seen: which of its steps come next, and who is away without one.

#[cfg(test)]
mod tests;
mod unplanned;
mod watch;

pub use unplanned::UnplannedShutdown;
pub use watch::LeaseWatch;

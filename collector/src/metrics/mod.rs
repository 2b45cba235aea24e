//! Local HTTP endpoints for liveness, readiness and metrics.
//!
//! They have no login and no TLS, so they listen only on a loopback address. Handlers have no side
//! effects and return only published state: they never wait for a disk or a cluster's task.

mod health;
mod listener;
mod render;
#[cfg(test)]
mod tests;

pub(crate) use listener::HttpListener;
pub(crate) use render::MetricSources;

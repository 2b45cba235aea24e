//! The connection to the collector: one gRPC stream that carries all readings and events.
//! [`Session`] decides what to send and does no I/O; the other files here drive it.

mod backoff;
mod context;
mod delta_encoder;
mod event_queue;
mod link;
mod outage_alert;
mod outage_votes;
mod session;
mod supervisor;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use crate::host::Timeouts;
use crate::probe::Prober;
use crate::process::lock::locked;
use crate::source::journal::follow::SharedSpool;
use crate::source::latest_facts::LatestFacts;

pub use crate::process::clock::ClockReading;
pub use session::{Effect, MAX_PROBES, ProtocolError, Session};

/// The paths and shared state needed to run the connection to the collector.
#[derive(Debug)]
pub(crate) struct UplinkOptions {
    pub(crate) state_dir: PathBuf,
    /// The root of the node's files, normally `/`.
    pub(crate) root: PathBuf,
    pub(crate) timeouts: Timeouts,
    pub(crate) latest_facts: LatestFacts,
    pub(crate) prober: Prober,
    /// The on-disk event queue, or `None` if events cannot be stored.
    pub(crate) spool: Option<SharedSpool>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UplinkState {
    NotEnrolled,
    Disconnected,
    Connected,
}

/// A handle to the tasks that maintain the connection to the collector. They end with the runtime.
#[derive(Debug)]
pub(crate) struct Uplink {
    shared: context::UplinkContext,
}

impl Uplink {
    /// Connects to the collector as soon as the node is enrolled. Must be called within the runtime.
    pub(crate) fn begin(options: UplinkOptions) -> Self {
        let state_dir = options.state_dir.clone();
        let shared = context::UplinkContext::new(options);
        tokio::spawn(supervisor::run(state_dir, shared.clone()));
        tokio::spawn(outage_alert::watch(shared.clone()));
        Self { shared }
    }

    /// Waits until all current readings are sent. Returns early if the collector is not connected.
    pub(crate) fn wait_until_facts_sent(&self) -> impl Future<Output = ()> + Send + use<> {
        let shared = self.shared.clone();
        let count = shared.latest_facts.since(u64::MAX).1;
        async move { shared.wait_until_facts_sent(count).await }
    }

    pub(crate) fn state(&self) -> UplinkState {
        let status = locked(&self.shared.status);
        match (status.is_enrolled, &status.connected_to) {
            (false, _) => UplinkState::NotEnrolled,
            (true, None) => UplinkState::Disconnected,
            (true, Some(_)) => UplinkState::Connected,
        }
    }

    /// The connection's status as JSON.
    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(&*locked(&self.shared.status))
            .unwrap_or_else(|error| serde_json::json!({"error": error.to_string()}).to_string())
    }
}

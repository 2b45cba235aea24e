//! The way to the collectors: for each that the node is enrolled with, one stream that tells it everything and loses
//! nothing. What is to be sent is decided in [`Session`], which touches nothing; the other files here drive it.

mod backoff;
mod context;
mod delta_encoder;
mod event_queue;
mod join_file_watch;
mod link;
mod outage_mail;
mod outage_votes;
mod session;
mod supervisor;
#[cfg(test)]
mod tests;
mod trust_updates;
mod who_decides;

use std::path::PathBuf;
use std::time::Duration;

use crate::host::Timeouts;
use crate::journal::SharedSpool;
use crate::latest_facts::LatestFacts;
use crate::source::pve_version::CounterChecks;

pub use crate::clock::ClockReading;
pub use session::{Effect, MAX_PROBES, ProtocolError, Session};

/// The parts of the agent that the links need.
#[derive(Debug)]
pub(crate) struct UplinkOptions {
    pub(crate) state_dir: PathBuf,
    /// The node's own files lie below it: `/`.
    pub(crate) root: PathBuf,
    pub(crate) timeouts: Timeouts,
    pub(crate) latest_facts: LatestFacts,
    pub(crate) looks: CounterChecks,
    /// Nothing where nothing can be kept.
    pub(crate) spool: Option<SharedSpool>,
}

/// All links; they end with the runtime.
#[derive(Debug)]
pub(crate) struct Uplinks {
    shared: context::UplinkContext,
}

impl Uplinks {
    /// Begins a link to each collector that the node is enrolled with, now or later. Must be called within the runtime.
    pub(crate) fn begin(opening: UplinkOptions) -> Self {
        let state_dir = opening.state_dir.clone();
        let shared = context::UplinkContext::new(opening);
        let supervisor = supervisor::UplinkSupervisor {
            state_dir,
            shared: shared.clone(),
        };
        tokio::spawn(supervisor.mind());
        tokio::spawn(outage_mail::watch(shared.clone()));
        Self { shared }
    }

    /// Waits until every collector that is connected was handed all that was posted until now.
    pub(crate) fn handed_over(&self) -> impl Future<Output = ()> + Send + use<> {
        let shared = self.shared.clone();
        let count = shared.latest_facts.since(u64::MAX).1;
        async move { shared.handed_over(count).await }
    }

    /// For how long the collector that decides for the cluster was not reached.
    pub(crate) fn collector_lost(&self) -> Option<Duration> {
        self.shared.collector_lost()
    }

    /// How many collectors are connected, of how many.
    pub(crate) fn connected(&self) -> (usize, usize) {
        let standings = context::locked(&self.shared.standings);
        let connected = standings
            .values()
            .filter(|link| link.connected_to.is_some());
        (connected.count(), standings.len())
    }

    /// How each link stands, by the collector's id, as JSON.
    pub(crate) fn to_json(&self) -> String {
        let standings = context::locked(&self.shared.standings);
        serde_json::to_string(&*standings)
            .unwrap_or_else(|error| serde_json::json!({"error": error.to_string()}).to_string())
    }
}

//! `/metrics` in the Prometheus text format.
//!
//! The [`table`] describes each metric. docs/reference/metrics.md lists them; a test compares the two.

mod cluster;
mod element_lines;
mod elements;
mod family;
mod ledger_size;
mod own;
mod snapshot;
mod table;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use jiff::Timestamp;
use tokio::sync::{Mutex, watch};

use super::listener::plain_text_response;
use crate::access::permission::refusal::Refusals;
use crate::api::receivers::Receivers;
use crate::api::tally::AnswerCounts;
use crate::cluster::registry::keepers::Keepers;
use crate::listen::connections::Connections;
use elements::ElementReader;
use snapshot::{ClusterMetrics, MetricsSnapshot};

/// The shared state that the metrics are read from.
pub(crate) struct MetricSources {
    pub(crate) keepers: Arc<Keepers>,
    /// The ledger's file.
    pub(crate) ledger: PathBuf,
    pub(crate) can_write: watch::Receiver<bool>,
    /// The connections of agents and people.
    pub(crate) connections: Arc<Connections>,
    pub(crate) refusals: Arc<Refusals>,
    pub(crate) given: Arc<AnswerCounts>,
    pub(crate) receivers: Receivers,
}

/// Answers requests for `/metrics`.
pub(super) struct MetricsHandler {
    sources: MetricSources,
    started: Timestamp,
    ledger_bytes: watch::Receiver<Option<u64>>,
    /// Locked for a whole rendering, so that concurrent scrapes cannot occupy all threads.
    reader: Arc<Mutex<ElementReader>>,
}

impl MetricsHandler {
    /// Returns the handler, and a future that must be polled while the handler is in use.
    pub(super) fn new(sources: MetricSources) -> (Arc<Self>, impl Future<Output = ()>) {
        let (size, ledger_bytes) = watch::channel(None);
        let measuring = ledger_size::measure_periodically(sources.ledger.clone(), size);
        let handler = Self {
            sources,
            started: Timestamp::now(),
            ledger_bytes,
            reader: Arc::default(),
        };
        (Arc::new(handler), measuring)
    }

    /// Returns whether the last write to the ledger succeeded.
    pub(super) fn can_write(&self) -> bool {
        *self.sources.can_write.borrow()
    }

    /// Renders all metrics. Returns `None` during shutdown, or if rendering panics.
    async fn render(&self) -> Option<String> {
        let mut reader = Arc::clone(&self.reader).lock_owned().await;
        let mut snapshot = self.snapshot().await;

        // Health is read from the published views, so the clusters' tasks do none of this work.
        // The lock is held until rendering ends, even if the client has gone.
        let written = tokio::task::spawn_blocking(move || {
            reader.read(&mut snapshot.clusters, Instant::now());
            render_snapshot(&snapshot)
        });
        written.await.ok()
    }

    /// Copies the current state of the collector and its clusters, without the elements.
    async fn snapshot(&self) -> MetricsSnapshot {
        let keepers = &self.sources.keepers;

        let all = keepers.all().await;
        let clusters = all
            .iter()
            .map(|(_, keeper)| ClusterMetrics::new(keeper.view(), keeper.now()));
        MetricsSnapshot {
            version: keepers.version(),
            started_unix_s: self.started.as_second(),
            can_write: self.can_write(),
            ledger_bytes: *self.ledger_bytes.borrow(),
            connections: self.sources.connections.count(),
            refusals: self.sources.refusals.counts(),
            given: self.sources.given.counts(),
            receivers: (self.sources.receivers)(),
            collector_problems: keepers.collector_problems(),
            clusters: clusters.collect(),
        }
    }
}

fn render_snapshot(snapshot: &MetricsSnapshot) -> String {
    let mut text = String::new();
    for family in table::ALL {
        family.write(snapshot, &mut text);
    }
    text
}

pub(super) async fn serve_metrics(State(handler): State<Arc<MetricsHandler>>) -> Response {
    let Some(text) = handler.render().await else {
        let why = "cannot render the metrics; this is a bug, please report it";
        return plain_text_response(StatusCode::INTERNAL_SERVER_ERROR, why);
    };
    let headers = [
        (
            header::CONTENT_TYPE,
            "text/plain; version=0.0.4; charset=utf-8",
        ),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, text).into_response()
}

//! `/metrics`: what the collector counts, in Prometheus' text. What each metric means is in the [`table`],
//! and in docs/metrics.md, which a test holds against it.

mod cluster;
mod family;
mod ledger_size;
mod own;
mod snapshot;
mod table;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use jiff::Timestamp;
use tokio::sync::{Semaphore, watch};

use super::listener::line;
use crate::access::quota::Quotas;
use crate::access::refusal::Refusals;
use crate::clusters::keepers::Keepers;
use crate::services::receivers::Receivers;
use crate::services::tally::AnswerCounts;
use crate::tls::connections::Connections;
use snapshot::{ClusterMetrics, MetricsSnapshot};

/// The places where all of it is published.
pub(crate) struct MetricSources {
    pub(crate) keepers: Arc<Keepers>,
    /// The ledger's file.
    pub(crate) ledger: PathBuf,
    pub(crate) can_write: watch::Receiver<bool>,
    /// Of agents and people.
    pub(crate) connections: Arc<Connections>,
    pub(crate) refusals: Arc<Refusals>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) given: Arc<AnswerCounts>,
    pub(crate) receivers: Receivers,
}

/// Answers requests for `/metrics`.
pub(super) struct MetricsHandler {
    sources: MetricSources,
    started: Timestamp,
    ledger_bytes: watch::Receiver<Option<u64>>,
    /// One picture at a time: many who ask at once must not take the threads of all others.
    turns: Arc<Semaphore>,
}

impl MetricsHandler {
    /// And what is to be polled as long as it answers.
    pub(super) fn new(sources: MetricSources) -> (Arc<Self>, impl Future<Output = ()>) {
        let (size, ledger_bytes) = watch::channel(None);
        let looking = ledger_size::measure(sources.ledger.clone(), size);
        let handler = Self {
            sources,
            started: Timestamp::now(),
            ledger_bytes,
            turns: Arc::new(Semaphore::new(1)),
        };
        (Arc::new(handler), looking)
    }

    /// Whether the last that was to be written into the ledger could be.
    pub(super) fn can_write(&self) -> bool {
        *self.sources.can_write.borrow()
    }

    /// All metrics at this moment; `None` while the collector ends.
    async fn text(&self) -> Option<String> {
        let turn = Arc::clone(&self.turns).acquire_owned().await.ok()?;
        let picture = self.picture().await;
        let written = tokio::task::spawn_blocking(move || {
            // As long as this works, even if nobody waits for it any more.
            let _turn = turn;
            text(&picture)
        });
        written.await.ok()
    }

    async fn picture(&self) -> MetricsSnapshot {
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
            over_quota: self.sources.quotas.refused(),
            given: self.sources.given.counts(),
            receivers: (self.sources.receivers)(),
            clusters: clusters.collect(),
        }
    }
}

fn text(picture: &MetricsSnapshot) -> String {
    let mut text = String::new();
    table::ALL
        .iter()
        .for_each(|family| family.write(picture, &mut text));
    text
}

pub(super) async fn answer(State(handler): State<Arc<MetricsHandler>>) -> Response {
    let Some(text) = handler.text().await else {
        let words = "cannot render the metrics; this is a bug, please report it";
        return line(StatusCode::INTERNAL_SERVER_ERROR, words);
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

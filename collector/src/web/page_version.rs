//! Detects the changes for which an open page is updated immediately. Elapsed times do not count,
//! because they are refreshed every few seconds anyway.

use std::sync::Arc;
use std::time::Duration;

use health::cluster::ConnectionState;
use judge::finding::Finding;
use tokio::sync::watch;
use tokio::time::timeout;

use super::forecast::VerdictForecast;
use super::shared::SharedReceiver;
use crate::cluster::keeper::handle::Keeper;
use crate::cluster::keeper::view::ClusterView;
use crate::store::ledger::decision::Revision;

/// The displayed state of a cluster, without elapsed times. It is compared to detect that a page
/// must be rendered again.
#[derive(Debug, PartialEq)]
pub(super) struct PageVersion {
    found: Arc<Vec<Finding>>,
    revision: Revision,
    connection: Vec<ConnectionState>,
    is_authority: bool,
}

impl PageVersion {
    pub(super) fn of(view: &ClusterView) -> Self {
        Self {
            found: Arc::clone(&view.found),
            revision: view.revision,
            connection: view.nodes.values().map(|node| node.connection).collect(),
            is_authority: view.is_authority(),
        }
    }
}

/// The data sources from which a cluster's page is rendered.
pub(super) struct PageSources {
    pub(super) keeper: Keeper,
    views: watch::Receiver<Arc<ClusterView>>,
    version: PageVersion,
    forecast: SharedReceiver<VerdictForecast>,
}

impl PageSources {
    /// Subscribes to the cluster's changes. Call this before reading any data for the page, so that
    /// no later change is missed.
    pub(super) fn new(keeper: &Keeper, forecast: SharedReceiver<VerdictForecast>) -> Self {
        let views = keeper.views();
        let version = PageVersion::of(&views.borrow());
        Self {
            keeper: keeper.clone(),
            views,
            version,
            forecast,
        }
    }

    /// Returns the current view of the cluster.
    pub(super) fn view(&self) -> Arc<ClusterView> {
        Arc::clone(&self.views.borrow())
    }

    /// Returns the newest snapshot of what is safe to take down. Waits up to `time_limit` for the
    /// first one.
    pub(super) async fn forecast(&mut self, time_limit: Duration) -> Option<Arc<VerdictForecast>> {
        let first = self.forecast.wait_for(Option::is_some);
        // After a timeout the result is `None`: the forecast is still being computed.
        drop(timeout(time_limit, first).await);
        self.forecast.borrow_and_update().clone()
    }

    /// Waits until the cluster's displayed state or its forecast has changed.
    pub(super) async fn changed(mut self) {
        let is_other = |view: &Arc<ClusterView>| PageVersion::of(view) != self.version;
        let is_gone = tokio::select! {
            seen = self.views.wait_for(is_other) => seen.is_err(),
            judged = self.forecast.changed() => judged.is_err(),
        };
        if is_gone {
            // Another collector machine has taken over the cluster. Render again shortly, so that
            // the page shows this.
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
}

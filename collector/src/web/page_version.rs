//! What makes a page another one at once. Ages alone do not: they are told every few seconds.

use std::sync::Arc;
use std::time::Duration;

use model::finding::Finding;
use model::fleet::Hearing;
use tokio::sync::watch;
use tokio::time::timeout;

use super::outlook::VerdictOutlook;
use super::shared::SharedReceiver;
use crate::keeper::handle::Keeper;
use crate::keeper::view::ClusterView;
use crate::ledger::decision::Revision;

/// What is seen of a cluster, without its ages.
#[derive(Debug, PartialEq)]
pub(super) struct PageVersion {
    found: Arc<Vec<Finding>>,
    revision: Revision,
    hearing: Vec<Hearing>,
    is_authority: bool,
}

impl PageVersion {
    pub(super) fn of(view: &ClusterView) -> Self {
        Self {
            found: Arc::clone(&view.found),
            revision: view.revision,
            hearing: view.nodes.values().map(|node| node.hearing).collect(),
            is_authority: view.is_authority(),
        }
    }
}

/// What a page was made of.
pub(super) struct PageSources {
    pub(super) keeper: Keeper,
    views: watch::Receiver<Arc<ClusterView>>,
    version: PageVersion,
    outlook: SharedReceiver<VerdictOutlook>,
}

impl PageSources {
    /// To be made before anything is read for the page: what comes later is a change.
    pub(super) fn new(keeper: &Keeper, outlook: SharedReceiver<VerdictOutlook>) -> Self {
        let views = keeper.views();
        let version = PageVersion::of(&views.borrow());
        Self {
            keeper: keeper.clone(),
            views,
            version,
            outlook,
        }
    }

    /// The cluster as it is now.
    pub(super) fn view(&self) -> Arc<ClusterView> {
        Arc::clone(&self.views.borrow())
    }

    /// The newest outlook; the first one is waited for so long.
    pub(super) async fn outlook(&mut self, patience: Duration) -> Option<Arc<VerdictOutlook>> {
        let first = self.outlook.wait_for(Option::is_some);
        // `None`: it is judged still.
        drop(timeout(patience, first).await);
        self.outlook.borrow_and_update().clone()
    }

    pub(super) async fn changed(mut self) {
        let is_other = |view: &Arc<ClusterView>| PageVersion::of(view) != self.version;
        let is_gone = tokio::select! {
            seen = self.views.wait_for(is_other) => seen.is_err(),
            judged = self.outlook.changed() => judged.is_err(),
        };
        if is_gone {
            // Another member has the cluster now, and the page must say so.
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
}

//! Of which cluster a page is, as whom the services are asked for it, and what it was made of.

use std::sync::Arc;
use std::time::Duration;

use facts::identity::Role;
use page::links::Links;
use proto::v1;
use tonic::Status;

use super::clusters;
use super::outlook::VerdictOutlook;
use super::page_version::PageSources;
use super::server::WebServer;
use super::services::PersonalServices;
use crate::access::peer::Peer;
use crate::declarations::Declarations;

/// Who opens a page rather waits so long than to see no verdict.
const FIRST_OUTLOOK: Duration = Duration::from_millis(1_500);

/// Makes the pages of one cluster, as somebody may see them.
pub(super) struct PageMaker {
    pub(super) services: PersonalServices,
    pub(super) links: Links,
    pub(super) can_act: bool,
    pub(super) declared: Declarations,

    /// All that may be looked at, and the one that is; the error says why none is meant.
    pub(super) clusters: Vec<v1::Cluster>,
    pub(super) cluster: Result<Option<v1::Cluster>, Status>,
    pub(super) outlook: Option<Arc<VerdictOutlook>>,
    /// What makes a page another one.
    pub(super) sources: Option<PageSources>,
}

impl WebServer {
    /// `wanted`: the cluster's name or id; empty for the only one.
    pub(super) async fn page_maker(&self, reader: &Peer, wanted: &str) -> PageMaker {
        let known = self.clusters_of(&reader.identity);
        let cluster = known
            .as_ref()
            .map_err(Status::clone)
            .and_then(|known| clusters::find(known, wanted));
        let clusters = known.unwrap_or_default();
        let mut sources = match &cluster {
            Ok(Some(cluster)) => self.sources(cluster).await,
            _ => None,
        };
        let outlook = match &mut sources {
            Some(sources) => sources.outlook(FIRST_OUTLOOK).await,
            None => None,
        };
        // It stands in every address where there are several: names can change, and be those of others.
        let named = cluster.as_ref().ok().and_then(Option::as_ref);
        let named = named.filter(|_| clusters.len() > 1);
        PageMaker {
            services: self.services.of(reader),
            links: Links {
                base: self.settings.base.clone(),
                cluster: named.map(|it| it.id.clone()).unwrap_or_default(),
            },
            can_act: reader.identity.role() == Role::Operator,
            declared: self.outlooks.declared(),

            clusters,
            cluster,
            outlook,
            sources,
        }
    }
}

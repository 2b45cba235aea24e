//! The context for rendering a page: its cluster, the caller's identity and the data sources.

use std::sync::Arc;
use std::time::Duration;

use facts::name::identity::Role;
use proto::v1;
use tonic::Status;
use views::html::links::Links;

use super::clusters;
use super::forecast::VerdictForecast;
use super::page_version::PageSources;
use super::server::WebServer;
use super::services::PersonalServices;
use super::settings::BASE;
use crate::access::permission::peer::Peer;

/// How long a single answer, such as one of the API, waits for the first computation of which nodes are safe to take down.
const FIRST_FORECAST: Duration = Duration::from_millis(1_500);

/// Renders the pages of one cluster with one reader's rights.
pub(super) struct PageMaker {
    pub(super) services: PersonalServices,
    pub(super) links: Links,
    pub(super) can_act: bool,

    /// All clusters that the reader can see. `cluster` is the selected one, or the reason why none
    /// matches.
    pub(super) clusters: Vec<v1::Cluster>,
    pub(super) cluster: Result<Option<v1::Cluster>, Status>,
    pub(super) forecast: Option<Arc<VerdictForecast>>,
    /// The data sources whose changes cause the page to be rendered again.
    pub(super) sources: Option<PageSources>,
}

impl WebServer {
    /// Creates a page maker. `wanted` is the cluster's name or id, or empty for the only cluster.
    pub(super) async fn page_maker(&self, reader: &Peer, wanted: &str) -> PageMaker {
        self.page_maker_within(reader, wanted, FIRST_FORECAST).await
    }

    /// Like [`Self::page_maker`], with a time limit for the first forecast.
    pub(super) async fn page_maker_within(
        &self,
        reader: &Peer,
        wanted: &str,
        limit: Duration,
    ) -> PageMaker {
        let known = self.clusters_of(&reader.identity);
        let cluster = known
            .as_ref()
            .map_err(Status::clone)
            .and_then(|known| clusters::find_cluster(known, wanted));
        let clusters = known.unwrap_or_default();

        let mut sources = match &cluster {
            Ok(Some(cluster)) => self.page_sources(cluster).await,
            _ => None,
        };
        let forecast = match &mut sources {
            Some(sources) => sources.forecast(limit).await,
            None => None,
        };

        // With several clusters, every link includes the id. Names can change and need not be
        // unique.
        let id_in_links = match &cluster {
            Ok(Some(cluster)) if clusters.len() > 1 => cluster.id.clone(),
            _ => String::new(),
        };
        PageMaker {
            services: self.services.for_peer(reader),
            links: Links {
                base: BASE.to_owned(),
                cluster: id_in_links,
            },
            can_act: reader.identity.role() == Role::Operator,

            clusters,
            cluster,
            forecast,
            sources,
        }
    }
}

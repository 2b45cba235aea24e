//! Resolves the cluster that a URL refers to.
//!
//! The lookup follows the same rules as the Checks service, so a page never shows the answer for a
//! node of the same name in another cluster.

use axum::response::Redirect;
use facts::name::identity::{ClusterId, Identity};
use facts::text::error_chain;
use proto::v1::Cluster;
use tonic::Status;

use super::live::RenderedPage;
use super::page_version::PageSources;
use super::server::WebServer;
use super::target::{PagePlace, Target};
use crate::access::identity::node;

impl WebServer {
    /// Returns the clusters that this identity can see, ordered by name.
    pub(super) fn clusters_of(&self, identity: &Identity) -> Result<Vec<Cluster>, Status> {
        let all = self.identities.clusters().map_err(|error| {
            tracing::error!("cannot show the page: {}", error_chain(&error));
            Status::unavailable("the collector cannot read its clusters now; its log says why")
        })?;

        let mut visible = Vec::new();
        for cluster in all {
            if identity.belongs_to(&cluster.id) {
                visible.push(Cluster {
                    id: cluster.id.into(),
                    name: cluster.name,
                });
            }
        }
        Ok(visible)
    }

    /// Returns the cluster that this identity means by `wanted`, if there is exactly one.
    pub(super) fn cluster_id(&self, identity: &Identity, wanted: &str) -> Option<ClusterId> {
        let cluster = find_cluster(&self.clusters_of(identity).ok()?, wanted).ok()??;
        ClusterId::new(cluster.id.as_str()).ok()
    }

    /// Whether this member watches the cluster. A standalone collector watches all.
    pub(super) fn watches_cluster(&self, cluster: &ClusterId) -> bool {
        self.forecasts.keepers().member_epoch(cluster).is_ok()
    }

    /// Returns the data sources for a cluster's pages, or `None` if its keeper is unavailable.
    pub(super) async fn page_sources(&self, cluster: &Cluster) -> Option<PageSources> {
        let cluster = node::KnownCluster {
            id: ClusterId::new(cluster.id.as_str()).ok()?,
            name: cluster.name.clone(),
        };
        let keeper = self.forecasts.keepers().keeper(&cluster.id).await.ok()?;
        Some(PageSources::new(&keeper, self.forecasts.subscribe(cluster)))
    }
}

/// Finds the cluster with this id, or the only one with this name. An empty `wanted` selects the
/// only cluster. Returns `None` if there is no cluster yet.
pub(super) fn find_cluster(clusters: &[Cluster], wanted: &str) -> Result<Option<Cluster>, Status> {
    // Ids come first. Nodes choose the name, so a name must not shadow another cluster's id.
    if let Some(by_id) = clusters.iter().find(|cluster| cluster.id == wanted) {
        return Ok(Some(by_id.clone()));
    }

    let mut fitting = clusters
        .iter()
        .filter(|cluster| wanted.is_empty() || cluster.name == wanted);
    let why = match (fitting.next(), fitting.next()) {
        (Some(only), None) => return Ok(Some(only.clone())),
        (None, _) if wanted.is_empty() => return Ok(None),
        (None, _) => format!("there is no cluster {wanted:?}, or you have no access to it"),
        (Some(_), Some(_)) if wanted.is_empty() => {
            "there are several clusters, and the address does not say which one".to_owned()
        }
        (Some(_), Some(_)) => format!("several clusters are called {wanted:?}: name one by its id"),
    };
    Err(Status::not_found(why))
}

/// Redirects to the first cluster if there are several and the URL names none. Only the start page
/// redirects: a node name or problem number can mean something else in another cluster.
pub(super) fn redirect_to_first_cluster(page: &RenderedPage, target: &Target) -> Option<Redirect> {
    if target.place != PagePlace::Cluster || page.cluster.is_some() || !target.cluster.is_empty() {
        return None;
    }
    let links = page.links.of_cluster(&page.clusters.first()?.id);
    Some(Redirect::to(&links.cluster_page()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_is_found_by_id_or_unambiguous_name() {
        let cluster = |id: &str, name: &str| Cluster {
            id: id.to_owned(),
            name: name.to_owned(),
        };
        let all = [
            cluster("1", "lab"),
            cluster("2", "prod"),
            cluster("3", "prod"),
            cluster("4", "1"),
        ];
        let id = |clusters: &[Cluster], wanted| {
            find_cluster(clusters, wanted)
                .map(|found| found.map(|it| it.id))
                .ok()
        };
        let is = |id: &str| Some(Some(id.to_owned()));
        assert_eq!(id(&all, "lab"), is("1"));
        assert_eq!(id(&all, "1"), is("1"));
        assert_eq!(id(&all, "3"), is("3"));
        for nobody in ["", "prod", "other"] {
            assert_eq!(id(&all, nobody), None, "{nobody:?}");
        }
        assert_eq!(id(&all[..1], ""), is("1"));
        assert_eq!(id(&all[..1], "prod"), None);
        assert_eq!(id(&[], ""), Some(None));
    }
}

//! A collector of several members: each answers for its own clusters, and names who has the others.

use std::sync::Arc;

use tonic::{Response, Status};

use super::server::{Line, Server};
use super::{AddressError, Client, ClientError, StatusAnswer, ask_one};

impl Client {
    /// The same person at other addresses. Root on a node has no such way: its agent knows the right member.
    fn at(&self, addresses: &[String]) -> Self {
        let way = |address: &String| match self.ways.first()? {
            Server::Collector { tls, .. } => Some(Server::Collector {
                address: address.clone(),
                tls: Arc::clone(tls),
            }),
            Server::Agent { .. } => None,
        };
        Self {
            ways: addresses.iter().filter_map(way).collect(),
        }
    }

    /// The first collector that says something, yes or no. A member that names another one is followed.
    pub(super) async fn first_answer<T>(
        &self,
        question: &impl AsyncFn(Line) -> Result<Response<T>, Status>,
    ) -> Result<(String, Result<T, Status>), Vec<AddressError>> {
        let (mut tried, mut followed) = (Vec::new(), Vec::new());
        for way in &self.ways {
            let missed = match ask_one(way, question).await {
                Ok(answered) => return Ok(answered),
                Err(missed) => missed,
            };
            let mut named = match &missed {
                AddressError::Broken { source, .. } => proto::redirect::addresses(source),
                _ => Vec::new(),
            };
            tried.push(missed);
            named.retain(|address| !followed.contains(address));
            for way in &self.at(&named).ways {
                match ask_one(way, question).await {
                    Ok(answered) => return Ok(answered),
                    Err(missed) => tried.push(missed),
                }
            }
            followed.extend(named);
        }
        Err(tried)
    }

    /// Asks all members that have wanted clusters. Clusters without an answer stay in `store.elsewhere`.
    pub(super) fn of_all_members(
        &self,
        ask: impl Fn(&Self) -> Result<StatusAnswer, ClientError>,
    ) -> Result<StatusAnswer, ClientError> {
        let mut all = ask(self)?;
        let Some(store) = &mut all.status.store else {
            return Ok(all);
        };
        for member in &store.members {
            if store
                .elsewhere
                .iter()
                .any(|cluster| cluster.member == member.name)
                && let Ok(more) = ask(&self.at(&member.addresses))
            {
                all.receivers.extend(more.receivers);
                for status in more.status.clusters {
                    let id = status.cluster.as_ref().map(|cluster| &cluster.id);
                    if let Some(at) = store
                        .elsewhere
                        .iter()
                        .position(|cluster| Some(&cluster.id) == id)
                    {
                        store.elsewhere.remove(at);
                        all.status.clusters.push(status);
                    }
                }
            }
        }
        all.status
            .clusters
            .sort_by_cached_key(|status| status.cluster.as_ref().map(|cluster| cluster.id.clone()));
        Ok(all)
    }
}

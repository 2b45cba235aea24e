//! Requests to a collector that runs on several machines (members). Each member answers for its own
//! clusters and redirects requests for the others.

use std::sync::Arc;

use proto::v1;
use tonic::{Response, Status};

use super::server::{Line, Server};
use super::{AddressError, Client, ClientError, ask_one, member_addresses};

impl Client {
    /// Returns a client with the same identity for other addresses. A client that goes through the
    /// local agent gets no servers, because the agent picks the right member itself.
    fn with_addresses(&self, addresses: &[String]) -> Self {
        let mut servers = Vec::new();
        if let Some(Server::Collector { tls, .. }) = self.servers.first() {
            for address in addresses {
                servers.push(Server::Collector {
                    address: address.clone(),
                    tls: Arc::clone(tls),
                });
            }
        }
        Self {
            servers,
            file: None,
        }
    }

    /// The result from the first collector that answers or refuses. Follows redirects between
    /// members.
    pub(super) async fn first_answer<T>(
        &self,
        question: &impl AsyncFn(Line) -> Result<Response<T>, Status>,
    ) -> Result<(String, Result<T, Status>), Vec<AddressError>> {
        let question = &async |line: Line| {
            let answer = question(line).await;
            if let (Ok(response), Some(file)) = (&answer, &self.file) {
                member_addresses::learn(file, response.metadata());
            }
            answer
        };

        let (mut tried, mut followed) = (Vec::new(), Vec::new());
        for server in &self.servers {
            let missed = match ask_one(server, question).await {
                Ok(answered) => return Ok(answered),
                Err(missed) => missed,
            };

            let mut redirects = match &missed {
                AddressError::Broken { source, .. } => proto::redirect::addresses(source),
                _ => Vec::new(),
            };
            tried.push(missed);

            redirects.retain(|address| !followed.contains(address));
            for server in &self.with_addresses(&redirects).servers {
                match ask_one(server, question).await {
                    Ok(answered) => return Ok(answered),
                    Err(missed) => tried.push(missed),
                }
            }
            followed.extend(redirects);
        }
        Err(tried)
    }

    /// Queries every collector member that serves a requested cluster. Clusters whose member does
    /// not answer stay listed in `store.remote_clusters`.
    pub(super) fn query_all_members(
        &self,
        ask: impl Fn(&Self) -> Result<v1::GetStatusResponse, ClientError>,
    ) -> Result<v1::GetStatusResponse, ClientError> {
        let mut all = ask(self)?;
        let Some(store) = &mut all.store else {
            return Ok(all);
        };

        for member in &store.members {
            if store
                .remote_clusters
                .iter()
                .any(|cluster| cluster.member.as_ref() == Some(&member.name))
                && let Ok(more) = ask(&self.with_addresses(&member.addresses))
            {
                for incident in more.collector_incidents {
                    let mut known = all.collector_incidents.iter();
                    if !known.any(|known| known.subject == incident.subject) {
                        all.collector_incidents.push(incident);
                    }
                }

                for status in more.clusters {
                    if let Some(at) = store
                        .remote_clusters
                        .iter()
                        .position(|cluster| cluster.id == status.id)
                    {
                        store.remote_clusters.remove(at);
                        all.clusters.push(status);
                    }
                }
            }
        }

        all.clusters
            .sort_by(|first, second| first.id.cmp(&second.id));
        Ok(all)
    }
}

//! Requests to a collector that runs on several machines (members). Each member answers for its own
//! clusters and redirects requests for the others.

use std::sync::Arc;

use proto::v1;
use tonic::{Response, Status};

use super::server::{GrpcChannel, Server};
use super::{AddressError, Client, ClientError, call_server, member_addresses};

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
            deadline: self.deadline,
            cluster: self.cluster.clone(),
        }
    }

    /// The result from the first collector that answers or refuses. Follows redirects between
    /// members.
    pub(super) async fn first_answer<T>(
        &self,
        question: &impl AsyncFn(GrpcChannel) -> Result<Response<T>, Status>,
    ) -> Result<(String, Result<T, Status>), Vec<AddressError>> {
        let question = &async |channel: GrpcChannel| {
            let answer = question(channel).await;
            if let (Ok(response), Some(file)) = (&answer, &self.file) {
                member_addresses::update_from_metadata(file, response.metadata());
            }
            answer
        };

        let (mut tried, mut followed) = (Vec::new(), Vec::new());
        for server in &self.servers {
            let error = match call_server(server, self.deadline, question).await {
                Ok(answered) => return Ok(answered),
                Err(error) => error,
            };

            let mut redirects = match &error {
                AddressError::Broken { source, .. } => proto::redirect::addresses(source),
                _ => Vec::new(),
            };
            tried.push(error);

            redirects.retain(|address| !followed.contains(address));
            for server in &self.with_addresses(&redirects).servers {
                match call_server(server, self.deadline, question).await {
                    Ok(answered) => return Ok(answered),
                    Err(error) => tried.push(error),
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
            let is_needed = store
                .remote_clusters
                .iter()
                .any(|cluster| cluster.member.as_ref() == Some(&member.name));
            if !is_needed {
                continue;
            }
            let Ok(more) = ask(&self.with_addresses(&member.addresses)) else {
                continue;
            };

            for problem in more.collector_problems {
                let mut known = all.collector_problems.iter();
                if !known.any(|known| known.subject == problem.subject) {
                    all.collector_problems.push(problem);
                }
            }

            for status in more.clusters {
                let remote = &mut store.remote_clusters;
                if let Some(index) = remote.iter().position(|cluster| cluster.id == status.id) {
                    remote.remove(index);
                    all.clusters.push(status);
                }
            }
        }

        all.clusters
            .sort_by(|first, second| first.id.cmp(&second.id));
        Ok(all)
    }
}

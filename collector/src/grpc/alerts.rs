//! The Alerts service: silences and acknowledgements.
//!
//! The Gate service authorizes each request, and the task that owns the cluster stores the result.

use std::fmt;
use std::sync::Arc;

use alerts::alert::SilenceRequest;
use judge::gate::Unavailable;
use proto::v1;
use proto::v1::alerts_server::{Alerts, AlertsServer};
use tonic::{Request, Response, Status};

use crate::authorization::role::{Asker, asker};
use crate::grpc::gate::GateService;
use crate::grpc::lease::LeaseView;
use crate::grpc::{lookup, silence};
use crate::identity::node::KnownCluster;

/// The request size limit. Ample for two patterns and a reason.
const MESSAGE_BYTES: usize = 64 << 10;

/// The implementation of the Alerts service.
pub struct AlertsService {
    gate: Arc<GateService>,
}

impl fmt::Debug for AlertsService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AlertsService").finish_non_exhaustive()
    }
}

impl AlertsService {
    pub fn service(gate: Arc<GateService>) -> AlertsServer<Self> {
        AlertsServer::new(Self { gate }).max_decoding_message_size(MESSAGE_BYTES)
    }

    /// Passes a request to the task that owns the cluster, and logs the request and its result.
    async fn ask(
        &self,
        asker: &Asker,
        cluster: &KnownCluster,
        verb: &str,
        ask: SilenceRequest,
    ) -> Result<Response<v1::AlertResponse>, Status> {
        let named = silence::named(&ask);
        let answer = match self.gate.serving_keeper(cluster).await {
            Err(unknown) => silence::response(unknown.into()),
            Ok(keeper) => {
                if let SilenceRequest::Silence(silence) = &ask
                    && let Some(subject) = &silence.subject
                {
                    let declared = self.gate.keepers.declared();
                    lookup::check_subject(&keeper, declared, subject.to_string()).await?;
                }
                let outcome = keeper.alerts(ask).await;
                let answer = move |known: &LeaseView<'_>| Ok(silence::answer(known, outcome));
                self.gate.at_leases(keeper, answer).await?
            }
        };
        let outcome = (&answer.outcome.clone().unwrap_or_default()).into();
        self.gate.log(asker, verb, cluster, &named, outcome).await;
        Ok(Response::new(answer))
    }
}

#[tonic::async_trait]
impl Alerts for AlertsService {
    async fn silence(
        &self,
        request: Request<v1::SilenceRequest>,
    ) -> Result<Response<v1::AlertResponse>, Status> {
        let asker = asker(&request)?;
        let request = request.into_inner();
        let cluster = self.gate.authorize(&asker, &request.cluster, &[])?;
        let ask = silence::parse_request(&request, asker.name())?;
        self.ask(&asker, &cluster, "silence", ask).await
    }

    async fn expire(
        &self,
        request: Request<v1::ExpireRequest>,
    ) -> Result<Response<v1::AlertResponse>, Status> {
        let asker = asker(&request)?;
        let request = request.into_inner();
        let cluster = self.gate.authorize(&asker, &request.cluster, &[])?;
        let ask = SilenceRequest::Expire {
            id: request.id,
            by: asker.name(),
        };
        self.ask(&asker, &cluster, "expire", ask).await
    }

    async fn acknowledge(
        &self,
        request: Request<v1::AcknowledgeRequest>,
    ) -> Result<Response<v1::AlertResponse>, Status> {
        let asker = asker(&request)?;
        let request = request.into_inner();
        let cluster = self.gate.authorize(&asker, &request.cluster, &[])?;
        let ask = silence::parse_acknowledgement(&request, asker.name())?;
        self.ask(&asker, &cluster, "acknowledge", ask).await
    }

    /// Lists a cluster's silences. Fails if this collector does not serve the cluster, because an
    /// empty list would mislead.
    async fn list_silences(
        &self,
        request: Request<v1::ListSilencesRequest>,
    ) -> Result<Response<v1::ListSilencesResponse>, Status> {
        let asker = asker(&request)?;
        let wanted = request.into_inner().cluster;
        let cluster = self.gate.authorize(&asker, &wanted, &[])?;
        let keeper = self.gate.serving_keeper(&cluster).await;
        let keeper = keeper.map_err(|unknown| not_known("silences", &unknown))?;
        let list = self.gate.at_leases(keeper, silence::list).await?;
        Ok(Response::new(list))
    }
}

fn not_known(what: &str, why: &Unavailable) -> Status {
    Status::failed_precondition(format!("{what} are unknown here: {why}"))
}

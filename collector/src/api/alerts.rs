//! The Alerts service: mutes.
//!
//! The Checks service authorizes each request, and the task that owns the cluster stores the result.

use std::sync::Arc;

use alerts::alert::{Mute, MuteRequest, NewMute};
use judge::check::RequestOutcome;
use proto::v1;
use proto::v1::alerts_server::{Alerts, AlertsServer};
use tonic::{Request, Response, Status};
use views::convert::IntoMessage as _;

use crate::access::permission::role::{AuthorizedCaller, authorized_caller};
use crate::api::checks::ChecksService;
use crate::api::maintenance::parse_single_line;
use crate::api::requests::{LoggedResult, log_request};
use crate::cluster::keeper::state::AlertAnswer;

/// The request size limit. Ample for a reason.
const MESSAGE_BYTES: usize = 64 << 10;

/// The implementation of the Alerts service.
#[derive(Debug)]
pub struct AlertsService {
    checks: Arc<ChecksService>,
}

impl AlertsService {
    pub fn service(checks: Arc<ChecksService>) -> AlertsServer<Self> {
        AlertsServer::new(Self { checks }).max_decoding_message_size(MESSAGE_BYTES)
    }

    /// Passes a request to the task that owns the cluster, and logs it with its result.
    async fn apply_mute_request(
        &self,
        caller: &AuthorizedCaller,
        cluster: &str,
        request: MuteRequest,
    ) -> Result<Response<v1::MuteResponse>, Status> {
        let cluster = &self.checks.authorize(caller, cluster, &[])?;
        let (verb, number, state) = match &request {
            MuteRequest::Begin(new) => {
                let accepted = if new.accepts { " and accepted" } else { "" };
                let mut state = format!(
                    "muted{accepted} until {}, unless it gets worse",
                    health::words::exact_time(new.until_unix_ms)
                );
                if !new.reason.is_empty() {
                    state = format!("{state} ({})", new.reason);
                }
                if new.accepts {
                    state +=
                        ". Verdicts still object to work that risks quorum or a guest's network";
                }
                ("mute", new.problem, state)
            }
            MuteRequest::End { problem } => ("unmute", *problem, "not muted any more".to_owned()),
        };

        let answer = match self.checks.serving_keeper(cluster).await {
            Ok(keeper) => keeper.change_mute(request).await,
            Err(why) => Some(AlertAnswer::NotNow(why.to_string())),
        };
        let outcome = match answer {
            Some(AlertAnswer::Done) => RequestOutcome::done(format!("#{number} is {state}")),
            Some(AlertAnswer::Refused(refusal)) => RequestOutcome::refused(refusal.to_string()),
            Some(AlertAnswer::NotNow(why)) => RequestOutcome::unknown(why),
            None => RequestOutcome::unknown("it might not be saved: check with `quorate mute`"),
        };
        let outcome: v1::Outcome = outcome.into_message();

        let named = [format!("problem #{number}")];
        log_request(caller, verb, cluster, &named, &LoggedResult::from(&outcome));
        Ok(Response::new(v1::MuteResponse {
            outcome: Some(outcome),
        }))
    }
}

#[tonic::async_trait]
impl Alerts for AlertsService {
    async fn mute(
        &self,
        request: Request<v1::MuteRequest>,
    ) -> Result<Response<v1::MuteResponse>, Status> {
        let (caller, request) = (authorized_caller(&request)?, request.into_inner());
        let begin = MuteRequest::Begin(NewMute {
            problem: request.problem,
            until_unix_ms: request.until_unix_ms,
            by: caller.name(),
            reason: parse_single_line("reason", &request.reason)?,
            accepts: request.accept,
        });
        self.apply_mute_request(&caller, &request.cluster, begin)
            .await
    }

    async fn unmute(
        &self,
        request: Request<v1::UnmuteRequest>,
    ) -> Result<Response<v1::MuteResponse>, Status> {
        let (caller, request) = (authorized_caller(&request)?, request.into_inner());
        let end = MuteRequest::End {
            problem: request.problem,
        };
        self.apply_mute_request(&caller, &request.cluster, end)
            .await
    }

    /// Lists the current mutes. Fails if this collector does not serve the
    /// cluster, because an empty list would mislead.
    async fn list_mutes(
        &self,
        request: Request<v1::ListMutesRequest>,
    ) -> Result<Response<v1::ListMutesResponse>, Status> {
        let caller = authorized_caller(&request)?;
        let cluster = self
            .checks
            .authorize(&caller, &request.into_inner().cluster, &[])?;
        let keeper = self.checks.serving_keeper(&cluster).await;
        let keeper = keeper
            .map_err(|why| Status::failed_precondition(format!("mutes are unknown here: {why}")))?;

        // Missing maintenances mean that the ledger could not be read, so the mutes are unknown too.
        let (view, now_unix_ms) = (keeper.view(), keeper.now().unix_ms);
        if view.maintenances.is_none() {
            return Err(Status::failed_precondition(
                "cannot read the mutes; the collector's log says why",
            ));
        }
        Ok(Response::new(v1::ListMutesResponse {
            mutes: view.alerts.mutes(now_unix_ms).map(mute_message).collect(),
        }))
    }
}

pub(super) fn mute_message(mute: &Mute) -> v1::Mute {
    v1::Mute {
        problem: mute.problem,
        headline: mute.headline.clone(),
        until_unix_ms: mute.until_unix_ms,
        by: mute.by.clone(),
        reason: mute.reason.clone(),
        accepts: mute.accepts,
    }
}

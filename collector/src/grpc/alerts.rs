//! The Alerts service: mutes.
//!
//! The Gate service authorizes each request, and the task that owns the cluster stores the result.
//! A mute is stored before its acceptances and ended or replaced after them, so that a failure in
//! between never leaves a verdict milder than the operator believes.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use alerts::alert::{AlertStep, Mute, MuteRequest, NewMute, format_time};
use health::element::Element;
use judge::gate::{self, ReasonKind, RequestOutcome};
use proto::v1;
use proto::v1::alerts_server::{Alerts, AlertsServer};
use tonic::{Request, Response, Status};
use views::convert::IntoMessage as _;

use crate::authorization::role::{AuthorizedCaller, authorized_caller};
use crate::grpc::accepted;
use crate::grpc::gate::GateService;
use crate::grpc::lease::{LeaseView, parse_single_line};
use crate::grpc::requests::{LoggedResult, log_request};
use crate::identity::node::KnownCluster;
use crate::keeper::handle::Keeper;
use crate::keeper::state::{AlertAnswer, LeaseRequest};

/// The request size limit. Ample for a reason.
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

    /// Passes a request to the task that owns the cluster, and logs it with its result.
    async fn apply_mute_request(
        &self,
        caller: &AuthorizedCaller,
        cluster: &KnownCluster,
        keeper: &Keeper,
        request: MuteRequest,
    ) -> v1::Outcome {
        let (verb, number, state) = match &request {
            MuteRequest::Begin(new) => {
                let mut state = format!(
                    "muted until {}, unless it gets worse",
                    format_time(new.until_unix_ms)
                );
                if !new.reason.is_empty() {
                    state = format!("{state} ({})", new.reason);
                }
                ("mute", new.incident, state)
            }
            MuteRequest::End { incident } => ("unmute", *incident, "not muted any more".to_owned()),
        };

        let outcome = match keeper.change_mute(request).await {
            Some(AlertAnswer::Done) => RequestOutcome::done(format!("#{number} is {state}")),
            Some(AlertAnswer::Refused(refusal)) => RequestOutcome::refused(refusal.to_string()),
            Some(AlertAnswer::NotNow(why)) => RequestOutcome::unknown(why),
            None => RequestOutcome::unknown("it might not be saved: check with `quorate mute`"),
        };
        let outcome: v1::Outcome = outcome.into_message();

        let named = [format!("incident #{number}")];
        log_request(caller, verb, cluster, &named, &LoggedResult::from(&outcome));
        outcome
    }

    /// Revokes acceptances. Stops at the first failure, and returns its outcome.
    async fn revoke_acceptances(
        &self,
        caller: &AuthorizedCaller,
        cluster: &KnownCluster,
        acceptances: &BTreeSet<(ReasonKind, Element)>,
    ) -> Result<Option<v1::Outcome>, Status> {
        for (kind, subject) in acceptances {
            let named = [format!("{} of {subject}", kind.name())];
            let revoke = LeaseRequest::RevokeAcceptance {
                kind: kind.name().to_owned(),
                subject: subject.to_string(),
                by: caller.name(),
            };
            let response = self
                .gate
                .change_lease(caller, cluster, ("revoke", &named), revoke)
                .await?;

            // A refusal means that the acceptance has already ended.
            let outcome = response.outcome.unwrap_or_default();
            if !outcome.is_done() && outcome.status() != v1::OutcomeStatus::Refused {
                return Ok(Some(outcome));
            }
        }
        Ok(None)
    }

    /// Mutes an incident. If requested, also accepts its warnings, so that they no longer affect
    /// verdicts.
    async fn begin_mute(
        &self,
        caller: &AuthorizedCaller,
        request: v1::MuteRequest,
    ) -> Result<v1::Outcome, Status> {
        let cluster = self.gate.authorize(caller, &request.cluster, &[])?;
        let reason = parse_single_line("reason", &request.reason)?;
        let keeper = match self.gate.serving_keeper(&cluster).await {
            Ok(keeper) => keeper,
            Err(why) => return Ok(RequestOutcome::from(why).into_message()),
        };

        let (incident, until_unix_ms) = (request.incident, request.until_unix_ms);
        let mut warnings = BTreeSet::new();
        if request.accept {
            let found = self.gate.with_lease_view(keeper.clone(), move |known| {
                Ok(acceptable_warnings(known, incident))
            });
            match found.await? {
                Ok(found) => warnings = found,
                Err(why) => return Ok(RequestOutcome::refused(why).into_message()),
            }
        }

        let new = NewMute {
            incident,
            until_unix_ms,
            by: caller.name(),
            reason,
            accepted: warnings.clone(),
        };
        let begin = MuteRequest::Begin(new);
        let dropped = dropped_acceptances(&keeper, &begin);
        if let Some(failure) = self.revoke_acceptances(caller, &cluster, &dropped).await? {
            return Ok(failure);
        }
        let mut outcome = self
            .apply_mute_request(caller, &cluster, &keeper, begin)
            .await;

        for warning in warnings {
            if !outcome.is_done() {
                break;
            }
            outcome = self
                .accept_warning(caller, &cluster, &request, warning, &outcome)
                .await?;
        }
        Ok(outcome)
    }

    /// Accepts one warning for as long as the mute lasts. The summary of the returned outcome
    /// continues that of `previous`.
    async fn accept_warning(
        &self,
        caller: &AuthorizedCaller,
        cluster: &KnownCluster,
        mute: &v1::MuteRequest,
        (kind, subject): (ReasonKind, Element),
        previous: &v1::Outcome,
    ) -> Result<v1::Outcome, Status> {
        let warning = format!("{} of {subject}", kind.name());
        let accept = v1::AcceptRequest {
            cluster: String::new(),
            kind: kind.name().to_owned(),
            subject: subject.to_string(),
            until_unix_ms: mute.until_unix_ms,
            reason: mute.reason.clone(),
        };
        let accept = accepted::parse_accept_request(&accept, caller.name())?;
        let named = std::slice::from_ref(&warning);
        let response = self
            .gate
            .change_lease(caller, cluster, ("accept", named), accept)
            .await?;

        let mut outcome = response.outcome.unwrap_or_default();
        outcome.summary = if outcome.is_done() {
            format!("{}; verdicts accept {warning}", previous.summary)
        } else {
            format!(
                "{}; but {warning} is not accepted: {}",
                previous.summary, outcome.summary
            )
        };
        Ok(outcome)
    }

    /// Revokes the acceptances that came with an incident's mute, and then ends the mute.
    async fn end_mute(
        &self,
        caller: &AuthorizedCaller,
        request: v1::UnmuteRequest,
    ) -> Result<v1::Outcome, Status> {
        let cluster = self.gate.authorize(caller, &request.cluster, &[])?;
        let keeper = match self.gate.serving_keeper(&cluster).await {
            Ok(keeper) => keeper,
            Err(why) => return Ok(RequestOutcome::from(why).into_message()),
        };

        let (view, incident) = (keeper.view(), request.incident);
        for mute in view
            .alerts
            .mutes_about(incident, &view.incidents, keeper.now().unix_ms)
        {
            if let Some(failure) = self
                .revoke_acceptances(caller, &cluster, &mute.accepted)
                .await?
            {
                return Ok(failure);
            }
        }

        Ok(self
            .apply_mute_request(caller, &cluster, &keeper, MuteRequest::End { incident })
            .await)
    }
}

#[tonic::async_trait]
impl Alerts for AlertsService {
    async fn mute(
        &self,
        request: Request<v1::MuteRequest>,
    ) -> Result<Response<v1::MuteResponse>, Status> {
        let outcome = Some(
            self.begin_mute(&authorized_caller(&request)?, request.into_inner())
                .await?,
        );
        Ok(Response::new(v1::MuteResponse { outcome }))
    }

    async fn unmute(
        &self,
        request: Request<v1::UnmuteRequest>,
    ) -> Result<Response<v1::MuteResponse>, Status> {
        let outcome = Some(
            self.end_mute(&authorized_caller(&request)?, request.into_inner())
                .await?,
        );
        Ok(Response::new(v1::MuteResponse { outcome }))
    }

    /// Lists the current mutes and accepted warnings. Fails if this collector does not serve the
    /// cluster, because an empty list would mislead.
    async fn list_mutes(
        &self,
        request: Request<v1::ListMutesRequest>,
    ) -> Result<Response<v1::ListMutesResponse>, Status> {
        let caller = authorized_caller(&request)?;
        let cluster = self
            .gate
            .authorize(&caller, &request.into_inner().cluster, &[])?;
        let keeper = self.gate.serving_keeper(&cluster).await;
        let keeper = keeper
            .map_err(|why| Status::failed_precondition(format!("mutes are unknown here: {why}")))?;

        // Missing leases mean that the ledger could not be read, so the mutes are unknown too.
        let (view, now_unix_ms) = (keeper.view(), keeper.now().unix_ms);
        let Some(leases) = &view.leases else {
            return Err(Status::failed_precondition(
                "cannot read the mutes; the collector's log says why",
            ));
        };
        Ok(Response::new(v1::ListMutesResponse {
            mutes: view.alerts.mutes(now_unix_ms).map(mute_message).collect(),
            acceptances: leases
                .accepted()
                .at(now_unix_ms)
                .map(accepted::acceptance_message)
                .collect(),
        }))
    }
}

/// Returns what the replaced mutes accept and the new one does not. An invalid request drops nothing.
fn dropped_acceptances(keeper: &Keeper, request: &MuteRequest) -> BTreeSet<(ReasonKind, Element)> {
    let (view, now_unix_ms) = (keeper.view(), keeper.now().unix_ms);
    let step = request.step(&view.alerts, &view.incidents, &view.found, now_unix_ms);
    let Ok(AlertStep::Muted(new)) = step else {
        return BTreeSet::new();
    };

    let mut dropped = BTreeSet::new();
    for old in view.alerts.mutes(now_unix_ms) {
        if old.is_replaced_by(&new) {
            dropped.extend(old.accepted.difference(&new.accepted).cloned());
        }
    }
    dropped
}

/// Returns the warnings of an incident that can be accepted, or why there are none.
fn acceptable_warnings(
    known: &LeaseView<'_>,
    number: u64,
) -> Result<BTreeSet<(ReasonKind, Element)>, String> {
    let incidents = &known.view.incidents;
    let incident = NewMute::target(incidents, number).map_err(|why| why.to_string())?;

    let found = &known.view.found;
    let faults = [incident.cause].into_iter().chain(incident.open_faults());
    let own = Vec::from_iter(faults.filter_map(|fault| fault.finding(found)));

    let warnings = gate::acceptable(&known.scene(), found, &own);
    if warnings.is_empty() {
        return Err(format!(
            "#{number} has no warning that verdicts can accept now: mute it without accepting"
        ));
    }

    let covered = gate::covered_by(&known.scene(), found, &warnings);
    for fault in incidents.open() {
        if let Some(other) = fault.finding(found)
            && !own.contains(&other)
            && covered.iter().any(|finding| finding.covers(other))
        {
            return Err(format!(
                "accepting #{number} would also accept {} of {}, which is not part of it: mute it without accepting",
                other.rule, other.subject
            ));
        }
    }
    Ok(warnings)
}

pub(super) fn mute_message(mute: &Mute) -> v1::Mute {
    v1::Mute {
        incident: mute.incident,
        headline: mute.headline.clone(),
        until_unix_ms: mute.until_unix_ms,
        by: mute.by.clone(),
        reason: mute.reason.clone(),
    }
}

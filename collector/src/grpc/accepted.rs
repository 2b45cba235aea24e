//! Protobuf conversions for acceptances: warnings that an operator accepts until a date.

use judge::gate::AcceptRequest;
use judge::lease::accepted::Acceptance;
use proto::v1;
use tonic::Status;

use crate::grpc::lease::{LeaseView, line, reason};
use crate::keeper::state::LeaseRequest;

pub(crate) fn accept(request: &v1::AcceptRequest, by: String) -> Result<LeaseRequest, Status> {
    Ok(LeaseRequest::Accept(AcceptRequest {
        kind: line("kind", &request.kind)?,
        subject: line("subject", &request.subject)?,
        until_unix_ms: request.until_unix_ms,
        reason: reason(&request.reason)?,
        by,
    }))
}

pub(crate) fn revoke(
    request: &v1::RevokeAcceptanceRequest,
    by: String,
) -> Result<LeaseRequest, Status> {
    Ok(LeaseRequest::RevokeAcceptance {
        kind: line("kind", &request.kind)?,
        subject: line("subject", &request.subject)?,
        by,
    })
}

pub(crate) fn list(known: &LeaseView<'_>) -> Result<v1::ListAcceptancesResponse, Status> {
    let acceptances = known.decided()?.accepted().at(known.now.unix_ms);
    Ok(v1::ListAcceptancesResponse {
        acceptances: acceptances.map(message).collect(),
    })
}

fn message(acceptance: &Acceptance) -> v1::Acceptance {
    v1::Acceptance {
        kind: acceptance.kind.name().to_owned(),
        subject: Some((&acceptance.subject).into()),
        by: acceptance.by.clone(),
        reason: acceptance.reason.clone(),
        until_unix_ms: acceptance.until_unix_ms,
        sentence: acceptance.sentence(),
    }
}

//! Protobuf conversions for acceptances: warnings that an operator accepts until a date.

use judge::gate::AcceptRequest;
use judge::lease::accepted::Acceptance;
use proto::v1;
use tonic::Status;

use crate::grpc::lease::line;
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

/// A verdict quotes the reason of an acceptance, so there always is one.
fn reason(text: &str) -> Result<String, Status> {
    if text.trim().is_empty() {
        return Ok("no reason given".to_owned());
    }
    line("reason", text)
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

pub(crate) fn message(acceptance: &Acceptance) -> v1::Acceptance {
    v1::Acceptance {
        kind: acceptance.kind.name().to_owned(),
        subject: Some((&acceptance.subject).into()),
        by: acceptance.by.clone(),
        reason: acceptance.reason.clone(),
        until_unix_ms: acceptance.until_unix_ms,
        sentence: acceptance.sentence(),
    }
}

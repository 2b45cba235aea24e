//! Protobuf conversions for acceptances: warnings that an operator accepts until a date.

use judge::gate::AcceptRequest;
use judge::lease::accepted::Acceptance;
use proto::v1;
use tonic::Status;
use views::convert::IntoMessage as _;

use crate::grpc::lease::parse_single_line;
use crate::keeper::state::LeaseRequest;

pub(crate) fn parse_accept_request(
    request: &v1::AcceptRequest,
    by: String,
) -> Result<LeaseRequest, Status> {
    Ok(LeaseRequest::Accept(AcceptRequest {
        kind: parse_single_line("kind", &request.kind)?,
        subject: parse_single_line("subject", &request.subject)?,
        until_unix_ms: request.until_unix_ms,
        reason: reason_or_default(&request.reason)?,
        by,
    }))
}

/// Validates the reason for an acceptance. An empty one gets a placeholder, because verdicts quote
/// it.
fn reason_or_default(text: &str) -> Result<String, Status> {
    if text.trim().is_empty() {
        return Ok("no reason given".to_owned());
    }
    parse_single_line("reason", text)
}

pub(crate) fn parse_revoke_request(
    request: &v1::RevokeAcceptanceRequest,
    by: String,
) -> Result<LeaseRequest, Status> {
    Ok(LeaseRequest::RevokeAcceptance {
        kind: parse_single_line("kind", &request.kind)?,
        subject: parse_single_line("subject", &request.subject)?,
        by,
    })
}

pub(crate) fn acceptance_message(acceptance: &Acceptance) -> v1::Acceptance {
    v1::Acceptance {
        kind: acceptance.kind.name().to_owned(),
        subject: Some((&acceptance.subject).into_message()),
        by: acceptance.by.clone(),
        reason: acceptance.reason.clone(),
        until_unix_ms: acceptance.until_unix_ms,
        sentence: acceptance.sentence(),
    }
}

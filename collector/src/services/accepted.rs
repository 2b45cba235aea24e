//! What operators accept as it is, as messages.

use model::gate::AcceptRequest;
use model::lease::accepted::Acceptance;
use proto::v1;
use serde::Serialize;
use tonic::Status;

use crate::keeper::state::LeaseRequest;
use crate::services::lease::{LeaseView, line, reason};

#[derive(Serialize)]
struct AcceptedListJson<'a> {
    accepted: &'a [AcceptedJson],
}

#[derive(Serialize)]
struct AcceptedJson {
    kind: &'static str,
    subject: String,
    by: String,
    reason: String,
    until_unix_ms: i64,
    sentence: String,
}

pub(crate) fn accept(request: &v1::AcceptRequest, by: String) -> Result<LeaseRequest, Status> {
    Ok(LeaseRequest::Accept(AcceptRequest {
        kind: line("kind", &request.kind)?,
        subject: line("subject", &request.subject)?,
        until_unix_ms: request.until_unix_ms,
        reason: reason(&request.reason)?,
        by,
    }))
}

pub(crate) fn take_back(request: &v1::TakeBackRequest, by: String) -> Result<LeaseRequest, Status> {
    Ok(LeaseRequest::TakeBack {
        kind: line("kind", &request.kind)?,
        subject: line("subject", &request.subject)?,
        by,
    })
}

pub(crate) fn list(known: &LeaseView<'_>) -> Result<v1::ListAcceptedResponse, Status> {
    let accepted = known.decided()?.accepted().at(known.now.unix_ms);
    let all: Vec<AcceptedJson> = accepted.map(to_json).collect();
    let json = serde_json::to_string(&AcceptedListJson { accepted: &all }).map_err(|error| {
        Status::internal(format!(
            "cannot encode the accepted warnings as JSON: {error}"
        ))
    })?;
    Ok(v1::ListAcceptedResponse {
        accepted: all.into_iter().map(message).collect(),
        json,
    })
}

fn to_json(one: &Acceptance) -> AcceptedJson {
    AcceptedJson {
        kind: one.kind.name(),
        subject: one.subject.to_string(),
        by: one.by.clone(),
        reason: one.reason.clone(),
        until_unix_ms: one.until_unix_ms,
        sentence: one.sentence(),
    }
}

fn message(one: AcceptedJson) -> v1::Accepted {
    v1::Accepted {
        kind: one.kind.to_owned(),
        subject: one.subject,
        by: one.by,
        reason: one.reason,
        until_unix_ms: one.until_unix_ms,
        sentence: one.sentence,
    }
}

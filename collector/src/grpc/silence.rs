//! Protobuf conversions for silences and acknowledgements: their requests and results.

use std::collections::BTreeSet;

use alerts::alert::{Acknowledgement, AlertStep, SILENCE_SHOWN_MS, Silence, SilenceRequest};
use health::pattern::Pattern;
use judge::gate::RequestOutcome;
use proto::v1;
use tonic::Status;
use views::convert::IntoMessage;

use crate::grpc::lease::{LeaseView, line, reason};
use crate::keeper::state::AlertAnswer;

/// Parses and validates a request for a silence.
pub(crate) fn parse_request(
    request: &v1::SilenceRequest,
    by: String,
) -> Result<SilenceRequest, Status> {
    Ok(SilenceRequest::Silence(Silence {
        // Placeholders: the cluster's task sets the next two fields when it accepts the silence.
        id: 0,
        from_unix_ms: 0,
        rule: pattern("rule", &request.rule)?,
        subject: pattern("subject", &request.subject)?,
        incident: request.incident,
        faults: BTreeSet::new(),
        until_unix_ms: request.until_unix_ms,
        by,
        reason: reason(&request.reason)?,
        ended_by: None,
    }))
}

pub(crate) fn parse_acknowledgement(
    request: &v1::AcknowledgeRequest,
    by: String,
) -> Result<SilenceRequest, Status> {
    Ok(SilenceRequest::Acknowledge {
        incident: request.incident,
        by,
        reason: reason(&request.reason)?,
    })
}

/// Parses a pattern. Returns `None` for empty text: the silence does not filter on that field.
fn pattern(field: &str, text: &str) -> Result<Option<Pattern>, Status> {
    let text = line(field, text)?;
    if text.is_empty() {
        return Ok(None);
    }
    let pattern = Pattern::new(&text);
    let pattern = pattern.map_err(|error| Status::invalid_argument(format!("{field}: {error}")))?;
    Ok(Some(pattern))
}

/// Describes what the request refers to, for the log.
pub(crate) fn named(ask: &SilenceRequest) -> Vec<String> {
    match ask {
        SilenceRequest::Silence(asked) => {
            let incident = asked.incident.map(|number| format!("incident #{number}"));
            let rule = asked.rule.as_ref().map(|rule| format!("rule {rule}"));
            let subject = asked.subject.as_ref().map(|of| format!("subject {of}"));
            [incident, rule, subject].into_iter().flatten().collect()
        }
        SilenceRequest::Expire { id, .. } => vec![format!("silence {id}")],
        SilenceRequest::Acknowledge { incident, .. } => vec![format!("incident #{incident}")],
    }
}

/// Converts the answer of the cluster's task to a response. `None` means that the task did not
/// answer.
pub(crate) fn answer(known: &LeaseView<'_>, answer: Option<AlertAnswer>) -> v1::AlertResponse {
    response(match answer {
        Some(AlertAnswer::Done(step)) => return done(known, *step),
        Some(AlertAnswer::Refused(refusal)) => RequestOutcome::refused(refusal.to_string()),
        Some(AlertAnswer::NotNow(why)) => RequestOutcome::unknown(why),
        None => RequestOutcome::unknown("it might not be saved: check with `quorate silence list`"),
    })
}

fn done(known: &LeaseView<'_>, step: AlertStep) -> v1::AlertResponse {
    let now = known.now.unix_ms;
    match step {
        AlertStep::Silenced(new) => of_silence(silence(&new, now)),
        AlertStep::SilenceEnded { id, by } => match known.view.alerts.silence(id) {
            // The published view can still be from before the change.
            Some(before) => {
                let ended = Silence {
                    until_unix_ms: before.until_unix_ms.min(now),
                    ended_by: Some(by),
                    ..before.clone()
                };
                of_silence(silence(&ended, now))
            }
            None => response(RequestOutcome::done(format!("silence {id} is ended"))),
        },
        AlertStep::Acknowledged(new) => v1::AlertResponse {
            acknowledgement: Some(acknowledgement(&new)),
            ..response(RequestOutcome::done(new.sentence()))
        },
        // A client's request never results in these changes.
        AlertStep::Overtaken { .. }
        | AlertStep::Owed(_)
        | AlertStep::Delivered { .. }
        | AlertStep::GivenUp { .. }
        | AlertStep::AcknowledgementOver { .. }
        | AlertStep::ClockRead
        | AlertStep::WeekBegins => response(RequestOutcome::done("it is done")),
    }
}

fn of_silence(silence: v1::Silence) -> v1::AlertResponse {
    let outcome = RequestOutcome::done(&silence.sentence);
    v1::AlertResponse {
        silence: Some(silence),
        ..response(outcome)
    }
}

/// A response with nothing but an outcome.
pub(crate) fn response(outcome: RequestOutcome) -> v1::AlertResponse {
    v1::AlertResponse {
        outcome: Some(outcome.into_message()),
        silence: None,
        acknowledgement: None,
    }
}

/// Lists the active silences, followed by the recently ended ones, newest first.
pub(crate) fn list(known: &LeaseView<'_>) -> Result<v1::ListSilencesResponse, Status> {
    // Missing leases mean that the ledger could not be read, so the silences are unknown too.
    if known.view.leases.is_none() {
        return Err(Status::failed_precondition(
            "cannot read the silences; the collector's log says why",
        ));
    }
    let (alerts, now) = (&known.view.alerts, known.now.unix_ms);
    let is_shown = |one: &&Silence| now < one.until_unix_ms.saturating_add(SILENCE_SHOWN_MS);
    let all = alerts.silences().filter(is_shown);
    let (hold, mut over): (Vec<&Silence>, Vec<&Silence>) = all.partition(|one| one.holds_at(now));
    over.sort_by_key(|one| std::cmp::Reverse((one.until_unix_ms, one.id)));
    let silences = hold.into_iter().chain(over).map(|one| silence(one, now));
    Ok(v1::ListSilencesResponse {
        silences: silences.collect(),
        acknowledgements: alerts.acknowledgements().map(acknowledgement).collect(),
    })
}

pub(crate) fn silence(one: &Silence, now_unix_ms: i64) -> v1::Silence {
    let text = |pattern: &Option<Pattern>| pattern.as_ref().map(Pattern::to_string);
    v1::Silence {
        id: one.id,
        rule: text(&one.rule),
        subject: text(&one.subject),
        incident: one.incident,
        from_unix_ms: one.from_unix_ms,
        until_unix_ms: one.until_unix_ms,
        by: one.by.clone(),
        reason: one.reason.clone(),
        ended_by: one.ended_by.clone(),
        is_active: one.holds_at(now_unix_ms),
        sentence: format!("silence {}: {}", one.id, one.sentence()),
    }
}

pub(crate) fn acknowledgement(one: &Acknowledgement) -> v1::Acknowledgement {
    v1::Acknowledgement {
        incident: one.incident,
        at_unix_ms: one.at_unix_ms,
        by: one.by.clone(),
        reason: one.reason.clone(),
        sentence: one.sentence(),
    }
}

//! The alerts that have not been sent yet.

use super::{AlertStep, Alerts, GIVEN_UP_AFTER_MS, PendingMessage};
use crate::incident::wait::CRITICAL_LASTS_MS;
use crate::incident::{Incidents, is_recent};
use judge::finding::Severity;

/// Returns a step that gives up each message that has been pending for too long, even if its
/// receiver no longer exists. A message about an open critical incident is kept, because its age may
/// come from a jump of the clock.
pub(super) fn give_up_overdue(
    alerts: &Alerts,
    incidents: &Incidents,
    now: i64,
) -> impl Iterator<Item = AlertStep> {
    let overdue = alerts.pending().filter(move |pending| {
        now > pending.message.at_unix_ms.saturating_add(GIVEN_UP_AFTER_MS)
            && !is_about_open_critical(pending, incidents)
    });

    overdue.flat_map(|pending| {
        pending.to.iter().map(|receiver| AlertStep::GivenUp {
            id: pending.id,
            receiver: receiver.clone(),
            why: "not delivered within 7 days".to_owned(),
        })
    })
}

fn is_about_open_critical(pending: &PendingMessage, incidents: &Incidents) -> bool {
    pending
        .members
        .iter()
        .chain([&pending.head])
        .filter_map(|id| incidents.get(*id))
        .any(|fault| fault.is_open() && fault.said.severity == Severity::Critical)
}

/// Returns whether a critical alert is pending, or still waits out its delay.
pub fn has_unsent_critical(alerts: &Alerts, incidents: &Incidents, now: i64) -> bool {
    let is_pending = alerts.pending().any(|pending| {
        pending.message.severity == Severity::Critical && !pending.message.kind.is_end()
    });

    // The alert is decided shortly after the delay has passed.
    let is_waiting = incidents.open().any(|fault| {
        fault.said.severity == Severity::Critical
            && is_recent(fault.since_unix_ms(), 2 * CRITICAL_LASTS_MS, now)
    });
    is_pending || is_waiting
}

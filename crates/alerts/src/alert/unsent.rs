//! The alerts that have not been sent yet.

use super::{AlertStep, Alerts, GIVEN_UP_AFTER_MS, PendingMessage};
use crate::problem::Problems;
use judge::finding::Severity;

/// Returns a step that gives up each message that has been pending for too long, even if its
/// receiver no longer exists. A message about an open critical problem is kept, because its age may
/// come from a jump of the clock.
pub(super) fn give_up_overdue(
    alerts: &Alerts,
    problems: &Problems,
    now: i64,
) -> impl Iterator<Item = AlertStep> {
    let overdue = alerts.pending().filter(move |pending| {
        now > pending.message.at_unix_ms.saturating_add(GIVEN_UP_AFTER_MS)
            && !is_about_open_critical(pending, problems)
    });

    overdue.flat_map(|pending| {
        pending.to.iter().map(|receiver| AlertStep::GivenUp {
            id: pending.id,
            receiver: receiver.clone(),
            why: "not delivered within 7 days".to_owned(),
        })
    })
}

fn is_about_open_critical(pending: &PendingMessage, problems: &Problems) -> bool {
    pending
        .members
        .iter()
        .chain([&pending.head])
        .filter_map(|id| problems.get(*id))
        .any(|record| record.is_open() && record.details.severity == Severity::Critical)
}

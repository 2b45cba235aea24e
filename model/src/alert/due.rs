//! When an incident is told: at once, if it lasts, or never.

use std::sync::Arc;

use super::{AlertStep, Alerts, GIVEN_UP_AFTER_MS, Owed};
use crate::finding::Severity;
use crate::incident::Incident;
use crate::rule::Urgency;

/// What is critical, and what is not, is told if it has been there for so long: half of all faults are over by then.
const CRITICAL_LASTS_MS: i64 = 15_000;
const WARNING_LASTS_MS: i64 = 60_000;

/// Whether it has been there for long enough to be told.
pub(super) fn lasts(open: &Incident, now: i64) -> bool {
    let waits_ms = match (open.rule.urgency, open.said.severity) {
        (Urgency::AtOnce, _) => 0,
        (Urgency::IfItLasts, Severity::Critical) => CRITICAL_LASTS_MS,
        (Urgency::IfItLasts, _) => WARNING_LASTS_MS,
        (Urgency::WeakPoint, _) => return false,
    };
    now >= open.since_unix_ms().saturating_add(waits_ms)
}

/// What nobody took for so long is not worth a word any more, also where the receiver is not there any more.
pub(super) fn too_old(alerts: &Alerts, now: i64) -> impl Iterator<Item = AlertStep> {
    let is_old =
        move |owed: &&Arc<Owed>| now > owed.message.at_unix_ms.saturating_add(GIVEN_UP_AFTER_MS);
    alerts.owed().filter(is_old).flat_map(|owed| {
        owed.to.iter().map(|receiver| AlertStep::GivenUp {
            id: owed.id,
            receiver: receiver.clone(),
            why: "not delivered within 7 days".to_owned(),
        })
    })
}

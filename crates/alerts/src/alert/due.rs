//! Decides when an alert about an incident is sent: at once, after a delay, or never.

use super::{AlertStep, Alerts, GIVEN_UP_AFTER_MS, PendingMessage};
use crate::incident::{Fault, Incidents, is_recent};
use health::state::Harm;
use judge::finding::{Finding, Severity};
use judge::rule::Urgency;

/// How long a critical fault must last before an alert is sent. The delay filters out short
/// faults.
const CRITICAL_LASTS_MS: i64 = 15_000;
/// How long guests must be hurt before an alert is sent, including the finding's own delay. A card
/// that `ifreload` resets, or a switch's failover, is back sooner.
const HURTS_MS: i64 = 10_000;
/// How long a fault below critical severity must last before an alert is sent.
const WARNING_LASTS_MS: i64 = 60_000;

/// Whether the fault has been open long enough for an alert to be sent.
pub(super) fn has_outlasted_delay(
    open: &Fault,
    findings: &[Finding],
    incidents: &Incidents,
    now: i64,
) -> bool {
    let waits_ms = match (open.rule.urgency, open.said.severity) {
        (Urgency::AtOnce, _) => 0,
        (Urgency::IfItLasts, Severity::Critical) => critical_wait_ms(open.finding(findings)),
        (Urgency::IfItLasts, _) => warning_wait_ms(open.finding(findings)),
        (Urgency::WeakPoint, _) => return false,
    };

    !is_recent(open.since_unix_ms(), waits_ms, now)
        || incidents.faults().any(|earlier| {
            is_continuation(open, earlier) && !is_recent(earlier.since_unix_ms(), waits_ms, now)
        })
}

fn warning_wait_ms(finding: Option<&Finding>) -> i64 {
    match finding.and_then(|finding| finding.warns_after) {
        Some(delay) => delay.ms().cast_signed(),
        None => WARNING_LASTS_MS,
    }
}

/// Returns how long a critical fault must be open. Guests that only may be offline do not shorten the
/// wait: their node is silent, and the other nodes need time to show why.
fn critical_wait_ms(finding: Option<&Finding>) -> i64 {
    let Some(finding) = finding else {
        return CRITICAL_LASTS_MS;
    };

    let mut guests = finding.text.hurt.iter();
    if guests.all(|guest| guest.harm == Harm::MayBeOffline) {
        return CRITICAL_LASTS_MS;
    }
    HURTS_MS.saturating_sub_unsigned(finding.delay.ms()).max(0)
}

/// Whether `open` describes the fault of `earlier` with a wider subject. A flapping link
/// first shows between two nodes, then at one port, then in the whole network. If each of these
/// restarted the delay, the alert might never be sent.
fn is_continuation(open: &Fault, earlier: &Fault) -> bool {
    // The effects of planned work are no earlier sign of its faults.
    let is_effect = earlier.place.under == Some(open.id) && !open.is_plan();
    let overlaps = earlier
        .closed_unix_ms
        .is_none_or(|closed| closed > open.since_unix_ms());

    (earlier.rule == open.rule || is_effect)
        && earlier.rule.urgency > Urgency::WeakPoint
        && overlaps
        && has_wider_subject(open, earlier)
}

/// Whether `fault` is about the whole cluster where `other` is about nodes, or about one node of
/// the pair that `other` is about.
fn has_wider_subject(fault: &Fault, other: &Fault) -> bool {
    match (&fault.subject.nodes()[..], &other.subject.nodes()[..]) {
        ([], [_, ..]) => true,
        ([node], pair @ [_, _]) => pair.contains(node),
        _ => false,
    }
}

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

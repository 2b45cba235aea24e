//! Metrics of the collector itself.

use super::family::{MetricLines, seconds};
use super::snapshot::MetricsSnapshot;

pub(super) fn build(picture: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    lines.add(&[picture.version], 1);
}

pub(super) fn started(picture: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    lines.add(&[], picture.started_unix_s);
}

pub(super) fn ledger_writable(picture: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    lines.add(&[], u8::from(picture.can_write));
}

pub(super) fn ledger_bytes(picture: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    if let Some(bytes) = picture.ledger_bytes {
        lines.add(&[], bytes);
    }
}

pub(super) fn connections(picture: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    lines.add(&[], picture.connections);
}

pub(super) fn refusals(picture: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for (reason, count) in &picture.refusals {
        lines.add(&[reason.label()], *count);
    }
}

pub(super) fn verdicts(picture: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for (answer, count) in picture.given {
        lines.add(&[answer], count);
    }
}

pub(super) fn receivers_failing(picture: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for receiver in &picture.receivers {
        let is_failing = receiver.failing_since_unix_ms != 0;
        lines.add(&[&receiver.name, &receiver.kind], u8::from(is_failing));
    }
}

pub(super) fn receivers_failing_since(picture: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    let failing = picture.receivers.iter();
    for receiver in failing.filter(|receiver| receiver.failing_since_unix_ms != 0) {
        let since = seconds(receiver.failing_since_unix_ms);
        lines.add(&[&receiver.name, &receiver.kind], since);
    }
}

pub(super) fn incidents(picture: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for incident in &picture.collector_incidents {
        lines.add(&[&incident.rule, incident.subject_label()], 1);
    }
}

//! Metrics of the collector itself.

use super::family::{MetricLines, seconds};
use super::snapshot::MetricsSnapshot;

pub(super) fn build(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    lines.add(&[snapshot.version], 1);
}

pub(super) fn started(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    lines.add(&[], snapshot.started_unix_s);
}

pub(super) fn ledger_writable(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    lines.add(&[], u8::from(snapshot.can_write));
}

pub(super) fn ledger_bytes(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    if let Some(bytes) = snapshot.ledger_bytes {
        lines.add(&[], bytes);
    }
}

pub(super) fn connections(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    lines.add(&[], snapshot.connections);
}

pub(super) fn refusals(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for (reason, count) in &snapshot.refusals {
        lines.add(&[reason.label()], *count);
    }
}

pub(super) fn verdicts(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for (answer, count) in snapshot.given {
        lines.add(&[answer], count);
    }
}

pub(super) fn receivers_failing(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for receiver in &snapshot.receivers {
        let is_failing = receiver.failing_since_unix_ms != 0;
        lines.add(&[&receiver.name, &receiver.kind], u8::from(is_failing));
    }
}

pub(super) fn receivers_failing_since(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for receiver in &snapshot.receivers {
        if receiver.failing_since_unix_ms != 0 {
            let since = seconds(receiver.failing_since_unix_ms);
            lines.add(&[&receiver.name, &receiver.kind], since);
        }
    }
}

pub(super) fn incidents(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for incident in &snapshot.collector_incidents {
        lines.add(&[&incident.rule, incident.subject_label()], 1);
    }
}

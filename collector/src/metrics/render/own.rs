//! Metrics of the collector itself.

use super::family::{MetricLines, ms_to_seconds};
use super::snapshot::MetricsSnapshot;

pub(super) fn write_build_info(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    lines.add(&[snapshot.version], 1);
}

pub(super) fn write_start_time(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    lines.add(&[], snapshot.started_unix_s);
}

pub(super) fn write_ledger_writable(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    lines.add(&[], u8::from(snapshot.can_write));
}

pub(super) fn write_ledger_bytes(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    lines.add_if_known(&[], snapshot.ledger_bytes);
}

pub(super) fn write_connection_count(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    lines.add(&[], snapshot.connections);
}

pub(super) fn write_refusal_counts(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for (reason, count) in &snapshot.refusals {
        lines.add(&[reason.label()], *count);
    }
}

pub(super) fn write_verdict_counts(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for (answer, count) in snapshot.given {
        lines.add(&[answer], count);
    }
}

pub(super) fn write_receivers_failing(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for receiver in &snapshot.receivers {
        let is_failing = receiver.failing_since_unix_ms.is_some();
        lines.add(&[&receiver.name, &receiver.kind], u8::from(is_failing));
    }
}

pub(super) fn write_receivers_failing_since(
    snapshot: &MetricsSnapshot,
    lines: &mut MetricLines<'_>,
) {
    for receiver in &snapshot.receivers {
        if let Some(since_ms) = receiver.failing_since_unix_ms {
            lines.add(&[&receiver.name, &receiver.kind], ms_to_seconds(since_ms));
        }
    }
}

pub(super) fn write_open_problems(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for problem in &snapshot.collector_problems {
        lines.add(&[&problem.rule, problem.subject_label()], 1);
    }
}

//! Metrics of each cluster and its nodes.

use std::fmt::Display;

use health::cluster::ConnectionState;
use health::world::votes::PartitionVotes;
use judge::finding::Severity;

use super::family::{MetricLines, ms_to_seconds};
use super::snapshot::{ClusterMetrics, MetricsSnapshot};
use crate::cluster::keeper::view::TooLarge;

const STANDINGS: [(ConnectionState, &str); 4] = [
    (ConnectionState::Connected, "connected"),
    (ConnectionState::Silent, "silent"),
    (ConnectionState::NeverHeard, "never-heard"),
    (ConnectionState::Revoked, "revoked"),
];
const SEVERITIES: [(Severity, &str); 3] = [
    (Severity::Info, "info"),
    (Severity::Warning, "warning"),
    (Severity::Critical, "critical"),
];

/// Adds one line for each cluster whose value is known.
fn add_per_cluster<T: Display>(
    snapshot: &MetricsSnapshot,
    lines: &mut MetricLines<'_>,
    value: impl Fn(&ClusterMetrics) -> Option<T>,
) {
    for cluster in &snapshot.clusters {
        if let Some(value) = value(cluster) {
            let view = &cluster.view;
            lines.add(&[&view.name, view.cluster.as_str()], value);
        }
    }
}

/// Adds one vote count for each cluster, taken from its quorate or largest partition.
fn add_votes_per_cluster(
    snapshot: &MetricsSnapshot,
    lines: &mut MetricLines<'_>,
    value: impl Fn(&PartitionVotes) -> Option<u32>,
) {
    add_per_cluster(snapshot, lines, |cluster| value(cluster.votes()?));
}

pub(super) fn write_is_authority(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_cluster(snapshot, lines, |cluster| {
        Some(u8::from(cluster.view.is_authority()))
    });
}

pub(super) fn write_node_counts(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for cluster in &snapshot.clusters {
        let view = &cluster.view;
        for (standing, word) in STANDINGS {
            let nodes = view.nodes.values();
            let those = nodes.filter(|node| node.connection == standing).count();
            lines.add(&[&view.name, view.cluster.as_str(), word], those);
        }
    }
}

pub(super) fn write_last_report_ages(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for cluster in &snapshot.clusters {
        let view = &cluster.view;
        for (name, node) in &view.nodes {
            let heard_at_ms = node
                .heard_at_ms
                .filter(|_| node.connection != ConnectionState::Revoked);
            if let Some(heard_at_ms) = heard_at_ms {
                let ago_ms = cluster.now.mono_ms.saturating_sub(heard_at_ms);
                let labels = [&view.name, view.cluster.as_str(), name.as_str()];
                lines.add(&labels, ms_to_seconds(ago_ms.cast_signed()));
            }
        }
    }
}

pub(super) fn write_is_quorate(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_cluster(snapshot, lines, |cluster| {
        cluster.is_quorate().map(u8::from)
    });
}

pub(super) fn write_votes_present(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_votes_per_cluster(snapshot, lines, |partition| partition.votes);
}

pub(super) fn write_votes_expected(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_votes_per_cluster(snapshot, lines, |partition| partition.expected);
}

pub(super) fn write_votes_needed(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_votes_per_cluster(snapshot, lines, |partition| partition.needed);
}

pub(super) fn write_votes_margin(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_votes_per_cluster(snapshot, lines, PartitionVotes::spare_votes);
}

/// Adds the number of problems. Omitted while the ledger is unwritable, because problems cannot
/// open or close then.
pub(super) fn write_problem_counts(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for cluster in &snapshot.clusters {
        let view = &cluster.view;
        if !cluster.is_ledger_loaded() || !view.are_alerts_kept {
            continue;
        }

        let mut open = view.problems.all();
        open.retain(|problem| problem.is_open());

        for (severity, word) in SEVERITIES {
            let count = open
                .iter()
                .filter(|problem| problem.lead.details.severity == severity)
                .count();
            lines.add(&[&view.name, view.cluster.as_str(), word], count);
        }
    }
}

/// Adds whether a maintenance is held. Only the collector that grants the cluster's maintenances reports this.
pub(super) fn write_maintenance_held(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_cluster(snapshot, lines, |cluster| {
        let maintenances = cluster.view.maintenances.as_ref();
        let maintenances = maintenances.filter(|_| cluster.view.is_authority())?;
        Some(u8::from(maintenances.current().is_some()))
    });
}

pub(super) fn write_event_count(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_cluster(snapshot, lines, |cluster| {
        cluster
            .is_ledger_loaded()
            .then_some(cluster.view.last_place)
    });
}

pub(super) fn write_ledger_revision(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_cluster(snapshot, lines, |cluster| {
        cluster
            .is_ledger_loaded()
            .then_some(cluster.view.revision.0)
    });
}

pub(super) fn write_oversized_counts(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for cluster in &snapshot.clusters {
        let view = &cluster.view;
        let TooLarge { facts, events } = view.too_large;
        for (what, count) in [("facts", facts), ("events", events)] {
            lines.add(&[&view.name, view.cluster.as_str(), what], count);
        }
    }
}

pub(super) fn write_alerts_pending(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_cluster(snapshot, lines, |cluster| {
        cluster
            .is_ledger_loaded()
            .then(|| cluster.view.alerts.pending().count())
    });
}

pub(super) fn write_alerts_given_up(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_cluster(snapshot, lines, |cluster| {
        cluster
            .is_ledger_loaded()
            .then_some(cluster.view.alerts.given_up)
    });
}

//! Metrics of each cluster and its nodes.

use health::cluster::ConnectionState;
use health::world::votes::PartitionVotes;
use judge::finding::Severity;

use super::family::{MetricLines, ms_to_seconds};
use super::snapshot::ClusterMetrics;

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

pub(super) fn write_is_authority(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    lines.add(&[], u8::from(cluster.view.is_authority()));
}

pub(super) fn write_node_counts(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    for (standing, word) in STANDINGS {
        let nodes = cluster.view.nodes.values();
        let those = nodes.filter(|node| node.connection == standing).count();
        lines.add(&[word], those);
    }
}

pub(super) fn write_last_report_ages(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    for (name, node) in &cluster.view.nodes {
        let heard_at_ms = node
            .heard_at_ms
            .filter(|_| node.connection != ConnectionState::Revoked);
        if let Some(heard_at_ms) = heard_at_ms {
            let ago_ms = cluster.now.mono_ms.saturating_sub(heard_at_ms);
            lines.add(&[name.as_str()], ms_to_seconds(ago_ms.cast_signed()));
        }
    }
}

pub(super) fn write_is_quorate(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    lines.add_if_known(&[], cluster.is_quorate().map(u8::from));
}

pub(super) fn write_votes_present(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    lines.add_if_known(&[], cluster.votes().and_then(|partition| partition.votes));
}

pub(super) fn write_votes_expected(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    lines.add_if_known(
        &[],
        cluster.votes().and_then(|partition| partition.expected),
    );
}

pub(super) fn write_votes_needed(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    lines.add_if_known(&[], cluster.votes().and_then(|partition| partition.needed));
}

pub(super) fn write_votes_margin(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    lines.add_if_known(&[], cluster.votes().and_then(PartitionVotes::spare_votes));
}

/// Adds the number of problems. Omitted while the ledger is unwritable, because problems cannot
/// open or close then.
pub(super) fn write_problem_counts(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    let view = &cluster.view;
    if !cluster.is_ledger_loaded() || !view.are_alerts_kept {
        return;
    }

    let mut open = view.problems.all();
    open.retain(|problem| problem.is_open());

    for (severity, word) in SEVERITIES {
        let count = open
            .iter()
            .filter(|problem| problem.lead.details.severity == severity)
            .count();
        lines.add(&[word], count);
    }
}

/// Adds whether a maintenance is held. Only the collector that grants the cluster's maintenances reports this.
pub(super) fn write_maintenance_held(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    if cluster.view.is_authority()
        && let Some(maintenances) = &cluster.view.maintenances
    {
        lines.add(&[], u8::from(maintenances.current().is_some()));
    }
}

pub(super) fn write_event_count(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    if cluster.is_ledger_loaded() {
        lines.add(&[], cluster.view.last_place);
    }
}

pub(super) fn write_ledger_revision(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    if cluster.is_ledger_loaded() {
        lines.add(&[], cluster.view.revision.0);
    }
}

pub(super) fn write_oversized_counts(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    lines.add(&["facts"], cluster.view.too_large.facts);
    lines.add(&["events"], cluster.view.too_large.events);
}

pub(super) fn write_alerts_pending(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    if cluster.is_ledger_loaded() {
        lines.add(&[], cluster.view.alerts.pending().count());
    }
}

pub(super) fn write_alerts_given_up(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    if cluster.is_ledger_loaded() {
        lines.add(&[], cluster.view.alerts.given_up);
    }
}

//! All metrics, in output order. docs/reference/metrics.md lists their names.

use super::family::{MetricFamily, Values};
use super::{cluster, element_lines, own};

/// Defines the metrics, one per row: name, kind, scope, labels, value function and help text.
macro_rules! families {
    ($($name:literal $kind:literal $scope:ident $labels:tt, $values:path: $help:literal;)+) => {
        pub(super) const ALL: &[MetricFamily] = &[$(MetricFamily {
            name: $name,
            kind: $kind,
            labels: &$labels,
            help: $help,
            values: Values::$scope($values),
        },)+];
    };
}

families! {
    "quorate_build_info" "gauge" Collector ["version"], own::write_build_info:
        "Always 1; the collector's version.";
    "quorate_start_time_seconds" "gauge" Collector [], own::write_start_time:
        "Start of the collector, in seconds since 1970.";
    "quorate_ledger_writable" "gauge" Collector [], own::write_ledger_writable:
        "1: the ledger can be written.";
    "quorate_ledger_size_bytes" "gauge" Collector [], own::write_ledger_bytes:
        "Size of the ledger and its log.";
    "quorate_connections" "gauge" Collector [], own::write_connection_count:
        "Open connections of agents and people.";
    "quorate_refusals_total" "counter" Collector ["reason"], own::write_refusal_counts:
        "Refused connections and requests, by reason.";
    "quorate_verdicts_total" "counter" Collector ["answer"], own::write_verdict_counts:
        "Verdicts by answer: GO, WARN, NO-GO, UNKNOWN.";
    "quorate_receiver_failing" "gauge" Collector ["receiver", "kind"], own::write_receivers_failing:
        "1: the last alert did not arrive.";
    "quorate_receiver_failing_since_timestamp_seconds" "gauge" Collector ["receiver", "kind"], own::write_receivers_failing_since:
        "Since when, in seconds since 1970; only while it fails.";
    "quorate_collector_problem_open" "gauge" Collector ["rule", "subject"], own::write_open_problems:
        "1 for each open problem of the collector itself.";
    "quorate_cluster_authority" "gauge" Cluster [], cluster::write_is_authority:
        "1: this collector decides for the cluster.";
    "quorate_cluster_nodes" "gauge" Cluster ["standing"], cluster::write_node_counts:
        "Nodes by standing: connected, silent, never-heard, revoked.";
    "quorate_node_last_heard_age_seconds" "gauge" Cluster ["node"], cluster::write_last_report_ages:
        "Time since the last report of the node's agent.";
    "quorate_cluster_quorate" "gauge" Cluster [], cluster::write_is_quorate:
        "1: a part of the cluster has quorum.";
    "quorate_cluster_votes" "gauge" Cluster [], cluster::write_votes_present:
        "Votes of the part with quorum, else of the largest.";
    "quorate_cluster_votes_expected" "gauge" Cluster [], cluster::write_votes_expected:
        "Expected votes.";
    "quorate_cluster_votes_needed" "gauge" Cluster [], cluster::write_votes_needed:
        "Votes needed for quorum.";
    "quorate_cluster_votes_margin" "gauge" Cluster [], cluster::write_votes_margin:
        "Votes that can be lost before quorum is.";
    "quorate_cluster_problems" "gauge" Cluster ["severity"], cluster::write_problem_counts:
        "Open problems by severity, each cause once.";
    "quorate_cluster_maintenance_held" "gauge" Cluster [], cluster::write_maintenance_held:
        "1: a maintenance runs.";
    "quorate_cluster_events_total" "counter" Cluster [], cluster::write_event_count:
        "Events ever kept.";
    "quorate_cluster_ledger_revision" "gauge" Cluster [], cluster::write_ledger_revision:
        "Number of the last entry in the ledger.";
    "quorate_cluster_too_large_total" "counter" Cluster ["what"], cluster::write_oversized_counts:
        "Too large and not kept: facts, events.";
    "quorate_cluster_alerts_owed" "gauge" Cluster [], cluster::write_alerts_pending:
        "Alerts not delivered yet.";
    "quorate_cluster_alerts_given_up_total" "counter" Cluster [], cluster::write_alerts_given_up:
        "Alerts never delivered.";
    "quorate_cluster_elements_complete" "gauge" Cluster [], element_lines::write_elements_complete:
        "1: no limit has left out an element.";
    "quorate_element_state" "gauge" Cluster ["node", "kind", "name", "peer"], element_lines::write_element_states:
        "0 working, 1 assumed, 2 degraded, 3 unknown, 4 broken.";
    "quorate_node_guests" "gauge" Cluster ["node", "state"], element_lines::write_guest_counts:
        "Running guests by state.";
    "quorate_interface_receive_errors_total" "counter" Cluster ["node", "kind", "name"], element_lines::write_receive_errors:
        "Frames that a port or bond received with an error.";
    "quorate_interface_transmit_errors_total" "counter" Cluster ["node", "kind", "name"], element_lines::write_transmit_errors:
        "Frames that a port or bond could not send.";
    "quorate_interface_receive_missed_total" "counter" Cluster ["node", "kind", "name"], element_lines::write_missed_frames:
        "Frames that a port lost because its buffers were full.";
    "quorate_interface_carrier_changes_total" "counter" Cluster ["node", "kind", "name"], element_lines::write_carrier_changes:
        "Times that a port or bond lost or gained its link.";
    "quorate_interface_latency_seconds" "gauge" Cluster ["node", "kind", "name"], element_lines::write_interface_latency:
        "Round-trip time of the echo tests from a port or bond to the slowest other node.";
    "quorate_interface_loss_ratio" "gauge" Cluster ["node", "kind", "name"], element_lines::write_interface_loss:
        "Share of lost echo tests from a port or bond to the worst other node.";
    "quorate_corosync_link_latency_seconds" "gauge" Cluster ["node", "link", "peer"], element_lines::write_link_latency:
        "Recent round-trip time; only while the link works.";
    "quorate_corosync_link_loss_ratio" "gauge" Cluster ["node", "link", "peer"], element_lines::write_link_loss:
        "Share of unanswered pings if the loss lasts, else 0; only while the link works.";
    "quorate_corosync_link_transmit_errors_total" "counter" Cluster ["node", "link", "peer"], element_lines::write_link_errors:
        "Packets that corosync could not send.";
    "quorate_corosync_link_disconnects_total" "counter" Cluster ["node", "link", "peer"], element_lines::write_link_disconnects:
        "Times that the link went down.";
}

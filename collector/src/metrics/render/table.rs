//! All metrics, in output order. docs/reference/metrics.md lists their names.

use super::family::MetricFamily;
use super::{cluster, element_lines, own};

/// The labels of a cluster metric. Clusters can share a name, but not an id.
macro_rules! of_cluster {
    ($($more:literal),*) => { &["cluster", "cluster_id" $(, $more)*] };
}

/// Defines the metrics, one per row: name, kind, labels, value function and help text.
macro_rules! families {
    ($($name:literal $kind:literal $labels:expr, $values:path: $help:literal;)+) => {
        pub(super) const ALL: &[MetricFamily] = &[$(MetricFamily {
            name: $name,
            kind: $kind,
            labels: $labels,
            help: $help,
            values: $values,
        },)+];
    };
}

families! {
    "quorate_build_info" "gauge" &["version"], own::write_build_info:
        "Always 1; the collector's version.";
    "quorate_start_time_seconds" "gauge" &[], own::write_start_time:
        "Start of the collector, in seconds since 1970.";
    "quorate_ledger_writable" "gauge" &[], own::write_ledger_writable:
        "1: the ledger can be written.";
    "quorate_ledger_size_bytes" "gauge" &[], own::write_ledger_bytes:
        "Size of the ledger and its log.";
    "quorate_connections" "gauge" &[], own::write_connection_count:
        "Open connections of agents and people.";
    "quorate_refusals_total" "counter" &["reason"], own::write_refusal_counts:
        "Refused connections and requests, by reason.";
    "quorate_verdicts_total" "counter" &["answer"], own::write_verdict_counts:
        "Verdicts by answer: GO, WARN, NO-GO, UNKNOWN.";
    "quorate_receiver_failing" "gauge" &["receiver", "kind"], own::write_receivers_failing:
        "1: the last alert did not arrive.";
    "quorate_receiver_failing_since_timestamp_seconds" "gauge" &["receiver", "kind"], own::write_receivers_failing_since:
        "Since when, in seconds since 1970; only while it fails.";
    "quorate_collector_problem_open" "gauge" &["rule", "subject"], own::write_open_problems:
        "1 for each open problem of the collector itself.";
    "quorate_cluster_authority" "gauge" of_cluster!(), cluster::write_is_authority:
        "1: this collector decides for the cluster.";
    "quorate_cluster_nodes" "gauge" of_cluster!("standing"), cluster::write_node_counts:
        "Nodes by standing: connected, silent, never-heard, revoked.";
    "quorate_node_last_heard_age_seconds" "gauge" of_cluster!("node"), cluster::write_last_report_ages:
        "Time since the last report of the node's agent.";
    "quorate_cluster_quorate" "gauge" of_cluster!(), cluster::write_is_quorate:
        "1: a part of the cluster has quorum.";
    "quorate_cluster_votes" "gauge" of_cluster!(), cluster::write_votes_present:
        "Votes of the part with quorum, else of the largest.";
    "quorate_cluster_votes_expected" "gauge" of_cluster!(), cluster::write_votes_expected:
        "Expected votes.";
    "quorate_cluster_votes_needed" "gauge" of_cluster!(), cluster::write_votes_needed:
        "Votes needed for quorum.";
    "quorate_cluster_votes_margin" "gauge" of_cluster!(), cluster::write_votes_margin:
        "Votes that can be lost before quorum is.";
    "quorate_cluster_problems" "gauge" of_cluster!("severity"), cluster::write_problem_counts:
        "Open problems by severity, each cause once.";
    "quorate_cluster_maintenance_held" "gauge" of_cluster!(), cluster::write_maintenance_held:
        "1: a maintenance runs.";
    "quorate_cluster_events_total" "counter" of_cluster!(), cluster::write_event_count:
        "Events ever kept.";
    "quorate_cluster_ledger_revision" "gauge" of_cluster!(), cluster::write_ledger_revision:
        "Number of the last entry in the ledger.";
    "quorate_cluster_too_large_total" "counter" of_cluster!("what"), cluster::write_oversized_counts:
        "Too large and not kept: facts, events.";
    "quorate_cluster_alerts_owed" "gauge" of_cluster!(), cluster::write_alerts_pending:
        "Alerts not delivered yet.";
    "quorate_cluster_alerts_given_up_total" "counter" of_cluster!(), cluster::write_alerts_given_up:
        "Alerts never delivered.";
    "quorate_cluster_elements_complete" "gauge" of_cluster!(), element_lines::write_elements_complete:
        "1: no limit has left out an element.";
    "quorate_element_state" "gauge" of_cluster!("node", "kind", "name", "peer"), element_lines::write_element_states:
        "0 working, 1 assumed, 2 degraded, 3 unknown, 4 broken.";
    "quorate_node_guests" "gauge" of_cluster!("node", "state"), element_lines::write_guest_counts:
        "Running guests by state.";
    "quorate_interface_receive_errors_total" "counter" of_cluster!("node", "kind", "name"), element_lines::write_receive_errors:
        "Frames that a port or bond received with an error.";
    "quorate_interface_transmit_errors_total" "counter" of_cluster!("node", "kind", "name"), element_lines::write_transmit_errors:
        "Frames that a port or bond could not send.";
    "quorate_interface_receive_missed_total" "counter" of_cluster!("node", "kind", "name"), element_lines::write_missed_frames:
        "Frames that a port lost because its buffers were full.";
    "quorate_interface_carrier_changes_total" "counter" of_cluster!("node", "kind", "name"), element_lines::write_carrier_changes:
        "Times that a port or bond lost or gained its link.";
    "quorate_interface_latency_seconds" "gauge" of_cluster!("node", "kind", "name"), element_lines::write_interface_latency:
        "Round-trip time of the echo tests from a port or bond to the slowest other node.";
    "quorate_interface_loss_ratio" "gauge" of_cluster!("node", "kind", "name"), element_lines::write_interface_loss:
        "Share of lost echo tests from a port or bond to the worst other node.";
    "quorate_corosync_link_latency_seconds" "gauge" of_cluster!("node", "link", "peer"), element_lines::write_link_latency:
        "Recent round-trip time; only while the link works.";
    "quorate_corosync_link_loss_ratio" "gauge" of_cluster!("node", "link", "peer"), element_lines::write_link_loss:
        "Share of unanswered pings if the loss lasts, else 0; only while the link works.";
    "quorate_corosync_link_transmit_errors_total" "counter" of_cluster!("node", "link", "peer"), element_lines::write_link_errors:
        "Packets that corosync could not send.";
    "quorate_corosync_link_disconnects_total" "counter" of_cluster!("node", "link", "peer"), element_lines::write_link_disconnects:
        "Times that the link went down.";
}

//! All metrics, in output order. docs/metrics.md has the same table.

use super::family::MetricFamily;
use super::{cluster, own};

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
    "quorate_build_info" "gauge" &["version"], own::build:
        "Always 1; the collector's version.";
    "quorate_start_time_seconds" "gauge" &[], own::started:
        "Start of the collector, in seconds since 1970.";
    "quorate_ledger_writable" "gauge" &[], own::ledger_writable:
        "1: the ledger can be written.";
    "quorate_ledger_size_bytes" "gauge" &[], own::ledger_bytes:
        "Size of the ledger and its log.";
    "quorate_connections" "gauge" &[], own::connections:
        "Open connections of agents and people.";
    "quorate_refusals_total" "counter" &["reason"], own::refusals:
        "Refused connections and requests, by reason.";
    "quorate_verdicts_total" "counter" &["answer"], own::verdicts:
        "Verdicts by answer: GO, WARN, NO-GO, UNKNOWN.";
    "quorate_receiver_failing" "gauge" &["receiver", "kind"], own::receivers_failing:
        "1: the last alert did not arrive.";
    "quorate_receiver_failing_since_timestamp_seconds" "gauge" &["receiver", "kind"], own::receivers_failing_since:
        "Since when, in seconds since 1970; only while it fails.";
    "quorate_collector_incident_open" "gauge" &["rule", "subject"], own::incidents:
        "1 for each open incident of the collector itself.";
    "quorate_cluster_authority" "gauge" of_cluster!(), cluster::authority:
        "1: this collector decides for the cluster.";
    "quorate_cluster_nodes" "gauge" of_cluster!("standing"), cluster::nodes:
        "Nodes by standing: connected, silent, never-heard, revoked.";
    "quorate_node_last_heard_age_seconds" "gauge" of_cluster!("node"), cluster::node_heard:
        "Time since the last report of the node's agent.";
    "quorate_cluster_quorate" "gauge" of_cluster!(), cluster::quorate:
        "1: a part of the cluster has quorum.";
    "quorate_cluster_votes" "gauge" of_cluster!(), cluster::votes_present:
        "Votes of the part with quorum, else of the largest.";
    "quorate_cluster_votes_expected" "gauge" of_cluster!(), cluster::votes_expected:
        "Expected votes.";
    "quorate_cluster_votes_needed" "gauge" of_cluster!(), cluster::votes_needed:
        "Votes needed for quorum.";
    "quorate_cluster_votes_margin" "gauge" of_cluster!(), cluster::votes_margin:
        "Votes that can be lost before quorum is.";
    "quorate_cluster_incidents" "gauge" of_cluster!("severity"), cluster::incidents:
        "Open incidents by severity, each cause once.";
    "quorate_cluster_lease_held" "gauge" of_cluster!(), cluster::lease_held:
        "1: a maintenance runs.";
    "quorate_cluster_events_total" "counter" of_cluster!(), cluster::events:
        "Events ever kept.";
    "quorate_cluster_ledger_revision" "gauge" of_cluster!(), cluster::ledger_revision:
        "Number of the last entry in the ledger.";
    "quorate_cluster_too_large_total" "counter" of_cluster!("what"), cluster::too_large:
        "Too large and not kept: facts, events.";
    "quorate_cluster_alerts_owed" "gauge" of_cluster!(), cluster::alerts_owed:
        "Alerts not delivered yet.";
    "quorate_cluster_alerts_given_up_total" "counter" of_cluster!(), cluster::alerts_given_up:
        "Alerts never delivered.";
}

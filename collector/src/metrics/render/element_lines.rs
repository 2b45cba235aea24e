//! Metrics of the elements of each cluster.

use std::fmt::Display;

use health::state::{Measures, State};

use super::elements::{BOND, COROSYNC_LINK, PORT};
use super::family::MetricLines;
use super::snapshot::{ClusterMetrics, Labels};

const STATES: [State; 5] = [
    State::Working,
    State::Assumed,
    State::Degraded,
    State::Unknown,
    State::Broken,
];

/// Returns the value of `quorate_element_state`. A higher one is worse.
fn state_gauge_value(state: State) -> u8 {
    match state {
        State::Working => 0,
        State::Assumed => 1,
        State::Degraded => 2,
        State::Unknown => 3,
        State::Broken => 4,
    }
}

pub(super) fn write_elements_complete(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    lines.add(&[], u8::from(cluster.elements.is_complete));
}

pub(super) fn write_element_states(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    for sample in &cluster.elements.samples {
        let Labels { kind, name, peer } = &sample.labels;
        lines.add(
            &[&sample.node, kind, name, peer],
            state_gauge_value(sample.state),
        );
    }
}

pub(super) fn write_guest_counts(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    for (node, guests) in &cluster.elements.guests {
        for state in STATES {
            let count = guests.iter().filter(|guest| **guest == state).count();
            let word = state.to_string();
            lines.add(&[node.as_str(), word.as_str()], count);
        }
    }
}

/// Adds one line for each port and bond whose value is known.
fn add_per_interface<T: Display>(
    cluster: &ClusterMetrics,
    lines: &mut MetricLines<'_>,
    value: impl Fn(&Measures) -> Option<T>,
) {
    for sample in &cluster.elements.samples {
        let Labels { kind, name, .. } = &sample.labels;
        if [PORT, BOND].contains(kind) {
            lines.add_if_known(&[&sample.node, kind, name], value(&sample.measures));
        }
    }
}

/// Adds one line for each corosync link whose value is known.
fn add_per_corosync_link<T: Display>(
    cluster: &ClusterMetrics,
    lines: &mut MetricLines<'_>,
    value: impl Fn(&Measures) -> Option<T>,
) {
    for sample in &cluster.elements.samples {
        let Labels { kind, name, peer } = &sample.labels;
        if *kind == COROSYNC_LINK {
            lines.add_if_known(&[&sample.node, name, peer], value(&sample.measures));
        }
    }
}

fn latency_seconds(measures: &Measures) -> Option<f64> {
    measures.latency_us.map(|us| us as f64 / 1e6)
}

fn loss_ratio(measures: &Measures) -> Option<f64> {
    measures.loss_permille.map(|permille| permille as f64 / 1e3)
}

pub(super) fn write_interface_latency(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    add_per_interface(cluster, lines, latency_seconds);
}

pub(super) fn write_interface_loss(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    add_per_interface(cluster, lines, loss_ratio);
}

pub(super) fn write_receive_errors(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    add_per_interface(cluster, lines, |measures| measures.receive_errors);
}

pub(super) fn write_transmit_errors(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    add_per_interface(cluster, lines, |measures| measures.transmit_errors);
}

pub(super) fn write_missed_frames(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    add_per_interface(cluster, lines, |measures| measures.missed_frames);
}

pub(super) fn write_carrier_changes(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    add_per_interface(cluster, lines, |measures| measures.carrier_changes);
}

pub(super) fn write_link_latency(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    add_per_corosync_link(cluster, lines, latency_seconds);
}

pub(super) fn write_link_loss(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    add_per_corosync_link(cluster, lines, loss_ratio);
}

pub(super) fn write_link_errors(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    add_per_corosync_link(cluster, lines, |measures| measures.transmit_errors);
}

pub(super) fn write_link_disconnects(cluster: &ClusterMetrics, lines: &mut MetricLines<'_>) {
    add_per_corosync_link(cluster, lines, |measures| measures.disconnects);
}

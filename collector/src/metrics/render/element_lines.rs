//! Metrics of the elements of each cluster.

use std::fmt::Display;

use health::state::{Measures, State};

use super::elements::{BOND, COROSYNC_LINK, PORT};
use super::family::MetricLines;
use super::snapshot::{Labels, MetricsSnapshot};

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

pub(super) fn write_elements_complete(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for cluster in &snapshot.clusters {
        let view = &cluster.view;
        let value = u8::from(cluster.elements.is_complete);
        lines.add(&[&view.name, view.cluster.as_str()], value);
    }
}

pub(super) fn write_element_states(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for cluster in &snapshot.clusters {
        let (title, id) = (cluster.view.name.as_str(), cluster.view.cluster.as_str());
        for sample in &cluster.elements.samples {
            let Labels { kind, name, peer } = &sample.labels;
            let labels: [&str; 6] = [title, id, &sample.node, kind, name, peer];
            lines.add(&labels, state_gauge_value(sample.state));
        }
    }
}

pub(super) fn write_guest_counts(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    for cluster in &snapshot.clusters {
        let (title, id) = (cluster.view.name.as_str(), cluster.view.cluster.as_str());
        for (node, guests) in &cluster.elements.guests {
            for state in STATES {
                let count = guests.iter().filter(|guest| **guest == state).count();
                let word = state.to_string();
                lines.add(&[title, id, node.as_str(), word.as_str()], count);
            }
        }
    }
}

/// Adds one line for each port and bond whose value is known.
fn add_per_interface<T: Display>(
    snapshot: &MetricsSnapshot,
    lines: &mut MetricLines<'_>,
    value: impl Fn(&Measures) -> Option<T>,
) {
    for cluster in &snapshot.clusters {
        let (title, id) = (cluster.view.name.as_str(), cluster.view.cluster.as_str());
        for sample in &cluster.elements.samples {
            let Labels { kind, name, .. } = &sample.labels;
            if [PORT, BOND].contains(kind)
                && let Some(value) = value(&sample.measures)
            {
                let labels: [&str; 5] = [title, id, &sample.node, kind, name];
                lines.add(&labels, value);
            }
        }
    }
}

/// Adds one line for each corosync link whose value is known.
fn add_per_corosync_link<T: Display>(
    snapshot: &MetricsSnapshot,
    lines: &mut MetricLines<'_>,
    value: impl Fn(&Measures) -> Option<T>,
) {
    for cluster in &snapshot.clusters {
        let (title, id) = (cluster.view.name.as_str(), cluster.view.cluster.as_str());
        for sample in &cluster.elements.samples {
            let Labels { kind, name, peer } = &sample.labels;
            if *kind == COROSYNC_LINK
                && let Some(value) = value(&sample.measures)
            {
                let labels: [&str; 5] = [title, id, &sample.node, name, peer];
                lines.add(&labels, value);
            }
        }
    }
}

fn latency_seconds(measures: &Measures) -> Option<f64> {
    measures.latency_us.map(|us| us as f64 / 1e6)
}

fn loss_ratio(measures: &Measures) -> Option<f64> {
    measures.loss_permille.map(|permille| permille as f64 / 1e3)
}

pub(super) fn write_interface_latency(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_interface(snapshot, lines, latency_seconds);
}

pub(super) fn write_interface_loss(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_interface(snapshot, lines, loss_ratio);
}

pub(super) fn write_receive_errors(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_interface(snapshot, lines, |measures| measures.receive_errors);
}

pub(super) fn write_transmit_errors(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_interface(snapshot, lines, |measures| measures.transmit_errors);
}

pub(super) fn write_missed_frames(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_interface(snapshot, lines, |measures| measures.missed_frames);
}

pub(super) fn write_carrier_changes(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_interface(snapshot, lines, |measures| measures.carrier_changes);
}

pub(super) fn write_link_latency(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_corosync_link(snapshot, lines, latency_seconds);
}

pub(super) fn write_link_loss(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_corosync_link(snapshot, lines, loss_ratio);
}

pub(super) fn write_link_errors(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_corosync_link(snapshot, lines, |measures| measures.transmit_errors);
}

pub(super) fn write_link_disconnects(snapshot: &MetricsSnapshot, lines: &mut MetricLines<'_>) {
    add_per_corosync_link(snapshot, lines, |measures| measures.disconnects);
}

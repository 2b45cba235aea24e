//! A metric family, rendered in the Prometheus text format (version 0.0.4).

use std::fmt::{Display, Write as _};

use super::snapshot::{ClusterMetrics, MetricsSnapshot};

pub(super) struct MetricFamily {
    /// The full name, including the unit and `_total`.
    pub(super) name: &'static str,
    /// `gauge` or `counter`. A counter resets when the collector restarts or the ledger is
    /// restored.
    pub(super) kind: &'static str,
    pub(super) labels: &'static [&'static str],
    /// A description of one line.
    pub(super) help: &'static str,
    pub(super) values: Values,
}

/// Adds the known values of a family. An unknown value is omitted, never reported as 0.
pub(super) enum Values {
    Collector(fn(&MetricsSnapshot, &mut MetricLines<'_>)),
    /// Runs for each cluster. Its lines also get the cluster's name and its id, because clusters can
    /// share a name.
    Cluster(fn(&ClusterMetrics, &mut MetricLines<'_>)),
}

impl MetricFamily {
    /// Appends the family's `# HELP` and `# TYPE` lines and its samples to `text`.
    pub(super) fn write(&'static self, snapshot: &MetricsSnapshot, text: &mut String) {
        let Self {
            name, kind, help, ..
        } = self;
        // Writing to a `String` cannot fail.
        let _ = write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n");

        let mut lines = MetricLines {
            family: self,
            common: Vec::new(),
            text,
        };
        match self.values {
            Values::Collector(add) => add(snapshot, &mut lines),
            Values::Cluster(add) => {
                for cluster in &snapshot.clusters {
                    let (name, id) = (&cluster.view.name, cluster.view.cluster.as_str());
                    lines.common = vec![
                        format_label("cluster", name),
                        format_label("cluster_id", id),
                    ];
                    add(cluster, &mut lines);
                }
            }
        }
    }
}

/// Writes the values of one family.
pub(super) struct MetricLines<'a> {
    family: &'static MetricFamily,
    /// The formatted labels that come before the family's own.
    common: Vec<String>,
    text: &'a mut String,
}

impl MetricLines<'_> {
    /// Adds a sample. `labels` has a value for each label of the family, in order.
    pub(super) fn add(&mut self, labels: &[&str], value: impl Display) {
        debug_assert_eq!(labels.len(), self.family.labels.len());
        let mut named = self.common.clone();
        for (name, value) in self.family.labels.iter().zip(labels) {
            named.push(format_label(name, value));
        }
        let labels = match named.as_slice() {
            [] => String::new(),
            named => format!("{{{}}}", named.join(",")),
        };
        let _ = writeln!(self.text, "{}{labels} {value}", self.family.name);
    }

    pub(super) fn add_if_known(&mut self, labels: &[&str], value: Option<impl Display>) {
        if let Some(value) = value {
            self.add(labels, value);
        }
    }
}

fn format_label(name: &str, value: &str) -> String {
    let value = value.replace('\\', r"\\").replace('"', "\\\"");
    format!("{name}=\"{}\"", value.replace('\n', r"\n"))
}

#[allow(clippy::cast_precision_loss, reason = "2^53 ms are 285,000 years")]
pub(super) fn ms_to_seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}

//! A metric family, rendered in the Prometheus text format (version 0.0.4).

use std::fmt::{Display, Write as _};

use super::snapshot::MetricsSnapshot;

pub(super) struct MetricFamily {
    /// The full name, including the unit and `_total`.
    pub(super) name: &'static str,
    /// `gauge` or `counter`. A counter resets when the collector restarts or the ledger is
    /// restored.
    pub(super) kind: &'static str,
    pub(super) labels: &'static [&'static str],
    /// A description of one line.
    pub(super) help: &'static str,
    /// Adds the known values. An unknown value is omitted, never reported as 0.
    pub(super) values: fn(&MetricsSnapshot, &mut MetricLines<'_>),
}

impl MetricFamily {
    /// Appends the family's `# HELP` and `# TYPE` lines and its samples to `text`.
    pub(super) fn write(&'static self, snapshot: &MetricsSnapshot, text: &mut String) {
        let Self {
            name, kind, help, ..
        } = self;
        // Writing to a `String` cannot fail.
        let _ = write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
        (self.values)(snapshot, &mut MetricLines { family: self, text });
    }
}

/// Writes the values of one family.
pub(super) struct MetricLines<'a> {
    family: &'static MetricFamily,
    text: &'a mut String,
}

impl MetricLines<'_> {
    /// Adds a sample. `labels` has a value for each label of the family, in order.
    pub(super) fn add(&mut self, labels: &[&str], value: impl Display) {
        debug_assert_eq!(labels.len(), self.family.labels.len());
        let named = self.family.labels.iter().zip(labels);
        let named: Vec<String> = named
            .map(|(name, value)| format_label(name, value))
            .collect();
        let labels = match named.as_slice() {
            [] => String::new(),
            named => format!("{{{}}}", named.join(",")),
        };
        let _ = writeln!(self.text, "{}{labels} {value}", self.family.name);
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

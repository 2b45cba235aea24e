//! Reads a recording of one moment, for tests that run without a collector.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::check::Basis;
use crate::rule;

/// Returns the inputs of the check that follows the start of `recording`.
pub fn basis(recording: &str) -> serde_json::Result<Basis> {
    let lines = recording.lines().map(serde_json::from_str);
    let entries = Value::Array(lines.collect::<Result<_, _>>()?);

    let mut basis = Basis {
        cluster: field(&entries, "/0/input/start/cluster")?,
        thresholds: field(&entries, "/0/input/start/declared/thresholds")?,
        site: field(&entries, "/0/input/start/declared/site")?,
        maintenances: field(&entries, "/0/input/start/maintenances")?,
        now: field(&entries, "/1/at")?,
        request: field(&entries, "/1/input/check/request")?,
        ceph_answers: field(&entries, "/1/input/check/fresh_answers/ceph")?,
        found: Arc::default(),
        is_holder: false,
    };
    basis.found = Arc::new(rule::findings(&basis.scene()));
    Ok(basis)
}

fn field<T: DeserializeOwned>(entries: &Value, pointer: &str) -> serde_json::Result<T> {
    serde_json::from_value(entries.pointer(pointer).cloned().unwrap_or_default())
}

//! Saves a trial as a test that needs no root and takes milliseconds.
//!
//! The file holds the measured truth, and the nodes' facts at the time of the question. The test
//! runs the current rules and gate on those facts and scores the result. It cannot check the number
//! or the timing of messages. This is the only module that uses Quorate's model.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use model::finding::{Finding, Severity};
use model::gate::Basis;
use model::scene::Scene;
use proto::v1;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::event::Event;
use crate::plan::FailureKind;
use crate::record::{Record, Subject};
use crate::score::{before_action, is_about, score_verdict};
use crate::site::crate_path;

const DIRECTORY: &str = "regressions";

/// Saves the trial. Returns the file, and the failures that it lists as known.
pub(crate) fn save(record: &Record) -> Result<(PathBuf, BTreeSet<FailureKind>)> {
    let known = replay(record)?;
    let path = crate_path(DIRECTORY).join(format!("{}.json", record.trial.id));
    fs::create_dir_all(crate_path(DIRECTORY))?;
    // `known` gets its own line, because people edit it.
    let (first, second) = (
        serde_json::to_string(&known)?,
        serde_json::to_string(record)?,
    );
    fs::write(
        &path,
        format!("{{\"known\": {first},\n\"record\": {second}}}\n"),
    )?;
    Ok((path, known))
}

/// Judges the saved facts again. A fault counts as missed if no finding is about it.
fn replay(record: &Record) -> Result<BTreeSet<FailureKind>> {
    let saved = record
        .saved_verdict
        .as_ref()
        .and_then(|saved| saved.get("basis"));
    let mut basis = Basis::from_json(
        saved
            .context("the collector saved no verdict in this trial")?
            .clone(),
    )?;
    let scene = Scene::new(&basis.cluster, basis.now, &basis.thresholds, &basis.site)
        .with_leases(basis.leases.as_deref());
    basis.found = Arc::new(model::rule::findings(&scene));
    let verdict = convert(&v1::Verdict::from(basis.judge()))?;
    let mut failures =
        BTreeSet::from_iter(score_verdict(record, &verdict).map(|failure| failure.kind));

    let site = &record.trial.site;
    let is_alarm = |finding: &&Finding| {
        finding.severity > Severity::Info && !site.weak_points.contains(&finding.rule.to_string())
    };
    let subject = |finding: &Finding| convert(&v1::Subject::from(&finding.subject));
    let alarms: Vec<Subject> = basis
        .found
        .iter()
        .filter(is_alarm)
        .map(subject)
        .collect::<Result<_>>()?;
    let is_found = |fault: &Event| {
        alarms
            .iter()
            .any(|alarm| is_about(alarm, fault, site, before_action(record)))
    };
    let faults = Vec::from_iter(record.trial.events.iter().filter(|event| event.is_fault()));
    if !faults.iter().copied().all(is_found) {
        failures.insert(FailureKind::Missed);
    }
    // A finding about a pending change is no false alarm.
    if faults.is_empty() && !record.trial.action.has_change() && !alarms.is_empty() {
        failures.insert(FailureKind::FalseAlarm);
    }
    Ok(failures)
}

/// Reads a message as if `--json` had printed it.
fn convert<T: DeserializeOwned>(message: &impl Serialize) -> Result<T> {
    Ok(serde_json::from_str(&proto::json::to_line(message))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(serde::Deserialize)]
    struct Regression {
        /// The failures that are not fixed yet.
        known: BTreeSet<FailureKind>,
        record: Record,
    }

    #[test]
    fn saved_trials_have_exactly_their_known_failures() {
        let files = Vec::from_iter(fs::read_dir(crate_path(DIRECTORY)).unwrap());
        assert!(!files.is_empty());
        for path in files.into_iter().map(|entry| entry.unwrap().path()) {
            let saved: Regression = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
            assert_eq!(
                replay(&saved.record).unwrap(),
                saved.known,
                "{}",
                path.display()
            );
        }
    }
}

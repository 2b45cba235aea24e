//! Saves a trial as a test that needs no root and takes milliseconds.
//!
//! The file holds the measured truth, and the nodes' facts at the time of the question. The test
//! runs the current rules and gate on those facts and scores the result. It cannot check the number
//! or the timing of messages. This is the only module that uses Quorate's model.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use judge::finding::{Finding, Severity};
use judge::gate::Basis;
use proto::v1;
use serde::Serialize;
use serde::de::DeserializeOwned;
use site::Event;
use views::convert::FromModel;

use crate::plan::FailureKind;
use crate::plan::crate_path;
use crate::record::{Record, Subject};
use crate::score::{before_action, is_about, score_verdict};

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
    let basis = Basis::from_json(
        saved
            .context("the collector saved no verdict in this trial")?
            .clone(),
    )?
    .with_current_rules();
    let verdict = convert(&v1::Verdict::from_model(basis.judge()))?;
    let mut failures =
        BTreeSet::from_iter(score_verdict(record, &verdict).map(|failure| failure.kind));

    let site = &record.trial.site;
    let is_alarm = |finding: &&Finding| {
        finding.severity > Severity::Info && !site.weak_points.contains(&finding.rule.to_string())
    };
    let subject = |finding: &Finding| convert(&v1::Subject::from_model(&finding.subject));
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
    use facts::report::NodeReport;
    use site::{NotSimulated, Simulator};

    use super::*;

    #[derive(serde::Deserialize)]
    struct Regression {
        /// The failures that are not fixed yet.
        known: BTreeSet<FailureKind>,
        record: Record,
    }

    fn saved_trials() -> Vec<Regression> {
        let mut trials = Vec::new();
        for entry in fs::read_dir(crate_path(DIRECTORY)).unwrap() {
            let text = fs::read(entry.unwrap().path()).unwrap();
            trials.push(serde_json::from_slice(&text).unwrap());
        }
        assert!(!trials.is_empty());
        trials
    }

    #[test]
    fn saved_trials_have_exactly_their_known_failures() {
        for Regression { known, record } in saved_trials() {
            assert_eq!(replay(&record).unwrap(), known, "{}", record.trial.id);
        }
    }

    /// Describes the parts of a report that depend only on the site and its events.
    fn outline(report: &NodeReport) -> BTreeSet<String> {
        let mut lines = BTreeSet::new();
        for link in report.links.known().unwrap() {
            let addresses = link.addresses.iter().flatten();
            let global = addresses.filter(|own| own.scope.as_deref() == Some("global"));
            let global = Vec::from_iter(global.map(|own| own.address));
            let state = (link.carrier, link.mtu_bytes, &link.master, link.vlan);
            lines.insert(format!("{}: {state:?} {global:?}", link.name));
        }
        for bond in report.bonds.known().into_iter().flatten() {
            for port in &bond.slaves {
                let state = (&bond.mode, &bond.lacp, &port.mii_status);
                lines.insert(format!("{} in {}: {state:?}", port.name, bond.name));
            }
        }
        for port in report
            .bridges
            .known()
            .unwrap()
            .iter()
            .flat_map(|bridge| &bridge.ports)
        {
            let vlans = port.vlans.iter().flatten();
            let tagged = Vec::from_iter(vlans.filter(|range| !range.untagged));
            lines.insert(format!("{} has {tagged:?}", port.name));
        }

        let routes = report.routes.known().unwrap();
        lines.extend(routes.table.iter().map(|route| format!("{route:?}")));
        for neighbour in report.lldp.known().into_iter().flatten() {
            let heard = (&neighbour.chassis.name, &neighbour.vlans);
            lines.insert(format!("{:?} hears {heard:?}", neighbour.interface));
        }
        let corosync = report.corosync.known().unwrap();
        let votes = (corosync.quorate, corosync.total_votes, corosync.quorum);
        lines.insert(format!("votes {votes:?}, links {:?}", corosync.links));
        for storage in report.storage.known().unwrap().inactive.iter().flatten() {
            lines.insert(format!("{storage} is inactive"));
        }
        lines
    }

    #[test]
    fn simulator_agrees_with_real_nodes() {
        let mut compared = 0;
        for Regression { record, .. } in saved_trials() {
            let trial = &record.trial;
            let mut simulator = Simulator::new(trial.site.clone(), "trial", 0).unwrap();
            match trial
                .events
                .iter()
                .try_for_each(|event| simulator.inject(event))
            {
                Err(error) if error.is::<NotSimulated>() => continue,
                injected => injected.unwrap(),
            }
            compared += 1;
            simulator.advance_to(120_000).unwrap();

            let saved = &record.saved_verdict.as_ref().unwrap()["basis"];
            let basis = Basis::from_json(saved.clone()).unwrap();
            for (node, real) in trial.site.nodes().zip(basis.cluster.nodes.values()) {
                let mut report = NodeReport::never_heard();
                for held in real.seen.facts.values() {
                    report.replace((*held.fact).clone());
                }
                let (real, simulated) =
                    (outline(&report), outline(&simulator.report(node).unwrap()));
                let (missing, invented) = (&real - &simulated, &simulated - &real);
                assert!(
                    missing.is_empty() && invented.is_empty(),
                    "{}, {node}: missing {missing:#?}, invented {invented:#?}",
                    trial.id
                );
            }
        }
        assert!(
            compared >= 7,
            "the simulator knows fewer events than before"
        );
    }
}

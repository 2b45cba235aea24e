//! The saved trials in `tests/trial/recordings`.
//!
//! `NAME.jsonl.xz` is what the collector received. `NAME.json` has the measured truth, what Quorate
//! said live, and the failures that a replay is known to have.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use quorate_tests::collector_binary;
use serde::Deserialize;
use xtask::shell;

use crate::plan::{FailureKind, crate_path};
use crate::record::Record;
use crate::replay::Replay;
use crate::sandbox::RECORDING_FILE;
use crate::score::score;

const DIRECTORY: &str = "recordings";

#[derive(Deserialize)]
pub(crate) struct SavedTrial {
    /// The failures that are not fixed yet.
    pub(crate) known: BTreeSet<FailureKind>,
    pub(crate) record: Record,
}

fn recording_path(name: &str) -> PathBuf {
    crate_path(DIRECTORY).join(format!("{name}.jsonl.xz"))
}

/// Returns what the collector received in this trial.
pub(crate) fn read(name: &str) -> Result<String> {
    let output = Command::new("xzcat").arg(recording_path(name)).output();
    let output = output.context("cannot run xzcat; install xz-utils")?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}

pub(crate) fn failures(record: &Record) -> BTreeSet<FailureKind> {
    score(record).iter().map(|failure| failure.kind).collect()
}

/// Saves a trial from its `output`. Returns the file, and the failures that it lists as known.
pub(crate) fn save(record: &Record, output: &Path) -> Result<(PathBuf, BTreeSet<FailureKind>)> {
    let name = &record.trial.id;
    shell::run(
        Command::new("bash")
            .args(["-o", "pipefail", "-c", "gzip -d | xz -e"])
            .stdin(File::open(output.join(RECORDING_FILE))?)
            .stdout(File::create(recording_path(name))?),
    )?;
    let known = failures(&Replay::run(&collector_binary()?, &read(name)?)?.record(record));

    // `known` gets its own line, because people edit it.
    let path = crate_path(DIRECTORY).join(format!("{name}.json"));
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

pub(crate) fn load_all() -> Result<Vec<SavedTrial>> {
    let mut trials: Vec<SavedTrial> = Vec::new();
    for file in fs::read_dir(crate_path(DIRECTORY))? {
        let path = file?.path();
        if path.extension().is_some_and(|end| end == "json") {
            let trial = serde_json::from_slice(&fs::read(&path)?);
            trials.push(trial.with_context(|| format!("cannot read {}", path.display()))?);
        }
    }
    trials.sort_by_key(|saved| saved.record.trial.id.clone());
    Ok(trials)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use facts::report::{Fact, NodeReport};
    use serde_json::Value;
    use site::{NotSimulated, Simulator};

    use super::*;

    /// The trials whose sites the simulator must reproduce.
    const SIMULATED: [&str; 8] = [
        "apply-corosync-vlans",
        "apply-new-vlan",
        "lacp-cable",
        "mesh-stp-transit",
        "net-xor-against-lacp",
        "sdn-healthy",
        "storage-cable",
        "storage-switch",
    ];

    /// Returns each node's facts at the time of the first check.
    fn real_reports(record: &Record) -> BTreeMap<String, NodeReport> {
        let text = read(&record.trial.id).unwrap();
        let (mut nodes, mut reports) = (BTreeMap::new(), BTreeMap::new());
        for entry in serde_json::Deserializer::from_str(&text).into_iter::<Value>() {
            let input = &entry.unwrap()["input"];
            if input.get("check").is_some() {
                break;
            }
            if let Some(node) = input["opened"]["greeting"]["node"].as_str() {
                nodes.insert(input["opened"]["stream"].as_u64(), node.to_owned());
            }

            let facts = input["message"]["message"]["decoded"]["facts"]["facts"].as_array();
            for fact in facts.into_iter().flatten() {
                let node = nodes[&input["message"]["stream"].as_u64()].clone();
                let report = reports.entry(node).or_insert_with(NodeReport::never_heard);
                report.replace(Fact::deserialize(&fact["fact"]).unwrap());
            }
        }
        reports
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
    fn every_case_is_recorded() {
        for name in crate::plan::Case::load_all().unwrap().keys() {
            assert!(
                recording_path(name).exists(),
                "run `cargo xtask trial --case {name} --save`"
            );
        }
    }

    #[test]
    fn simulator_agrees_with_real_nodes() {
        let mut compared = 0;
        for SavedTrial { record, .. } in load_all().unwrap() {
            let trial = &record.trial;
            if !SIMULATED.contains(&trial.id.as_str()) {
                continue;
            }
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

            let reports = real_reports(&record);
            for node in trial.site.nodes() {
                let report = &reports[&node.to_string()];
                let (real, simulated) =
                    (outline(report), outline(&simulator.report(node).unwrap()));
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

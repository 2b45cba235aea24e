//! `cargo xtask trial --measure-ceph`: what it costs to watch a real Ceph, and how reliably it answers.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use site::Site;
use xtask::shell;

use crate::plan::Trial;
use crate::rig::{Quorate, Rig};
use crate::sandbox::{self, Task};

const CHECKS: usize = 200;
const MAX_CPU_PERCENT: f64 = 0.5;
/// Keeps the agent's start out of the average.
const WARM_UP: Duration = Duration::from_secs(30);
/// Five of the agent's readings of Ceph.
const IDLE: Duration = Duration::from_secs(300);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cost {
    /// For each node, the share of one core that the idle agent and its children use.
    cpu_percent: BTreeMap<String, f64>,
    /// The number of checks with each answer. An error counts as UNKNOWN.
    answers: BTreeMap<String, usize>,
    /// The number of checks with each sentence other than a GO.
    objections: BTreeMap<String, usize>,
    slowest_check_ms: u128,
}

/// Measures in a sandbox, prints the figures, and fails if one misses its target.
pub(crate) fn run(output: &Path) -> Result<()> {
    ensure!(
        shell::is_root(),
        "a trial creates namespaces and mounts: run it as root"
    );
    let trial = Trial::from_words(Site::load("ceph")?, &[], "reboot pve-01")?;
    println!(
        "measuring for about ten minutes; logs: {}",
        output.display()
    );
    let cost: Cost = sandbox::run(&trial, &Task::MeasureCeph, output)?;
    println!("{}", serde_json::to_string_pretty(&cost)?);
    ensure!(!cost.answers.contains_key("UNKNOWN"), "a check was UNKNOWN");
    ensure!(
        cost.cpu_percent
            .values()
            .all(|percent| *percent < MAX_CPU_PERCENT),
        "an agent used {MAX_CPU_PERCENT} % of a core or more"
    );
    Ok(())
}

/// The part that runs in the sandbox.
pub(crate) fn measure(trial: &Trial) -> Result<Cost> {
    let rig = &mut Rig::build(&trial.site)?;
    let quorate = Quorate::install(rig, &[])?;
    let nodes = Vec::from_iter(trial.site.nodes());
    let cpu = |rig: &Rig| -> Result<Vec<Duration>> {
        nodes
            .iter()
            .map(|node| quorate.agent_cpu(rig, *node))
            .collect()
    };
    let mut cost = Cost::default();
    rig.idle(WARM_UP)?;
    let (before, start) = (cpu(rig)?, Instant::now());
    rig.idle(IDLE)?;
    let (after, elapsed) = (cpu(rig)?, start.elapsed());
    for ((node, before), after) in nodes.iter().zip(before).zip(after) {
        let share = after.saturating_sub(before).div_duration_f64(elapsed);
        cost.cpu_percent.insert(node.to_string(), 100.0 * share);
    }
    for node in nodes.iter().cycle().take(CHECKS) {
        let start = Instant::now();
        let verdict = quorate.check_once(rig, *node)?;
        cost.slowest_check_ms = cost.slowest_check_ms.max(start.elapsed().as_millis());
        let text = |key: &str| verdict.get(key).and_then(Value::as_str);
        let answer = text("answer").unwrap_or("UNKNOWN");
        *cost.answers.entry(answer.to_owned()).or_default() += 1;
        if answer != "GO" {
            let sentence = text("sentence").or(text("error")).unwrap_or_default();
            *cost.objections.entry(sentence.to_owned()).or_default() += 1;
        }
        // No pause, but the simulated Proxmox VE must keep running.
        rig.idle(Duration::ZERO)?;
    }
    Ok(cost)
}

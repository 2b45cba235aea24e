//! One trial: predicts a random failure, injects it and compares the result with the prediction.

use anyhow::{Result, ensure};
use fastrand::Rng;
use serde_json::Value;

use super::fault::RackFault;
use super::judge::{Judgement, judge};
use super::real::settle;
use crate::cluster::TestCluster;
use crate::plan::Plan;

/// The result of one failure, or of two at once.
#[derive(Debug)]
pub(super) struct Trial {
    pub(super) what: String,
    pub(super) judgement: Judgement,
    /// The prediction, to show if it was wrong.
    pub(super) trace: Vec<String>,
}

/// Picks random failures, asks for a prediction, injects them, compares, and undoes them.
pub(super) fn run(
    cluster: &mut TestCluster,
    random: &mut Rng,
    also_via_cli: bool,
) -> Result<Trial> {
    let failed_uplink = random_failed_uplink(cluster.rack.plan(), random);
    let faults = random_faults(cluster.rack.plan(), random);
    let mut words: Vec<String> = faults.iter().map(RackFault::to_string).collect();
    if let Some(link) = failed_uplink {
        words.push(format!("after the uplink of network {link}"));
        cluster.rack.cut_uplink(link)?;
        settle(&cluster.rack)?;
        cluster.wait_until_seen()?;
    }
    let outcome = predict(cluster, &faults, also_via_cli)?;
    for fault in &faults {
        fault.inject(&mut cluster.rack)?;
    }
    cluster.forget_stopped_agents();
    let real = settle(&cluster.rack)?;
    let judgement = judge(&cluster.rack, &real, &outcome)?;
    let lists = ["trace", "unknown"].into_iter();
    let lists = lists.filter_map(|name| outcome.get(name)?.as_array());
    let sentences = outcome.get("sentence").into_iter().chain(lists.flatten());
    let trace = sentences
        .filter_map(|it| it.as_str().map(str::to_owned))
        .collect();
    for fault in &faults {
        fault.repair(&mut cluster.rack)?;
    }
    if let Some(link) = failed_uplink {
        cluster.rack.plug_uplink(link)?;
    }
    cluster.recover()?;
    Ok(Trial {
        what: words.join(" and "),
        judgement,
        trace,
    })
}

/// Picks a link between two switches that is cut before the trial starts. Returns one in a quarter
/// of the calls, and only if the layout allows it.
fn random_failed_uplink(plan: &Plan, random: &mut Rng) -> Option<usize> {
    let is_chosen = random.u32(0..4) == 0;
    let link = random.usize(0..plan.links);
    (is_chosen && plan.has_halves && plan.links > 1).then_some(link)
}

fn random_faults(plan: &Plan, random: &mut Rng) -> Vec<RackFault> {
    let mut faults = vec![RackFault::random(plan, random)];
    while random.bool() && faults.len() < 2 {
        let other = RackFault::random(plan, random);
        if faults.iter().all(|fault| fault.is_compatible_with(&other)) {
            faults.push(other);
        }
    }
    // The command line sends the faults in this order, and the answer's sentence follows it.
    faults.sort_by_key(RackFault::place);
    faults
}

fn predict(cluster: &TestCluster, faults: &[RackFault], also_via_cli: bool) -> Result<Value> {
    let failures = faults.iter().map(RackFault::asked).collect();
    let answer = cluster.collector.what_if(&cluster.rack, failures)?;
    let outcome: Value = serde_json::to_value(&answer)?;
    if also_via_cli && RackFault::are_of_one_kind(faults) {
        let mut args = vec!["what-if".to_owned(), "--json".to_owned()];
        args.extend(faults.iter().flat_map(RackFault::arguments));
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let printed: Value =
            serde_json::from_str(&cluster.collector.terminal(&cluster.rack, &args)?)?;
        ensure!(
            printed == outcome,
            "the terminal says {printed}, the collector {outcome}"
        );
    }
    Ok(outcome)
}

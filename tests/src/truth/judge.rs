//! Compares a prediction with the real outcome.

use anyhow::{Context as _, Result};
use serde_json::Value;

use super::real::{Names, Real, component, is_clique};
use crate::rack::Rack;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Judgement {
    Agreed,
    /// There was no prediction, which is correct because not all nodes reach each other directly.
    NotForetold,
    Disagreed(Vec<String>),
}

/// Compares a prediction with the real cluster. `outcome` is the output of
/// `quorate what-if --json`.
pub(crate) fn judge(rack: &Rack, real: &Real, outcome: &Value) -> Result<Judgement> {
    let mut wrong = Vec::new();
    let mut open = false;
    let mut predicted = Names::new();
    let camps = outcome["partitions"]
        .as_array()
        .context("an outcome has partitions")?;
    for camp in camps {
        let nodes = names(&camp["nodes"]);
        predicted.extend(nodes.iter().cloned());
        let first = nodes.first().context("a camp has nodes")?;
        let is_clear = is_clique(rack, &component(rack, first)?)?;
        let Some(answer) = camp["quorate"].as_bool() else {
            open = true;
            if is_clear {
                wrong.push(format!(
                    "of {nodes:?} nothing was predicted, and they are a clique: {}",
                    camp["reason"]
                ));
            }
            continue;
        };
        for node in &nodes {
            let members = real.members(node);
            // If the nodes do not all reach each other, their split is unpredictable. A lack of
            // votes is still predictable.
            if is_clear && members != nodes {
                wrong.push(format!(
                    "{node} was to be with {nodes:?}, and is with {members:?}"
                ));
            }
            let is_quorate = real.is_quorate(node);
            if is_quorate != Some(answer) {
                wrong.push(format!(
                    "{node} was to be quorate: {answer}; corosync says {is_quorate:?}"
                ));
            }
        }
    }
    let running: Names = rack.running().map(str::to_owned).collect();
    if predicted != running {
        wrong.push(format!(
            "the outcome covers {predicted:?}, and {running:?} run"
        ));
    }
    let gone = names(&outcome["down_nodes"]);
    let stopped: Names = rack
        .nodes()
        .map(str::to_owned)
        .filter(|node| !running.contains(node))
        .collect();
    if gone != stopped {
        wrong.push(format!(
            "the outcome takes {gone:?} away, and {stopped:?} do not run"
        ));
    }
    Ok(match (wrong.is_empty(), open) {
        (false, _) => Judgement::Disagreed(wrong),
        (true, true) => Judgement::NotForetold,
        (true, false) => Judgement::Agreed,
    })
}

fn names(value: &Value) -> Names {
    let all = value.as_array().into_iter().flatten();
    all.filter_map(|name| name.as_str().map(str::to_owned))
        .collect()
}

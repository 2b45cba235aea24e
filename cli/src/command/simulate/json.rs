//! The answer as JSON: the contract of `quorate simulate --json`.

use serde::Serialize;

use super::{Simulation, SimulationStage};

#[derive(Serialize)]
struct SimulationJson<'a> {
    steps: Vec<SimulationStepJson<'a>>,
    notes: Vec<String>,
}

#[derive(Serialize)]
struct SimulationStepJson<'a> {
    /// The simulated step as typed on the command line. `null` for the initial state.
    step: Option<&'a str>,
    partitions: Vec<PartitionJson>,
}

#[derive(Serialize)]
struct PartitionJson {
    nodes: Vec<u32>,
    votes: u32,
    expected: u32,
    quorum: u32,
    quorate: bool,
    /// False if the result depends on the order in which the nodes connect. `quorate` is then false
    /// too.
    certain: bool,
    reason: String,
}

pub(super) fn render_simulation(simulation: &Simulation) -> String {
    let notes = simulation
        .config
        .notes
        .iter()
        .map(ToString::to_string)
        .collect();
    to_line(&SimulationJson {
        steps: simulation.stages.iter().map(step).collect(),
        notes,
    })
}

fn step(stage: &SimulationStage) -> SimulationStepJson<'_> {
    let partitions = stage.partitions.iter().map(|outlook| PartitionJson {
        nodes: outlook.partition.nodes.iter().map(|id| id.get()).collect(),
        votes: outlook.partition.votes,
        expected: outlook.partition.expected,
        quorum: outlook.partition.quorum,
        quorate: outlook.partition.quorate,
        certain: outlook.certain,
        reason: outlook.to_string(),
    });
    SimulationStepJson {
        step: stage.step.as_deref(),
        partitions: partitions.collect(),
    }
}

fn to_line(answer: &impl Serialize) -> String {
    // Numbers, strings and lists always serialize.
    let line = serde_json::to_string(answer);
    line.unwrap_or_else(|error| format!("{{\"error\": \"{error}\"}}")) + "\n"
}

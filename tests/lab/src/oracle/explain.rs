//! Checks whether the model can reach corosync's answers.
//!
//! The nodes of a forming membership receive each other's messages in an unpredictable order, which
//! sometimes decides the result. The likeliest order is tried first, for the whole scenario. If it
//! fails, all orders are tried. Answers that no order explains are a disagreement.

use std::collections::BTreeMap;

use facts::name::NodeId;
use quorum::cluster::Voters;
use quorum::event::{Event, QdeviceState};

use super::vqsim::VqsimAnswer;

/// The maximum number of possible model states to track. Further ones are dropped.
const MAX_CLUSTERS: usize = 200;

/// The events of one scenario step, and every node's quorum state in the simulator afterwards.
pub(crate) struct PlayRecord {
    /// The number of scenario actions run so far; 0 is the initial state.
    pub(crate) after: usize,
    /// The qdevice's new behaviour, if it changes without an event.
    pub(crate) qdevice: Option<QdeviceState>,
    pub(crate) events: Vec<Event>,
    pub(crate) answers: BTreeMap<u32, VqsimAnswer>,
}

/// The message order in which the model reaches corosync's answers.
pub(crate) enum Explanation {
    /// The model matches corosync with the likeliest message order.
    Plain,
    /// The model matches only with another order: the result depends on which message a node
    /// receives first.
    OtherOrder,
    /// No message order matches. Holds the number of actions run, and the answers of model and
    /// corosync.
    None { after: usize, what: String },
}

pub(crate) fn explain(start: &Voters, records: &[PlayRecord]) -> Explanation {
    let likeliest = |cluster: &Voters, event: &Event| cluster.step(event).map(|next| vec![next]);
    if follow(start, records, likeliest).is_ok() {
        return Explanation::Plain;
    }
    match follow(start, records, |cluster, event| {
        cluster.outcomes_without_barrier(event)
    }) {
        Ok(()) => Explanation::OtherOrder,
        Err((after, what)) => Explanation::None { after, what },
    }
}

/// Replays the recorded steps in the model. After each, keeps only the cluster states that match
/// corosync.
fn follow<E: std::fmt::Display>(
    start: &Voters,
    records: &[PlayRecord],
    play: impl Fn(&Voters, &Event) -> Result<Vec<Voters>, E>,
) -> Result<(), (usize, String)> {
    let mut clusters = vec![start.clone()];
    for record in records {
        if let Some(state) = &record.qdevice {
            clusters = clusters
                .into_iter()
                .map(|one| one.with_qdevice(state.clone()))
                .collect();
        }
        for event in &record.events {
            clusters = each(&clusters, |cluster| play(cluster, event))
                .map_err(|error| (record.after, format!("{event}: {error}")))?;
        }
        if clusters.iter().any(Voters::is_lms_timer_running) {
            clusters = each(&clusters, |cluster| play(cluster, &Event::WindowPasses))
                .map_err(|error| (record.after, error.to_string()))?;
        }
        let as_answered = fitting(&clusters, &record.answers);
        if as_answered.is_empty() {
            return Err((record.after, describe(&clusters, &record.answers)));
        }
        clusters = as_answered;
    }
    Ok(())
}

fn each<E>(
    clusters: &[Voters],
    play: impl Fn(&Voters) -> Result<Vec<Voters>, E>,
) -> Result<Vec<Voters>, E> {
    let mut after = Vec::new();
    for cluster in clusters {
        for outcome in play(cluster)? {
            if after.len() < MAX_CLUSTERS && !after.contains(&outcome) {
                after.push(outcome);
            }
        }
    }
    Ok(after)
}

/// Returns the clusters in which every node answers as corosync did. Partitions exchange no
/// messages, so each is ordered independently.
fn fitting(clusters: &[Voters], answers: &BTreeMap<u32, VqsimAnswer>) -> Vec<Voters> {
    let Some(first) = clusters.first() else {
        return Vec::new();
    };
    let mut fitting = clusters.to_vec();
    for part in first.partitions() {
        let Some(node) = part.nodes.first() else {
            continue;
        };
        let right = clusters
            .iter()
            .filter(|cluster| agree(cluster, &part.nodes, answers));
        let right: Vec<&Voters> = right.collect();
        fitting = fitting
            .into_iter()
            .flat_map(|cluster| {
                if agree(&cluster, &part.nodes, answers) {
                    return vec![cluster];
                }
                right
                    .iter()
                    .map(|other| cluster.clone().with_partition_of(other, *node))
                    .collect()
            })
            .take(MAX_CLUSTERS)
            .collect();
    }
    fitting
}

fn agree(cluster: &Voters, nodes: &[NodeId], answers: &BTreeMap<u32, VqsimAnswer>) -> bool {
    nodes.iter().all(|id| {
        let actual = answers.get(&id.get()).map(|answer| answer.quorate);
        actual.is_some() && actual == cluster.voter(*id).map(|voter| voter.is_quorate())
    })
}

fn describe(clusters: &[Voters], answers: &BTreeMap<u32, VqsimAnswer>) -> String {
    let actual: Vec<String> = answers
        .iter()
        .map(|(id, answer)| format!("{id}={}", u8::from(answer.quorate)))
        .collect();
    let one = |cluster: &Voters| {
        let partitions = cluster.partitions();
        let partitions = partitions.iter().map(|part| {
            let is_quorate =
                |id: &NodeId| cluster.voter(*id).is_some_and(|voter| voter.is_quorate());
            let nodes = part
                .nodes
                .iter()
                .map(|id| format!("{id}={}", u8::from(is_quorate(id))));
            format!("{} ({})", nodes.collect::<Vec<_>>().join(" "), part.reason)
        });
        partitions.collect::<Vec<_>>().join("; ")
    };
    let ours: Vec<String> = clusters.iter().take(3).map(one).collect();
    format!(
        "corosync says {}; the model says {}",
        actual.join(" "),
        ours.join(" or ")
    )
}

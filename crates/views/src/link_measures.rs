//! The latency of corosync's links, and how often they went down.

use std::collections::BTreeMap;

use facts::name::{NodeId, NodeName};
use health::cluster::{Cluster, FreshNode, Now};
use health::world::knet;

use crate::text;

const DAY_MS: u64 = 86_400_000;
/// The maximum number of node pairs that the text about a link names.
const MAX_PAIRS: usize = 3;
/// The history remembers at most this many losses of one link.
const MAX_COUNTED: u64 = 16;
/// The minimum latency, in microseconds, at which the slowest pair of nodes is named.
const NOTABLE_LATENCY_US: u64 = 1_000;

/// The measurements of all reporting nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LinkMeasures {
    /// The recent round-trip times, in microseconds.
    pub latencies: Vec<PairMeasure>,
    /// How often a link went down in the last day. Node restarts do not count.
    pub losses: Vec<PairMeasure>,
}

/// A value that `node` has measured for its connection to `peer`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PairMeasure {
    pub node: String,
    pub peer: String,
    pub link: u32,
    pub value: u64,
}

impl LinkMeasures {
    pub fn of(cluster: &Cluster, now: Now) -> Self {
        let mut measures = Self::default();
        for node in cluster.fresh(now) {
            measures.latencies.extend(measure_latencies(&node));
            measures.losses.extend(count_link_losses(&node));
        }
        measures
    }

    /// Describes a link's latency and losses, as far as they are known.
    pub(crate) fn describe(&self, link: u32) -> Vec<String> {
        let lines = [self.describe_latency(link), self.describe_losses(link)];
        lines.into_iter().flatten().collect()
    }

    /// Describes the median latency, and the slowest pair if notable:
    /// `latency 0.4 ms; slowest 3.1 ms, pve-03 to pve-05`.
    fn describe_latency(&self, link: u32) -> Option<String> {
        let mut all = Vec::from_iter(self.latencies.iter().filter(|pair| pair.link == link));
        all.sort_by_key(|pair| pair.value);
        let (median, worst) = (all.get(all.len() / 2)?.value, *all.last()?);

        let latency = format!("latency {}", format_us_as_ms(median));
        if worst.value <= median.saturating_mul(2) || worst.value < NOTABLE_LATENCY_US {
            return Some(latency);
        }

        let (slowest, node, peer) = (format_us_as_ms(worst.value), &worst.node, &worst.peer);
        Some(format!("{latency}; slowest {slowest}, {node} to {peer}"))
    }

    /// Describes how often a link went down: `pve-03 to pve-05 went down 4 times in the last 24
    /// hours, 2 other pairs less often`.
    fn describe_losses(&self, link: u32) -> Option<String> {
        let mut pairs: BTreeMap<[&str; 2], u64> = BTreeMap::new();
        for loss in self.losses.iter().filter(|loss| loss.link == link) {
            let mut pair = [loss.node.as_str(), loss.peer.as_str()];
            pair.sort_unstable();
            let highest = pairs.entry(pair).or_default();
            *highest = loss.value.max(*highest);
        }

        let highest = *pairs.values().max()?;
        let worst = pairs.iter().filter(|(_, times)| **times == highest);
        let worst: Vec<String> = worst
            .map(|([node, peer], _)| format!("{node} to {peer}"))
            .collect();

        let who = match worst.len() {
            0..=MAX_PAIRS => worst.join(", "),
            many => format!("{many} pairs"),
        };
        let times = match highest {
            1 => "once".to_owned(),
            MAX_COUNTED.. => format!("{MAX_COUNTED} times or more"),
            _ => format!("{highest} times"),
        };
        let others = match pairs.len() - worst.len() {
            0 => String::new(),
            others => format!(", {} less often", text::count(others, "other pair")),
        };
        Some(format!(
            "{who} went down {times} in the last 24 hours{others}"
        ))
    }
}

/// Returns the median round-trip time to the node's peers.
pub(crate) fn median_latency_us(node: &FreshNode<'_>) -> Option<u64> {
    // knet reports 0 for the node itself, and for a link that never worked.
    let statistics = knet::statistics(node, facts::cmap::RECENT_LATENCY);
    let mut all = Vec::from_iter(statistics.map(|(.., us)| us).filter(|us| *us > 0));

    all.sort_unstable();
    all.get(all.len() / 2).copied()
}

/// Returns the node's recent round-trip time to each peer on each corosync link.
fn measure_latencies(node: &FreshNode<'_>) -> Vec<PairMeasure> {
    let mut latencies = Vec::new();
    for (id, link, value) in knet::statistics(node, facts::cmap::RECENT_LATENCY) {
        if let Some(peer) = peer_name(node, id)
            && peer != *node.name()
        {
            latencies.push(PairMeasure {
                node: node.name().to_string(),
                peer: peer.to_string(),
                link: link.into(),
                value,
            });
        }
    }
    latencies
}

/// Counts how often each of the node's corosync links went down in the last day, other than by
/// restarts.
fn count_link_losses(node: &FreshNode<'_>) -> Vec<PairMeasure> {
    let mut losses = Vec::new();
    for (id, link, changes) in knet::all_transitions(node) {
        let Some(peer) = peer_name(node, id).and_then(|name| node.cluster.nodes.get(&name)) else {
            continue;
        };

        // Each outage is two state changes, down and up; the latest may lack its up.
        let changes = knet::unexplained_changes(node, &peer.name, changes, DAY_MS);
        if changes > 0 {
            losses.push(PairMeasure {
                node: node.name().to_string(),
                peer: peer.name.to_string(),
                link: link.into(),
                value: changes.div_ceil(2) as u64,
            });
        }
    }
    losses
}

fn peer_name(node: &FreshNode<'_>, id: u32) -> Option<NodeName> {
    node.cluster.name_of(NodeId::new(id).ok()?, node.now)
}

pub(crate) fn format_us_as_ms(us: u64) -> String {
    format!("{}.{} ms", us / 1_000, us % 1_000 / 100)
}

//! Converts the captured report (node 1 of 3) into the report of any node in a healthy cluster of
//! any size.

use anyhow::Result;
use serde_json::{Map, Value};

/// The link latency to report, in microseconds. It replaces the captured value, which comes from an
/// emulated machine with a slow network.
const LATENCY_US: u32 = 250;

/// A node's place in its cluster: `1 <= id <= nodes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Seat {
    pub(super) id: usize,
    pub(super) nodes: usize,
}

impl Seat {
    pub(super) fn renumber(self, value: &Value) -> Result<Value> {
        match value {
            Value::Array(items) => match items.as_slice() {
                [own, peer, _] if own.get("node_id").is_some() => (1..=self.nodes)
                    .map(|id| {
                        if id == self.id {
                            rename(own, 1, id)
                        } else {
                            rename(peer, 2, id)
                        }
                    })
                    .collect(),
                _ => items.iter().map(|item| self.renumber(item)).collect(),
            },
            Value::Object(fields) => self.renumber_fields(fields).map(Value::Object),
            _ => rename(value, 1, self.id),
        }
    }

    fn renumber_fields(self, fields: &Map<String, Value>) -> Result<Map<String, Value>> {
        let mut all = Map::new();
        for (key, value) in fields {
            if let Some((from, rest, branch)) = cmap_branch(key) {
                let is_copy = |id: &usize| from == if *id == self.id { 1 } else { 2 };
                for id in (1..=self.nodes).filter(is_copy) {
                    let value = match rest.rsplit('.').next() {
                        Some("nodeid") => id.into(),
                        Some("latency_ave") => LATENCY_US.into(),
                        _ => rename(value, from, id)?,
                    };
                    // A running agent sends the recent latency instead of knet's average.
                    let rest = rest.replace("latency_ave", "recent_latency_us");
                    all.insert(format!("{}{}.{rest}", branch.0, id - branch.1), value);
                }
                continue;
            }
            let value = match key.rsplit('.').next().filter(|_| value.is_number()) {
                Some("node_id" | "this_node_id") => self.id.into(),
                Some(
                    "expected_votes" | "highest_expected" | "total_votes" | "ev_barrier"
                    | "highest_node_id",
                ) => self.nodes.into(),
                Some("quorum") => (self.nodes / 2 + 1).into(),
                _ => self.renumber(value)?,
            };
            all.insert(key.clone(), value);
        }
        Ok(all)
    }
}

/// A key prefix in corosync's cmap that has one entry per node, and the offset that turns an
/// entry's index into a node id.
type NodeBranch = (&'static str, usize);

/// Splits a per-node cmap key into the node id, the rest of the key, and the matching prefix.
fn cmap_branch(key: &str) -> Option<(usize, &str, NodeBranch)> {
    let branches = [
        ("nodelist.node.", 1),
        ("runtime.members.", 0),
        ("stats.knet.node", 0),
    ];
    branches.into_iter().find_map(|branch| {
        let (number, rest) = key.strip_prefix(branch.0)?.split_once('.')?;
        Some((number.parse::<usize>().ok()? + branch.1, rest, branch))
    })
}

/// Replaces the name, addresses and id of node `from` with those of node `to`.
fn rename(value: &Value, from: usize, to: usize) -> Result<Value> {
    let marks = |id: usize| {
        [
            format!("pve-{id:02}"),
            format!("0.0.{}", 10 + id),
            format!("\"node_id\":{id}"),
        ]
    };
    let pairs = marks(from).into_iter().zip(marks(to));
    let text = pairs.fold(value.to_string(), |text, (old, new)| {
        text.replace(&old, &new)
    });
    Ok(serde_json::from_str(&text)?)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use facts::name::NodeName;
    use model::cluster::{Cluster, HeldFact, NodeFacts, Now};
    use model::fleet::Hearing;
    use model::scene::{Scene, Thresholds};
    use model::topology::Site;
    use proto::fact::ReadFact;

    use super::*;

    #[test]
    fn eight_renumbered_nodes_raise_only_setup_warnings() {
        let now = Now {
            mono_ms: 0,
            unix_ms: 1_800_000_000_000,
        };
        let mut cluster = Cluster::default();
        for id in 1..=8 {
            let sent = crate::fleet::report::facts(Some(Seat { id, nodes: 8 })).unwrap();
            let facts = sent.iter().map(|wire| {
                let fact = ReadFact::try_from(wire.clone()).unwrap().fact;
                (
                    fact.family(),
                    HeldFact {
                        fact,
                        read_at_ms: 0,
                    },
                )
            });
            let seen = NodeFacts {
                hearing: Hearing::Connected,
                facts: Arc::new(facts.collect()),
                ..NodeFacts::never_heard()
            };
            cluster.apply(&NodeName::new(format!("pve-{id:02}")).unwrap(), seen, now);
        }
        let (thresholds, site) = (Thresholds::default(), Site::default());
        let found = model::rule::findings(&Scene::new(&cluster, now, &thresholds, &site));
        let mut rules = Vec::from_iter(found.iter().map(|found| found.rule.name));
        rules.sort_unstable();
        assert_eq!(
            rules,
            [
                "corosync-even-votes",
                "corosync-links-together",
                "corosync-shared-path"
            ]
        );
        // The benchmark must pay for a whole graph.
        for node in cluster.graph(now).nodes.values() {
            assert!(node.is_complete && node.change.is_some());
            assert!(node.needs.iter().all(|need| need.is_traced()));
        }
    }
}

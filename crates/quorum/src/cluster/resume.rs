//! Builds a cluster from the observed state of one partition, without its history.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Voter, Voters};
use crate::config::QuorumConfig;
use crate::event::{Event, QdeviceState};
use crate::observed::ObservedMembership;
use crate::order::Order;

impl Voters {
    /// Creates a cluster in which only the observed members run.
    pub fn resume(config: QuorumConfig, seen: &ObservedMembership) -> Self {
        let config = Arc::new(config);
        let mut voters = BTreeMap::new();
        for node in seen.votes.keys() {
            voters.insert(*node, Voter::resume(*node, &config, seen));
        }

        Self {
            voters,
            partitions: vec![seen.votes.keys().copied().collect()],
            qdevice: QdeviceState::VotesFor(seen.with_qdevice.clone()),
            order: Order::LIKELIEST,
            config,
        }
    }

    /// Whether the simulation reproduces the observed quorum result when the same members form a
    /// membership again. If not, the result depends on hidden state and no prediction is possible.
    pub fn is_reproducible(&self) -> bool {
        let Some(node) = self.voters.keys().next() else {
            return false;
        };
        let Ok(reformed) = self.step(&Event::Reform(*node)) else {
            return false;
        };
        reformed.first_result() == self.first_result()
    }

    /// The present, expected and needed votes of the first partition, and whether it is quorate.
    fn first_result(&self) -> Option<(u32, u32, u32, bool)> {
        let first = self.partitions().into_iter().next()?;
        Some((first.votes, first.expected, first.quorum, first.quorate))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::conf::{ConfNode, CorosyncConf};
    use crate::node_id::NodeId;
    use crate::partition::PartitionVerdict;

    fn config(nodes: u32, set: impl FnOnce(&mut CorosyncConf)) -> QuorumConfig {
        let mut conf = CorosyncConf::default();
        conf.quorum.provider = Some("corosync_votequorum".to_owned());
        conf.nodes = (1..=nodes)
            .map(|id| ConfNode {
                node_id: Some(id),
                votes: Some(1),
                ..ConfNode::default()
            })
            .collect();
        set(&mut conf);
        QuorumConfig::new(&conf).unwrap()
    }

    fn ids(ids: impl IntoIterator<Item = u32>) -> BTreeSet<NodeId> {
        ids.into_iter().map(|id| NodeId::new(id).unwrap()).collect()
    }

    fn observed(cluster: &Voters, member: u32) -> ObservedMembership {
        let partitions = cluster.partitions();
        let id = NodeId::new(member).unwrap();
        let partition = partitions.iter().find(|it| it.nodes.contains(&id)).unwrap();
        let voter = cluster.voter(id).unwrap();
        let with = |node: &&NodeId| cluster.voter(**node).unwrap().has_qdevice_votes();
        ObservedMembership {
            votes: partition.nodes.iter().map(|node| (*node, 1)).collect(),
            expected: voter.expected_votes(),
            needed: voter.needed_votes(),
            quorate: partition.quorate,
            with_qdevice: partition.nodes.iter().filter(with).copied().collect(),
        }
    }

    /// Returns each partition's quorum result without its reason. If two reasons apply, the
    /// reported one depends on how often the votes were counted.
    fn decisions(cluster: &Voters) -> Vec<(Vec<NodeId>, u32, u32, u32, bool)> {
        let partitions = cluster.partitions().into_iter();
        let decided =
            |it: PartitionVerdict| (it.nodes, it.votes, it.expected, it.quorum, it.quorate);
        partitions.map(decided).collect()
    }

    #[test]
    fn cluster_built_from_observed_state_behaves_like_a_simulated_one() {
        let options: [fn(&mut CorosyncConf); 4] = [
            |_| (),
            |conf| conf.quorum.wait_for_all = Some(true),
            |conf| conf.quorum.last_man_standing = Some(true),
            |conf| {
                let device = crate::conf::DeviceSection {
                    model: Some("net".to_owned()),
                    votes: Some(1),
                    ..Default::default()
                };
                conf.quorum.device = Some(device);
            },
        ];
        for set in options {
            for nodes in 2..=5 {
                let config = config(nodes, set);
                let followed = Voters::healthy(config.clone());
                let resumed = Voters::resume(config, &observed(&followed, 1));
                assert_eq!(resumed.partitions(), followed.partitions());
                assert!(resumed.is_reproducible());
                for lost in 1..nodes {
                    let event = Event::Down(ids(lost + 1..=nodes));
                    let device = followed.config().qdevice.is_some();
                    let resumed = if device {
                        resumed.clone().with_qdevice(QdeviceState::Votes)
                    } else {
                        resumed.clone()
                    };
                    let (one, other) = (followed.step(&event), resumed.step(&event));
                    assert_eq!(decisions(&one.unwrap()), decisions(&other.unwrap()));
                }
            }
        }
    }

    #[test]
    fn irreproducible_quorum_state_is_detected() {
        let config = config(5, |_| ());
        let mut seen = observed(&Voters::healthy(config.clone()), 1);
        seen.expected = 3;
        seen.needed = 2;
        let lowered = Voters::resume(config.clone(), &seen);
        assert!(!lowered.is_reproducible());
        seen.votes = seen.votes.into_iter().take(3).collect();
        assert!(Voters::resume(config, &seen).is_reproducible());
    }
}

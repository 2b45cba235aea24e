//! The result of a failure simulation, with node names and complete sentences.

use super::mask::NodeMask;
use super::simulation::SimulationResult;
use super::{Certainty, FENCES_AFTER_S, Failure, NeedLoss, UnplacedServers, WATCHDOG_MS, WhatIf};
use crate::words::Loss;
use crate::world::thresholds::SLOW_REGROUPING_MS;
use facts::name::{LinkNumber, NodeName};
use facts::proxmox::ha::Armed;

/// The severity of an outcome, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Rank {
    Nothing,
    RedundancyLost,
    /// Quorum is kept, with no vote to spare.
    NoMargin,
    /// Guests stop, and HA starts them again. Only a forecast for the guests has this rank or the next.
    GuestsRestart,
    GuestsDown,
    /// Quorum is kept, but running nodes or guests lose a network or a storage.
    NetworkLost,
    QuorumLostForSome,
    Fencing,
    QuorumLostEverywhere,
}

/// Nodes that are in one corosync membership after the simulated failures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partition {
    pub nodes: Vec<NodeName>,
    /// The votes that the partition has, including the qdevice's.
    pub votes: u32,
    pub expected: u32,
    pub needed: u32,
    pub quorate: Certainty,
    /// `7 of 8 votes, 5 needed`, or the reason why quorum is unknown.
    pub reason: String,
}

/// A node that its HA watchdog would reset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fencing {
    pub node: NodeName,
    pub armed: Armed,
    /// The minimum number of seconds until the reset, counted from when corosync reports the
    /// failure.
    pub after_s: u32,
    /// Whether the node is known to have an active watchdog and is certain to lose quorum. If
    /// `false`, it only might be reset, for example because regrouping takes too long.
    pub is_certain: bool,
}

/// A corosync network that nodes lose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkLoss {
    pub link: LinkNumber,
    pub nodes: Vec<NodeName>,
    /// The nodes that might lose this network.
    pub perhaps: Vec<NodeName>,
}

/// The time that corosync needs to regroup after a node fails without notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Regrouping {
    /// The sum of corosync's token and consensus timeouts. Nobody can write to `/etc/pve` during
    /// this time.
    pub ms: u64,
    /// Whether regrouping takes so long that HA watchdogs may reset nodes although quorum is kept.
    pub is_dangerous: bool,
    /// Whether regrouping twice in a row takes longer than the watchdog timeout.
    pub twice_outlasts_the_watchdog: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    pub failures: Vec<Failure>,
    /// The failures in words: `switch sw-a dies`, or `nothing fails`.
    pub premise: String,
    /// The worst that happens to quorum, guests or networks. Empty if all of them stay.
    pub harm: String,
    /// The result, in clauses: `quorum is kept: 8 of 8 votes, 5 needed`.
    pub consequences: Vec<String>,
    /// The severity that the outcome has for certain.
    pub rank: Rank,
    /// The severity if everything unknown turns out badly.
    pub worst: Rank,
    pub partitions: Vec<Partition>,
    /// The nodes that no longer run.
    pub gone: Vec<NodeName>,
    pub networks: Vec<NetworkLoss>,
    pub needs: Vec<NeedLoss>,
    /// What else is lost if servers are plugged into a failed switch. A ranking of risks leaves it out.
    pub unplaced: Option<UnplacedServers>,
    pub fencing: Vec<Fencing>,
    /// The time that corosync needs to form a new membership. `None` if no membership changes, or
    /// if no node reports the timeouts.
    pub regrouping: Option<Regrouping>,
    /// The explanation, in complete sentences.
    pub trace: Vec<String>,
    /// The missing information, each item with advice on how to provide it.
    pub unknown: Vec<String>,
    /// The things that no simulation can tell, each as a noun phrase.
    pub never_checked: Vec<String>,
    /// Likewise for what is not known of this cluster.
    pub not_checked: Vec<String>,
}

impl Partition {
    /// Returns the values by which two outcomes compare this partition. A quorate one counts
    /// without its nodes, so that the losses of different nodes are alike.
    fn comparison_key(&self) -> impl PartialEq + '_ {
        let nodes = (self.quorate != Certainty::Yes).then_some(&self.nodes);
        (self.quorate, self.votes, self.needed, nodes)
    }
}

impl Outcome {
    /// Describes the failures and their consequence in one line, for logs: `If switch sw-a dies, all eight nodes lose
    /// corosync link 0; quorum is kept: 8 of 8 votes, 5 needed.`
    pub fn sentence(&self) -> String {
        let consequence = self.consequences.join("; ");
        if self.failures.is_empty() {
            return format!("Now {consequence}.");
        }
        format!("If {}, {consequence}.", self.premise)
    }

    /// Whether both do the same to networks, storage, quorum and fencing.
    pub fn has_same_effect(&self, other: &Self) -> bool {
        let partitions = self.partitions.iter().map(Partition::comparison_key);
        self.networks == other.networks
            && self.needs == other.needs
            && self.fencing == other.fencing
            && partitions.eq(other.partitions.iter().map(Partition::comparison_key))
    }

    /// Returns how bad it is if this outcome costs quorum.
    pub fn quorum_loss(&self) -> Loss {
        match self.fencing.is_empty() {
            true => Loss::Quorum,
            false => Loss::Reset,
        }
    }

    /// Returns the nodes that are certain to have quorum.
    pub fn quorate_nodes(&self) -> impl Iterator<Item = &NodeName> {
        let quorate = self
            .partitions
            .iter()
            .filter(|it| it.quorate == Certainty::Yes);
        quorate.flat_map(|partition| &partition.nodes)
    }

    /// Whether some part of the cluster is quorate.
    pub fn is_quorum_kept(&self) -> Certainty {
        let answers = self.partitions.iter().map(|partition| partition.quorate);
        answers.max().unwrap_or(Certainty::No)
    }
}

impl WhatIf {
    /// Turns a simulation's raw result into an outcome with node names and sentences.
    pub(super) fn outcome(&self, result: &SimulationResult) -> Outcome {
        let mut failures = Vec::new();
        for (item, mode) in self.catalog.items_of(&result.failed) {
            let part = item.part.clone();
            failures.push(Failure { part, mode });
        }

        Outcome {
            failures,
            premise: self.premise(result),
            harm: self.worst_harm(result),
            consequences: self.consequences(result),
            rank: result.rank,
            worst: result.worst,
            partitions: self.named_partitions(result),
            gone: self.names(&result.removed),
            networks: self.network_losses(result),
            needs: result.affected.needs.clone(),
            unplaced: None,
            never_checked: self.never_checked(Some(&self.failed_parts(result))),
            not_checked: self.not_checked(&self.failed_parts(result)),
            fencing: self.fencing(result),
            regrouping: self.regrouping(result),
            trace: self.explanation(result),
            unknown: self.missing_information(result),
        }
    }

    fn named_partitions(&self, result: &SimulationResult) -> Vec<Partition> {
        result
            .partitions
            .iter()
            .map(|raw| Partition {
                nodes: self.names(&raw.nodes),
                votes: raw.vote.votes,
                expected: raw.vote.expected,
                needed: raw.vote.needed,
                quorate: raw.vote.quorate,
                reason: self.quorum_reason(raw),
            })
            .collect()
    }

    /// Returns each corosync link with the nodes that lose it, or might.
    pub(super) fn network_losses(&self, result: &SimulationResult) -> Vec<NetworkLoss> {
        let mut losses = Vec::new();
        for (index, reachability) in self.present.links.iter().enumerate() {
            let nodes = self.names(&self.nodes_losing_link(result, index, false));
            let perhaps = self.names(&self.nodes_losing_link(result, index, true));
            if !nodes.is_empty() || !perhaps.is_empty() {
                losses.push(NetworkLoss {
                    link: reachability.link,
                    nodes,
                    perhaps,
                });
            }
        }
        losses
    }

    /// Returns the surviving nodes that lose the link at `index`, or with `perhaps`, might lose it.
    pub(super) fn nodes_losing_link(
        &self,
        result: &SimulationResult,
        index: usize,
        perhaps: bool,
    ) -> NodeMask {
        let affected = &result.affected;
        let masks = if perhaps {
            &affected.unknown
        } else {
            &affected.down
        };
        let (Some(nodes), Some(link)) = (masks.get(index), self.present.links.get(index)) else {
            return NodeMask::default();
        };

        // A node that reaches nobody on the link has nothing to lose.
        let survivors = nodes.minus(&result.removed).iter();
        NodeMask::from_places(
            survivors.filter(|node| link.up.get(*node).is_some_and(|up| !up.is_empty())),
        )
    }

    /// Returns the nodes that their HA watchdog resets, or might, because they lose quorum or
    /// regroup too slowly.
    pub(super) fn fencing(&self, result: &SimulationResult) -> Vec<Fencing> {
        let slow = self.regroups_too_slowly(result);
        let mut fencing = Vec::new();
        for partition in &result.partitions {
            let loses =
                partition.had_quorum != Some(false) && partition.vote.quorate != Certainty::Yes;
            if !partition.is_changed || !(loses || slow) {
                continue;
            }

            for place in partition.nodes.iter() {
                if let Some(node) = self.name(place)
                    && let Some(&armed) = self.present.armed.get(place)
                    && armed != Armed::No
                {
                    fencing.push(Fencing {
                        node: node.clone(),
                        armed,
                        after_s: self.fences_after_s(),
                        is_certain: partition.vote.quorate == Certainty::No && armed == Armed::Yes,
                    });
                }
            }
        }
        fencing
    }

    /// Returns the minimum seconds from corosync reporting a failure until the watchdog resets a
    /// node. The watchdog expires a minute after the network failed, but corosync reports the
    /// failure only after it has regrouped.
    pub(super) fn fences_after_s(&self) -> u32 {
        let reported_ms = self.present.regrouping_ms.unwrap_or_default();
        let left_s = WATCHDOG_MS.saturating_sub(reported_ms) / 1_000;
        u32::try_from(left_s).map_or(FENCES_AFTER_S, |left_s| left_s.min(FENCES_AFTER_S))
    }

    pub(super) fn regroups_too_slowly(&self, result: &SimulationResult) -> bool {
        self.regrouping(result).is_some_and(|it| it.is_dangerous)
    }

    /// Returns the time that corosync needs to regroup. `None` unless a surviving membership loses
    /// a member.
    pub(super) fn regrouping(&self, result: &SimulationResult) -> Option<Regrouping> {
        let loses_members = result.partitions.iter().any(|partition| {
            let before = self.present.memberships.get(partition.membership);
            before.is_some_and(|before| before.members != partition.nodes)
        });
        let ms = self.present.regrouping_ms.filter(|_| loses_members)?;

        Some(Regrouping {
            ms,
            is_dangerous: ms > SLOW_REGROUPING_MS,
            twice_outlasts_the_watchdog: ms.saturating_mul(2) > WATCHDOG_MS,
        })
    }
}

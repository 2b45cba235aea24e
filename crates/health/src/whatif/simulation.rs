//! Simulates one set of failures, using node indices and bit masks. Names and sentences are added
//! later.
//!
//! The ranking of risks runs this for every part of the cluster, so it must be cheap. It also must
//! not guess. A link or the qdevice's vote can be unknown, so each result has two ranks: the
//! certain one, and the one if everything unknown turns out badly.

use super::catalog::Known;
use super::impact::Impact;
use super::mask::NodeMask;
use super::outcome::Rank;
use super::present::Membership;
use super::reach::{self, ReachableGroup};
use super::vote_cache::Vote;
use super::{Certainty, WhatIf};
use crate::element::Element;
use crate::topology::ServicePlace;
use facts::proxmox::ha::Armed;
use quorum::qnetd;

/// Nodes that end up in one partition, with their vote count and quorum state.
#[derive(Debug, Clone)]
pub(crate) struct RawPartition {
    pub(crate) membership: usize,
    pub(crate) nodes: NodeMask,
    pub(crate) vote: Vote,
    /// Whether the failures changed the membership, or may have changed the qdevice's vote.
    pub(crate) is_changed: bool,
    /// Whether the membership had quorum before the failures.
    pub(crate) had_quorum: Option<bool>,
    /// Why the partition's quorum is unknown. `None` if it is known, or if the uncertainty comes
    /// from the quorum model itself.
    pub(crate) doubt: Option<UnknownReason>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnknownReason {
    NoClique,
    WhoReachesWhom,
    Qdevice,
}

#[derive(Debug, Clone)]
pub(crate) struct SimulationResult {
    pub(crate) failed: Vec<Known>,
    pub(crate) removed: NodeMask,
    pub(crate) affected: Impact,
    pub(crate) partitions: Vec<RawPartition>,
    /// The severity that the result has for certain.
    pub(crate) rank: Rank,
    /// The severity if everything unknown turns out badly.
    pub(crate) worst: Rank,
}

impl WhatIf {
    /// Computes the partitions that remain after these failures, their quorum, and the severity.
    pub(crate) fn simulate_failures(&mut self, failed: &[Known]) -> SimulationResult {
        let mut removed = NodeMask::default();
        for (item, _) in self.catalog.items_of(failed) {
            // A node outside all memberships cannot be lost again.
            if let Some(place) = item.place
                && self.present.is_member(place)
            {
                removed.set(place);
            }
        }

        let affected = self.impact(failed);
        let mut groups: Vec<(usize, ReachableGroup)> = Vec::new();
        for (index, membership) in self.present.memberships.iter().enumerate() {
            for group in reach::groups(membership, &removed, &self.present.links, &affected) {
                groups.push((index, group));
            }
        }

        let mut partitions = Vec::new();
        for (membership, group) in &groups {
            let mask = group.nodes();
            let device =
                self.qdevice_vote(*membership, &mask, &groups, failed, &removed, &affected);
            self.add_partitions(*membership, group, device, &mut partitions);
        }

        let mut result = SimulationResult {
            failed: failed.to_vec(),
            removed,
            affected,
            partitions,
            rank: Rank::Nothing,
            worst: Rank::Nothing,
        };
        (result.rank, result.worst) = self.rank(&result);
        result
    }

    /// Counts the votes of a group, and adds the one or two partitions that it becomes. `device` says
    /// whether the qdevice votes for it.
    fn add_partitions(
        &mut self,
        membership: usize,
        group: &ReachableGroup,
        device: Certainty,
        partitions: &mut Vec<RawPartition>,
    ) {
        let Some(before) = self.present.memberships.get(membership) else {
            return;
        };
        let (members, had_quorum) = (before.members, before.quorate);
        let device_before = match before.with_qdevice.is_empty() {
            true => Certainty::No,
            false => Certainty::Yes,
        };
        let mut add = |nodes: NodeMask, (vote, doubt): (Vote, Option<UnknownReason>)| {
            partitions.push(RawPartition {
                membership,
                nodes,
                vote,
                is_changed: nodes != members || device != device_before || doubt.is_some(),
                had_quorum,
                doubt,
            });
        };

        match group {
            ReachableGroup::Whole(nodes) => {
                add(*nodes, self.vote_of_group(membership, nodes, device))
            }
            ReachableGroup::Around { core, perhaps } => {
                let reason = UnknownReason::WhoReachesWhom;
                let (vote, doubt) = self.vote_of_group(membership, core, device);
                let (with_all, _) = self.vote_of_group(membership, &core.or(perhaps), device);
                if vote.quorate == with_all.quorate {
                    add(*core, (vote, doubt));
                } else {
                    add(*core, (with_unknown_quorum(vote), Some(reason)));
                }
                add(*perhaps, self.vote_of_subset(with_all, reason));
            }
            ReachableGroup::Broken(nodes) | ReachableGroup::Unknown(nodes) => {
                let reason = match group {
                    ReachableGroup::Broken(_) => UnknownReason::NoClique,
                    _ => UnknownReason::WhoReachesWhom,
                };
                let at_best = match device {
                    Certainty::No => Certainty::No,
                    Certainty::Yes | Certainty::Unknown => Certainty::Yes,
                };
                let (vote, _) = self.vote_of_group(membership, nodes, at_best);
                add(*nodes, self.vote_of_subset(vote, reason));
            }
        }
    }

    /// Returns the vote of an unknown subset of a group, given that of the `whole` group.
    fn vote_of_subset(&self, whole: Vote, reason: UnknownReason) -> (Vote, Option<UnknownReason>) {
        // Without `auto_tie_breaker`, a subset cannot have quorum if the whole group has none.
        if whole.quorate == Certainty::No && self.present.config.auto_tie_breaker.is_none() {
            return (whole, None);
        }
        (with_unknown_quorum(whole), Some(reason))
    }

    /// Counts the votes of these nodes. Their quorum is unknown, with a reason, if it depends on an
    /// uncertain qdevice vote.
    fn vote_of_group(
        &mut self,
        membership: usize,
        nodes: &NodeMask,
        device: Certainty,
    ) -> (Vote, Option<UnknownReason>) {
        let mut ask = |with| {
            self.vote_cache
                .count_votes(&self.present, membership, nodes, with)
        };
        match device {
            Certainty::Yes => (ask(true), None),
            Certainty::No => (ask(false), None),
            Certainty::Unknown => {
                let (with, without) = (ask(true), ask(false));
                if with.quorate == without.quorate {
                    (without, None)
                } else {
                    (with_unknown_quorum(without), Some(UnknownReason::Qdevice))
                }
            }
        }
    }

    /// Decides whether the qdevice votes for the group `nodes` after the failures.
    fn qdevice_vote(
        &self,
        membership: usize,
        nodes: &NodeMask,
        groups: &[(usize, ReachableGroup)],
        failed: &[Known],
        removed: &NodeMask,
        affected: &Impact,
    ) -> Certainty {
        let Some(before) = self.present.memberships.get(membership) else {
            return Certainty::No;
        };
        // A qdevice that does not vote now is assumed not to start.
        if self.present.config.qdevice.is_none() || before.with_qdevice.is_empty() {
            return Certainty::No;
        }
        if failed.is_empty() {
            return Certainty::Yes;
        }

        let host = self.qdevice_host();
        let mut items = self.catalog.items_of(failed);
        if before.with_qdevice.and(nodes).is_empty()
            || items.any(|(item, _)| item.part == Element::Qdevice)
            || host.is_some_and(|host| removed.has(host))
            || affected.qdevice_down.holds(nodes)
        {
            return Certainty::No;
        }
        if !groups
            .iter()
            .all(|(_, group)| matches!(group, ReachableGroup::Whole(_)))
        {
            return Certainty::Unknown;
        }

        let doubtful = affected.qdevice_down.or(&affected.qdevice_unknown);
        if !self.qnetd_chooses(before, nodes, groups, &affected.qdevice_down) {
            return match self.qnetd_chooses(before, nodes, groups, &doubtful) {
                true => Certainty::Unknown,
                false => Certainty::No,
            };
        }

        let reaches_host = self.qdevice == Some(ServicePlace::External)
            || host.is_some_and(|host| nodes.has(host) && !doubtful.has(host));
        if reaches_host && before.with_qdevice.holds(nodes) && nodes.and(&doubtful).is_empty() {
            Certainty::Yes
        } else {
            Certainty::Unknown
        }
    }

    /// Returns the index of the node that runs qnetd, if one does.
    fn qdevice_host(&self) -> Option<usize> {
        match &self.qdevice {
            Some(ServicePlace::Node(node)) => self.present.place(node),
            _ => None,
        }
    }

    /// Whether qnetd gives its vote to `nodes`. Groups that are `cut_off` from it do not compete.
    fn qnetd_chooses(
        &self,
        before: &Membership,
        nodes: &NodeMask,
        groups: &[(usize, ReachableGroup)],
        cut_off: &NodeMask,
    ) -> bool {
        let Some(config) = &self.present.config.qdevice else {
            return false;
        };

        let mut candidates = Vec::new();
        for (_, group) in groups {
            let group = group.nodes();
            if group == *nodes || !cut_off.holds(&group) {
                candidates.push(self.present.ids_of(&group));
            }
        }

        qnetd::votes_for(
            config.algorithm,
            config.tie_breaker,
            &self.present.ids_of(nodes),
            &candidates,
            &self.present.ids.iter().copied().collect(),
            &self.present.ids_of(&before.with_qdevice),
        )
    }

    /// Returns the result's severity as (certain, worst possible).
    fn rank(&self, result: &SimulationResult) -> (Rank, Rank) {
        let mut rank = Rank::Nothing;
        if !result.removed.is_empty() || self.loses_redundancy(result) {
            rank = Rank::RedundancyLost;
        }

        let mut worst = rank;
        for loss in result.affected.needs.iter().filter(|loss| loss.is_vital) {
            worst = Rank::NetworkLost;
            if loss.is_certain {
                rank = Rank::NetworkLost;
            }
        }

        let is_slow = self.regroups_too_slowly(result);
        for partition in &result.partitions {
            if !partition.is_changed || partition.had_quorum == Some(false) {
                continue;
            }

            let may_fence = self.may_fence(&partition.nodes);
            let lost = if may_fence {
                Rank::Fencing
            } else {
                Rank::QuorumLostForSome
            };
            match partition.vote.quorate {
                Certainty::No if partition.had_quorum == Some(true) => rank = rank.max(lost),
                Certainty::No | Certainty::Unknown => worst = worst.max(lost),
                Certainty::Yes => {
                    if partition.vote.votes <= partition.vote.needed {
                        rank = rank.max(Rank::NoMargin);
                    }
                    if is_slow && may_fence {
                        worst = worst.max(Rank::Fencing);
                    }
                }
            }
        }

        let mut memberships = self.present.memberships.iter();
        if memberships.any(|membership| membership.quorate == Some(true)) {
            match result
                .partitions
                .iter()
                .map(|partition| partition.vote.quorate)
                .max()
            {
                Some(Certainty::Yes) => {}
                Some(Certainty::Unknown) => worst = Rank::QuorumLostEverywhere,
                Some(Certainty::No) | None => rank = Rank::QuorumLostEverywhere,
            }
        }
        (rank, worst.max(rank))
    }

    /// Whether a surviving node loses, or might lose, any path, peer or the qdevice's vote.
    fn loses_redundancy(&self, result: &SimulationResult) -> bool {
        let affected = &result.affected;
        if !affected.cuts.is_empty() || !affected.needs.is_empty() {
            return true;
        }

        let mut masks = affected
            .down
            .iter()
            .chain(&affected.unknown)
            .chain([&affected.thinner]);
        if masks.any(|nodes| !result.removed.holds(nodes)) {
            return true;
        }

        // A partition that changes can lose the qdevice's vote.
        result.partitions.iter().any(|partition| {
            let before = self.present.memberships.get(partition.membership);
            partition.is_changed && before.is_some_and(|before| !before.with_qdevice.is_empty())
        })
    }

    /// Whether any of these nodes has an HA watchdog that is armed, or might be.
    pub(super) fn may_fence(&self, nodes: &NodeMask) -> bool {
        nodes
            .iter()
            .any(|node| self.present.armed.get(node) != Some(&Armed::No))
    }
}

fn with_unknown_quorum(vote: Vote) -> Vote {
    let quorate = Certainty::Unknown;
    Vote { quorate, ..vote }
}

impl ReachableGroup {
    pub(super) fn nodes(&self) -> NodeMask {
        match self {
            Self::Whole(nodes) | Self::Broken(nodes) | Self::Unknown(nodes) => *nodes,
            Self::Around { core, perhaps } => core.or(perhaps),
        }
    }
}

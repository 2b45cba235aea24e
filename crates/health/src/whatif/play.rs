//! Simulates one set of failures, using node indices and bit masks. Names and sentences are added
//! later.

use std::collections::BTreeSet;

use super::ballot::Vote;
use super::catalog::ItemId;
use super::failure::FailureMode;
use super::impact::Impact;
use super::mask::NodeMask;
use super::outcome::Rank;
use super::reach::{self, ReachableGroup};
use super::{Certainty, WhatIf};
use crate::element::Element;
use crate::topology::ServicePlace;
use facts::ha::Armed;
use facts::name::NodeId;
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
pub(crate) struct PlayResult {
    pub(crate) failed: Vec<(ItemId, FailureMode)>,
    pub(crate) removed: NodeMask,
    pub(crate) affected: Impact,
    pub(crate) camps: Vec<RawPartition>,
    /// The severity that the result has for certain.
    pub(crate) rank: Rank,
    /// The severity if everything unknown turns out badly.
    pub(crate) worst: Rank,
}

/// Whether the qdevice votes for a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DeviceVote {
    Votes,
    DoesNot,
    Perhaps,
}

impl WhatIf {
    pub(crate) fn simulate_failures(&mut self, failed: &[(ItemId, FailureMode)]) -> PlayResult {
        let mut removed = NodeMask::default();
        for (id, _) in failed {
            // A node outside all memberships cannot be lost again.
            let is_in = |place: &usize| {
                let mut memberships = self.present.memberships.iter();
                memberships.any(|it| it.members.has(*place))
            };
            let place = self.catalog.items.get(*id).and_then(|item| item.place);
            if let Some(place) = place.filter(is_in) {
                removed.set(place);
            }
        }
        let affected = self.impact(failed);
        let mut groups: Vec<(usize, ReachableGroup)> = Vec::new();
        for (index, together) in self.present.memberships.iter().enumerate() {
            let of_it = reach::groups(together, &removed, &self.present.links, &affected);
            groups.extend(of_it.into_iter().map(|group| (index, group)));
        }
        let mut camps = Vec::new();
        for (membership, group) in &groups {
            let mask = group.nodes();
            let device = self.device(*membership, &mask, &groups, failed, &removed, &affected);
            self.camps_of(*membership, group, device, &mut camps);
        }
        let mut result = PlayResult {
            failed: failed.to_vec(),
            removed,
            affected,
            camps,
            rank: Rank::Nothing,
            worst: Rank::Nothing,
        };
        (result.rank, result.worst) = self.rank(&result);
        result
    }

    fn camps_of(
        &mut self,
        membership: usize,
        group: &ReachableGroup,
        device: DeviceVote,
        camps: &mut Vec<RawPartition>,
    ) {
        let Some(together) = self.present.memberships.get(membership) else {
            return;
        };
        let (members, had_quorum) = (together.members, together.quorate);
        let device_now = !together.with_qdevice.is_empty();
        // Without `auto_tie_breaker`, a subset of nodes cannot have quorum if the whole set has
        // none.
        let counts_votes_alone = self.present.config.auto_tie_breaker.is_none();
        let mut camp = |nodes: NodeMask, vote: Vote, doubt: Option<UnknownReason>| {
            let device_changes = device
                != if device_now {
                    DeviceVote::Votes
                } else {
                    DeviceVote::DoesNot
                };
            camps.push(RawPartition {
                membership,
                nodes,
                vote,
                is_changed: nodes != members || device_changes || doubt.is_some(),
                had_quorum,
                doubt,
            });
        };
        match group {
            ReachableGroup::Whole(nodes) => {
                let (vote, doubt) = self.vote(membership, nodes, device);
                camp(*nodes, vote, doubt);
            }
            ReachableGroup::Around { core, perhaps } => {
                let (vote, doubt) = self.vote(membership, core, device);
                let (with_all, _) = self.vote(membership, &core.or(perhaps), device);
                if vote.quorate == with_all.quorate {
                    camp(*core, vote, doubt);
                } else {
                    camp(*core, unknown(vote), Some(UnknownReason::WhoReachesWhom));
                }
                if with_all.quorate == Certainty::No && counts_votes_alone {
                    camp(*perhaps, with_all, None);
                } else {
                    camp(
                        *perhaps,
                        unknown(with_all),
                        Some(UnknownReason::WhoReachesWhom),
                    );
                }
            }
            ReachableGroup::Broken(nodes) | ReachableGroup::Unknown(nodes) => {
                let doubt = match group {
                    ReachableGroup::Broken(_) => UnknownReason::NoClique,
                    _ => UnknownReason::WhoReachesWhom,
                };
                // No subset can have more votes than the whole group.
                let at_best = if device == DeviceVote::DoesNot {
                    device
                } else {
                    DeviceVote::Votes
                };
                let (vote, _) = self.vote(membership, nodes, at_best);
                if vote.quorate == Certainty::No && counts_votes_alone {
                    camp(*nodes, vote, None);
                } else {
                    camp(*nodes, unknown(vote), Some(doubt));
                }
            }
        }
    }

    fn vote(
        &mut self,
        membership: usize,
        nodes: &NodeMask,
        device: DeviceVote,
    ) -> (Vote, Option<UnknownReason>) {
        let mut ask = |with| self.ballot.ask(&self.present, membership, nodes, with);
        match device {
            DeviceVote::Votes => (ask(true), None),
            DeviceVote::DoesNot => (ask(false), None),
            DeviceVote::Perhaps => {
                let (with, without) = (ask(true), ask(false));
                if with.quorate == without.quorate {
                    (without, None)
                } else {
                    (unknown(without), Some(UnknownReason::Qdevice))
                }
            }
        }
    }

    fn device(
        &self,
        membership: usize,
        nodes: &NodeMask,
        groups: &[(usize, ReachableGroup)],
        failed: &[(ItemId, FailureMode)],
        removed: &NodeMask,
        affected: &Impact,
    ) -> DeviceVote {
        let Some(together) = self.present.memberships.get(membership) else {
            return DeviceVote::DoesNot;
        };
        let Some(config) = self.present.config.qdevice.as_ref() else {
            return DeviceVote::DoesNot;
        };
        // A qdevice that does not vote now is assumed not to start.
        if together.with_qdevice.is_empty() {
            return DeviceVote::DoesNot;
        }
        if failed.is_empty() {
            return DeviceVote::Votes;
        }
        let is_it = |(id, _): &(ItemId, FailureMode)| {
            self.catalog.items.get(*id).map(|item| &item.part) == Some(&Element::Qdevice)
        };
        let host = match &self.qdevice {
            Some(ServicePlace::Node(node)) => Some(self.present.place(node)),
            _ => None,
        };
        if together.with_qdevice.and(nodes).is_empty()
            || failed.iter().any(is_it)
            || host.flatten().is_some_and(|host| removed.has(host))
        {
            return DeviceVote::DoesNot;
        }
        if affected.qdevice_down.holds(nodes) {
            return DeviceVote::DoesNot;
        }
        if !groups
            .iter()
            .all(|(_, group)| matches!(group, ReachableGroup::Whole(_)))
        {
            return DeviceVote::Perhaps;
        }
        let doubtful = affected.qdevice_down.or(&affected.qdevice_unknown);
        let ids = |mask: &NodeMask| -> BTreeSet<NodeId> {
            let ids = mask.iter().filter_map(|place| self.present.ids.get(place));
            ids.copied().collect()
        };
        // qnetd chooses only among the partitions that reach it.
        let wins_against = |competes: &dyn Fn(&NodeMask) -> bool| {
            let rivals = groups.iter().map(|(_, group)| group.nodes());
            let rivals = rivals.filter(|it| it == nodes || competes(it));
            qnetd::votes_for(
                config.algorithm,
                config.tie_breaker,
                &ids(nodes),
                &Vec::from_iter(rivals.map(|it| ids(&it))),
                &self.present.ids.iter().copied().collect(),
                &ids(&together.with_qdevice),
            )
        };
        if !wins_against(&|it| !affected.qdevice_down.holds(it)) {
            return match wins_against(&|it| !doubtful.holds(it)) {
                true => DeviceVote::Perhaps,
                false => DeviceVote::DoesNot,
            };
        }
        let host_is_there = match (&self.qdevice, host) {
            (Some(ServicePlace::External), _) => true,
            (_, Some(Some(host))) => nodes.has(host) && !doubtful.has(host),
            _ => false,
        };
        let is_whole = together.with_qdevice.holds(nodes);
        if host_is_there && is_whole && nodes.and(&doubtful).is_empty() {
            DeviceVote::Votes
        } else {
            DeviceVote::Perhaps
        }
    }

    /// Returns the result's severity as (certain, worst possible).
    fn rank(&self, result: &PlayResult) -> (Rank, Rank) {
        let mut rank = Rank::Nothing;
        let had = self
            .present
            .memberships
            .iter()
            .any(|it| it.quorate == Some(true));
        let keeps = |answer: fn(Certainty) -> bool| {
            let mut camps = result.camps.iter();
            camps.any(|camp| answer(camp.vote.quorate))
        };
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
        for camp in &result.camps {
            let armed = || self.may_fence(&camp.nodes);
            if camp.is_changed && camp.had_quorum != Some(false) {
                let lost = if armed() {
                    Rank::Fencing
                } else {
                    Rank::QuorumLostForSome
                };
                match camp.vote.quorate {
                    Certainty::No if camp.had_quorum == Some(true) => rank = rank.max(lost),
                    Certainty::No | Certainty::Unknown => worst = worst.max(lost),
                    Certainty::Yes => {
                        if camp.vote.votes <= camp.vote.needed {
                            rank = rank.max(Rank::NoMargin);
                        }
                    }
                }
                let is_slow = self.reforming(result).is_some_and(|it| it.is_dangerous);
                if is_slow && camp.vote.quorate == Certainty::Yes && armed() {
                    worst = worst.max(Rank::Fencing);
                }
            }
        }
        if had && !keeps(|it| it == Certainty::Yes) {
            if keeps(|it| it == Certainty::Unknown) {
                worst = Rank::QuorumLostEverywhere;
            } else {
                rank = Rank::QuorumLostEverywhere;
            }
        }
        (rank, worst.max(rank))
    }

    fn loses_redundancy(&self, result: &PlayResult) -> bool {
        let affected = &result.affected;
        let masks = affected.down.iter().chain(&affected.unknown);
        let alive = |mask: &NodeMask| !mask.minus(&result.removed).is_empty();
        let qdevice_goes = result.camps.iter().any(|camp| {
            let now = self.present.memberships.get(camp.membership);
            let had = now.is_some_and(|now| !now.with_qdevice.is_empty());
            had && camp.is_changed
        });
        let loses_paths = !affected.cuts.is_empty() || !affected.needs.is_empty();
        masks.into_iter().any(alive) || alive(&affected.thinner) || loses_paths || qdevice_goes
    }

    pub(super) fn may_fence(&self, nodes: &NodeMask) -> bool {
        nodes
            .iter()
            .any(|node| self.present.armed.get(node) != Some(&Armed::No))
    }
}

fn unknown(vote: Vote) -> Vote {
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

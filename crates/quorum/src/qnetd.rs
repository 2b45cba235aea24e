//! Decides which partition the qdevice votes for, like corosync-qnetd(8) (qnetd-algo-ffsplit.c and
//! qnetd-algo-lms.c in corosync-qdevice 3.0.5). Assumes that every node reaches qnetd and that no
//! heuristics are set.

use std::collections::BTreeSet;

use crate::node_id::NodeId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Algorithm {
    /// The qdevice gives one vote to at most one partition, which must have at least half of the
    /// configured nodes.
    Ffsplit,
    /// The qdevice votes for the largest partition, however small it is.
    Lms,
    /// The qdevice votes for every partition. Meant for qnetd's own tests, and disabled in
    /// corosync-qdevice by default.
    Test,
    /// An invalid name. corosync-qdevice does not start, so no partition gets the vote.
    Unknown,
}

/// Selects one of two equal partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TieBreaker {
    Lowest,
    Highest,
    Node(u32),
}

impl Algorithm {
    pub fn from_conf(word: Option<&str>) -> Self {
        match word {
            // corosync-qdevice's own default (its man page, and QDEVICE_NET_DEFAULT_ALGORITHM in
            // qnet-config.h).
            Some("ffsplit") | None => Self::Ffsplit,
            // `2nodelms` is an older, two-node variant that decides like `lms`.
            Some("lms" | "2nodelms") => Self::Lms,
            Some("test") => Self::Test,
            Some(_) => Self::Unknown,
        }
    }
}

impl TieBreaker {
    pub fn from_conf(word: Option<&str>) -> Self {
        match word {
            Some("highest") => Self::Highest,
            Some(word) => word.parse().map_or(Self::Lowest, Self::Node),
            None => Self::Lowest,
        }
    }

    /// Whether `part` contains the preferred node of `all`.
    fn prefers(self, part: &BTreeSet<NodeId>, all: &BTreeSet<NodeId>) -> bool {
        match self {
            Self::Lowest => all.first().is_some_and(|node| part.contains(node)),
            Self::Highest => all.last().is_some_and(|node| part.contains(node)),
            Self::Node(id) => part.iter().any(|node| node.get() == id),
        }
    }
}

/// Whether the qdevice votes for `part`. `partitions` are all running partitions, including `part`.
/// `configured` is every node of the cluster, and `active` the nodes that have the vote now.
pub fn votes_for(
    algorithm: Algorithm,
    tie_breaker: TieBreaker,
    part: &BTreeSet<NodeId>,
    partitions: &[BTreeSet<NodeId>],
    configured: &BTreeSet<NodeId>,
    active: &BTreeSet<NodeId>,
) -> bool {
    match algorithm {
        Algorithm::Test => true,
        Algorithm::Unknown => false,
        Algorithm::Ffsplit => ffsplit_votes_for(tie_breaker, part, partitions, configured, active),
        Algorithm::Lms => lms_votes_for(tie_breaker, part, partitions),
    }
}

/// Whether ffsplit votes for `part`: it has more than half of the configured nodes, or exactly half
/// and wins the tie (`qnetd_algo_ffsplit_partition_cmp`).
fn ffsplit_votes_for(
    tie_breaker: TieBreaker,
    part: &BTreeSet<NodeId>,
    partitions: &[BTreeSet<NodeId>],
    configured: &BTreeSet<NodeId>,
    active: &BTreeSet<NodeId>,
) -> bool {
    if part.len() * 2 != configured.len() {
        return part.len() * 2 > configured.len();
    }

    let other_half = partitions
        .iter()
        .find(|other| *other != part && other.len() == part.len());
    let Some(other_half) = other_half else {
        return true;
    };

    // The half that has the vote keeps it (`keep_active_partition_tie_breaker`, on by default).
    let has_vote = !part.is_disjoint(active);
    let other_has_vote = !other_half.is_disjoint(active);
    if has_vote != other_has_vote {
        return has_vote;
    }
    tie_breaker.prefers(part, configured)
}

/// Whether lms votes for `part`: it is the largest partition, or wins the tie among the largest
/// (`do_lms_algorithm`).
fn lms_votes_for(
    tie_breaker: TieBreaker,
    part: &BTreeSet<NodeId>,
    partitions: &[BTreeSet<NodeId>],
) -> bool {
    let others = partitions.iter().filter(|other| *other != part);
    let largest_other = others.map(BTreeSet::len).max().unwrap_or(0);
    if part.len() != largest_other {
        return part.len() > largest_other;
    }

    // qnetd then gives the vote to the named node alone, and not to its partners.
    if matches!(tie_breaker, TieBreaker::Node(_)) && part.len() > 1 {
        return false;
    }

    // Unlike ffsplit, lms picks the tie-breaker among the connected nodes.
    let running = partitions.iter().flatten().copied().collect();
    tie_breaker.prefers(part, &running)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ids: &[u32]) -> BTreeSet<NodeId> {
        ids.iter().map(|id| NodeId::new(*id).unwrap()).collect()
    }

    #[track_caller]
    fn check(
        algorithm: Algorithm,
        tie: TieBreaker,
        parts: &[&[u32]],
        configured: u32,
        winner: &[u32],
    ) {
        check_after(&[], algorithm, tie, parts, configured, winner);
    }

    #[track_caller]
    fn check_after(
        active: &[u32],
        algorithm: Algorithm,
        tie: TieBreaker,
        parts: &[&[u32]],
        configured: u32,
        winner: &[u32],
    ) {
        let parts: Vec<_> = parts.iter().map(|ids| set(ids)).collect();
        let configured = set(&(1..=configured).collect::<Vec<_>>());
        let winners: Vec<_> = parts
            .iter()
            .filter(|part| votes_for(algorithm, tie, part, &parts, &configured, &set(active)))
            .flatten()
            .copied()
            .collect();
        assert_eq!(winners, set(winner).into_iter().collect::<Vec<_>>());
    }

    #[test]
    fn ffsplit_votes_for_one_half_and_never_for_less() {
        use TieBreaker::{Highest, Lowest, Node};
        check(Algorithm::Ffsplit, Lowest, &[&[1, 2], &[3, 4]], 4, &[1, 2]);
        check(Algorithm::Ffsplit, Highest, &[&[1, 2], &[3, 4]], 4, &[3, 4]);
        check(Algorithm::Ffsplit, Node(3), &[&[1, 2], &[3, 4]], 4, &[3, 4]);
        check(Algorithm::Ffsplit, Lowest, &[&[3, 4]], 4, &[3, 4]);
        check(
            Algorithm::Ffsplit,
            Lowest,
            &[&[1], &[2], &[3, 4]],
            4,
            &[3, 4],
        );
        check(Algorithm::Ffsplit, Lowest, &[&[1], &[2, 3]], 4, &[2, 3]);
        check(Algorithm::Ffsplit, Lowest, &[&[1]], 4, &[]);
        check(
            Algorithm::Ffsplit,
            Lowest,
            &[&[1, 2], &[3, 4, 5]],
            5,
            &[3, 4, 5],
        );
    }

    #[test]
    fn ffsplit_keeps_its_vote_with_the_active_half() {
        let (ffsplit, tie) = (Algorithm::Ffsplit, TieBreaker::Lowest);
        let halves: [&[u32]; 2] = [&[1, 2], &[3, 4]];
        check_after(&[3, 4], ffsplit, tie, &halves, 4, &[3, 4]);
        check_after(&[2, 3, 4], ffsplit, tie, &halves, 4, &[1, 2]);
        check_after(&[1, 2, 3, 4], ffsplit, tie, &halves, 4, &[1, 2]);
        check_after(&[3, 4], ffsplit, tie, &[&[1, 2, 3], &[4]], 4, &[1, 2, 3]);
    }

    #[test]
    fn algorithm_defaults_to_ffsplit_and_an_unknown_one_never_votes() {
        assert_eq!(Algorithm::from_conf(None), Algorithm::Ffsplit);
        let word = Algorithm::from_conf(Some("majority"));
        check(word, TieBreaker::Lowest, &[&[1, 2, 3]], 3, &[]);
    }

    #[test]
    fn lms_votes_for_the_largest_partition_however_small() {
        use TieBreaker::{Highest, Lowest, Node};
        check(Algorithm::Lms, Lowest, &[&[4]], 4, &[4]);
        check(Algorithm::Lms, Lowest, &[&[1], &[2, 3]], 5, &[2, 3]);
        check(Algorithm::Lms, Lowest, &[&[2], &[3]], 5, &[2]);
        check(Algorithm::Lms, Highest, &[&[2], &[3]], 5, &[3]);
        check(Algorithm::Lms, Node(3), &[&[2], &[3]], 5, &[3]);
        check(Algorithm::Lms, Node(3), &[&[1, 2], &[3, 4]], 5, &[]);
    }
}

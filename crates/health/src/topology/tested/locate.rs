//! Finds the places that explain a set of passed and failed tests.
//!
//! A failed test alone blames nobody. An end is blamed only if its partner works with others.

use std::collections::{BTreeMap, BTreeSet};

use super::{End, Loss, Observation, Split};
use facts::network_tests::Delivery;

/// The maximum number of frame sizes that are examined, and of splits for each.
const MAX_SIZES: usize = 4;
const MAX_SPLITS: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Located {
    pub(super) drops: BTreeMap<End, Loss>,
    pub(super) splits: Vec<Split>,
}

/// A test from one end to another.
type Edge<'a> = (&'a End, &'a End);

/// `may_be_firewalled` says that a node's firewall can explain the loss of small packets.
pub(super) fn locate(all: &[Observation], may_be_firewalled: bool) -> Located {
    let too_large = all.iter().filter(|it| it.delivery == Delivery::SmallOnly);
    let sizes = BTreeSet::from_iter(too_large.map(|it| it.bytes));
    let sizes = sizes.into_iter().take(MAX_SIZES).map(Loss::Large);
    let mut located = Located::default();
    for loss in [Loss::All].into_iter().chain(sizes) {
        let edges = |has_passed: bool| {
            let matching = all.iter().filter(|it| it.passes(loss) == Some(has_passed));
            Vec::from_iter(matching.map(|it| (&it.from, &it.to)))
        };
        let mut failed = edges(false);
        if failed.is_empty() {
            continue;
        }
        let passed = Passed::new(&edges(true));
        let is_doubtful = may_be_firewalled && loss == Loss::All;
        let (sends_none, receives_none): (BTreeSet<&End>, BTreeSet<&End>) = (
            BTreeSet::from_iter(failed.iter().filter_map(|it| passed.bad_sender(*it))),
            BTreeSet::from_iter(failed.iter().filter_map(|it| passed.bad_receiver(*it))),
        );
        let blamed = if is_doubtful {
            // A firewall lets the node's own tests out.
            &sends_none & &receives_none
        } else {
            &sends_none | &receives_none
        };
        for end in blamed {
            located.drops.entry(end.clone()).or_insert(loss);
        }
        let is_blamed = |end: &End| located.drops.contains_key(end);
        failed.retain(|(from, to)| !is_doubtful && !is_blamed(from) && !is_blamed(to));
        located.splits.extend(passed.splits(&failed, loss));
    }
    located
}

/// The passed tests, and the groups of ends that they connect.
struct Passed<'a> {
    senders: BTreeSet<&'a End>,
    receivers: BTreeSet<&'a End>,
    /// The first end of each end's group. An end without any passed test is in no group.
    leaders: BTreeMap<&'a End, &'a End>,
}

impl<'a> Passed<'a> {
    fn new(edges: &[Edge<'a>]) -> Self {
        let mut partners: BTreeMap<&End, Vec<&End>> = BTreeMap::new();
        for (from, to) in edges.iter().copied() {
            partners.entry(from).or_default().push(to);
            partners.entry(to).or_default().push(from);
        }
        let mut leaders: BTreeMap<&End, &End> = BTreeMap::new();
        while let Some((leader, mut pending)) = partners.pop_first() {
            leaders.insert(leader, leader);
            while let Some(end) = pending.pop() {
                leaders.insert(end, leader);
                pending.extend(partners.remove(end).unwrap_or_default());
            }
        }
        Self {
            senders: edges.iter().map(|(from, _)| *from).collect(),
            receivers: edges.iter().map(|(_, to)| *to).collect(),
            leaders,
        }
    }

    /// Whether `end` belongs to another working group than `partner`. Then the fault is between the
    /// groups, even if all of the end's tests in one direction have failed.
    fn is_elsewhere(&self, end: &End, partner: &End) -> bool {
        let leader = self.leaders.get(end);
        leader.is_some() && leader != self.leaders.get(partner)
    }

    fn bad_sender(&self, (from, to): Edge<'a>) -> Option<&'a End> {
        let is_alone = !self.senders.contains(from) && self.receivers.contains(to);
        (is_alone && !self.is_elsewhere(from, to)).then_some(from)
    }

    fn bad_receiver(&self, (from, to): Edge<'a>) -> Option<&'a End> {
        let is_alone = !self.receivers.contains(to) && self.senders.contains(from);
        (is_alone && !self.is_elsewhere(to, from)).then_some(to)
    }

    /// Returns the pairs of groups or single ends that these failed tests separate. A failure within
    /// a group is chance, unless it is all that is known of that direction.
    fn splits(&self, failed: &[Edge<'a>], loss: Loss) -> Vec<Split> {
        let leader = |end: &'a End| self.leaders.get(end).copied().unwrap_or(end);
        let (mut groups, mut singles) = (BTreeSet::new(), BTreeSet::new());
        for (from, to) in failed.iter().copied() {
            let (one, other) = (leader(from), leader(to));
            if one != other {
                groups.insert([one.min(other), one.max(other)]);
            } else if !self.senders.contains(from) && !self.receivers.contains(to) {
                singles.insert([from, to]);
            }
        }
        let mut members: BTreeMap<&End, BTreeSet<End>> = BTreeMap::new();
        for (end, leader) in &self.leaders {
            members.entry(*leader).or_default().insert((*end).clone());
        }
        let single = |end: &End| BTreeSet::from([end.clone()]);
        let group = |end: &End| members.get(end).cloned().unwrap_or_else(|| single(end));
        let groups = groups.into_iter().map(|pair| pair.map(group));
        let all = groups.chain(singles.into_iter().map(|pair| pair.map(single)));
        let splits = all.take(MAX_SPLITS).map(|sides| Split { loss, sides });
        splits.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::{iface, node_name};

    fn end(node: u32) -> End {
        End {
            node: node_name(node),
            port: iface("nic0"),
            vlan: None,
        }
    }

    /// Returns the tests of a ring in which each node sends to the next two.
    fn ring(nodes: u32, failure: Delivery, fails: impl Fn(u32, u32) -> bool) -> Vec<Observation> {
        let pairs = (1..=nodes).flat_map(|from| [0, 1].map(|it| (from, (from + it) % nodes + 1)));
        let observation = |(from, to): (u32, u32)| Observation {
            from: end(from),
            to: end(to),
            bytes: 9_000,
            delivery: match fails(from, to) {
                true => failure,
                false => Delivery::Passed,
            },
            is_recent: true,
        };
        let pairs = pairs.filter(|(from, to)| from != to);
        pairs.map(observation).collect()
    }

    #[test]
    fn one_bad_port_is_located_in_any_direction() {
        let kinds = [
            (Delivery::Lost, Loss::All),
            (Delivery::SmallOnly, Loss::Large(9_000)),
        ];
        for (nodes, (failure, loss)) in (3..=9).flat_map(|nodes| kinds.map(|it| (nodes, it))) {
            for (sends, receives) in [(false, false), (true, false), (false, true)] {
                let fails = |from, to| (from == 2 && !sends) || (to == 2 && !receives);
                let located = locate(&ring(nodes, failure, fails), false);
                assert_eq!(located.drops, BTreeMap::from([(end(2), loss)]), "{nodes}");
                assert!(located.splits.is_empty(), "{nodes}");
            }
        }
    }

    #[test]
    fn two_bad_neighbours_do_not_blame_the_node_that_sends_only_to_them() {
        let fails = |from, to| [from, to].iter().any(|node| [3, 4].contains(node));
        let located = locate(&ring(8, Delivery::Lost, fails), false);
        assert_eq!(Vec::from_iter(located.drops.into_keys()), [end(3), end(4)]);
        assert!(located.splits.is_empty());
    }

    #[test]
    fn fault_between_two_switches_blames_no_port() {
        let fails = |from: u32, to: u32| (from <= 4) != (to <= 4);
        let located = locate(&ring(8, Delivery::Lost, fails), false);
        assert!(located.drops.is_empty());
        let sides = [1..=4, 5..=8].map(|nodes| nodes.map(end).collect());
        let loss = Loss::All;
        assert_eq!(located.splits, [Split { loss, sides }]);
    }

    #[test]
    fn two_nodes_cannot_tell_which_port_is_bad() {
        for both_ways in [true, false] {
            let fails = |from, _| both_ways || from == 1;
            let located = locate(&ring(2, Delivery::SmallOnly, fails), false);
            assert_eq!((located.drops.len(), located.splits.len()), (0, 1));
        }
    }

    #[test]
    fn single_failed_test_is_chance() {
        let located = locate(&ring(8, Delivery::Lost, |a, b| (a, b) == (2, 3)), false);
        assert!(located.drops.is_empty() && located.splits.is_empty());
    }

    #[test]
    fn firewall_on_one_node_or_all_is_no_fault() {
        for on_all in [true, false] {
            let located = locate(&ring(4, Delivery::Lost, |_, to| on_all || to == 2), true);
            assert!(located.drops.is_empty() && located.splits.is_empty());
        }
        let cut_off = ring(4, Delivery::Lost, |from, to| from == 2 || to == 2);
        assert!(locate(&cut_off, true).drops.contains_key(&end(2)));
    }
}

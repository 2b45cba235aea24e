//! Finds the smallest set of places that explains some passed and failed tests.
//!
//! A failed test alone blames nobody. A party is blamed only if its partner works with others.

use std::collections::{BTreeMap, BTreeSet};

use super::{Loss, Observation, Split};
use facts::network_tests::Delivery;

/// The maximum number of frame sizes that are examined, and of splits for each.
const MAX_SIZES: usize = 4;
const MAX_SPLITS: usize = 256;

#[derive(Debug)]
pub(super) struct Located<P> {
    pub(super) drops: BTreeMap<P, Loss>,
    pub(super) splits: Vec<Split<P>>,
}

impl<P> Default for Located<P> {
    fn default() -> Self {
        Self {
            drops: BTreeMap::new(),
            splits: Vec::new(),
        }
    }
}

/// Finds the parties that drop frames, and the groups that do not reach each other, from all test
/// results. `is_spread` accepts a party that uses another port for some of its partners.
pub(super) fn locate<P: Ord + Clone>(
    all: &[Observation<P>],
    is_spread: impl Fn(&P) -> bool,
) -> Located<P> {
    let too_large = all
        .iter()
        .filter(|test| test.delivery == Delivery::SmallOnly);
    let sizes = BTreeSet::from_iter(too_large.map(|test| test.bytes));
    let sizes = sizes.into_iter().take(MAX_SIZES).map(Loss::Large);

    let mut located = Located::default();
    for loss in [Loss::All, Loss::Some].into_iter().chain(sizes) {
        let mut failed = Vec::from_iter(all.iter().filter(|test| test.passes(loss) == Some(false)));
        if failed.is_empty() {
            continue;
        }

        let passed = Passed::new(all, loss);
        for party in passed.blamed_parties(&failed, loss) {
            located.drops.entry(party.clone()).or_insert(loss);
        }

        failed.retain(|test| {
            let is_explained = test
                .parties()
                .iter()
                .any(|party| located.drops.contains_key(party));
            !is_explained && (loss != Loss::All || test.is_certain)
        });
        let (within, between): (Vec<_>, Vec<_>) = failed
            .into_iter()
            .partition(|test| passed.is_within_group(test));
        located.splits.extend(passed.splits(&between, loss));
        located.add_bad_members(&within, loss, &is_spread);
    }
    located
}

impl<P: Ord + Clone> Located<P> {
    /// Explains failed tests between parties that both work with others. That can be chance, unless
    /// the loss has lasted or the pair has its own way: one bad member of a bond loses only the partners
    /// hashed to it, and an overlay has a tunnel for each pair.
    fn add_bad_members(
        &mut self,
        failed: &[&Observation<P>],
        loss: Loss,
        is_spread: impl Fn(&P) -> bool,
    ) {
        let mut pairs = BTreeSet::new();
        for test in failed {
            let [from, to] = test.parties();
            let has_own_way = is_spread(from) || is_spread(to) || test.overlay.is_some();
            if loss == Loss::Some || has_own_way {
                pairs.insert([from.min(to), from.max(to)]);
            }
        }

        let loss = if loss == Loss::All { Loss::Some } else { loss };
        for party in common_parties(&pairs) {
            self.drops.insert(party.clone(), loss);
            pairs.retain(|pair| !pair.contains(&party));
        }

        for pair in pairs.into_iter().take(MAX_SPLITS) {
            let sides = pair.map(set_of_one);
            self.splits.push(Split { loss, sides });
        }
    }
}

/// Returns the parties that are in several pairs, while their partners are in no other. Each network
/// can have one.
fn common_parties<'a, P: Ord>(pairs: &BTreeSet<[&'a P; 2]>) -> BTreeSet<&'a P> {
    let (mut seen, mut repeated) = (BTreeSet::new(), BTreeSet::new());
    for party in pairs.iter().flatten() {
        if !seen.insert(*party) {
            repeated.insert(*party);
        }
    }

    let mut common = repeated.clone();
    for pair in pairs {
        if pair.iter().all(|party| repeated.contains(party)) {
            common.retain(|party| !pair.contains(party));
        }
    }
    common
}

/// The passed tests, and the groups of parties that they connect.
struct Passed<'a, P> {
    senders: BTreeSet<&'a P>,
    receivers: BTreeSet<&'a P>,
    /// The first member of each party's group. A party without any passed test is in no group.
    leaders: BTreeMap<&'a P, &'a P>,
}

impl<'a, P: Ord + Clone> Passed<'a, P> {
    /// Collects the tests that passed with respect to `loss`, and groups the parties that they
    /// connect.
    fn new(all: &'a [Observation<P>], loss: Loss) -> Self {
        let (mut senders, mut receivers) = (BTreeSet::new(), BTreeSet::new());
        let mut partners: BTreeMap<&P, Vec<&P>> = BTreeMap::new();
        for test in all.iter().filter(|test| test.passes(loss) == Some(true)) {
            senders.insert(&test.from);
            receivers.insert(&test.to);
            partners.entry(&test.from).or_default().push(&test.to);
            partners.entry(&test.to).or_default().push(&test.from);
        }

        let mut leaders: BTreeMap<&P, &P> = BTreeMap::new();
        while let Some((leader, mut pending)) = partners.pop_first() {
            leaders.insert(leader, leader);
            while let Some(party) = pending.pop() {
                leaders.insert(party, leader);
                pending.extend(partners.remove(party).unwrap_or_default());
            }
        }
        Self {
            senders,
            receivers,
            leaders,
        }
    }

    /// Returns the parties that fail in one direction with everybody, while their partners do not.
    fn blamed_parties(&self, failed: &[&'a Observation<P>], loss: Loss) -> BTreeSet<&'a P> {
        let (mut mute, mut deaf, mut blamed) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for test in failed {
            let (sender, receiver) = (self.bad_sender(test), self.bad_receiver(test));
            mute.extend(sender);
            deaf.extend(receiver);
            if loss != Loss::All || test.is_certain {
                blamed.extend(sender.or(receiver));
            }
        }

        // A node's firewall can explain the other failures, but only those in one direction.
        blamed.extend(&mute & &deaf);

        // Two parties that fail only with each other are alternatives, not two faults.
        let mut confirmed = BTreeSet::new();
        for test in failed {
            let [from, to] = test.parties();
            if blamed.contains(from) != blamed.contains(to) {
                confirmed.extend([from, to]);
            }
        }
        &blamed & &confirmed
    }

    /// Whether `party` belongs to another working group than `partner`. Then the fault is between the
    /// groups, even if all of the party's tests in one direction have failed.
    fn is_in_other_group(&self, party: &P, partner: &P) -> bool {
        let leader = self.leaders.get(party);
        leader.is_some() && leader != self.leaders.get(partner)
    }

    /// Returns the sender of a failed test if it has reached nobody, while the receiver gets frames
    /// from others.
    fn bad_sender(&self, test: &'a Observation<P>) -> Option<&'a P> {
        let [from, to] = test.parties();
        let is_alone = !self.senders.contains(from) && self.receivers.contains(to);
        (is_alone && !self.is_in_other_group(from, to)).then_some(from)
    }

    /// Returns the receiver of a failed test if nobody has reached it, while the sender reaches
    /// others.
    fn bad_receiver(&self, test: &'a Observation<P>) -> Option<&'a P> {
        let [from, to] = test.parties();
        let is_alone = !self.receivers.contains(to) && self.senders.contains(from);
        (is_alone && !self.is_in_other_group(to, from)).then_some(to)
    }

    /// Returns the first member of the party's group, or the party itself if it is in none.
    fn group_leader(&self, party: &'a P) -> &'a P {
        self.leaders.get(party).copied().unwrap_or(party)
    }

    /// Whether passed tests connect both parties, and each has passed one in this direction.
    fn is_within_group(&self, test: &'a Observation<P>) -> bool {
        let [from, to] = test.parties();
        self.group_leader(from) == self.group_leader(to)
            && self.senders.contains(from)
            && self.receivers.contains(to)
    }

    /// Returns the pairs of groups or single parties that these failed tests separate.
    fn splits(&self, failed: &[&'a Observation<P>], loss: Loss) -> Vec<Split<P>> {
        let (mut groups, mut singles) = (BTreeSet::new(), BTreeSet::new());
        for test in failed {
            let [from, to] = test.parties().map(|party| self.group_leader(party));
            if from == to {
                singles.insert(test.parties());
            } else {
                groups.insert([from.min(to), from.max(to)]);
            }
        }

        let mut splits = Vec::new();
        for leaders in groups.into_iter().take(MAX_SPLITS) {
            let sides = leaders.map(|leader| self.group_members(leader));
            splits.push(Split { loss, sides });
        }
        for pair in singles.into_iter().take(MAX_SPLITS - splits.len()) {
            let sides = pair.map(set_of_one);
            splits.push(Split { loss, sides });
        }
        splits
    }

    fn group_members(&self, leader: &P) -> BTreeSet<P> {
        let mut members = set_of_one(leader);
        for (party, own_leader) in &self.leaders {
            if *own_leader == leader {
                members.insert(P::clone(party));
            }
        }
        members
    }
}

fn set_of_one<P: Ord + Clone>(party: &P) -> BTreeSet<P> {
    BTreeSet::from([party.clone()])
}

#[cfg(test)]
mod tests {
    use super::super::End;
    use super::*;
    use crate::cluster::testing::{iface, node_name};

    fn end(node: u32) -> End {
        End::new(&node_name(node), &iface("nic0"), None)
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
            is_certain: true,
            largest_bytes: None,
            loss_permille: Some(0),
            overlay: None,
        };
        let pairs = pairs.filter(|(from, to)| from != to);
        pairs.map(observation).collect()
    }

    #[test]
    fn one_bad_port_is_located_in_any_direction() {
        let kinds = [
            (Delivery::Lost, Loss::All),
            (Delivery::Lossy, Loss::Some),
            (Delivery::SmallOnly, Loss::Large(9_000)),
        ];
        for (nodes, (failure, loss)) in (3..=9).flat_map(|nodes| kinds.map(|it| (nodes, it))) {
            for (sends, receives) in [(false, false), (true, false), (false, true)] {
                let fails = |from, to| (from == 2 && !sends) || (to == 2 && !receives);
                let located = locate(&ring(nodes, failure, fails), |_| false);
                assert_eq!(located.drops, BTreeMap::from([(end(2), loss)]), "{nodes}");
                assert!(located.splits.is_empty(), "{nodes}");
            }
        }
    }

    #[test]
    fn two_bad_neighbours_do_not_blame_the_node_that_sends_only_to_them() {
        let fails = |from, to| [from, to].iter().any(|node| [3, 4].contains(node));
        let located = locate(&ring(8, Delivery::Lost, fails), |_| false);
        assert_eq!(Vec::from_iter(located.drops.into_keys()), [end(3), end(4)]);
        assert!(located.splits.is_empty());
    }

    #[test]
    fn fault_between_two_switches_blames_no_port() {
        let fails = |from: u32, to: u32| (from <= 4) != (to <= 4);
        let located = locate(&ring(8, Delivery::Lost, fails), |_| false);
        assert!(located.drops.is_empty());
        let sides = [1..=4, 5..=8].map(|nodes| nodes.map(end).collect());
        let loss = Loss::All;
        assert_eq!(located.splits, [Split { loss, sides }]);
    }

    #[test]
    fn two_nodes_cannot_tell_which_port_is_bad() {
        for both_ways in [true, false] {
            let fails = |from, _| both_ways || from == 1;
            let located = locate(&ring(2, Delivery::SmallOnly, fails), |_| false);
            assert_eq!((located.drops.len(), located.splits.len()), (0, 1));
        }
    }

    #[test]
    fn single_failed_test_is_chance() {
        let located = locate(&ring(8, Delivery::Lost, |a, b| (a, b) == (2, 3)), |_| false);
        assert!(located.drops.is_empty() && located.splits.is_empty());
    }

    #[test]
    fn bond_with_one_bad_member_is_what_the_failed_pairs_have_in_common() {
        let fails = |from, to| [(2, 3), (1, 2)].contains(&(from, to));
        let located = locate(&ring(8, Delivery::Lost, fails), |_| true);
        assert_eq!(located.drops, BTreeMap::from([(end(2), Loss::Some)]));

        let one_pair = locate(&ring(8, Delivery::Lost, |a, b| (a, b) == (2, 3)), |_| true);
        assert!(one_pair.drops.is_empty());
        assert_eq!(
            one_pair.splits[0].sides,
            [set_of_one(&end(2)), set_of_one(&end(3))]
        );
    }

    #[test]
    fn firewall_on_one_node_or_all_is_no_fault() {
        let doubtful = |mut tests: Vec<Observation>| {
            tests.iter_mut().for_each(|test| test.is_certain = false);
            locate(&tests, |_| true)
        };

        for on_all in [true, false] {
            let located = doubtful(ring(4, Delivery::Lost, |_, to| on_all || to == 2));
            assert!(located.drops.is_empty() && located.splits.is_empty());
        }
        let cut_off = ring(4, Delivery::Lost, |from, to| from == 2 || to == 2);
        assert!(doubtful(cut_off).drops.contains_key(&end(2)));
    }
}

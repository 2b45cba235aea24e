//! The one localiser: it finds where a fault is that shows only on paths.
//!
//! Every source of evidence about a path gives [`Probe`]s: echo tests, frame tests, corosync's pings,
//! Ceph's heartbeats, ARP, and the guests that other nodes hear. [`locate`] finds the fewest ends that explain the failed ones, and
//! `world::place` says which port, switch or cable those ends have in common.
//!
//! A failed probe alone blames nobody. An endpoint is blamed if its partners work with others, or if it
//! takes part in nearly all lost packets.

mod probe;

use std::collections::{BTreeMap, BTreeSet};

use facts::network::active_tests::Delivery;

pub(crate) use probe::Probe;
pub use probe::{Figures, Loss, Sample};

use crate::topology::tested::End;

/// The maximum number of frame sizes that are examined, and of splits for each.
const MAX_SIZES: usize = 4;
const MAX_SPLITS: usize = 256;

/// Two sets of ends that do not reach each other, although no single end is to blame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Split<P = End> {
    pub loss: Loss,
    pub sides: [BTreeSet<P>; 2],
}

#[derive(Debug)]
pub(crate) struct Located<P> {
    pub(crate) drops: BTreeMap<P, Loss>,
    pub(crate) splits: Vec<Split<P>>,
    /// The partners of the blamed endpoints. They work with others.
    pub(crate) sound: BTreeSet<P>,
}

impl<P> Default for Located<P> {
    fn default() -> Self {
        Self {
            drops: BTreeMap::new(),
            splits: Vec::new(),
            sound: BTreeSet::new(),
        }
    }
}

/// Finds the endpoints that drop frames, and the groups that do not reach each other, from all test
/// results. `is_spread` accepts an endpoint that uses another port for some of its partners.
pub(crate) fn locate<P: Ord + Clone>(
    all: &[Probe<P>],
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
        for endpoint in passed.blamed_endpoints(&failed, loss) {
            located.drops.entry(endpoint.clone()).or_insert(loss);
        }

        failed.retain(|test| !located.explains(test) && (loss != Loss::All || test.is_certain));
        let (within, between): (Vec<_>, Vec<_>) = failed
            .into_iter()
            .partition(|test| passed.is_within_group(test));
        located.splits.extend(passed.splits(&between, loss));
        located.add_bad_members(&within, loss, &is_spread);
    }

    for probe in all {
        if located.explains(probe) {
            let mut ends = probe.endpoints().into_iter();
            let partner = ends.find(|end| !located.drops.contains_key(*end));
            located.sound.extend(partner.cloned());
        }
    }
    located
}

impl<P: Ord + Clone> Located<P> {
    /// Whether one of the probe's endpoints is blamed.
    fn explains(&self, probe: &Probe<P>) -> bool {
        self.drops.contains_key(&probe.from) || self.drops.contains_key(&probe.to)
    }

    /// Explains failed tests between endpoints that both work with others. That can be chance, unless
    /// the loss has lasted or the pair has its own way: one bad member of a bond loses only the partners
    /// hashed to it, and an overlay has a tunnel for each pair.
    fn add_bad_members(
        &mut self,
        failed: &[&Probe<P>],
        loss: Loss,
        is_spread: impl Fn(&P) -> bool,
    ) {
        let mut lasting = failed.to_vec();
        lasting.retain(|test| {
            let has_own_way =
                test.endpoints().into_iter().any(&is_spread) || test.overlay.is_some();
            loss == Loss::Some || has_own_way
        });

        let loss = if loss == Loss::All { Loss::Some } else { loss };
        let mut pairs = lost_by_pair(lasting);
        for endpoint in likeliest_endpoints(&pairs) {
            self.drops.insert(endpoint.clone(), loss);
            pairs.retain(|pair, _| !pair.contains(&endpoint));
        }

        for pair in pairs.into_keys().take(MAX_SPLITS) {
            let sides = pair.map(set_of_one);
            self.splits.push(Split { loss, sides });
        }
    }

    /// Blames what the failed pairs have in common, for a source that can lack passed probes.
    pub(crate) fn blame_common_endpoints(&mut self, all: &[Probe<P>]) {
        let mut open = Vec::from_iter(all);
        open.retain(|probe| probe.delivery == Delivery::Lost && !self.explains(probe));

        for endpoint in likeliest_endpoints(&lost_by_pair(open)) {
            self.drops.insert(endpoint.clone(), Loss::All);
            self.splits
                .retain(|split| !split.sides.contains(&set_of_one(endpoint)));
        }
    }
}

/// Returns the thousandths of their packets that each two endpoints lose, in the worse direction.
fn lost_by_pair<P: Ord>(failed: Vec<&Probe<P>>) -> BTreeMap<[&P; 2], u32> {
    let mut pairs = BTreeMap::new();
    for probe in failed {
        let [from, to] = probe.endpoints();
        let lost = pairs.entry([from.min(to), from.max(to)]).or_insert(1);
        *lost = probe.figures.sample.permille().max(*lost);
    }
    pairs
}

/// Returns the endpoints that lose packets with several partners, and far more than those lose with
/// anybody else. Loss is random, so a bad port can show none on some paths, and a good one a little
/// (test `stray_loss_does_not_hide_a_lossy_port`). The factor of two is a judgement.
fn likeliest_endpoints<'a, P: Ord>(pairs: &BTreeMap<[&'a P; 2], u32>) -> Vec<&'a P> {
    let mut by_endpoint: BTreeMap<&P, BTreeMap<&P, u32>> = BTreeMap::new();
    for (&[one, other], &lost) in pairs {
        by_endpoint.entry(one).or_default().insert(other, lost);
        by_endpoint.entry(other).or_default().insert(one, lost);
    }

    let mut likeliest = Vec::new();
    for (endpoint, own) in &by_endpoint {
        // Its worst pair speaks as much against the partner.
        let worst = own.values().copied().max().unwrap_or_default();
        let support = own.values().sum::<u32>() - worst;

        let mut elsewhere = 0;
        for (pair, lost) in pairs {
            if !pair.contains(endpoint) && pair.iter().any(|end| own.contains_key(end)) {
                elsewhere += lost;
            }
        }
        if support > 2 * elsewhere {
            likeliest.push(*endpoint);
        }
    }
    likeliest
}

/// The passed tests, and the groups of endpoints that they connect.
struct Passed<'a, P> {
    senders: BTreeSet<&'a P>,
    receivers: BTreeSet<&'a P>,
    /// The first member of each endpoint's group. An endpoint without any passed test is in no group.
    leaders: BTreeMap<&'a P, &'a P>,
}

impl<'a, P: Ord + Clone> Passed<'a, P> {
    /// Collects the tests that passed with respect to `loss`, and groups the endpoints that they
    /// connect.
    fn new(all: &'a [Probe<P>], loss: Loss) -> Self {
        let (mut senders, mut receivers) = (BTreeSet::new(), BTreeSet::new());
        let mut partners: BTreeMap<&P, Vec<&P>> = BTreeMap::new();
        for test in all.iter().filter(|test| test.passes(loss) == Some(true)) {
            senders.insert(&test.from);
            receivers.insert(&test.to);
            if loss == Loss::Some && test.is_round_trip {
                senders.insert(&test.to);
                receivers.insert(&test.from);
            }
            partners.entry(&test.from).or_default().push(&test.to);
            partners.entry(&test.to).or_default().push(&test.from);
        }

        let mut leaders: BTreeMap<&P, &P> = BTreeMap::new();
        while let Some((leader, mut pending)) = partners.pop_first() {
            leaders.insert(leader, leader);
            while let Some(endpoint) = pending.pop() {
                leaders.insert(endpoint, leader);
                pending.extend(partners.remove(endpoint).unwrap_or_default());
            }
        }
        Self {
            senders,
            receivers,
            leaders,
        }
    }

    /// Returns the endpoints that fail in one direction with everybody, while their partners do not.
    fn blamed_endpoints(&self, failed: &[&'a Probe<P>], loss: Loss) -> BTreeSet<&'a P> {
        let (mut mute, mut deaf, mut blamed) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for test in failed {
            let (sender, receiver) = (self.bad_sender(test), self.bad_receiver(test));
            mute.extend(sender);
            deaf.extend(receiver);
            if loss != Loss::All || test.is_certain {
                blamed.extend(sender.or(receiver));
            }
        }

        // A node's firewall can explain the other failures, but only those in one direction (test
        // `firewall_on_one_node_or_all_is_no_fault`).
        blamed.extend(&mute & &deaf);

        // Two endpoints that fail only with each other are alternatives, not two faults.
        let mut confirmed = BTreeSet::new();
        for test in failed {
            let [from, to] = test.endpoints();
            if blamed.contains(from) != blamed.contains(to) {
                confirmed.extend([from, to]);
            }
        }

        // A partner can have passed its other tests by chance, so a partial loss needs two.
        confirmed.retain(|endpoint| {
            let own = failed
                .iter()
                .filter(|test| test.endpoints().contains(endpoint));
            loss != Loss::Some
                || BTreeSet::from_iter(own.flat_map(|test| test.endpoints())).len() > 2
        });
        &blamed & &confirmed
    }

    /// Whether `endpoint` belongs to another working group than `partner`. Then the fault is between the
    /// groups, even if all of the endpoint's tests in one direction have failed.
    fn is_in_other_group(&self, endpoint: &P, partner: &P) -> bool {
        let leader = self.leaders.get(endpoint);
        leader.is_some() && leader != self.leaders.get(partner)
    }

    /// Returns the sender of a failed test if it has reached nobody, while the receiver gets frames
    /// from others.
    fn bad_sender(&self, test: &'a Probe<P>) -> Option<&'a P> {
        let [from, to] = test.endpoints();
        let is_alone = !self.senders.contains(from) && self.receivers.contains(to);
        (is_alone && !self.is_in_other_group(from, to)).then_some(from)
    }

    /// Returns the receiver of a failed test if nobody has reached it, while the sender reaches
    /// others.
    fn bad_receiver(&self, test: &'a Probe<P>) -> Option<&'a P> {
        let [from, to] = test.endpoints();
        let is_alone = !self.receivers.contains(to) && self.senders.contains(from);
        (is_alone && !self.is_in_other_group(to, from)).then_some(to)
    }

    /// Returns the first member of the endpoint's group, or the endpoint itself if it is in none.
    fn group_leader(&self, endpoint: &'a P) -> &'a P {
        self.leaders.get(endpoint).copied().unwrap_or(endpoint)
    }

    /// Whether passed tests connect both endpoints, and each has passed one in this direction.
    fn is_within_group(&self, test: &'a Probe<P>) -> bool {
        let [from, to] = test.endpoints();
        self.group_leader(from) == self.group_leader(to)
            && self.senders.contains(from)
            && self.receivers.contains(to)
    }

    /// Returns the pairs of groups or single endpoints that these failed tests separate.
    fn splits(&self, failed: &[&'a Probe<P>], loss: Loss) -> Vec<Split<P>> {
        let (mut groups, mut singles) = (BTreeSet::new(), BTreeSet::new());
        for test in failed {
            let [from, to] = test.endpoints().map(|endpoint| self.group_leader(endpoint));
            if from == to {
                singles.insert(test.endpoints());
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
        for (endpoint, own_leader) in &self.leaders {
            if *own_leader == leader {
                members.insert(P::clone(endpoint));
            }
        }
        members
    }
}

fn set_of_one<P: Ord + Clone>(endpoint: &P) -> BTreeSet<P> {
    BTreeSet::from([endpoint.clone()])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::{iface, node_name};

    fn end(node: u32) -> End {
        End::new(&node_name(node), &iface("nic0"), None)
    }

    /// Returns the tests of a ring in which each node sends to the next two.
    fn ring(nodes: u32, failure: Delivery, fails: impl Fn(u32, u32) -> bool) -> Vec<Probe> {
        let pairs = (1..=nodes).flat_map(|from| [0, 1].map(|it| (from, (from + it) % nodes + 1)));
        let observation = |(from, to): (u32, u32)| {
            let delivery = if fails(from, to) {
                failure
            } else {
                Delivery::Passed
            };
            Probe {
                bytes: 9_000,
                is_clean: true,
                ..Probe::new(end(from), end(to), delivery)
            }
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
    fn stray_loss_does_not_hide_a_lossy_port() {
        let mut probes = ring(8, Delivery::Lossy, |a, b| {
            [(2, 3), (2, 4), (3, 4)].contains(&(a, b))
        });
        for probe in &mut probes {
            let is_at_port = probe.endpoints().contains(&&end(2));
            probe.figures.sample = Sample::of_permille(if is_at_port { 100 } else { 20 });
        }
        // The port also has one path that chance has spared.
        probes.push(Probe {
            is_clean: true,
            ..Probe::new(end(2), end(7), Delivery::Passed)
        });
        probes.push(Probe {
            is_clean: true,
            ..Probe::new(end(1), end(4), Delivery::Passed)
        });

        let located = locate(&probes, |_| false);
        assert_eq!(Vec::from_iter(located.drops.into_keys()), [end(2)]);
    }

    #[test]
    fn firewall_on_one_node_or_all_is_no_fault() {
        let doubtful = |mut tests: Vec<Probe>| {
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

//! Reads the rounds of echo tests. An agent judges each path alone, and a server gets too few packets
//! for that. Paths that share an end say more together.

use std::collections::BTreeSet;

use facts::network::active_tests::{Delivery, Echo, EchoRound};

use super::Testers;
use super::echo::Station;
use crate::cluster::FreshNode;
use crate::topology::locate::{Probe, Sample};

/// A path stalls if it has had this many short outages within [`STALL_WINDOW_S`]. A port that stops
/// for 8 s each minute loses nothing in between, so it is neither lossy nor dead (trial
/// `repair-storage-stalls`). A single outage can be a failover.
const MIN_STALLS: u32 = 2;
const STALL_WINDOW_S: u32 = 300;
/// An outage of more rounds is a fault of its own.
const MAX_STALLED_ROUNDS: usize = 3;

/// The evidence, as in [`Sample::evidence_of`], from which a path is lossy too, and up to which it
/// is clean. Both are odds of about 20 to 1, which is a judgement.
const LOSSY_FROM: f64 = 3.0;
const CLEAN_UP_TO: f64 = -3.0;

type Test<'a> = (Probe<Station>, &'a Echo);

/// Returns the packets since a path's loss began. Earlier ones would dilute it.
pub(super) fn lossy_sample(echo: &Echo) -> Sample {
    let Some(oldest) = lossy_rounds(echo).last() else {
        return Sample::of_reported(echo.loss_permille);
    };
    sum(echo, |round| round.age_s <= oldest.age_s)
}

pub(super) fn has_changed_link(node: &FreshNode<'_>) -> bool {
    let window_ms = u64::from(STALL_WINDOW_S) * 1_000;
    let mut ports = node.node.past.ports.values();
    ports.any(|port| port.carrier.within(window_ms, node.now) > 0)
}

/// Marks the paths as lossy that keep passing nothing for some seconds.
pub(super) fn find_stalls(tests: &mut [Test<'_>], testers: &Testers<'_>) {
    let mut stalling = BTreeSet::new();
    for (test, echo) in tests.iter() {
        let mut ends = test.endpoints().into_iter().filter_map(Station::end);
        if test.delivery == Delivery::Passed
            && count_stalls(echo) >= MIN_STALLS
            && !ends.any(|end| {
                testers
                    .get(&end.node)
                    .is_some_and(|node| node.has_changed_link)
            })
        {
            stalling.insert((test.from.clone(), test.to.clone()));
        }
    }

    // An agent that restarts does not answer either, but it forgets its own rounds. A server can
    // limit its answers. So the sender must have seen it with a node, or each end with the other.
    let has_seen_it = |end: &Station| {
        stalling
            .iter()
            .any(|(from, to)| from == end && to.end().is_some())
    };
    for (test, echo) in tests {
        let is_confirmed =
            has_seen_it(&test.from) && (test.to.end().is_none() || has_seen_it(&test.to));
        if is_confirmed && stalling.contains(&(test.from.clone(), test.to.clone())) {
            test.delivery = Delivery::Lossy;
            test.figures.stalls = count_stalls(echo);
            test.figures.sample = sum(echo, |round| round.age_s <= STALL_WINDOW_S);
        }
    }
}

/// Counts the recent outages of a few rounds, with answers before and after each.
fn count_stalls(echo: &Echo) -> u32 {
    let (mut stalls, mut silent) = (0, 0);
    let since_answer = echo.rounds.iter().skip_while(|round| round.is_silent());
    for round in since_answer.take_while(|round| round.age_s <= STALL_WINDOW_S) {
        if round.is_silent() {
            silent += 1;
            continue;
        }
        if silent > MAX_STALLED_ROUNDS {
            break;
        }
        stalls += u32::from(silent > 0);
        silent = 0;
    }
    stalls
}

/// Lets a path to a server pass if its loss ended together with that of the node's other paths. They
/// get far more packets, so they show a repair minutes earlier.
pub(super) fn forget_repaired_loss(tests: &mut [Test<'_>]) {
    let mut repaired = Vec::new();
    for (test, echo) in tests
        .iter()
        .filter(|(test, _)| is_lossy(test) && test.to.end().is_none())
    {
        let (Some(newest), Some(oldest)) = (lossy_rounds(echo).next(), lossy_rounds(echo).last())
        else {
            continue;
        };

        for (other, others_echo) in tests.iter().filter(|(other, _)| other.from == test.from) {
            let has_recovered = other.delivery == Delivery::Passed && other.is_clean;
            let shared_it = partial_loss_since(others_echo, oldest.age_s)
                .evidence_of(test.figures.sample)
                > LOSSY_FROM;
            let lost_as_long = lossy_rounds(others_echo)
                .next()
                .is_some_and(|round| round.age_s <= newest.age_s);
            if has_recovered && shared_it && lost_as_long {
                repaired.push((test.from.clone(), test.to.clone()));
            }
        }
    }

    for (test, _) in tests {
        if repaired.contains(&(test.from.clone(), test.to.clone())) {
            test.delivery = Delivery::Passed;
        }
    }
}

/// Decides for each path that shares an end with a lossy one whether it has lost packets in the same
/// time, has clearly not, or has had too few to tell.
pub(super) fn compare_with_neighbours(tests: &mut [Test<'_>]) {
    let mut lossy = Vec::new();
    for (test, echo) in tests.iter().filter(|(test, _)| is_lossy(test)) {
        if let Some(oldest) = lossy_rounds(echo).last() {
            lossy.push((test.clone(), oldest.age_s));
        }
    }
    // The largest sample is the best measure.
    lossy.sort_by_key(|(test, _)| std::cmp::Reverse(test.figures.sample.lost));

    let with_servers = Vec::from_iter(
        tests
            .iter()
            .filter(|(test, _)| test.to.end().is_none())
            .map(|(test, echo)| (test.from.clone(), *echo)),
    );

    for (test, echo) in tests {
        let neighbour = lossy.iter().find(|(other, _)| {
            other
                .endpoints()
                .iter()
                .any(|end| test.endpoints().contains(end))
        });
        let Some((neighbour, age_s)) = neighbour.filter(|_| test.delivery == Delivery::Passed)
        else {
            continue;
        };

        let sample = partial_loss_since(echo, *age_s);
        let evidence = sample.evidence_of(neighbour.figures.sample);
        if evidence > LOSSY_FROM {
            test.delivery = Delivery::Lossy;
            test.figures.sample = sample;
        }

        // One of several servers escapes a port's loss by chance, so only all together clear the port.
        let mut pooled = sample;
        if test.to.end().is_none() && neighbour.to.end().is_some() {
            pooled = Sample::default();
            for (_, other) in with_servers.iter().filter(|(from, _)| *from == test.from) {
                pooled.add(partial_loss_since(other, *age_s));
            }
        }
        test.is_clean = pooled.evidence_of(neighbour.figures.sample) <= CLEAN_UP_TO;
    }
}

fn is_lossy(test: &Probe<Station>) -> bool {
    test.delivery == Delivery::Lossy && test.figures.stalls == 0
}

/// Returns the rounds that have lost a part of their packets, the newest first.
fn lossy_rounds(echo: &Echo) -> impl Iterator<Item = &EchoRound> {
    echo.rounds
        .iter()
        .filter(|round| round.lost > 0 && !round.is_silent())
}

/// Returns the packets of the last `age_s`, without outages, which have other causes.
fn partial_loss_since(echo: &Echo, age_s: u32) -> Sample {
    sum(echo, |round| round.age_s <= age_s && !round.is_silent())
}

/// Adds up the packets of the rounds that count.
fn sum(echo: &Echo, counts: impl Fn(&&EchoRound) -> bool) -> Sample {
    let mut sample = Sample::default();
    for &EchoRound { sent, lost, .. } in echo.rounds.iter().filter(counts) {
        sample.add(Sample { sent, lost });
    }
    sample
}

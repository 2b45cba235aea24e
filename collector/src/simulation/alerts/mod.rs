//! Simulates a loss of quorum while store, clock, receiver and agents fail, and checks that the alert
//! arrives and is resolved.
//!
//! A seed decides the [`Scenario`].
//! `QUORATE_SEEDS=1 QUORATE_SEED=N cargo test -p quorate-collector --lib alert_always` reruns one seed;
//! `cargo xtask gather alerts` runs more.

mod play;
mod scenario;

use std::collections::{BTreeMap, BTreeSet};

use self::play::{Received, simulate};
use self::scenario::{Lie, Scenario};
use super::faults::StoreFault;
use super::seeds;

/// The time from a report, or from the receiver's return, to the alert.
const ALERT_WITHIN_MS: u64 = 15_000;
/// A problem closes after 30 s of calm.
const RESOLVED_WITHIN_MS: u64 = 30_000 + ALERT_WITHIN_MS;

/// The latest time for the first message: that of the first collector run which lasts long enough.
fn alert_deadline_ms(scenario: &Scenario) -> u64 {
    let deadline = |run: &std::ops::Range<u64>| {
        let due_ms = scenario.loss.start.max(run.start);
        let deadline_ms = scenario.deadline_ms(due_ms, ALERT_WITHIN_MS);
        (deadline_ms < run.end).then_some(deadline_ms)
    };
    scenario.runs().iter().find_map(deadline).unwrap()
}

fn resolved_deadline_ms(scenario: &Scenario) -> u64 {
    let mut over_ms = scenario.loss.end.max(scenario.last_start_ms());
    // A restarted collector learns of earlier alerts only from the store.
    if let (Some(_), Some(back_ms)) = (&scenario.downtime, scenario.store_back_ms()) {
        over_ms = over_ms.max(back_ms);
    }
    scenario.deadline_ms(over_ms, RESOLVED_WITHIN_MS)
}

/// Returns the threads about the loss of quorum that the collector still has to resolve, or `None` if
/// there was no alert. It cannot resolve a thread that a restart has wiped out.
fn unresolved<'a>(scenario: &Scenario, received: &'a [Received]) -> Option<BTreeSet<&'a str>> {
    received.iter().find(|message| message.is_about_quorum)?;
    let is_stored = scenario.faults.store.is_none() || scenario.store_back_ms().is_some();
    let mut open = BTreeSet::new();
    for message in received {
        let is_known =
            message.at_ms >= scenario.last_start_ms() || (message.is_recorded && is_stored);
        if message.is_end {
            open.remove(message.thread.as_str());
        } else if message.is_about_quorum && is_known {
            open.insert(message.thread.as_str());
        }
    }
    Some(open)
}

fn run(scenario: &Scenario) -> Vec<Received> {
    let end_ms = resolved_deadline_ms(scenario);
    simulate(scenario, end_ms, |now_ms, received| {
        now_ms > scenario.loss.end
            && received.iter().any(Received::is_resolution)
            && unresolved(scenario, received).is_some_and(|open| open.is_empty())
    })
}

fn check(scenario: &Scenario, received: &[Received]) -> Result<(), String> {
    let deadline_ms = alert_deadline_ms(scenario);
    let first = received.iter().find(|message| message.is_about_quorum);
    if first.is_none_or(|first| !(scenario.loss.start..=deadline_ms).contains(&first.at_ms)) {
        return Err(format!("no alert between the loss and {deadline_ms} ms"));
    }
    let Some(resolution) = received.iter().find(|message| message.is_resolution()) else {
        return Err("no RESOLVED".to_owned());
    };
    if resolution.at_ms < scenario.loss.end {
        return Err("RESOLVED before quorum was back".to_owned());
    }
    match unresolved(scenario, received).unwrap_or_default() {
        open if open.is_empty() => Ok(()),
        open => Err(format!("no RESOLVED in {open:?}")),
    }
}

#[track_caller]
fn assert_holds(scenarios: impl Iterator<Item = Scenario>) {
    let mut failures = Vec::new();
    for scenario in scenarios {
        let received = run(&scenario);
        if let Err(why) = check(&scenario, &received) {
            let lines = received.iter().map(|message| format!("\n  {message:?}"));
            failures.push(format!("{why}: {scenario:?}{}", String::from_iter(lines)));
        }
    }
    let count = failures.len();
    failures.truncate(10);
    assert!(count == 0, "{count} seeds fail:\n{}", failures.join("\n"));
}

#[test]
fn alert_always_arrives_and_is_resolved() {
    let seeds = seeds(30, 200);
    let count = seeds.end - seeds.start;
    let mut counts = BTreeMap::<&str, u64>::new();
    assert_holds(seeds.map(Scenario::new).inspect(|one| {
        let is_lost = matches!(one.faults.store, Some((StoreFault::Lost, _)));
        for (fault, is_drawn) in [
            ("failing stores", one.faults.store.is_some() && !is_lost),
            ("lost ledgers", is_lost),
            ("clock jumps", !one.faults.jumps.is_empty()),
            ("failing receivers", one.faults.receiver.is_some()),
            ("lying agents", one.lie.is_some()),
            ("second collectors", one.contesting_nodes > 0),
            ("restarts", one.downtime.is_some()),
        ] {
            *counts.entry(fault).or_default() += u64::from(is_drawn);
        }
    }));
    assert!(count < 30 || counts.values().all(|count| *count > 0));
    let counts = counts
        .iter()
        .map(|(fault, count)| format!("{count} {fault}"));
    println!("{count} seeds: {}", Vec::from_iter(counts).join(", "));
}

/// A flood is expensive, so few seeds have one.
#[test]
fn alert_arrives_despite_a_flood() {
    let scenarios = (1..).map(Scenario::new);
    let floods = scenarios.filter(|scenario| scenario.lie == Some(Lie::Flood));
    assert_holds(floods.take(1));
}

#[test]
fn same_seed_gives_same_messages() {
    for seed in 1..=3 {
        let times = || {
            let received = run(&Scenario::new(seed));
            Vec::from_iter(received.into_iter().map(|one| (one.at_ms, one.is_end)))
        };
        let (one, other) = (times(), times());
        assert_eq!(one, other, "seed {seed}");
    }
}

/// The loss is first reported for one node, and for the cluster once the dead node is silent.
#[test]
fn stale_report_beside_a_dead_node_does_not_delay_the_alert() {
    let scenario = Scenario::new(2570);
    assert!(scenario.nodes_die && scenario.lie == Some(Lie::RepeatsHealthyReport));
    assert_holds([scenario].into_iter());
}

/// The dead node must not become newer news than the loss of quorum that it caused.
#[test]
fn clock_set_back_does_not_displace_an_undelivered_alert() {
    let scenario = Scenario::new(156);
    let is_set_back = scenario.faults.jumps.iter().any(|(_, by_ms)| *by_ms < 0);
    assert!(is_set_back && scenario.nodes_die && scenario.faults.receiver.is_some());
    assert_holds([scenario].into_iter());
}

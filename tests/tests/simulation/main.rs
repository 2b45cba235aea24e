//! Runs the agent's uplink, the collector's cluster logic and its durable log in one thread with a
//! simulated clock. A seed decides how network and store fail. The state machines are the real
//! ones, without sockets and disks. [`Simulator::check`] has the final checks; `centre`, `node` and
//! `history` have the invariants.
//!
//! `QUORATE_SEEDS=1 QUORATE_SEED=N cargo test -p quorate-tests --test simulation` reruns one seed;
//! `cargo xtask gather simulation` runs more. Alerts have their own simulation, in `collector/src/simulation`.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "test code may panic"
)]

mod centre;
mod history;
mod leases;
mod node;
mod simulator;
mod wire;

use simulator::Simulator;

/// The default number of seeds: about two minutes, or a third of that with `QUORATE_QUICK`.
fn usual_seeds() -> u64 {
    match std::env::var_os("QUORATE_QUICK") {
        Some(_) => 33,
        None => 100,
    }
}

fn wanted(variable: &str, usual: u64) -> u64 {
    std::env::var(variable).map_or(usual, |number| number.parse().unwrap())
}

#[test]
fn invariants_hold_under_faults() {
    let first = wanted("QUORATE_SEED", 1);
    let seeds = first..first + wanted("QUORATE_SEEDS", usual_seeds());
    let (mut events, mut streams, mut restarts, mut incidents, mut leases) = (0, 0, 0, 0, 0);
    for seed in seeds.clone() {
        let mut simulator = Simulator::new(seed);
        simulator.live();
        simulator.come_to_rest();
        simulator.check();
        incidents += simulator.check_incidents();
        leases += simulator.check_leases();
        events += simulator.events();
        streams += simulator.streams();
        restarts += simulator.restarts();
    }
    // The checks above mean nothing if nothing happened.
    assert!(events > 0 && streams > 0 && restarts > 0 && incidents > 0 && leases > 0);
    println!(
        "{} seeds: {events} events, {streams} streams, {restarts} restarts of agents and collectors, {incidents} incidents, \
         {leases} leases",
        seeds.end - seeds.start
    );
}

#[test]
fn same_seed_gives_same_run() {
    let life = |seed| {
        let mut simulator = Simulator::new(seed);
        simulator.live();
        simulator.come_to_rest();
        (
            simulator.events(),
            simulator.streams(),
            simulator.restarts(),
            simulator.now_ms(),
        )
    };
    assert_eq!(life(7), life(7));
}

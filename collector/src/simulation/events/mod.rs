//! Checks that no event, problem or maintenance is lost while agents, collector, connections and store
//! fail. [`run`] has the final checks; [`history`] and the agents check their invariants on the way.
//!
//! `QUORATE_SEEDS=1 QUORATE_SEED=N cargo test -p quorate-collector --lib invariants_hold` reruns one
//! seed; `cargo xtask gather simulation` runs more.

mod history;
mod maintenances;
mod run;

use self::run::{Counts, Run};
use super::seeds;

#[test]
fn invariants_hold_under_faults() {
    let seeds = seeds(3, 100);
    let mut all = Counts::default();
    for seed in seeds.clone() {
        let counts = Run::new(seed).play();
        all.events += counts.events;
        all.streams += counts.streams;
        all.restarts += counts.restarts;
        all.problems += counts.problems;
        all.maintenances += counts.maintenances;
    }

    let Counts {
        events,
        streams,
        restarts,
        problems,
        maintenances,
    } = all;
    // The checks mean nothing if nothing happened.
    assert!(events > 0 && streams > 0 && restarts > 0 && problems > 0 && maintenances > 0);
    println!(
        "{} seeds: {events} events, {streams} streams, {restarts} restarts of agents and collectors, {problems} problems, \
         {maintenances} maintenances",
        seeds.end - seeds.start
    );
}

#[test]
fn same_seed_gives_same_run() {
    let counts = Run::new(7).play();
    assert_eq!(counts, Run::new(7).play());
}

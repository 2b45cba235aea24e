//! The protocol's guarantees, on a rack. Collector and agents are killed and restarted, and cables
//! and switches fail. At the end every event is stored exactly once, and the collector's state
//! matches the nodes. Cables stay pulled across several kills. Each has one problem, which is
//! never lost or duplicated and closes only after the cable is plugged in.
//!
//! `QUORATE_RESTARTS` sets how often the collector and an agent are killed; docs/development/testing.md has the
//! full volume.
//! Needs root, corosync, iproute2, util-linux and systemd's journald.
mod chaos;
mod flood;

use super::wanted;
use chaos::{Chaos, NODES};

const RESTARTS: u64 = 20;
/// After this many rounds, the test waits for all agents to reconnect. Without such pauses, the
/// constant faults would prevent any progress.
const ROUNDS_BETWEEN_RESTS: u64 = 5;
/// A cable stays pulled for this many rounds, followed by one round with all plugged in.
const ROUNDS_PULLED: u64 = 3;

#[test]
#[ignore = "long: needs root"]
fn every_event_and_problem_survives_kills_exactly_once() {
    let restarts = wanted("QUORATE_RESTARTS").unwrap_or(RESTARTS);
    let seed = wanted("QUORATE_SEED").unwrap_or_else(|| fastrand::u64(..));
    eprintln!("seed {seed}");
    let mut chaos = Chaos::start(seed);
    for round in 1..=restarts {
        chaos.pause();
        chaos.kill_the_collector();
        chaos.pause();
        chaos.kill_an_agent();
        chaos.pause();
        chaos.cut();
        match round % (ROUNDS_PULLED + 1) {
            1 => chaos.pull(),
            0 => chaos.plug(),
            _ => {}
        }
        chaos.observe();
        if round % ROUNDS_BETWEEN_RESTS == 0 {
            chaos.cluster.wait_for_agents().unwrap();
        }
    }
    chaos.plug();
    let written = chaos.stop_speakers();
    chaos.cluster.rack.wait_for_cluster().unwrap();
    chaos.cluster.wait_for_agents().unwrap();
    chaos.check_events(&written);
    chaos.check_state();
    chaos.check_problems();
    let lines: u64 = written.values().sum();
    eprintln!(
        "{restarts} times the collector and {restarts} times an agent killed: {lines} events of {NODES} nodes, each once; \
         {} problems, which came back {} times, none lost, doubled or renamed",
        chaos.history.count(),
        chaos.history.returns()
    );
}

//! A simulated site with its agents and its collector, in virtual time.
//!
//! The agents' sessions, the keeper, the rules, the alerts and their delivery are the real ones. The
//! nodes (`site::Simulator`), the connections, the store and the receiver are simulated, and can fail.
//! Three kinds of test use this:
//!
//! - [`stories`] play scripted faults, and compare all that Quorate says with a transcript;
//! - [`alerts`] checks that an alert arrives while store, clock, receiver and agents fail;
//! - [`events`] checks that no event, problem or maintenance is lost while programs and connections fail.

mod agent;
mod alerts;
mod collector;
mod events;
mod faults;
mod store;
mod stories;
mod wire;

use facts::corosync::conf::CorosyncConf;
use site::{Node, Simulator, Site};

use self::agent::Agent;
use self::collector::Collector;
use self::faults::Faults;

const CLUSTER_ID: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const CLUSTER_NAME: &str = "pve";
const VERSION: &str = "0.1.0";
/// The true time at the start: 2027-01-15 08:00 UTC.
const START_UNIX_MS: i64 = 1_800_000_000_000;

struct Simulation {
    site: Simulator,
    agents: Vec<Agent>,
    collector: Collector,
}

impl Simulation {
    /// Starts the collector of a site. `seed` decides all that is random.
    fn new(site: Site, faults: Faults, seed: u64) -> Self {
        // The store's delays and the jitter of retries use the thread's generator too.
        fastrand::seed(seed);
        let mut collector = Collector::new(&site, faults, seed);
        collector.start(0);
        Self {
            agents: site.nodes().map(Agent::new).collect(),
            site: Simulator::new(site, CLUSTER_NAME, START_UNIX_MS).unwrap(),
            collector,
        }
    }

    fn now_ms(&self) -> u64 {
        self.site.now_ms()
    }

    fn agent(&mut self, node: Node) -> &mut Agent {
        &mut self.agents[node.0 - 1]
    }

    fn advance(&mut self, ms: u64) {
        self.advance_to(self.now_ms() + ms);
    }

    fn advance_to(&mut self, end_ms: u64) {
        while self.now_ms() < end_ms {
            self.step(end_ms);
        }
    }

    /// Goes to the next moment at which the site or an agent has something to do.
    fn step(&mut self, end_ms: u64) {
        let mut next_ms = end_ms.min(self.site.next_change_ms());
        for agent in &mut self.agents {
            next_ms = next_ms.min(agent.step(&self.site, &self.collector));
        }

        let next_ms = next_ms.max(self.now_ms() + 1);
        self.collector.run_until(next_ms);
        self.site.advance_to(next_ms).unwrap();
    }
}

fn corosync_conf(site: &Simulator, node: Node) -> CorosyncConf {
    let report = site.report(node).unwrap();
    report
        .corosync_conf
        .known()
        .unwrap()
        .cluster
        .clone()
        .unwrap()
}

/// Returns the seeds that `QUORATE_SEED` and `QUORATE_SEEDS` name. By default there are `few`, or
/// `many` with `QUORATE_LONG`.
fn seeds(few: u64, many: u64) -> std::ops::Range<u64> {
    let number = |variable| {
        std::env::var(variable)
            .ok()
            .map(|text| text.parse().unwrap())
    };
    let usual = std::env::var_os("QUORATE_LONG").map_or(few, |_| many);
    let first = number("QUORATE_SEED").unwrap_or(1);
    first..first + number("QUORATE_SEEDS").unwrap_or(usual)
}

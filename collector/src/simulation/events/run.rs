//! One seed: two minutes of random faults, then rest, then the final checks.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use alerts::problem::Problems;
use facts::name::IfaceName;
use facts::network::lldp::Neighbour;
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use facts::report::{Fact, Family};
use fastrand::Rng;
use prost::Message as _;
use proto::v1;
use site::{Node, Site};

use super::history::{BONDS, Cables, History, open_bonds};
use super::maintenances::Asking;
use crate::cluster::keeper::state::MaintenanceAnswer;
use crate::cluster::keeper::view::ClusterView;
use crate::simulation::Simulation;
use crate::simulation::collector::{cluster_id, node_name};
use crate::simulation::faults::{Faults, StoreFault};
use crate::store::ledger::{EventsWanted, MAX_EVENTS_READ};

/// The sources whose readings are random.
const UNRELIABLE: [Family; 4] = [Family::Lldp, Family::Members, Family::Power, Family::Bonds];
const STEP_MS: u64 = 50;
/// The duration of the phase with faults.
const LIFE_MS: u64 = 120_000;
/// The longest time allowed for recovery.
const REST_MS: u64 = 300_000;
/// The step and the limit of the wait for problems to stop changing. A flapping one takes ten minutes
/// to close.
const CALM_STEP_MS: u64 = 500;
const CALM_MS: u64 = 700_000;
const MAX_DOWNTIME_MS: u64 = 20_000;
/// The longest time until one end of a connection notices that the other is gone.
const MAX_DETECTION_MS: u64 = 20_000;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) events: usize,
    pub(super) streams: u64,
    pub(super) restarts: u64,
    pub(super) problems: usize,
    pub(super) maintenances: usize,
}

pub(super) struct Run {
    seed: u64,
    rng: Rng,
    simulation: Simulation,
    collector_starts_ms: u64,
    cables: Cables,
    history: History,
    asking: Asking,
    answers: Arc<Mutex<Vec<MaintenanceAnswer>>>,
    restarts: u64,
}

impl Run {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let site = Site::parse("extends = 'simulated/two-bonds'").unwrap();
        let faults = Faults {
            store: Some((StoreFault::Erratic, 0..LIFE_MS)),
            ..Faults::default()
        };
        let mut simulation = Simulation::new(site, faults, seed);
        for agent in &mut simulation.agents {
            agent.max_pause_ms = 5_000;
            agent.max_delay_ms = 400;
            agent.clock_error_ms = rng.i64(-5_000_000..5_000_000);
        }
        Self {
            seed,
            rng,
            simulation,
            collector_starts_ms: 0,
            cables: Cables::default(),
            history: History::of(seed),
            asking: Asking::default(),
            answers: Arc::default(),
            restarts: 0,
        }
    }

    pub(super) fn play(mut self) -> Counts {
        while self.simulation.now_ms() < LIFE_MS {
            for node in self.simulation.site.site().nodes() {
                self.something_happens(node);
            }
            self.somebody_asks_for_the_maintenance();
            self.something_goes_wrong();
            self.step(STEP_MS);
        }
        self.come_to_rest();

        self.check_events();
        self.check_problems();
        let kept = self.simulation.collector.ledger.snapshot_now(&cluster_id());
        let agents = &self.simulation.agents;
        Counts {
            events: agents.iter().map(|agent| agent.events.len()).sum(),
            streams: agents.iter().map(|agent| agent.streams).sum(),
            restarts: self.restarts,
            problems: self.history.problems(),
            maintenances: self
                .asking
                .check(self.seed, &kept.unwrap().kept.maintenances),
        }
    }

    fn something_happens(&mut self, node: Node) {
        if self.rng.u8(0..10) == 0 {
            self.read_at_random(node);
        }
        if self.rng.u8(0..100) == 0 {
            let bond = self.rng.usize(0..BONDS);
            self.cables.toggle(&mut self.simulation.site, node, bond);
        }
        let count = match self.rng.u16(0..1000) {
            0 => self.rng.u64(100..3000),
            1..=100 => self.rng.u64(1..10),
            _ => 0,
        };
        self.simulation.agent(node).add_events(count);
    }

    /// Makes one source fail, vanish, give a new value or work again.
    fn read_at_random(&mut self, node: Node) {
        let family = UNRELIABLE[self.rng.usize(0..UNRELIABLE.len())];
        let fact = match (self.rng.u8(0..6), family) {
            (0, Family::Bonds) => family.failed(ReadError::other("permission denied")),
            (0, _) | (_, Family::Bonds) => return self.simulation.agent(node).stop_forging(family),
            (1, _) => family.absent(),
            (_, Family::Lldp) => random_neighbours(&mut self.rng),
            // A change in digits does not count as a new error, because tools put times in their
            // messages.
            _ => family.failed(ReadError::other(format!("reason {}", self.rng.lowercase()))),
        };
        self.simulation.agent(node).forge(fact);
    }

    fn random_node(&mut self) -> Node {
        Node(self.rng.usize(1..=self.simulation.agents.len()))
    }

    fn somebody_asks_for_the_maintenance(&mut self) {
        let keeper = self.simulation.collector.keeper().cloned();
        let Some(keeper) = keeper.filter(|_| self.rng.u8(0..40) == 0) else {
            return;
        };
        let node = node_name(self.random_node());
        let request = self.asking.next(&node, &mut self.rng);
        let answers = Arc::clone(&self.answers);
        self.simulation.collector.spawn(async move {
            let answer = keeper.maintenance(request).await;
            answers.lock().unwrap().extend(answer);
        });
    }

    fn detection_ms(&mut self) -> u64 {
        self.simulation.now_ms() + self.rng.u64(0..=MAX_DETECTION_MS)
    }

    fn break_connection(&mut self, node: Node) {
        let (agent_knows_ms, collector_knows_ms) = (self.detection_ms(), self.detection_ms());
        let agent = self.simulation.agent(node);
        agent.break_connection(agent_knows_ms, collector_knows_ms);
    }

    fn something_goes_wrong(&mut self) {
        let now_ms = self.simulation.now_ms();
        if self.rng.u8(0..100) == 0 {
            let node = self.random_node();
            self.break_connection(node);
        }
        if self.rng.u16(0..500) == 0 {
            let (node, collector_knows_ms) = (self.random_node(), self.detection_ms());
            self.simulation
                .agent(node)
                .restart(now_ms, collector_knows_ms);
            self.restarts += 1;
        }
        if self.simulation.collector.is_running() && self.rng.u16(0..400) == 0 {
            for node in self.simulation.site.site().nodes() {
                self.break_connection(node);
            }
            self.simulation.collector.crash();
            if self.rng.bool() {
                self.simulation.collector.ledger.power_cut();
            }
            self.collector_starts_ms = now_ms + self.rng.u64(0..MAX_DOWNTIME_MS);
            self.restarts += 1;
        }
    }

    fn view(&self) -> Option<Arc<ClusterView>> {
        Some(self.simulation.collector.keeper()?.view())
    }

    fn step(&mut self, step_ms: u64) {
        let now_ms = self.simulation.now_ms();
        if !self.simulation.collector.is_running() && self.collector_starts_ms <= now_ms {
            self.simulation.collector.start(now_ms);
        }
        self.simulation.advance(step_ms);

        for answer in self.answers.lock().unwrap().drain(..) {
            self.asking.receive(&answer);
        }
        let Some(view) = self.view() else {
            return self.history.blind();
        };
        self.check_ages(&view);
        // While the ledger fails, the view includes problems that a crash can lose.
        match view.are_alerts_kept {
            true => self.history.look(&view, &self.cables, now_ms + step_ms),
            false => self.history.blind(),
        }
    }

    /// Repairs most cables, and runs without faults until everything has arrived.
    fn come_to_rest(&mut self) {
        for node in self.simulation.site.site().nodes() {
            self.simulation.agent(node).stop_forging(Family::Bonds);
            for bond in 0..BONDS {
                if self.cables.is_pulled(node, bond) && self.rng.u8(0..4) > 0 {
                    self.cables.toggle(&mut self.simulation.site, node, bond);
                }
            }
        }
        self.step(STEP_MS);

        let end_ms = self.simulation.now_ms() + REST_MS;
        while let Some(why) = self.missing_data() {
            assert!(
                self.simulation.now_ms() < end_ms,
                "seed {}: {why}",
                self.seed
            );
            self.step(STEP_MS);
        }
        let end_ms = self.simulation.now_ms() + CALM_MS;
        while let Some(why) = self.missing_data().or_else(|| self.unsettled_problems()) {
            assert!(
                self.simulation.now_ms() < end_ms,
                "seed {}: {why}",
                self.seed
            );
            self.step(CALM_STEP_MS);
        }
    }

    /// Describes the data that has not arrived yet.
    fn missing_data(&self) -> Option<String> {
        let Some(view) = self.view() else {
            return Some("the collector is away".to_owned());
        };
        for agent in &self.simulation.agents {
            let node = agent.node;
            let Some(seen) = view.nodes.get(&node_name(node)) else {
                return Some(format!("{node} was not heard"));
            };

            let (kept, happened) = (seen.events_kept, agent.events.len() as u64);
            if kept != happened {
                return Some(format!("{kept} of {happened} events of {node} are kept"));
            }
            for family in UNRELIABLE {
                let sent = agent.facts.get(&family).map(|(read, _)| &*read.fact);
                let held = seen.facts.get(&family).map(|held| &*held.fact);
                if held.map(content) != sent.map(content) {
                    return Some(format!("{node}: {sent:?} is seen as {held:?}"));
                }
            }
        }
        None
    }

    /// Describes problems that are open although fixed, or not stored yet.
    fn unsettled_problems(&self) -> Option<String> {
        let view = self.view()?;
        if view.steps_waiting > 0 {
            return Some(format!("{} steps wait for the ledger", view.steps_waiting));
        }
        let (open, expected) = (open_bonds(&view), self.cables.degraded_bonds());
        (open != expected).then(|| format!("{open:?} are open, and {expected:?} are down"))
    }

    /// Checks that no fact appears fresher than it is.
    fn check_ages(&self, view: &ClusterView) {
        let mono_ms = self
            .simulation
            .collector
            .ask(async |keeper| keeper.now().mono_ms);
        let started_ms = (self.simulation.now_ms() - mono_ms).cast_signed();
        for agent in &self.simulation.agents {
            let Some(seen) = view.nodes.get(&node_name(agent.node)) else {
                continue;
            };
            for (family, (_, read_ms)) in &agent.facts {
                let believed_ms = seen
                    .facts
                    .get(family)
                    .map(|held| started_ms + held.read_at_ms);
                assert!(
                    believed_ms <= Some(read_ms.cast_signed()),
                    "seed {}: {family:?} of {} was read at {read_ms}, not at {believed_ms:?}",
                    self.seed,
                    agent.node
                );
            }
        }
    }

    /// Checks that replaying the ledger gives the same problems as the running collector and the
    /// store.
    fn check_problems(&self) {
        let ledger = &self.simulation.collector.ledger;
        let mut replayed = Problems::default();
        for step in ledger.all_steps(&cluster_id()) {
            replayed.apply(&step);
        }
        let kept = ledger.snapshot_now(&cluster_id()).unwrap().kept;
        assert_eq!(replayed, *kept.problems, "seed {}", self.seed);
        assert_eq!(
            replayed,
            *self.view().unwrap().problems,
            "seed {}",
            self.seed
        );
    }

    /// Checks that every event is stored exactly once, in its node's order.
    fn check_events(&self) {
        let mut kept: BTreeMap<_, Vec<String>> = BTreeMap::new();
        let mut wanted = EventsWanted {
            cluster: cluster_id(),
            node: None,
            after: 0,
            limit: MAX_EVENTS_READ,
        };
        loop {
            let events = self
                .simulation
                .collector
                .ledger
                .events_now(&wanted)
                .unwrap();
            let Some(last) = events.last() else {
                break;
            };
            wanted.after = last.place;
            for event in events {
                let body = v1::Event::decode(event.event.body.as_slice()).unwrap();
                let Some(v1::event::Event::ChangeJson(text)) = body.event else {
                    panic!("seed {}: {body:?} did not happen", self.seed);
                };
                kept.entry(event.event.node).or_default().push(text);
            }
        }

        for agent in &self.simulation.agents {
            let kept = kept.remove(&node_name(agent.node)).unwrap_or_default();
            assert!(
                kept == agent.events,
                "seed {}: {} of {} events of {} are kept, or not in their order",
                self.seed,
                kept.len(),
                agent.events.len(),
                agent.node
            );
        }
    }
}

/// Returns a fact without the time of its reading.
fn content(fact: &Fact) -> (Option<serde_json::Value>, Option<String>) {
    let error = fact.read_state().failed.map(ToString::to_string);
    (fact.to_json().known().cloned(), error)
}

fn random_neighbours(rng: &mut Rng) -> Fact {
    let mut value = Vec::new();
    for number in 0..rng.u8(0..4) {
        value.push(Neighbour {
            interface: IfaceName::new(format!("eno{number}")).ok(),
            port: Some(rng.u32(0..100).to_string()),
            ..Neighbour::default()
        });
    }
    Fact::Lldp(Reading::Known {
        value,
        at: jiff::Timestamp::UNIX_EPOCH,
        problems: Vec::new(),
    })
}

//! Plays a [`Scenario`], and collects the messages that the receiver accepts.

use facts::report::Family;
use judge::rule::names::QUORUM_LOST as RULE;
use proto::v1;
use serde_json::{Value, json};
use site::{Node, Site};

use super::scenario::{Lie, Scenario};
use crate::simulation::store::Observation;
use crate::simulation::{Simulation, corosync_conf};

const OTHER_COLLECTOR: &str = "22222222-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const FLOOD_BONDS: usize = 2_100;

/// A message that the webhook accepted.
#[derive(Debug, Clone)]
pub(super) struct Received {
    pub(super) at_ms: u64,
    pub(super) thread: String,
    pub(super) is_about_quorum: bool,
    pub(super) is_end: bool,
    pub(super) is_recorded: bool,
    #[expect(dead_code, reason = "shown when a seed fails")]
    summary: String,
}

impl Received {
    fn new(at_ms: u64, body: &Value) -> Self {
        Self {
            at_ms,
            thread: body["thread"].to_string(),
            is_about_quorum: body["problem"]["rule"] == RULE.name,
            is_end: body["kind"] == "over" || body["kind"] == "joined",
            is_recorded: body["recorded"] == true,
            summary: body["summary"].to_string(),
        }
    }

    pub(super) fn is_resolution(&self) -> bool {
        self.is_about_quorum && self.is_end
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    QuorumLost,
    QuorumBack,
    CollectorCrashes,
    CollectorStarts,
}

/// Runs a scenario until `end_ms`, or until `is_done` for the time and the messages so far.
pub(super) fn simulate(
    scenario: &Scenario,
    end_ms: u64,
    is_done: impl Fn(u64, &[Received]) -> bool,
) -> Vec<Received> {
    let mut simulation = set_up(scenario);
    let mut events = vec![
        (scenario.loss.start, Event::QuorumLost),
        (scenario.loss.end, Event::QuorumBack),
    ];
    if let Some(downtime) = &scenario.downtime {
        events.push((downtime.start, Event::CollectorCrashes));
        events.push((downtime.end, Event::CollectorStarts));
    }
    events.sort_by(|one, other| other.cmp(one));

    let mut received = Vec::new();
    while simulation.now_ms() < end_ms && !is_done(simulation.now_ms(), &received) {
        let next_ms = end_ms.min(simulation.now_ms() + 1_000);
        while let Some((at_ms, event)) = events.pop_if(|(at_ms, _)| *at_ms <= next_ms) {
            simulation.advance_to(at_ms);
            play(&mut simulation, scenario, event);
        }
        simulation.advance_to(next_ms);

        for (at_ms, observation) in simulation.collector.log.take() {
            if let Observation::Message(body) = observation {
                received.push(Received::new(at_ms, &body));
            }
        }
    }
    received
}

fn set_up(scenario: &Scenario) -> Simulation {
    let description = format!(
        "extends = 'simulated/two-cards'\nnodes = {}",
        scenario.nodes
    );
    let site = Site::parse(&description).unwrap();
    let mut simulation = Simulation::new(site, scenario.faults.clone(), scenario.seed);
    // The deadlines count from the moment at which the nodes know of the loss.
    simulation.site.skip_delays();

    let contesting = simulation.agents.iter_mut();
    for agent in contesting.take(scenario.contesting_nodes as usize) {
        agent.rival = Some(v1::Authority {
            collector: OTHER_COLLECTOR.to_owned(),
            epoch: 9,
        });
    }
    if let Some(lie) = scenario.lie {
        tell(&mut simulation, lie);
    }
    simulation
}

fn tell(simulation: &mut Simulation, lie: Lie) {
    let liar = simulation.agents.last_mut().unwrap();
    match lie {
        Lie::RepeatsHealthyReport => liar.repeat_report(&simulation.site),
        Lie::BogusNodelist => {
            let mut conf = corosync_conf(&simulation.site, liar.node);
            let own = conf.nodes.pop().unwrap();
            conf.nodes = vec![own; 6];
            for (id, entry) in (3..).zip(&mut conf.nodes) {
                entry.name = Some(format!("pve-{id:02}"));
                entry.node_id = Some(id);
                entry.addresses = [(0, format!("10.0.0.{id}"))].into();
            }
            liar.forge_nodelist(conf);
        }
        Lie::Flood => {
            // Each bond without link monitoring is a weak point.
            let mut bonds = Vec::new();
            for number in 0..FLOOD_BONDS {
                let ports = ["a", "b"].map(|side| json!({"name": format!("{side}{number}")}));
                bonds.push(
                    json!({"name": format!("bond{number}"), "mii_polling_ms": 0, "slaves": ports}),
                );
            }
            let (json, at) = (Value::from(bonds).to_string(), jiff::Timestamp::UNIX_EPOCH);
            liar.forge(Family::Bonds.known(&json, at, Vec::new()).unwrap());
        }
    }
}

fn play(simulation: &mut Simulation, scenario: &Scenario, event: Event) {
    let (paths, power) = match event {
        Event::QuorumLost => ("cut", "loses"),
        Event::QuorumBack => ("mended", "gets"),
        Event::CollectorCrashes => {
            simulation.collector.crash();
            return simulation.collector.ledger.power_cut();
        }
        Event::CollectorStarts => return simulation.collector.start(simulation.site.now_ms()),
    };

    let site = &mut simulation.site;
    site.play(&format!("path all to all on link 0 {paths}"))
        .unwrap();
    if scenario.nodes_die {
        let honest = scenario.nodes - u32::from(scenario.lie.is_some());
        for node in (2..=honest as usize).map(Node) {
            site.play(&format!("node {node} {power} power")).unwrap();
        }
    }
}

//! Injects random faults into a cluster, and checks that no event or problem is lost.

use std::collections::BTreeMap;
use std::time::Duration;

use facts::report::Family;
use facts::report::measure;
use facts::report::read_error::ReadError;
use proto::v1;
use proto::v1::event::Event as Kind;
use proto::v1::fact::State;
use quorate_tests::{CLUSTER_ID, History, Speaker, TIMEOUT, TestCluster, spoken, wait_until};
use serde_json::Value;

pub(crate) const NODES: usize = 8;
const LINKS: usize = 2;
/// The journal identifier for the test's log lines. The agent follows it, and nothing else in the
/// test cluster uses it.
pub(crate) const SPEAKER: &str = "pmxcfs";
const LONGEST_PAUSE_MS: u64 = 1_500;
/// The rule that names a port whose cable is pulled.
const PULLED: &str = "port-down";
/// The timeout for problems to close. A flapping problem closes only after ten quiet minutes.
const CALM: Duration = Duration::from_secs(700);
/// The kinds of facts that are compared between agent and collector. They do not change in a stable
/// cluster, except for measurements (`facts::report::measure`), which the comparison ignores.
const COMPARED: &[Family] = &[
    Family::Bonds,
    Family::Links,
    Family::Bridges,
    Family::Interfaces,
    Family::Corosync,
    Family::CorosyncConf,
    Family::Members,
    Family::Ha,
    Family::Guests,
    Family::Boot,
];

/// A cluster whose nodes log continuously, and the state of the faults injected so far.
pub(crate) struct Chaos {
    pub(crate) cluster: TestCluster,
    pub(crate) speakers: Vec<Speaker>,
    random: fastrand::Rng,
    pub(crate) history: History,
    pulled: Option<Pulled>,
}

/// A cable that stays pulled across kills, and its problem.
struct Pulled {
    node: String,
    link: usize,
}

impl Chaos {
    pub(crate) fn start(seed: u64) -> Self {
        let cluster = TestCluster::with_journals(NODES, LINKS).unwrap();
        let speakers = cluster.start_speakers(SPEAKER).unwrap();
        cluster.wait_for_agents().unwrap();
        Self {
            cluster,
            speakers,
            random: fastrand::Rng::with_seed(seed),
            history: History::default(),
            pulled: None,
        }
    }

    /// Sleeps for a random time.
    pub(crate) fn pause(&mut self) {
        std::thread::sleep(Duration::from_millis(self.random.u64(0..LONGEST_PAUSE_MS)));
    }

    pub(crate) fn kill_an_agent(&mut self) {
        let which = self.random.usize(0..self.cluster.agents.len());
        self.cluster.agents[which].kill().unwrap();
        self.pause();
        self.cluster.agents[which]
            .start(&self.cluster.rack)
            .unwrap();
    }

    pub(crate) fn kill_the_collector(&mut self) {
        self.cluster.collector.kill().unwrap();
        self.pause();
        self.cluster.collector.run(&self.cluster.rack).unwrap();
    }

    /// Pulls the cable of a node or of the collector, or kills a switch, for a moment.
    pub(crate) fn cut(&mut self) {
        let link = self.random.usize(0..LINKS);
        let who = self.random.usize(0..self.cluster.agents.len() + 2);
        let station = match self.cluster.agents.get(who) {
            Some(agent) => agent.node().to_owned(),
            None => self.cluster.collector.station().to_owned(),
        };
        let pulled = self.pulled.as_ref();
        if pulled.is_some_and(|pulled| pulled.node == station && pulled.link == link) {
            // The cable is already pulled and must stay so.
            self.pause();
        } else if who > self.cluster.agents.len() {
            self.cluster.rack.kill_switch(link).unwrap();
            self.pause();
            self.cluster.rack.revive_switch(link).unwrap();
        } else {
            self.cluster.rack.cut_cable(&station, link).unwrap();
            self.pause();
            self.cluster.rack.plug_cable(&station, link).unwrap();
        }
    }

    /// Pulls a cable until `plug` is called, and waits for its problem.
    pub(crate) fn pull(&mut self) {
        let link = self.random.usize(0..LINKS);
        let node = self.random.usize(0..self.cluster.agents.len());
        let node = self.cluster.agents[node].node().to_owned();
        self.cluster.rack.cut_cable(&node, link).unwrap();
        let port = format!("{node}/eth{link}");
        self.cluster.wait_for_problem(PULLED, &port).unwrap();
        self.pulled = Some(Pulled { node, link });
        self.observe();
    }

    pub(crate) fn plug(&mut self) {
        if let Some(pulled) = self.pulled.take() {
            self.cluster
                .rack
                .plug_cable(&pulled.node, pulled.link)
                .unwrap();
        }
    }

    /// Compares the problems with those seen earlier and with the pulled cable.
    pub(crate) fn observe(&mut self) -> Vec<v1::Problem> {
        let problems = self.cluster.problems().unwrap();
        self.history.observe(&problems).unwrap();
        if let Some(pulled) = &self.pulled {
            let port = format!("{}/eth{}", pulled.node, pulled.link);
            let mut open = problems.iter().flat_map(v1::Problem::open_findings);
            assert!(
                open.any(|finding| finding == (PULLED, &port)),
                "{port} is pulled: {problems:#?}"
            );
        }
        problems
    }

    /// Checks that all corosync link problems close after recovery.
    pub(crate) fn check_problems(&mut self) {
        let mut open = Vec::new();
        let over = wait_until("the problems to be over", CALM, || {
            open = self.observe();
            open.retain(|problem| {
                problem
                    .open_findings()
                    .iter()
                    .any(|(rule, _)| *rule == PULLED)
            });
            Ok(open.is_empty().then_some(()))
        });
        assert!(over.is_ok(), "{over:?}: {open:#?}");
    }

    /// Stops the logging programs and returns the number of lines that each node wrote.
    pub(crate) fn stop_speakers(&mut self) -> BTreeMap<String, u64> {
        let nodes = self
            .cluster
            .agents
            .iter()
            .map(|agent| agent.node().to_owned());
        let speakers = self.speakers.drain(..);
        nodes
            .zip(speakers)
            .map(|(node, speaker)| (node, speaker.stop().unwrap()))
            .collect()
    }

    pub(crate) fn check_events(&self, written: &BTreeMap<String, u64>) {
        let mut received = BTreeMap::new();
        let complete = wait_until("all events to arrive", TIMEOUT, || {
            received = self.received();
            let is_complete = written.iter().all(|(node, lines)| {
                let last = received.get(node).and_then(|received| received.last());
                *lines == 0 || last == Some(lines)
            });
            Ok(is_complete.then_some(()))
        });
        assert!(complete.is_ok(), "{complete:?}");
        for (node, lines) in written {
            let expected: Vec<u64> = (1..=*lines).collect();
            assert_eq!(
                received.get(node),
                Some(&expected),
                "of {node} each line comes once, in order"
            );
        }
    }

    /// Checks that each line of a flood is stored once, in order, after the earlier lines.
    pub(crate) fn check_flood(
        &self,
        earlier: &BTreeMap<String, u64>,
        lines: u64,
        mut meanwhile: impl FnMut(),
    ) {
        let mut received = BTreeMap::new();
        let expected = |before: u64| (1..=before).chain(1..=lines).collect::<Vec<_>>();
        let complete = wait_until("the flood to arrive", TIMEOUT, || {
            meanwhile();
            received = self.received();
            let mut all = earlier.iter();
            let is_complete = all.all(|(node, before)| {
                let received = received.get(node).map_or(0, Vec::len) as u64;
                received >= before + lines
            });
            Ok(is_complete.then_some(()))
        });
        assert!(complete.is_ok(), "{complete:?}");
        for (node, before) in earlier {
            assert_eq!(received.get(node), Some(&expected(*before)), "of {node}");
        }
    }

    /// Returns the numbers of the test's log lines by node, in the collector's order.
    fn received(&self) -> BTreeMap<String, Vec<u64>> {
        let mut received: BTreeMap<String, Vec<u64>> = BTreeMap::new();
        let mut keys = BTreeMap::new();
        let mut place = 0;
        for stored in self.cluster.events().unwrap() {
            assert!(stored.position > place, "places go up");
            place = stored.position;
            let event = stored.event.unwrap();
            let key = (stored.node.clone(), stored.spool_id, event.number);
            let before = keys.insert(key.clone(), stored.position);
            assert_eq!(before, None, "{key:?} is there twice");
            let Some(Kind::JournalJson(json)) = event.event else {
                let is_lost = matches!(event.event, Some(Kind::Missing(_)));
                assert!(!is_lost, "events of {} are missing", stored.node);
                continue;
            };
            if let Some(number) = spoken(&json, SPEAKER).unwrap() {
                received.entry(stored.node).or_default().push(number);
            }
        }
        received
    }

    pub(crate) fn check_state(&self) {
        for agent in &self.cluster.agents {
            let (mut own, mut known) = (BTreeMap::new(), BTreeMap::new());
            let same = wait_until("the state to be the node's own", TIMEOUT, || {
                own = own_facts(&agent.report(&self.cluster.rack)?);
                known = self.known_facts(agent.node());
                Ok((own == known).then_some(()))
            });
            assert!(same.is_ok(), "{}: {own:#?}\n{known:#?}", agent.node());
        }
    }

    fn known_facts(&self, node: &str) -> BTreeMap<&'static str, Value> {
        let facts = self
            .cluster
            .collector
            .report(&self.cluster.rack, CLUSTER_ID, node)
            .unwrap();
        let mut known = BTreeMap::new();
        for aged in facts {
            let fact = aged.fact.unwrap();
            let family = proto::fact::family(fact.family).unwrap();
            if !COMPARED.contains(&family) {
                continue;
            }
            let value = match fact.state.unwrap() {
                State::Known(known) => {
                    measure::without(family, &serde_json::from_str(&known.json).unwrap())
                }
                State::Failed(error) => serde_json::json!(ReadError::from(error)),
                State::Absent(_) => Value::String("absent".to_owned()),
            };
            known.insert(family.key(), value);
        }
        known
    }
}

/// Like `known_facts`, from the agent's own snapshot.
fn own_facts(report: &Value) -> BTreeMap<&'static str, Value> {
    let value = |family: &Family| {
        let reading = &report[family.key()];
        let value = ["known", "failed"].iter().find_map(|key| reading.get(key));
        let value = measure::without(*family, value.unwrap_or(reading));
        (family.key(), value)
    };
    COMPARED.iter().map(value).collect()
}

//! Runs active network tests: echo tests before a verdict, and all tests when a person starts them.
//!
//! The collector only sets the order. The agents choose what to send, and report the results as facts.
//! A switch can shut a port down for its test frames, so only one port in the cluster sends at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use facts::name::{IfaceName, NodeName};
use facts::network::active_tests::{Flow, Step, StepAnswer};
use facts::report::Facts as _;
use facts::text::counted;
use health::topology::PortId;
use judge::report::network_test::{self, PlannedPort, PortState};
use proto::v1::{NetworkTestStep, probe::Question};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

use crate::cluster::keeper::handle::Keeper;

const ECHO_TIMEOUT: Duration = Duration::from_secs(4);
/// The time for one step of a frame test.
const STEP_TIMEOUT: Duration = Duration::from_secs(28);
/// A verdict uses tests that began at most this long before it. So a flood of verdicts causes no flood
/// of packets, and leaves room for other questions to the nodes.
const REUSE_ECHOES_MS: u64 = 5_000;
/// The maximum number of lines of progress that are stored.
const MAX_LINES: usize = 4_096;

/// The flows that each node has sent.
type Sent = BTreeMap<NodeName, Vec<Flow>>;

/// Runs the echo tests, unless they have just run for another verdict.
pub(crate) async fn before_verdict(keeper: &Keeper) {
    let came_ms = keeper.now().mono_ms;
    let mut echoed_ms = keeper.answer_cache().tests.echoed_ms.lock().await;
    if echoed_ms.is_none_or(|ms| ms + REUSE_ECHOES_MS <= came_ms) {
        let began_ms = keeper.now().mono_ms;
        run_echo_tests(keeper).await;
        *echoed_ms = Some(began_ms);
    }
}

/// Lets the nodes read their learnt addresses and run their echo tests. Returns the number of nodes
/// that ran any.
async fn run_echo_tests(keeper: &Keeper) -> usize {
    let (view, now) = (keeper.view(), keeper.now());
    let (mut steps, mut with_echoes) = (Vec::new(), Vec::new());
    for node in view.seen.fresh(now) {
        let Some(tests) = node.tests() else {
            continue;
        };
        steps.push((node.name().clone(), Step::Echo));
        if !tests.echoes.is_empty() {
            with_echoes.push(node.name().clone());
        }
    }

    let answers = run_steps(keeper, steps).await;
    with_echoes.retain(|node| answers.get(node).is_some_and(Result::is_ok));
    with_echoes.len()
}

/// Starts all tests for a person. Does nothing while such a run is under way.
pub(crate) fn start(keeper: &Keeper) {
    let mut progress = keeper.answer_cache().tests.progress();
    if std::mem::replace(&mut progress.is_running, true) {
        return;
    }
    progress.lines.clear();

    let keeper = keeper.clone();
    let runner = Runner {
        keeper: keeper.clone(),
    };
    tokio::spawn(async move {
        // A task of its own, so that even a panic ends the run.
        let result = tokio::spawn(async move { runner.run_all_tests().await }).await;
        let result = result.unwrap_or_else(|panic| Err(panic.to_string()));

        let mut progress = keeper.answer_cache().tests.progress();
        progress.is_running = false;
        progress.is_unfinished = result.is_err();
        if let Err(why) = result {
            progress.lines.push(format!("Stopped: {why}."));
        }
    });
}

/// A run that a person has started. Any failed step ends it, even a missing answer: the switch may
/// have cut that node off.
struct Runner {
    keeper: Keeper,
}

impl Runner {
    fn report_progress(&self, line: String) {
        let mut progress = self.keeper.answer_cache().tests.progress();
        if progress.lines.len() < MAX_LINES {
            progress.lines.push(line);
        }
    }

    async fn run_all_tests(&self) -> Result<(), String> {
        let nodes = run_echo_tests(&self.keeper).await;
        if nodes > 0 {
            self.report_progress(format!("Echo tests ran on {}.", counted(nodes, "node")));
        }

        let ports = self.ready_ports().await;
        self.run_frame_tests(&ports).await?;

        // The partner of a faulty port can be spared only after a test has shown the repair.
        let now_ready = self.ready_ports().await;
        if now_ready.len() > ports.len() {
            self.report_progress("More ports can be tested now.".to_owned());
            self.run_frame_tests(&now_ready).await?;
        }
        Ok(())
    }

    async fn ready_ports(&self) -> Vec<PlannedPort> {
        // The view must have what the nodes reported before their last answers.
        self.keeper.refresh().await;
        let (view, now) = (self.keeper.view(), self.keeper.now());
        let plan = spawn_blocking(move || network_test::plan(&view.scene(now)));
        let mut ports = plan.await.unwrap_or_default();
        ports.retain(|port| port.state == PortState::Ready);
        ports
    }

    /// Fails if a port has lost its link since the run began, or can no longer be spared.
    async fn ensure_still_ready(&self, ports: &[PlannedPort]) -> Result<(), String> {
        let ready = self.ready_ports().await;

        // A maintenance was allowed on the promise that the other ports stay.
        let maintenances = self.keeper.view().maintenances.clone();
        if maintenances.is_none_or(|maintenances| maintenances.current().is_some()) {
            return Err(
                "no frames are sent during a maintenance; see `quorate maintenance`".to_owned(),
            );
        }
        if ports.iter().all(|port| ready.contains(port)) {
            return Ok(());
        }
        Err(
            "a port or a node failed during the test; see `quorate status`, then test again"
                .to_owned(),
        )
    }

    /// Lets each port announce its address, then send to the others, and has the arrivals reported.
    async fn run_frame_tests(&self, ports: &[PlannedPort]) -> Result<(), String> {
        let mut by_node: BTreeMap<NodeName, BTreeSet<IfaceName>> = BTreeMap::new();
        for planned in ports {
            let (node, port) = planned.id.clone();
            by_node.entry(node).or_default().insert(port);
        }
        if by_node.len() < 2 {
            return Ok(());
        }

        for (number, planned) in (1..).zip(ports) {
            self.ensure_still_ready(ports).await?;

            let ((node, port), mac, all) = (planned.id.clone(), &planned.mac, ports.len());
            self.report_progress(format!(
                "Trying address {number} of {all}: {mac} on {node} {port}."
            ));
            run_step(&self.keeper, &node, &Step::Announce { port }).await?;
        }

        let run = RandomState::new().hash_one(self.keeper.now().unix_ms);
        let sent = self.send_in_turn(run, ports, &by_node).await;

        // A run that has failed only closes its sockets. A part of the results could blame the wrong port.
        let steps = finish_steps(run, by_node.keys(), sent.as_ref().unwrap_or(&Sent::new()));
        let finished = run_steps(&self.keeper, steps).await;
        sent?;
        for answer in finished.into_values() {
            answer?;
        }
        Ok(())
    }

    /// Lets one port after the other send, while all listen.
    async fn send_in_turn(
        &self,
        run: u64,
        ports: &[PlannedPort],
        by_node: &BTreeMap<NodeName, BTreeSet<IfaceName>>,
    ) -> Result<Sent, String> {
        let mut listen = Vec::new();
        for (node, ports) in by_node.clone() {
            listen.push((node, Step::Listen { run, ports }));
        }

        let mut listening: BTreeSet<PortId> = BTreeSet::new();
        for (node, answer) in run_steps(&self.keeper, listen).await {
            for port in answer?.listening {
                listening.insert((node.clone(), port));
            }
        }

        let mut sent = Sent::new();
        for (number, planned) in (1..).zip(ports) {
            let steps = by_node
                .keys()
                .map(|node| (node.clone(), Step::Continue { run }));
            for answer in run_steps(&self.keeper, steps.collect()).await.into_values() {
                answer?;
            }
            self.ensure_still_ready(ports).await?;

            let ((node, port), all) = (planned.id.clone(), ports.len());
            self.report_progress(format!("Testing port {number} of {all}: {node} {port}."));
            let send = Step::Send {
                run,
                port,
                listening: listening.clone(),
            };
            let answer = run_step(&self.keeper, &node, &send).await?;
            sent.entry(node).or_default().extend(answer.flows);
        }
        Ok(sent)
    }
}

/// Runs one step on each of these nodes, side by side.
async fn run_steps(
    keeper: &Keeper,
    steps: Vec<(NodeName, Step)>,
) -> BTreeMap<NodeName, Result<StepAnswer, String>> {
    let mut asked = JoinSet::new();
    for (node, step) in steps {
        let keeper = keeper.clone();
        asked.spawn(async move {
            let answer = run_step(&keeper, &node, &step).await;
            (node, answer)
        });
    }
    asked.join_all().await.into_iter().collect()
}

async fn run_step(keeper: &Keeper, node: &NodeName, step: &Step) -> Result<StepAnswer, String> {
    let limit = match step {
        Step::Echo => ECHO_TIMEOUT,
        _ => STEP_TIMEOUT,
    };
    let step_json = serde_json::to_string(step).map_err(|error| error.to_string())?;
    let question = Question::NetworkTest(NetworkTestStep { step_json });

    let Ok(answer) = timeout(limit, keeper.ask(node, question)).await else {
        return Err(format!(
            "{node} did not answer within {} s",
            limit.as_secs()
        ));
    };
    let answer = answer.map_err(|error| error.to_string())?;
    serde_json::from_str(&answer).map_err(|error| format!("{node} sent an invalid answer: {error}"))
}

/// Builds the last step of a frame test, which tells each receiver what was sent to it. A node's
/// word counts only for frames from its own ports.
fn finish_steps<'a>(
    run: u64,
    receivers: impl Iterator<Item = &'a NodeName>,
    sent: &Sent,
) -> Vec<(NodeName, Step)> {
    let mut steps = Vec::new();
    for receiver in receivers {
        let mut flows = Vec::new();
        for (sender, claimed) in sent {
            for flow in claimed {
                if flow.from.0 == *sender && flow.to.0 == *receiver {
                    flows.push(flow.clone());
                }
            }
        }

        let senders = sent.keys().cloned().collect();
        let finish = Step::Finish {
            run,
            senders,
            flows,
        };
        steps.push((receiver.clone(), finish));
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receiver_expects_only_what_its_senders_confirmed_for_themselves() {
        let name = |name: &str| NodeName::new(name).unwrap();
        let flow = |from: &str, to: &str| Flow {
            from: (name(from), IfaceName::new("nic0").unwrap()),
            to: (name(to), IfaceName::new("nic0").unwrap()),
            bytes: 1_500,
            vlans: vec![None],
        };
        // `paused` has not answered, and `liar` claims that it has sent frames.
        let flows = vec![flow("liar", "a"), flow("paused", "a"), flow("liar", "b")];
        let sent = BTreeMap::from([(name("liar"), flows)]);
        let expected = Step::Finish {
            run: 7,
            senders: [name("liar")].into(),
            flows: vec![flow("liar", "a")],
        };
        let steps = finish_steps(7, [name("a")].iter(), &sent);
        assert_eq!(steps, [(name("a"), expected)]);
    }
}

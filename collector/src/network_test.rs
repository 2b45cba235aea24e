//! Runs active network tests: on request, before a verdict, and periodically.
//!
//! The collector only sets the order. The agents choose what to send, and report the results as facts.
//! A cluster has one run of frame tests at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use facts::name::{IfaceName, NodeName};
use facts::network_tests::{Step, StepAnswer};
use facts::report::Facts as _;
use facts::text::counted;
use health::element::Element;
use health::topology::PortId;
use judge::gate::{Action, Request};
use judge::network_test::{self, PlannedPort, PortState};
use proto::v1::{NetworkTestStep, probe::Question};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::clusters::keepers::Keepers;
use crate::declarations::Declarations;
use crate::keeper::handle::Keeper;

const ECHO_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a verdict waits for all its tests. The client waits 10 s.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(7);
/// The time for a step that sends frames, and for one that does not.
const SEND_TIMEOUT: Duration = Duration::from_secs(28);
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// A verdict uses tests that began at most this long before it. So a flood of verdicts causes no flood
/// of packets, and leaves room for other questions to the nodes.
const REUSE_ECHOES_MS: u64 = 5_000;
const REUSE_FRAMES_MS: u64 = 10_000;
/// The interval at which periodic runs are looked for.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of lines of progress that are stored.
const MAX_LINES: usize = 1_024;

#[derive(Clone)]
struct Runner {
    keeper: Keeper,
    declared: Declarations,
    /// Whether a person has started the run and reads its progress.
    is_by_person: bool,
}

/// Starts all tests for a person, with the first tests of new ports. Does nothing while such a run is
/// under way.
pub(crate) fn start(keeper: &Keeper, declared: &Declarations) {
    let mut progress = keeper.answer_cache().tests.progress();
    if std::mem::replace(&mut progress.is_running, true) {
        return;
    }
    progress.lines.clear();
    let (keeper, runner) = (keeper.clone(), Runner::new(keeper, declared, true));
    tokio::spawn(async move {
        // A task of its own, so that even a panic ends the run.
        drop(tokio::spawn(async move { runner.run_all_tests().await }).await);
        keeper.answer_cache().tests.progress().is_running = false;
    });
}

/// Runs the echo tests. Also runs the frame tests for a switch, or if a guest's network needs proof. A run
/// that takes too long goes on, and the verdict uses earlier results.
pub(crate) async fn before_verdict(keeper: &Keeper, declared: &Declarations, request: &Request) {
    let runner = Runner::new(keeper, declared, false);
    let came_ms = keeper.now().mono_ms;
    let has_switch = request
        .elements
        .iter()
        .any(|element| matches!(element, Element::Switch(_) | Element::LacpSystem(_)));
    let can_move_guests = !request.nodes.is_empty() && request.action != Action::Network;

    let run = tokio::spawn(async move {
        runner.run_echo_tests_if_due(came_ms).await;

        if has_switch || (can_move_guests && runner.can_prove_a_move().await) {
            let since_ms = came_ms.saturating_sub(REUSE_FRAMES_MS);
            runner.run_frame_tests_if_due(since_ms).await;
        }
    });
    drop(timeout(VERDICT_TIMEOUT, run).await);
}

/// Runs frame tests in the clusters whose nodes ask for periodic runs. Never completes.
pub(crate) async fn run_periodically(keepers: &Keepers) {
    loop {
        sleep(POLL_INTERVAL).await;
        for (_, keeper) in keepers.all().await {
            let (view, now) = (keeper.view(), keeper.now());
            let period_s = network_test::period_s(&keepers.declared().scene(&view.seen, now));
            let Some(period_s) = period_s else {
                continue;
            };
            if !view.is_authority() {
                continue;
            }

            let since_ms = now.mono_ms.saturating_sub(u64::from(period_s) * 1_000);
            let is_due = match keeper.answer_cache().tests.began_ms.try_lock() {
                Ok(began_ms) => began_ms.is_none_or(|ms| ms < since_ms),
                // A run is under way.
                Err(_) => false,
            };
            if is_due {
                let runner = Runner::new(&keeper, keepers.declared(), false);
                tokio::spawn(async move { runner.run_frame_tests_if_due(since_ms).await });
            }
        }
    }
}

impl Runner {
    fn new(keeper: &Keeper, declared: &Declarations, is_by_person: bool) -> Self {
        Self {
            keeper: keeper.clone(),
            declared: declared.clone(),
            is_by_person,
        }
    }

    /// Adds a line of progress, if a person started this run.
    fn report_progress(&self, line: String) {
        let mut progress = self.keeper.answer_cache().tests.progress();
        if self.is_by_person && progress.lines.len() < MAX_LINES {
            progress.lines.push(line);
        }
    }

    /// Runs the echo tests, tries each new port, and runs the frame tests if no new port failed.
    async fn run_all_tests(&self) {
        let mut began_ms = self.keeper.answer_cache().tests.began_ms.lock().await;
        let nodes = self.run_echo_tests().await;
        if nodes > 0 {
            self.report_progress(format!(
                "Echo tests ran on {}.",
                counted(nodes as u64, "node")
            ));
        }
        if self.test_new_ports().await {
            *began_ms = Some(self.keeper.now().mono_ms);
            self.run_frame_tests().await;
        }
        self.keeper.refresh().await;
    }

    /// Runs the frame tests, unless a run began at or after `since_ms`. Skips them during a
    /// maintenance, which takes links down.
    async fn run_frame_tests_if_due(&self, since_ms: u64) {
        let mut began_ms = self.keeper.answer_cache().tests.began_ms.lock().await;
        let leases = self.keeper.view().leases.clone();
        let is_free = leases.is_some_and(|leases| leases.current().is_none());
        if is_free && began_ms.is_none_or(|ms| ms < since_ms) {
            *began_ms = Some(self.keeper.now().mono_ms);
            self.run_frame_tests().await;
        }
    }

    /// Runs the echo tests, unless a run began less than `REUSE_ECHOES_MS` before `came_ms`.
    async fn run_echo_tests_if_due(&self, came_ms: u64) {
        let mut echoed_ms = self.keeper.answer_cache().tests.echoed_ms.lock().await;
        if echoed_ms.is_none_or(|ms| ms + REUSE_ECHOES_MS <= came_ms) {
            *echoed_ms = Some(self.keeper.now().mono_ms);
            self.run_echo_tests().await;
        }
    }

    /// Lets the nodes read their learnt addresses and run their echo tests. Returns the number of nodes
    /// that ran any.
    async fn run_echo_tests(&self) -> usize {
        let (view, now) = (self.keeper.view(), self.keeper.now());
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

        let answers = self.ask_all(steps, ECHO_TIMEOUT).await;
        with_echoes.retain(|node| answers.contains_key(node));
        with_echoes.len()
    }

    /// Whether frame tests could confirm an unproven network path that a guest needs when it moves
    /// to another node.
    async fn can_prove_a_move(&self) -> bool {
        let (view, now) = (self.keeper.view(), self.keeper.now());
        let has_frame_tests = view
            .seen
            .fresh(now)
            .any(|node| node.tests().is_some_and(|tests| tests.frames.is_some()));
        if !has_frame_tests {
            return false;
        }

        // The view must have the addresses that the nodes have just read.
        self.keeper.refresh().await;
        let (view, now) = (self.keeper.view(), self.keeper.now());
        let declared = self.declared.clone();
        let asked = move || network_test::can_prove_a_move(&declared.scene(&view.seen, now));
        spawn_blocking(asked).await.unwrap_or(false)
    }

    async fn ports_in_state(&self, state: PortState) -> Vec<PlannedPort> {
        // The view must have what the nodes reported before their last answers.
        self.keeper.refresh().await;
        let (view, now) = (self.keeper.view(), self.keeper.now());
        let declared = self.declared.clone();
        let plan = spawn_blocking(move || network_test::plan(&declared.scene(&view.seen, now)));
        let mut ports = plan.await.unwrap_or_default();
        ports.retain(|port| port.state == state);
        ports
    }

    /// Tries one new port after the other. Returns `false` if one fails, even by a missing answer:
    /// the switch may have cut the node off.
    async fn test_new_ports(&self) -> bool {
        let mut done: BTreeSet<PortId> = BTreeSet::new();
        loop {
            let mut waiting = self.ports_in_state(PortState::Untried).await;
            waiting.retain(|port| !done.contains(&port.id));
            let Some(PlannedPort { id, mac, .. }) = waiting.first() else {
                return true;
            };
            let ((node, port), all) = (id.clone(), done.len() + waiting.len());
            done.insert(id.clone());
            let number = done.len();
            self.report_progress(format!(
                "First test {number} of {all}: {node} {port}, as {mac}."
            ));
            let step = (node, Step::Try { port });
            if self.ask_all(vec![step], SEND_TIMEOUT).await.is_empty() {
                return false;
            }
        }
    }

    /// Has all ready ports listen, send test frames to each other, and report which ones arrived.
    async fn run_frame_tests(&self) {
        let mut ports: BTreeMap<NodeName, BTreeSet<IfaceName>> = BTreeMap::new();
        for PlannedPort { id, .. } in self.ports_in_state(PortState::Ready).await {
            ports.entry(id.0).or_default().insert(id.1);
        }
        if ports.len() < 2 {
            return;
        }

        let run = RandomState::new().hash_one(self.keeper.now().unix_ms);
        let mut steps = Vec::new();
        for (node, ports) in ports {
            steps.push((node, Step::Listen { run, ports }));
        }
        let listeners = self.ask_all(steps, STEP_TIMEOUT).await;

        let mut listening: BTreeSet<PortId> = BTreeSet::new();
        for (node, answer) in &listeners {
            for port in &answer.listening {
                listening.insert((node.clone(), port.clone()));
            }
        }
        self.report_progress(format!(
            "Sending test frames on {} of {}.",
            counted(listening.len() as u64, "port"),
            counted(listeners.len() as u64, "node")
        ));

        let send = Step::Send { run, listening };
        let steps = Vec::from_iter(listeners.keys().map(|node| (node.clone(), send.clone())));
        let sent = self.ask_all(steps, SEND_TIMEOUT).await;

        self.ask_all(finish_steps(run, listeners.keys(), &sent), STEP_TIMEOUT)
            .await;
        self.keeper.refresh().await;
    }

    /// Runs the steps side by side, and returns the answers of those that succeeded.
    async fn ask_all(
        &self,
        steps: Vec<(NodeName, Step)>,
        limit: Duration,
    ) -> BTreeMap<NodeName, StepAnswer> {
        let mut asked = JoinSet::new();
        for (node, step) in steps {
            let keeper = self.keeper.clone();
            asked.spawn(async move {
                match timeout(limit, run_step(&keeper, &node, &step)).await {
                    Ok(answer) => answer.map(|answer| (node, answer)),
                    Err(_) => Err(format!(
                        "{node} did not answer within {} s",
                        limit.as_secs()
                    )),
                }
            });
        }

        let mut answers = BTreeMap::new();
        for result in asked.join_all().await {
            match result {
                Ok((node, answer)) => drop(answers.insert(node, answer)),
                Err(why) => {
                    tracing::debug!("network test: {why}");
                    self.report_progress(format!("{why}."));
                }
            }
        }
        answers
    }
}

async fn run_step(keeper: &Keeper, node: &NodeName, step: &Step) -> Result<StepAnswer, String> {
    let step_json = serde_json::to_string(step).map_err(|error| error.to_string())?;
    let question = Question::NetworkTest(NetworkTestStep { step_json });
    let answer = keeper.ask(node, question).await;
    let answer = answer.map_err(|error| error.to_string())?;
    serde_json::from_str(&answer).map_err(|error| format!("{node} sent an invalid answer: {error}"))
}

/// Builds the last step of a frame test, which tells each receiver what was sent to it. A node's
/// word counts only for frames from its own ports.
fn finish_steps<'a>(
    run: u64,
    receivers: impl Iterator<Item = &'a NodeName>,
    sent: &BTreeMap<NodeName, StepAnswer>,
) -> Vec<(NodeName, Step)> {
    let mut steps = Vec::new();
    for receiver in receivers {
        let mut flows = Vec::new();
        for (sender, answer) in sent {
            for flow in &answer.flows {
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
    use facts::network_tests::Flow;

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
        let answer = StepAnswer {
            flows: vec![flow("liar", "a"), flow("paused", "a"), flow("liar", "b")],
            ..StepAnswer::default()
        };
        let sent = BTreeMap::from([(name("liar"), answer)]);
        let expected = Step::Finish {
            run: 7,
            senders: [name("liar")].into(),
            flows: vec![flow("liar", "a")],
        };
        let steps = finish_steps(7, [name("a")].iter(), &sent);
        assert_eq!(steps, [(name("a"), expected)]);
    }
}

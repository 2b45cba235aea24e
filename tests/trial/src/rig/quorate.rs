//! Installs Quorate on a site as the README describes, and asks it through the command line.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_tests::{Hook, Reply};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use site::{Event, Harmless, Node, NodeFault, PortFault, Site, SwitchFault};

use super::Rig;
use super::machine::{Machine, output_of};
use crate::action::Action;
use crate::record::{Answer, Forecast, Message, MessageKind, Problem, Verdict};
use crate::sandbox::{OUTPUT, RECORDING_FILE};

pub(super) const OPERATOR: &str = "/var/lib/quorate/operator.json";
/// Exists on a node once its agent has joined.
const AGENT_STATE: &str = "/var/lib/quorate/agent";

const MAX_ATTEMPTS: u32 = 4;

pub(crate) struct Quorate {
    receiver: Hook,
}

/// Starts a node's agent, if it has joined.
pub(super) fn start_agent(node: &Machine) -> Result<()> {
    if node.path(AGENT_STATE).exists() {
        node.start("quorate-agent run")?;
    }
    Ok(())
}

/// The parts of `quorate network test --json` that trials read.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct TestResults {
    pub(super) echo_paths_passed: usize,
    pub(super) frame_paths_passed: usize,
    pub(super) faults: Vec<Value>,
    pub(super) stops: Vec<Value>,
    is_unfinished: bool,
    progress: Vec<String>,
    ports: Vec<TestPort>,
    error: Option<String>,
}

#[derive(Debug, Deserialize)]
struct TestPort {
    node: String,
    state: String,
}

/// Enables frame tests from the agent's next start. Cards without a bond are tested although
/// the site may need them.
pub(super) fn allow_frame_tests(rig: &Rig, node: Node) -> Result<()> {
    let single = rig
        .site
        .cards
        .iter()
        .filter(|(_, card)| card.bond.is_none());
    let ports = Vec::from_iter(single.map(|(name, _)| format!("--port {name}"))).join(" ");
    rig.node(node)?
        .run(&format!("quorate-agent frame-tests enable {ports}"))
}

/// Waits until every node has ports for frame tests, and none is stopped or settling.
pub(super) fn wait_for_ready_ports(rig: &mut Rig) -> Result<()> {
    rig.wait_until("the ports for frame tests", |rig| {
        let ports = TestResults::deserialize(ask(rig, "network test --dry-run")?)?.ports;
        let has_port = |node: Node| ports.iter().any(|port| port.node == node.to_string());
        let is_settled = |port: &TestPort| matches!(port.state.as_str(), "ready" | "indispensable");
        let is_done = rig.site.nodes().all(has_port) && ports.iter().all(is_settled);
        Ok((!is_done).then(|| format!("{ports:?}")))
    })
}

/// Runs `quorate network test`. A run takes so long that the site must be kept going meanwhile.
pub(super) fn test_network(rig: &mut Rig) -> Result<TestResults> {
    let command = format!("quorate network test --json --identity {OPERATOR}");
    let mut child = rig.host("collector")?.spawn(&command)?;
    while child.try_wait()?.is_none() {
        rig.idle(Duration::from_millis(200))?;
    }
    let results: TestResults = serde_json::from_str(&output_of(child)?)?;
    match &results.error {
        Some(error) => bail!("`{command}` failed: {error}"),
        None => Ok(results),
    }
}

impl Quorate {
    /// Starts the collector and all agents, and waits until they are connected.
    pub(crate) fn install(rig: &mut Rig, events: &[Event]) -> Result<Self> {
        let (collector, address) = (
            rig.host("collector")?,
            rig.site.collector_address().to_owned(),
        );
        let receiver = Hook::listen(collector.container.init(), |_| Reply::Status(200))?;

        let config = [
            thresholds(&rig.site, events),
            rig.site.switch_declarations(),
            receiver.receiver(),
        ]
        .concat();
        collector.write("/etc/quorate/collector.toml", config)?;
        collector.run(&format!(
            "mkdir -p /var/lib/quorate
             quorate-collector init --address {address}
             quorate-collector add operator anna --out {OPERATOR}"
        ))?;
        let token: Value =
            serde_json::from_str(&collector.output("quorate-collector add token --json")?)?;
        let token = token
            .get("token")
            .and_then(Value::as_str)
            .context("there is no token")?;
        collector.start("quorate-collector run")?;
        let enrolment = if address.contains(':') {
            format!("'[{address}]:7461'")
        } else {
            address
        };
        for node in rig.site.nodes() {
            rig.wait_until("an agent to join", |rig| {
                let joined = rig
                    .node(node)?
                    .run(&format!("echo {token} | quorate-agent join {enrolment}"));
                Ok(joined.err().map(|error| error.to_string()))
            })?;
            if rig.site.frame_tests {
                allow_frame_tests(rig, node)?;
            }
            start_agent(rig.node(node)?)?;
        }
        rig.wait_until("all agents to report", |rig| {
            let status: Value = ask(rig, "status")?;
            let nodes = status
                .pointer("/clusters/0/nodes")
                .and_then(Value::as_array);
            let quorate = nodes
                .into_iter()
                .flatten()
                .filter(|node| node.get("quorate") == Some(&Value::Bool(true)));
            Ok((quorate.count() < rig.site.nodes).then(|| status.to_string()))
        })?;
        if rig.site.frame_tests {
            wait_for_ready_ports(rig)?;
            let results = test_network(rig)?;
            ensure!(results.frame_paths_passed > 0, "no frames: {results:?}");
        }
        Ok(Self { receiver })
    }

    /// Runs the frame tests if the site has them, as an admin would after work on the network.
    pub(crate) fn test_frames(&self, rig: &mut Rig) -> Result<()> {
        if !rig.site.frame_tests {
            return Ok(());
        }

        // Heavy loss makes LACP drop a member now and then, which ends a run without a result.
        for _ in 0..MAX_ATTEMPTS {
            let results = test_network(rig)?;
            if !results.is_unfinished {
                break;
            }
            println!(
                "the frame tests did not finish: {:?}",
                results.progress.last()
            );
            rig.idle(Duration::from_secs(10))?;
        }
        Ok(())
    }

    /// Returns the messages that arrived within `window` after `start`.
    pub(crate) fn messages(&self, start: Instant, window: Duration) -> Result<Vec<Message>> {
        let mut messages = Vec::new();
        for delivery in self.receiver.taken() {
            let after = delivery.arrived.checked_duration_since(start);
            let Some(after) = after.filter(|after| *after <= window) else {
                continue;
            };
            messages.push(Message {
                after_s: after.as_secs(),
                kind: field(&delivery.body, "/kind")?,
                problem: field(&delivery.body, "/problem/number")?,
                severity: field(&delivery.body, "/problem/severity")?,
                summary: field(&delivery.body, "/summary")?,
            });
        }
        Ok(messages)
    }

    /// Returns the summaries of all messages so far that report a problem.
    pub(super) fn alarms(&self) -> Result<Vec<String>> {
        let mut alarms = Vec::new();
        for delivery in self.receiver.taken() {
            if field::<MessageKind>(&delivery.body, "/kind")?.is_alarm() {
                alarms.push(field(&delivery.body, "/summary")?);
            }
        }
        Ok(alarms)
    }

    pub(crate) fn problems(&self, rig: &Rig) -> Result<Vec<Problem>> {
        field(&ask(rig, "why --since 30d")?, "/problems")
    }

    /// Runs `quorate check`.
    pub(crate) fn check(&self, rig: &Rig, action: &Action) -> Result<Verdict> {
        let arguments = match action {
            Action::Reboot(node) | Action::RebootInto(node, _) => node.to_string(),
            Action::Apply(node, _) => format!("{node} --action network"),
            Action::TakeDown(switch) => format!("switch:{switch}"),
        };
        let answer: Value = ask(rig, &format!("check {arguments}"))?;
        // Quorate rejects the name of a switch that it does not know, with the exit code of UNKNOWN.
        if let Some(error) = answer.get("error").and_then(Value::as_str) {
            ensure!(
                matches!(action, Action::TakeDown(_)),
                "`quorate check` failed: {error}"
            );
            let verdict = Verdict {
                text: String::new(),
                answer: Answer::Unknown,
                sentence: format!("UNKNOWN - {error}"),
                reasons: Vec::new(),
            };
            return Ok(verdict);
        }
        Ok(Verdict::deserialize(&answer)?)
    }

    /// Copies the recording of the whole trial to the output directory.
    pub(crate) fn export(&self, rig: &Rig) -> Result<()> {
        let (collector, file) = (rig.host("collector")?, format!("/run/{RECORDING_FILE}"));
        collector.run(&format!(
            "rm -f {file}\nquorate export --last 1h --keep-names --out {file} --identity {OPERATOR}"
        ))?;
        fs::write(
            Path::new(OUTPUT).join(RECORDING_FILE),
            fs::read(collector.path(&file))?,
        )?;
        Ok(())
    }

    /// Runs `quorate check` once, without retries.
    pub(crate) fn check_once(&self, rig: &Rig, node: Node) -> Result<Value> {
        let command = format!("quorate check {node} --json --identity {OPERATOR}");
        Ok(serde_json::from_str(
            &rig.host("collector")?.output(&command)?,
        )?)
    }

    /// Returns the CPU time of a node's agent, with that of the programs that it has run.
    pub(crate) fn agent_cpu(&self, rig: &Rig, node: Node) -> Result<Duration> {
        // utime, stime, cutime and cstime; see proc_pid_stat(5).
        let script = "getconf CLK_TCK; cut -d ' ' -f 14-17 /proc/$(pgrep -ox quorate-agent)/stat";
        let output = rig.node(node)?.output(script)?;
        let numbers: Result<Vec<u64>, _> = output.split_whitespace().map(str::parse).collect();
        match numbers?.as_slice() {
            [per_s, ticks @ ..] if ticks.len() == 4 && *per_s > 0 => Ok(Duration::from_millis(
                ticks.iter().sum::<u64>() * 1_000 / per_s,
            )),
            _ => bail!("cannot read the CPU time of the agent on {node}: {output}"),
        }
    }

    /// Asks `quorate what-if` about an event, if it can express that event.
    pub(crate) fn forecast_event(&self, rig: &Rig, event: &Event) -> Result<Option<Forecast>> {
        let arguments = match event {
            Event::Node(NodeFault::PowerOff, node) => format!("node:{node}"),
            Event::Port(PortFault::CableCut, port) => format!("port:{port}"),
            Event::Port(PortFault::PortMute, port) => format!("port:{port} --hang"),
            Event::Switch(SwitchFault::Dies, switch) => format!("switch:{switch}"),
            Event::Switch(SwitchFault::Hangs, switch) => format!("switch:{switch} --hang"),
            Event::QnetdStops => "qdevice".to_owned(),
            _ => return Ok(None),
        };
        what_if(rig, &arguments)
    }

    pub(crate) fn forecast_action(&self, rig: &Rig, action: &Action) -> Result<Option<Forecast>> {
        match action {
            Action::Reboot(node) | Action::RebootInto(node, _) => {
                what_if(rig, &format!("node:{node}"))
            }
            Action::TakeDown(switch) => what_if(rig, &format!("switch:{switch}")),
            Action::Apply(..) => Ok(None),
        }
    }
}

/// Returns `None` if Quorate declines, as for a switch that it does not know.
fn what_if(rig: &Rig, arguments: &str) -> Result<Option<Forecast>> {
    let answer: Value = ask(rig, &format!("what-if {arguments}"))?;
    let forecast = answer
        .get("error")
        .is_none()
        .then(|| Forecast::deserialize(&answer));
    Ok(forecast.transpose()?)
}

/// Runs `quorate ARGUMENTS --json` on the collector's machine.
///
/// An error is retried. In user-mode Linux the collector shares one processor with every corosync,
/// and those can keep it busy for longer than the command waits.
pub(super) fn ask(rig: &Rig, arguments: &str) -> Result<Value> {
    let command = format!("quorate {arguments} --json --identity {OPERATOR}");
    let mut attempts = 1;
    loop {
        let output = rig.host("collector")?.output(&command)?;
        let answer: Value = serde_json::from_str(&output)
            .with_context(|| format!("`{command}` printed: {output}"))?;
        if answer.get("error").is_none() || attempts == MAX_ATTEMPTS {
            return Ok(answer);
        }
        attempts += 1;
    }
}

fn field<T: DeserializeOwned>(json: &Value, pointer: &str) -> Result<T> {
    let value = json
        .pointer(pointer)
        .with_context(|| format!("no {pointer} in {json}"))?;
    T::deserialize(value).with_context(|| format!("invalid {pointer} in {json}"))
}

/// Turns off the thresholds that would only measure the load of this machine, unless an event needs them.
fn thresholds(site: &Site, events: &[Event]) -> String {
    let mut faults = Vec::new();
    for event in events {
        if let Event::Port(fault, _) = event {
            faults.push(*fault);
        }
    }

    let is_transfer = |event: &Event| matches!(event, Event::Harmless(Harmless::Transfer(_)));
    let latency = if faults.contains(&PortFault::Delay) {
        // Without any fault, user-mode Linux already has a latency of several milliseconds.
        "latency_warning_us = 15000\nlatency_critical_us = 15000\n"
    } else if site.default_limits || events.iter().any(is_transfer) {
        ""
    } else {
        "latency_warning_us = 60000000\nlatency_critical_us = 60000000\n"
    };
    let retransmits = if site.default_limits || faults.iter().any(|fault| fault.is_loss()) {
        ""
    } else {
        "retransmits = 1000000\n"
    };
    format!(
        "[thresholds]\n{latency}\
         cpu_pressure_percent = 101\nio_pressure_percent = 101\nmemory_pressure_percent = 101\n\
         clock_skew_ms = 60000\n{retransmits}"
    )
}

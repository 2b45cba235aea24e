//! The fixture of most cluster tests: containers running real corosync, with a collector and an
//! agent on every node.

use std::fmt::Write as _;

use anyhow::{Context as _, Result};
use proto::v1;
use serde_json::Value;

use crate::agent::{Agent, give_cluster_id};
use crate::clock::{TIMEOUT, wait_until};
use crate::collector::Collector;
use crate::journal::{Journal, Speaker};
use crate::plan::{Plan, switch_name};
use crate::rack::Rack;

/// The ID of every [`TestCluster`].
pub const CLUSTER_ID: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";

/// A local cluster of containers with a collector, and an enrolled, running agent on every node.
#[derive(Debug)]
pub struct TestCluster {
    pub rack: Rack,
    pub collector: Collector,
    pub agents: Vec<Agent>,
    _journals: Vec<Journal>,
}

impl TestCluster {
    /// Starts a cluster whose collector.toml declares the plan's switches, and waits until the
    /// collector reports the cluster's real state.
    pub fn start(plan: Plan) -> Result<Self> {
        let toml = declaration(&plan);
        Self::with_config(plan, &toml)
    }

    /// Starts eight nodes with two links that simulate their boot, so that a healthy one gets GO.
    pub fn of_eight() -> Result<Self> {
        let plan = Plan::new(8, 2).token_ms(2_000).simulating_boot();
        // Nodes that restart in quick succession must not count as flapping.
        let toml = format!(
            "{RELAXED_THRESHOLDS}flaps = 1000\n{}[[dependency]]\nservice = \"collector\"\non = \"external\"\n",
            declaration(&plan)
        );
        Self::with_config(plan, &toml)
    }

    /// Like `start`, with this text as collector.toml.
    pub fn with_config(plan: Plan, toml: &str) -> Result<Self> {
        let links = plan.links;
        let mut rack = Rack::build(plan)?;
        give_cluster_id(&rack, CLUSTER_ID)?;
        let collector = Collector::start_configured(&mut rack, links, toml)?;
        let invitation = collector.token(&rack, &[])?;
        let nodes: Vec<String> = rack.nodes().map(str::to_owned).collect();
        let mut agents = Vec::new();
        for node in &nodes {
            let (enrolment, token) = (&invitation.enrolment, &invitation.token);
            let mut agent = Agent::join(&rack, node, enrolment, token)?;
            agent.start(&rack)?;
            agents.push(agent);
        }
        let cluster = Self {
            rack,
            collector,
            agents,
            _journals: Vec::new(),
        };
        cluster.wait_until_seen()?;
        Ok(cluster)
    }

    /// Starts a cluster with a journald on every node and the default collector configuration.
    /// Does not wait for the agents to connect.
    pub fn with_journals(nodes: usize, links: usize) -> Result<Self> {
        let mut rack = Rack::new(nodes, links)?;
        give_cluster_id(&rack, CLUSTER_ID)?;
        let collector = Collector::start(&mut rack, links)?;
        let (journals, agents) = Agent::on_every_node(&rack, &collector)?.into_iter().unzip();
        Ok(Self {
            rack,
            collector,
            agents,
            _journals: journals,
        })
    }

    /// Starts a program on every node that logs numbered lines under this journal identifier.
    pub fn start_speakers(&self, identifier: &str) -> Result<Vec<Speaker>> {
        let start = |node| Speaker::start(&self.rack, node, identifier);
        self.rack.nodes().map(start).collect()
    }

    /// Returns all stored events, in the collector's order.
    pub fn events(&self) -> Result<Vec<v1::StoredEvent>> {
        self.collector.events(&self.rack, CLUSTER_ID)
    }

    /// Returns the saved problems, open and closed.
    pub fn problems(&self) -> Result<Vec<v1::Problem>> {
        self.collector.problems(&self.rack, CLUSTER_ID)
    }

    /// Waits until the agents of all nodes are connected.
    pub fn wait_for_agents(&self) -> Result<()> {
        self.collector
            .wait_for_agents(&self.rack, self.agents.len())
    }

    /// Waits until this cluster's part of `quorate status --json` satisfies `condition`, and
    /// returns it.
    pub fn wait_for_status(&self, what: &str, condition: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut last = Value::Null;
        let found = wait_until(what, TIMEOUT, || {
            last = self.collector.status(&self.rack)?;
            let status = last.pointer("/clusters/0");
            Ok(status.filter(|status| condition(status)).cloned())
        });
        found.with_context(|| format!("last status: {last:#}"))
    }

    /// Waits for an open finding of this rule about this subject, and returns its problem's number.
    pub fn wait_for_problem(&self, rule: &str, subject: &str) -> Result<u64> {
        let mut last = Vec::new();
        let found = wait_until(&format!("{rule} about {subject}"), TIMEOUT, || {
            last = self.problems()?;
            let mut all = last.iter();
            let found = all.find(|problem| problem.open_findings().contains(&(rule, subject)));
            Ok(found.map(|problem| problem.number))
        });
        found.with_context(|| format!("last problems: {last:#?}"))
    }

    /// Waits until the collector reports the cluster's real state: every running agent is
    /// connected, and its node reaches its peers over all working links.
    pub fn wait_until_seen(&self) -> Result<()> {
        let mut difference = String::new();
        let seen = wait_until("the collector to see the cluster as it is", TIMEOUT, || {
            let status = self.collector.cluster(&self.rack, false)?;
            difference = self.difference(&status)?;
            Ok(difference.is_empty().then_some(()))
        });
        seen.with_context(|| difference.clone())
    }

    fn has_agent(&self, node: &str) -> bool {
        let mut agents = self.agents.iter();
        agents.any(|agent| agent.node() == node && agent.program().is_ok())
    }

    /// Describes the first difference between `status` and the cluster's real state. Returns an
    /// empty string if there is none.
    fn difference(&self, status: &v1::ClusterStatus) -> Result<String> {
        let running: Vec<&str> = self.rack.running().collect();
        for name in &running {
            let Some(node) = status.nodes.iter().find(|node| node.node == *name) else {
                return Ok(format!("{name} is not known"));
            };
            let is_connected = node.agent_state() == v1::AgentState::Connected;
            if is_connected != self.has_agent(name) {
                return Ok(format!(
                    "{name} has the wrong state: connected is {is_connected}"
                ));
            }
            if !is_connected {
                continue;
            }
            let members = self
                .rack
                .membership(name)?
                .map(|membership| membership.members.len());
            if node.total_votes.map(usize::try_from).transpose()? != members {
                return Ok(format!("{name} counts {:?} votes", node.total_votes));
            }
            for link in 0..self.rack.plan().links {
                let mut expected = 0;
                for other in running.iter().filter(|other| *other != name) {
                    expected += u32::from(self.rack.reaches_over(name, other, link)?);
                }
                let reported = node
                    .links
                    .iter()
                    .find(|reported| reported.link as usize == link);
                if reported.map(|reported| reported.peers_connected) != Some(expected) {
                    return Ok(format!(
                        "link {link} of {name} is reported as {reported:?}, not {expected} peers"
                    ));
                }
            }
        }
        Ok(String::new())
    }

    /// Drops the process handles of the agents on powered-off nodes.
    pub fn forget_stopped_agents(&mut self) {
        let running: Vec<String> = self.rack.running().map(str::to_owned).collect();
        for agent in &mut self.agents {
            if !running.iter().any(|node| node == agent.node()) {
                agent.lost();
            }
        }
    }

    /// Power-cycles a node and restarts its agent.
    pub fn restart(&mut self, node: &str) -> Result<()> {
        self.rack.stop_node(node)?;
        self.forget_stopped_agents();
        self.rack.start_node(node)?;
        self.start_agents()
    }

    fn start_agents(&mut self) -> Result<()> {
        for agent in &mut self.agents {
            if agent.program().is_err() {
                agent.start(&self.rack)?;
            }
        }
        Ok(())
    }
}

/// A collector.toml section with thresholds so high that a slow test machine raises no latency
/// or clock skew warnings. More keys of `[thresholds]` can be appended.
pub const RELAXED_THRESHOLDS: &str = "[thresholds]\nlatency_warning_us = 60000000\nlatency_critical_us = 60000000\n\
                           clock_skew_ms = 60000\nretransmits = 1000000\n";

/// Returns the collector.toml sections that declare the plan's switches.
#[must_use]
pub fn declaration(plan: &Plan) -> String {
    let mut text = String::new();
    for switch in 0..plan.switches() {
        let link = switch % plan.links;
        let nodes = (1..=plan.nodes).filter(|number| plan.switch_of(*number, link) == switch);
        let ports: Vec<String> = nodes
            .map(|number| format!("\"pve-{number:02}/eth{link}\""))
            .collect();
        // Writing to a String cannot fail.
        let _ = writeln!(
            text,
            "[[switch]]\nname = \"{}\"\nports = [{}]\n",
            switch_name(switch),
            ports.join(", ")
        );
    }
    text
}

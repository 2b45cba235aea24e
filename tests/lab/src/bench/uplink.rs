//! An agent's link to a real collector, and the bytes that go over it.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;

use anyhow::{Context as _, Result, ensure};
use quorate_tests::{Agent, Collector, Rack, TIMEOUT, give_cluster_id, wait_until};
use serde_json::Value;

use xtask::shell;

const CLUSTER: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const SOCKET: &str = "/run/quorate/agent.sock";
/// The size of the Ethernet header, which interface counters include.
const ETHERNET_HEADER_BYTES: u64 = 14;

/// A collector on a test network whose only traffic is agent streams.
#[derive(Debug)]
pub(super) struct BenchUplink {
    collector: Collector,
}

/// Traffic at the collector's interfaces so far, including IP and higher headers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bytes {
    pub(super) to_collector: u64,
    pub(super) to_agents: u64,
}

impl BenchUplink {
    /// Starts the collector, and enrols the node with it.
    pub(super) fn begin(rack: &mut Rack, links: usize, node: &str, agent: &str) -> Result<Self> {
        give_cluster_id(rack, CLUSTER)?;
        let collector = Collector::start(rack, links)?;
        let invitation = collector.token(rack, &[])?;
        let (enrolment, token) = (&invitation.enrolment, &invitation.token);
        let mut join = Agent::join_command(rack, node, agent, enrolment, token)?;
        shell::output(&mut join)?;
        Ok(Self { collector })
    }

    /// Waits until the running agent is connected.
    pub(super) fn wait(&self, rack: &Rack, node: &str) -> Result<()> {
        wait_until("the agent to be connected", TIMEOUT, || {
            let mut socket = UnixStream::connect(rack.path(node, SOCKET)?)?;
            socket.set_read_timeout(Some(TIMEOUT))?;
            writeln!(socket, "uplink")?;
            let mut answer = String::new();
            socket.read_to_string(&mut answer)?;
            let status: Value = serde_json::from_str(&answer)?;
            Ok(status.get("connected_to").and_then(Value::as_str).map(drop))
        })
    }

    pub(super) fn bytes(&self, rack: &Rack) -> Result<Bytes> {
        let mut ip = rack.command(self.collector.station(), "ip")?;
        let shown = shell::output(ip.args(["-json", "-statistics", "link", "show"]))?;
        let cards: Vec<Value> = serde_json::from_str(&shown)?;
        let sum = |direction: &str| -> Result<u64> {
            let mut sum = 0;
            for card in cards.iter().filter(|card| card["ifname"] != "lo") {
                let counted = |what: &str| {
                    let number = card.pointer(&format!("/stats64/{direction}/{what}"));
                    number.and_then(Value::as_u64)
                };
                let both = counted("bytes").zip(counted("packets"));
                let (bytes, packets) = both.context("a card has no counters")?;
                sum += bytes.saturating_sub(packets * ETHERNET_HEADER_BYTES);
            }
            Ok(sum)
        };
        ensure!(cards.len() > 1, "the collector has no card");
        Ok(Bytes {
            to_collector: sum("rx")?,
            to_agents: sum("tx")?,
        })
    }
}

impl Bytes {
    /// Describes the traffic since `before`.
    pub(super) fn since(self, before: Self, seconds: f64) -> String {
        let to_collector = (self.to_collector - before.to_collector) as f64 / seconds;
        let to_agents = (self.to_agents - before.to_agents) as f64 / seconds;
        format!(
            "uplink: {:.1} bytes a second at IP level, {to_collector:.1} of them to the collector and {to_agents:.1} back",
            to_collector + to_agents
        )
    }
}

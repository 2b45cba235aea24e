//! The faults that a test injects before it runs `quorate check`.

use std::fmt;

use anyhow::{Context as _, Result, ensure};
use fastrand::Rng;

use super::check;
use crate::agent::Agent;
use crate::clock::{TIMEOUT, wait_until};
use crate::cluster::TestCluster;

const HOUR_S: u64 = 3_600;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Trouble {
    /// The node has no power.
    Stopped(String),
    Cable(String, usize),
    /// The node's agent was killed.
    Mute(String),
    /// Somebody else holds the maintenance lease for the node.
    Leased(String),
    /// The node's systemd has a reboot scheduled.
    Going(String),
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped(node) => write!(f, "{node} is stopped"),
            Self::Cable(node, link) => write!(f, "the cable of {node}/eth{link} is cut"),
            Self::Mute(node) => write!(f, "the agent of {node} is killed"),
            Self::Leased(node) => write!(f, "{node} is leased"),
            Self::Going(node) => write!(f, "a reboot of {node} is scheduled"),
        }
    }
}

impl Trouble {
    pub(super) fn random(nodes: usize, links: usize, random: &mut Rng) -> Self {
        let node = format!("pve-{:02}", random.usize(1..=nodes));
        match random.u32(0..10) {
            0..=2 => Self::Stopped(node),
            3..=5 => Self::Cable(node, random.usize(0..links)),
            6..=7 => Self::Mute(node),
            8 => Self::Leased(node),
            _ => Self::Going(node),
        }
    }

    fn node(&self) -> &str {
        match self {
            Self::Stopped(node)
            | Self::Cable(node, _)
            | Self::Mute(node)
            | Self::Leased(node)
            | Self::Going(node) => node,
        }
    }

    /// Returns whether two faults can be combined. There is only one lease, and two faults on one
    /// node could mask each other.
    pub(super) fn is_compatible_with(&self, other: &Self) -> bool {
        let are_leases = matches!((self, other), (Self::Leased(_), Self::Leased(_)));
        !are_leases && self.node() != other.node()
    }

    pub(super) fn inject(&self, cluster: &mut TestCluster) -> Result<()> {
        match self {
            Self::Stopped(node) => {
                cluster.rack.stop_node(node)?;
                cluster.forget_stopped_agents();
                Ok(())
            }
            Self::Cable(node, link) => cluster.rack.cut_cable(node, *link),
            Self::Mute(node) => agent(cluster, node)?.kill(),
            Self::Leased(node) => {
                let reason = ["--reason", "somebody else's work", "--override", node];
                maintain(cluster, &[&["begin", node], &reason[..]].concat())
            }
            Self::Going(node) => cluster.rack.schedule_reboot(node, HOUR_S),
        }
    }

    /// For a scheduled reboot, waits until `quorate check` knows of it. Returns at once for other
    /// faults, which show in the cluster's status.
    pub(super) fn wait_until_reported(&self, cluster: &TestCluster) -> Result<()> {
        let Self::Going(node) = self else {
            return Ok(());
        };
        wait_until("a planned reboot to be reported", TIMEOUT, || {
            let verdict = check(cluster, node)?;
            Ok(verdict.has("node-going").then_some(()))
        })
    }

    /// Undoes the fault. The agents are restarted separately.
    pub(super) fn repair(&self, cluster: &mut TestCluster) -> Result<()> {
        match self {
            Self::Stopped(node) if cluster.rack.running().any(|running| running == node) => Ok(()),
            Self::Stopped(node) => cluster.rack.start_node(node),
            Self::Cable(node, link) => cluster.rack.plug_cable(node, *link),
            Self::Mute(_) => Ok(()),
            Self::Leased(node) => maintain(cluster, &["break", node, "--reason", "it is over"]),
            // If the node lost power meanwhile, the schedule is already gone.
            Self::Going(node) if cluster.rack.running().any(|running| running == node) => {
                cluster.rack.cancel_reboot(node)
            }
            Self::Going(_) => Ok(()),
        }
    }
}

fn agent<'a>(cluster: &'a mut TestCluster, node: &str) -> Result<&'a mut Agent> {
    let mut agents = cluster.agents.iter_mut();
    let found = agents.find(|agent| agent.node() == node);
    found.with_context(|| format!("{node} has no agent"))
}

fn maintain(cluster: &TestCluster, args: &[&str]) -> Result<()> {
    let args = [&["maintenance"], args].concat();
    let done = cluster.collector.cli_output(&cluster.rack, &args)?;
    let output = String::from_utf8_lossy(&done.stdout);
    ensure!(matches!(done.status.code(), Some(0..=3)), "{output}");
    Ok(())
}

//! The packets that each agent sends and counts: its echo tests, and corosync's pings.
//!
//! They cost time and never come to rest, so they are off until a story needs them. Reports then take
//! a path's state from `paths`, after a fixed delay.

mod echo;
mod pings;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use anyhow::Result;
use facts::name::IfaceName;
use facts::network::active_tests::{Delivery, Echo};
use facts::network::link::{Address, Link};
use facts::proof::endpoints::{self, LinkLocal};
use facts::report::reading::Reading;
use facts::report::{Fact, Facts, Family};
use fastrand::Rng;
use ipnet::IpNet;

use self::echo::{EchoPath, MAX_ROUNDS, Target};
use self::pings::Pings;
use super::Simulator;
use super::paths::{Flows, Router};
use super::report::{ECHO_PARTNERS, node_name};
use crate::description::Node;

/// The time between two rounds: usually, during a failure, and until a result is certain.
const ROUND_MS: u64 = 20_000;
const FAILING_ROUND_MS: u64 = 10_000;
const UNDECIDED_ROUND_MS: u64 = 5_000;

#[derive(Debug, Clone)]
pub(super) struct Probes {
    random: Rng,
    agents: BTreeMap<Node, Agent>,
    /// What arrives on each path, until the site is rewired.
    pub(super) flows: BTreeMap<(Node, Target), Flows>,
}

#[derive(Debug, Clone, Default)]
struct Agent {
    /// The overlays and the bridges of guests on which the agent tests.
    bridges: Vec<LinkLocal>,
    paths: BTreeMap<Target, EchoPath>,
    next_round_ms: u64,
    pings: Pings,
}

/// The facts from which an agent chooses its tests.
#[derive(Default)]
struct Readings(BTreeMap<Family, Fact>);

impl Facts for Readings {
    fn fact(&self, family: Family) -> Option<&Fact> {
        self.0.get(&family)
    }
}

impl Probes {
    pub(super) fn next_ms(&self) -> u64 {
        let agents = self.agents.values();
        let times = agents.map(|agent| agent.next_round_ms.min(agent.pings.next_ms));
        times.min().unwrap_or(u64::MAX)
    }

    pub(super) fn echoes(&self, node: Node, now_ms: u64) -> Result<Vec<Echo>> {
        let mut echoes = Vec::new();
        for (target, path) in self.agents.get(&node).iter().flat_map(|agent| &agent.paths) {
            echoes.push(Echo {
                peer: target.peer().map(node_name).transpose()?,
                ..path.result(now_ms.cast_signed())
            });
        }
        Ok(echoes)
    }

    pub(super) fn knet_loss_permille(&self, from: Node, to: Node, link: usize) -> Option<u64> {
        self.agents.get(&from)?.pings.loss_permille(to, link)
    }

    /// Adds to a bridge the link-local address from which the node tests.
    pub(super) fn add_test_address(&self, node: Node, link: &mut Link) {
        let mut bridges = self
            .agents
            .get(&node)
            .into_iter()
            .flat_map(|agent| &agent.bridges);
        if bridges.any(|tested| tested.bridge == link.name) {
            add_link_local(node, link);
        }
    }

    /// Runs one round of a node's echo tests.
    fn run_round(&mut self, simulator: &Simulator, node: Node, at_ms: i64) {
        let members = simulator.ring.members.get(&node);
        let planned = self.targets(simulator, node, members.unwrap_or(&BTreeSet::new()));
        let of_all = self.targets(simulator, node, &simulator.site.nodes().collect());
        let Some(agent) = self.agents.get_mut(&node) else {
            return;
        };

        // The tests with a node that has left the cluster go on for as long as it answers.
        agent.paths.retain(|target, path| {
            planned.contains(target) || (of_all.contains(target) && path.is_answered())
        });
        for target in planned {
            let path = EchoPath::new(target.clone());
            agent.paths.entry(target).or_insert(path);
        }

        let mut router = Router::new(simulator);
        let mut lossy_sources = BTreeSet::new();
        for (target, path) in &mut agent.paths {
            let flows = self.flows.entry((node, target.clone()));
            let flows = flows.or_insert_with(|| target.flows(&mut router, node));
            path.begin_round(at_ms, target.mtu(simulator, node), *flows, &mut self.random);
            lossy_sources.extend(path.has_recent_loss().then_some(target.source));
        }
        for (target, path) in &mut agent.paths {
            path.end_round(lossy_sources.contains(&target.source), &mut self.random);
        }
    }

    /// Returns the node's servers, and its next peers among `members` in each network.
    fn targets(&self, simulator: &Simulator, node: Node, members: &BTreeSet<Node>) -> Vec<Target> {
        let mut peers = Vec::from_iter(simulator.site.nodes().filter(|peer| *peer != node));
        peers.rotate_left(node.0 - 1);
        peers.retain(|peer| members.contains(peer));

        let mut networks: BTreeMap<(IpAddr, Option<IfaceName>), Vec<Target>> = BTreeMap::new();
        for peer in peers {
            let mut pairs = simulator.address_pairs(node, peer);
            pairs.extend(self.bridge_pairs(node, peer));
            for target in pairs {
                let network = networks.entry((target.source, target.bridge.clone()));
                network.or_default().push(target);
            }
        }

        let mut targets = simulator.server_targets(node);
        for partners in networks.into_values() {
            targets.extend(partners.into_iter().take(ECHO_PARTNERS));
        }
        targets
    }

    fn bridge_pairs(&self, node: Node, peer: Node) -> Vec<Target> {
        let (Some(own), Some(other)) = (self.agents.get(&node), self.agents.get(&peer)) else {
            return Vec::new();
        };

        let mut pairs = Vec::new();
        for near in &own.bridges {
            for far in other.bridges.iter().filter(|far| far.bridge == near.bridge) {
                pairs.push(Target {
                    bridge: Some(near.bridge.clone()),
                    ..Target::node(peer, near.address, far.address)
                });
            }
        }
        pairs
    }
}

impl Agent {
    fn pause_ms(&self) -> u64 {
        let is_failure = |delivery: &Delivery| *delivery != Delivery::Passed;
        if self.paths.values().any(EchoPath::is_undecided) {
            UNDECIDED_ROUND_MS
        } else if self.deliveries().iter().flatten().any(is_failure) {
            FAILING_ROUND_MS
        } else {
            ROUND_MS
        }
    }

    fn deliveries(&self) -> Vec<Option<Delivery>> {
        self.paths.values().map(EchoPath::delivery).collect()
    }
}

impl Simulator {
    /// Lets the agents send and count single packets from now on, as if they had always done so.
    /// The seed decides when they send, and which packets a lossy part drops.
    pub fn count_packets(&mut self, seed: u64) -> Result<()> {
        let mut probes = Probes {
            random: Rng::with_seed(seed),
            agents: BTreeMap::new(),
            flows: BTreeMap::new(),
        };
        self.probes = None;
        for node in self.site.nodes() {
            let agent = Agent {
                bridges: self.tested_bridges(node)?,
                next_round_ms: self.clock.now_ms + probes.random.u64(1..=ROUND_MS),
                pings: Pings::new(self.clock.now_ms + probes.random.u64(1..=pings::READ_MS)),
                ..Agent::default()
            };
            probes.agents.insert(node, agent);
        }

        for (node, agent) in probes.agents.clone() {
            for age in (1..=MAX_ROUNDS as u64).rev() {
                let at_ms = agent.next_round_ms.cast_signed() - (age * ROUND_MS).cast_signed();
                probes.run_round(self, node, at_ms);
            }
        }
        self.probes = Some(probes);
        self.revision += 1;
        Ok(())
    }

    /// Runs the rounds and reads the counters that are due.
    pub(super) fn run_probes(&mut self) {
        let Some(mut probes) = self.probes.take() else {
            return;
        };
        let now_ms = self.clock.now_ms;

        let mut has_news = false;
        for (node, mut agent) in std::mem::take(&mut probes.agents) {
            if agent.pings.next_ms <= now_ms {
                has_news |= agent.pings.read(self, node, &mut probes.random);
            }
            if !self.runs_agent(node) {
                agent.paths.clear();
                agent.next_round_ms = now_ms + UNDECIDED_ROUND_MS;
            }
            probes.agents.insert(node, agent);
        }

        for node in self.site.nodes() {
            let agent = probes.agents.get(&node);
            let Some(agent) = agent.filter(|agent| agent.next_round_ms <= now_ms) else {
                continue;
            };
            let before = agent.deliveries();

            probes.run_round(self, node, now_ms.cast_signed());
            if let Some(agent) = probes.agents.get_mut(&node) {
                agent.next_round_ms = now_ms + agent.pause_ms();
                has_news |= agent.deliveries() != before;
                has_news |= agent.paths.values().any(EchoPath::is_undecided);
            }
        }

        self.revision += u64::from(has_news);
        self.probes = Some(probes);
    }

    /// Lets the agent's own code choose the bridges to test on.
    fn tested_bridges(&self, node: Node) -> Result<Vec<LinkLocal>> {
        let mut readings = Readings::default();
        for &family in Family::ALL {
            let mut fact = self.read(node, family)?;
            if let Fact::Links(Reading::Known { value: links, .. }) = &mut fact {
                for link in links {
                    if link.kind.as_deref() == Some("bridge") {
                        add_link_local(node, link);
                    }
                }
            }
            readings.0.insert(family, fact);
        }

        let mut untagged = Vec::new();
        for guest in self.ha.guests() {
            if guest.is_running && guest.group.tag.is_none() {
                untagged.extend(IfaceName::new(&guest.group.bridge));
            }
        }

        let mut bridges = endpoints::overlays(&readings);
        for (bridge, uplink) in endpoints::guest_bridges(&readings, &untagged.iter().collect()) {
            // An agent tests only where it hears the guests of other nodes, which takes an uplink.
            if uplink != bridge.bridge {
                bridges.push(bridge);
            }
        }
        Ok(bridges)
    }

    /// Returns a test for each network that two nodes share, and one for a routed network.
    fn address_pairs(&self, node: Node, peer: Node) -> Vec<Target> {
        let (Some(own), Some(other)) = (self.machines.get(&node), self.machines.get(&peer)) else {
            return Vec::new();
        };
        let (own, mut other) = (own.network.addresses(), other.network.addresses());
        // An anycast gateway has the same address on all nodes.
        other.retain(|address| !own.contains(address));

        let mut pairs = BTreeSet::new();
        for far in other.iter().map(IpNet::addr) {
            let shared = own.iter().find(|near| near.contains(&far));
            let routed = own
                .iter()
                .find(|near| near.prefix_len() == near.max_prefix_len());
            if let Some(near) = shared.or(routed) {
                pairs.insert(Target::node(peer, near.addr(), far));
            }
        }
        pairs.into_iter().collect()
    }

    fn server_targets(&self, node: Node) -> Vec<Target> {
        let storages = self.site.storages.values().map(|storage| &storage.server);

        let mut targets = Vec::new();
        for server in storages.chain(&self.site.gateway) {
            if let Ok(address) = server.parse()
                && let Some(source) = self.source_address(node, address)
                && source != address
            {
                let is_gateway = self.site.gateway.as_ref() == Some(server);
                targets.push(Target::server(is_gateway, source, address));
            }
        }
        targets
    }
}

fn add_link_local(node: Node, link: &mut Link) {
    let number = u16::try_from(node.0).unwrap_or(u16::MAX);
    link.addresses.get_or_insert_default().push(Address {
        address: IpAddr::from([0xfe80, 0, 0, 0, 0, 0, 0, number]),
        prefix_len: Some(64),
        peer: None,
        scope: Some("link".to_owned()),
    });
}
